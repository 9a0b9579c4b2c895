// etcd, its benchmark, and a load on the keys of `loadgen`, which that benchmark cannot make. compare.py builds it.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdmain"
	benchmark "go.etcd.io/etcd/v3/tools/benchmark/cmd"
)

const (
	prefix = "loadgen/"
	// The most puts that etcd takes in one transaction.
	batch   = 128
	fillers = 64
)

var value = strings.Repeat("v", 256)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// key is that of `loadgen run --key-size 16`: see loadgen/plan/keys.rs.
func key(number int) string {
	return fmt.Sprintf("%s%08x", prefix, uint32(number)*0x9e3779b1)
}

func together(count int, work func(int)) {
	var all sync.WaitGroup
	for at := range count {
		all.Go(func() { work(at) })
	}
	all.Wait()
}

func fill(ctx context.Context, client *clientv3.Client, keys int) {
	together(fillers, func(at int) {
		for first := at * batch; first < keys; first += fillers * batch {
			var puts []clientv3.Op
			for number := first; number < min(first+batch, keys); number++ {
				puts = append(puts, clientv3.OpPut(key(number), value))
			}
			// A stall of the disk can time a request out, and the fill is not measured.
			for {
				if _, err := client.Txn(ctx).Then(puts...).Commit(); err == nil {
					break
				}
				must(ctx.Err())
				time.Sleep(time.Second)
			}
		}
	})
	found, err := client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	must(err)
	if found.Count != int64(keys) {
		log.Fatalf("etcd has %d keys of %d", found.Count, keys)
	}
}

// overwrite is a closed loop. It returns the sorted latencies of the puts that were answered after the warm-up.
func overwrite(ctx context.Context, client *clientv3.Client, keys, outstanding int, begin, end time.Time) []int64 {
	latencies := make([][]int64, outstanding)
	together(outstanding, func(at int) {
		for sent := time.Now(); sent.Before(end); {
			_, err := client.Put(ctx, key(rand.IntN(keys)), value)
			must(err)
			now := time.Now()
			if now.After(begin) && now.Before(end) {
				latencies[at] = append(latencies[at], now.Sub(sent).Microseconds())
			}
			sent = now
		}
	})
	return slices.Sorted(slices.Values(slices.Concat(latencies...)))
}

func load(verb string) {
	flags := flag.NewFlagSet(verb, flag.ExitOnError)
	endpoint := flags.String("endpoint", "", "the member that gets the one connection")
	keys := flags.Int("keys", 1_000_000, "how many there are")
	outstanding := flags.Int("outstanding", 1000, "puts under way")
	warmUp := flags.Duration("warmup", time.Second, "before the measured time")
	duration := flags.Duration("duration", time.Second, "the measured time")
	must(flags.Parse(os.Args[1:]))
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{*endpoint}})
	must(err)
	defer client.Close()
	if verb == "fill" {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
		defer cancel()
		fill(ctx, client, *keys)
		return
	}
	// Without a deadline, which would cost etcd a timer for each put.
	begin := time.Now().Add(*warmUp)
	us := overwrite(context.Background(), client, *keys, *outstanding, begin, begin.Add(*duration))
	if len(us) == 0 {
		log.Fatal("nothing was answered")
	}
	must(json.NewEncoder(os.Stdout).Encode(map[string]any{
		"per_s": float64(len(us)) / duration.Seconds(), "p50_us": us[len(us)/2], "p99_us": us[len(us)*99/100],
	}))
}

func main() {
	if len(os.Args) > 1 {
		os.Args = os.Args[1:]
	}
	switch verb := os.Args[0]; verb {
	case "serve":
		etcdmain.Main(os.Args)
	case "benchmark":
		must(benchmark.RootCmd.Execute())
	case "fill", "overwrite":
		load(verb)
	default:
		log.Fatal("usage: etcd serve|benchmark|fill|overwrite ...")
	}
}
