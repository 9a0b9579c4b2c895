// judge is one binary with every Go judge of an etcd-compatible endpoint, and a real etcd to calibrate them on.
package main

import (
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/etcdctl/v3/ctlv3"
	"go.etcd.io/etcd/etcdutl/v3/etcdutl"
	"go.etcd.io/etcd/server/v3/etcdmain"
	benchmark "go.etcd.io/etcd/v3/tools/benchmark/cmd"
)

func must(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "judge:", err)
		os.Exit(1)
	}
}

// snapshotTool is `etcdutl snapshot`. The root command of etcdutl cannot be imported.
func snapshotTool() {
	etcdutl.FlockTimeout = 10 * time.Second
	root := &cobra.Command{Use: "etcdutl"}
	root.PersistentFlags().StringVarP(&etcdutl.OutputFormat, "write-out", "w", "simple", "simple, json or table")
	root.AddCommand(etcdutl.NewSnapshotCommand())
	must(root.Execute())
}

func main() {
	verbs := map[string]func(){
		"etcd":         func() { etcdmain.Main(os.Args) },
		"etcdctl":      ctlv3.MustStart,
		"etcdutl":      snapshotTool,
		"benchmark":    func() { must(benchmark.RootCmd.Execute()) },
		"differential": differential,
		"robust":       robust,
		"storage":      storageSuite,
		"recipes":      recipes,
		"crowd":        crowd,
		"jobs":         jobs,
		"pages":        pages,
		"resume":       resume,
	}
	if len(os.Args) < 2 || verbs[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr, "usage: judge etcd|etcdctl|etcdutl|benchmark|differential|robust|storage|recipes|crowd|"+
			"jobs|pages|resume ...")
		os.Exit(2)
	}
	os.Args = os.Args[1:]
	verbs[os.Args[0]]()
}
