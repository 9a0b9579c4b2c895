package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const pods, podPrefix = 100_000, "/registry/pods/"

func sure[T any](v T, err error) T {
	must(err)
	return v
}

func wantCount(got, n int) {
	if got != n {
		panic(fmt.Sprint(got, " instead of ", n))
	}
}

func podKey(i int) string { return fmt.Sprintf("%steam-%03d/web-%07d", podPrefix, i%500, i) }

func printTime(name string, d time.Duration) { fmt.Printf("%s\t%.1f\n", name, d.Seconds()*1e3) }

func timed(name string, f func()) { t := time.Now(); f(); printTime(name, time.Since(t)) }

// jobs times everyday work on an empty store. Like the two below, it prints lines of a name and milliseconds.
func jobs() {
	ctx, end := context.WithTimeout(context.Background(), 4*time.Minute)
	defer end()
	client, other := sure(etcd.NewFromURL(os.Args[1])), sure(etcd.NewFromURL(os.Args[1]))
	value := strings.Repeat("v", 1024)
	// The longest put of another client while f runs.
	beside := func(name string, f func()) {
		var done atomic.Bool
		waits := make(chan []time.Duration)
		go func() {
			var all []time.Duration
			for ; len(all) == 0 || !done.Load(); time.Sleep(2 * time.Millisecond) {
				t := time.Now()
				sure(other.Put(ctx, "beside", "v"))
				all = append(all, time.Since(t))
			}
			waits <- all
		}()
		timed(name, f)
		done.Store(true)
		printTime(name+": longest put beside", slices.Max(<-waits))
	}
	first := sure(other.Put(ctx, "beside", "v")).Header.Revision
	timed("fill 100,000 x 1 KiB, 100 a txn", func() {
		among(8, pods/100, func(t int) {
			var ops []etcd.Op
			for i := range 100 {
				ops = append(ops, etcd.OpPut(podKey(t*100+i), value))
			}
			sure(client.Txn(ctx).Then(ops...).Commit())
		})
	})
	time.Sleep(3 * time.Second)
	timed("2,000 gets, one client", func() {
		among(1, 2000, func(i int) { sure(client.Get(ctx, podKey(i))) })
	})
	timed("2,000 serializable gets, one client", func() {
		among(1, 2000, func(i int) { sure(client.Get(ctx, podKey(i), etcd.WithSerializable())) })
	})
	timed("5,000 puts, 16 clients", func() {
		among(16, 5000, func(i int) { sure(client.Put(ctx, fmt.Sprint("p/", i), value)) })
	})
	timed("list in pages of 500", func() {
		n, from, at := 0, podPrefix, int64(0)
		for more := true; more; {
			r := page(ctx, client, from, at)
			n, from, at, more = n+len(r.Kvs), string(r.Kvs[len(r.Kvs)-1].Key)+"\x00", r.Header.Revision, r.More
		}
		wantCount(n, pods)
	})
	beside("list all, 3 times", func() {
		among(1, 3, func(int) { wantCount(len(sure(client.Get(ctx, podPrefix, etcd.WithPrefix())).Kvs), pods) })
	})
	timed("500 lists of 200 keys, 4 clients", func() {
		among(4, 500, func(i int) {
			wantCount(len(sure(client.Get(ctx, fmt.Sprintf("%steam-%03d/", podPrefix, i), etcd.WithPrefix())).Kvs), 200)
		})
	})
	timed("count, 50 times", func() {
		among(1, 50, func(int) {
			wantCount(int(sure(client.Get(ctx, podPrefix, etcd.WithPrefix(), etcd.WithCountOnly())).Count), pods)
		})
	})
	timed("keys only, 5 times", func() {
		among(1, 5, func(int) { sure(client.Get(ctx, podPrefix, etcd.WithPrefix(), etcd.WithKeysOnly())) })
	})
	watching, stop := context.WithCancel(ctx)
	timed("watch catches up 100,000 events", func() {
		events := client.Watch(watching, podPrefix, etcd.WithPrefix(), etcd.WithRev(first))
		for n := 0; n < pods; n += len((<-events).Events) {
			must(ctx.Err())
		}
	})
	timed("2,000 watchers resume from history", func() {
		among(2000, 2000, func(i int) {
			wantCount(len((<-client.Watch(watching, fmt.Sprint("p/", i), etcd.WithRev(first+pods/100+1))).Events), 1)
		})
	})
	var watchers []etcd.WatchChan
	timed("create 1,000 watchers", func() {
		for range 1000 {
			watchers = append(watchers, client.Watch(watching, "hot"))
		}
	})
	timed("50 puts to 1,000 watchers", func() {
		for range 50 {
			sure(other.Put(ctx, "hot", value))
			for _, it := range watchers {
				wantCount(len((<-it).Events), 1)
			}
		}
	})
	stop()
	lease := sure(client.Grant(ctx, 60)).ID
	timed("2,000 renewals, one client", func() {
		among(1, 2000, func(int) { sure(client.KeepAliveOnce(ctx, lease)) })
	})
	timed("500 turns at one lock, 20 clients", func() {
		among(20, 20, func(int) {
			lock := concurrency.NewMutex(sure(concurrency.NewSession(client)), "lock")
			for range 25 {
				must(lock.Lock(ctx))
				must(lock.Unlock(ctx))
			}
		})
	})
	large := strings.Repeat("v", 500_000)
	timed("100 puts of 500 KB", func() {
		among(4, 100, func(i int) { sure(client.Put(ctx, fmt.Sprint("l/", i), large)) })
	})
	timed("500 gets of 500 KB", func() {
		among(4, 500, func(i int) { sure(client.Get(ctx, fmt.Sprint("l/", i%100))) })
	})
	beside("delete 100,000 keys", func() { wantCount(int(sure(client.Delete(ctx, podPrefix, etcd.WithPrefix())).Deleted), pods) })
}

