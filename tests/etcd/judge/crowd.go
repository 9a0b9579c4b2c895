package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// each calls work with all numbers below count, many at a time.
func each(count int, work func(int)) { among(64, count, work) }

// among does the same with a number of workers.
func among(workers, count int, work func(int)) {
	var next atomic.Int64
	var all sync.WaitGroup
	for range workers {
		all.Go(func() {
			for it := int(next.Add(1)) - 1; it < count; it = int(next.Add(1)) - 1 {
				work(it)
			}
		})
	}
	all.Wait()
}

// crowd holds leases and watchers on one connection. At a line of its input, it changes every watched key once.
// After the next line, it prints one when all events have come and all leases were renewed again. A loss ends it.
func crowd() {
	flags := flag.NewFlagSet("crowd", flag.ExitOnError)
	leases, watchers := flags.Int("leases", 50_000, ""), flags.Int("watchers", 20_000, "")
	must(flags.Parse(os.Args[1:]))
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Minute)
	defer cancel()
	client, err := etcd.New(etcd.Config{Endpoints: flags.Args(), DialTimeout: 15 * time.Second, Logger: zap.NewNop()})
	must(err)
	var round, events, renewed atomic.Int64
	watched := func(it int) string { return "watched/" + strconv.Itoa(it) }
	each(*watchers, func(it int) {
		responses := client.Watch(ctx, watched(it))
		go func() {
			version := int64(0)
			for response := range responses {
				must(response.Err())
				for _, event := range response.Events {
					if version++; event.Kv.Version != version {
						must(fmt.Errorf("watcher %d got version %d for %d", it, event.Kv.Version, version))
					}
					events.Add(1)
				}
			}
			must(fmt.Errorf("watcher %d has ended", it))
		}()
	})
	each(*leases, func(it int) {
		lease, err := client.Grant(ctx, 15)
		must(err)
		_, err = client.Put(ctx, "leased/"+strconv.Itoa(it), "", etcd.WithLease(lease.ID))
		must(err)
		// With a context that can end, the client would start a goroutine for each lease.
		answers, err := client.KeepAlive(context.Background(), lease.ID)
		must(err)
		go func() {
			counted := int64(0)
			for range answers {
				if now := round.Load(); now > counted {
					counted = now
					renewed.Add(1)
				}
			}
			must(fmt.Errorf("lease %d is lost after round %d", it, round.Load()))
		}()
	})
	fmt.Println("ready")
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		number := round.Load() + 1
		each(*watchers, func(it int) {
			// The comparison makes a repetition harmless.
			isDue, put := etcd.Compare(etcd.Version(watched(it)), "=", number-1), etcd.OpPut(watched(it), "")
			for {
				if _, err := client.Txn(ctx).If(isDue).Then(put).Commit(); err == nil {
					return
				}
				must(ctx.Err())
				time.Sleep(100 * time.Millisecond)
			}
		})
		lines.Scan()
		round.Store(number)
		for events.Load() < number*int64(*watchers) || renewed.Load() < number*int64(*leases) {
			must(ctx.Err())
			time.Sleep(100 * time.Millisecond)
		}
		found, err := client.Get(ctx, "leased/", etcd.WithPrefix(), etcd.WithCountOnly())
		must(err)
		check(fmt.Sprintf("%d leased keys, %d events", found.Count, events.Load()), found.Count == int64(*leases))
	}
	os.Exit(0)
}
