// judge is one binary with every Go judge of an etcd-compatible endpoint, and a real etcd to calibrate them on.
package main

import (
	"fmt"
	"os"

	"go.etcd.io/etcd/etcdctl/v3/ctlv3"
	"go.etcd.io/etcd/server/v3/etcdmain"
	benchmark "go.etcd.io/etcd/v3/tools/benchmark/cmd"
)

func must(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "judge:", err)
		os.Exit(1)
	}
}

func main() {
	verbs := map[string]func(){
		"etcd":         func() { etcdmain.Main(os.Args) },
		"etcdctl":      ctlv3.MustStart,
		"benchmark":    func() { must(benchmark.RootCmd.Execute()) },
		"differential": differential,
		"robust":       robust,
		"storage":      storageSuite,
		"recipes":      recipes,
	}
	if len(os.Args) < 2 || verbs[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr, "usage: judge etcd|etcdctl|benchmark|differential|robust|storage|recipes ...")
		os.Exit(2)
	}
	os.Args = os.Args[1:]
	verbs[os.Args[0]]()
}