func page(ctx context.Context, client *etcd.Client, from string, revision int64) *etcd.GetResponse {
	end := etcd.WithRange(etcd.GetPrefixRangeEnd(podPrefix))
	return sure(client.Get(ctx, from, end, etcd.WithLimit(500), etcd.WithRev(revision)))
}

// fillKeys puts keys with values of 256 bytes, a hundred at a time.
func fillKeys(ctx context.Context, client *etcd.Client, count int, name func(int) string) {
	among(8, count/100, func(txn int) {
		var puts []etcd.Op
		for it := range 100 {
			puts = append(puts, etcd.OpPut(name(txn*100+it), strings.Repeat("v", 256)))
		}
		sure(client.Txn(ctx).Then(puts...).Commit())
	})
}

// pages lists a number of keys at one revision, beside 1,000 puts a second that create keys among them.
func pages() {
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Minute)
	defer cancel()
	client, writer := sure(etcd.NewFromURL(os.Args[1])), sure(etcd.NewFromURL(os.Args[1]))
	count := sure(strconv.Atoi(os.Args[2]))
	fillKeys(ctx, client, count, podKey)
	time.Sleep(3 * time.Second)
	revision, began := sure(client.Get(ctx, podPrefix)).Header.Revision, time.Now()
	go among(32, 900_000, func(it int) {
		time.Sleep(time.Until(began.Add(time.Duration(it) * time.Millisecond)))
		sure(writer.Put(ctx, podKey(count+it), "new"))
	})
	timed(fmt.Sprintf("list %d keys in pages beside puts", count), func() {
		for from, left := podPrefix, count; left > 0; {
			found := page(ctx, client, from, revision)
			wantCount(int(found.Count), left)
			from, left = string(found.Kvs[len(found.Kvs)-1].Key)+"\x00", left-len(found.Kvs)
		}
	})
	os.Exit(0)
}

// resume has 1,000 watchers of 1,000 quiet keys, and 200,000 other changes. A line of its input says that the server
// has restarted. It then times how long a new event takes to reach them all.
func resume() {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	client := sure(etcd.NewFromURL(os.Args[1]))
	fillKeys(ctx, client, 1_000, podKey)
	// The client resumes a watcher without events at the revision of its creation, so that must not be the fill's.
	sure(client.Put(ctx, "other", ""))
	var watchers []etcd.WatchChan
	for range 1_000 {
		watchers = append(watchers, client.Watch(ctx, podPrefix, etcd.WithPrefix()))
	}
	fillKeys(ctx, client, 200_000, strconv.Itoa)
	fmt.Println("ready")
	bufio.NewScanner(os.Stdin).Scan()
	client.ActiveConnection().ResetConnectBackoff()
	timed("1,000 watchers of a quiet prefix resume after a restart", func() {
		sure(client.Put(ctx, podKey(0), "new"))
		for _, it := range watchers {
			wantCount(len((<-it).Events), 1)
		}
	})
}
