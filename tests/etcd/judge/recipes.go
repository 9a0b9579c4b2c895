package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

func check(what string, holds bool) {
	if !holds {
		must(errors.New("FAILED: " + what))
	}
	fmt.Println("ok:", what)
}

// recipes uses the package `concurrency` of etcd's client: mutex, election, software transactions.
func recipes() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	client, err := etcd.New(etcd.Config{Endpoints: os.Args[1:], DialTimeout: 5 * time.Second, Logger: zap.NewNop()})
	must(err)
	root := fmt.Sprintf("/recipes/%d/", time.Now().UnixNano())
	session := func(seconds int) *concurrency.Session {
		s, err := concurrency.NewSession(client, concurrency.WithTTL(seconds), concurrency.WithContext(ctx))
		must(err)
		return s
	}
	eight := func(work func()) {
		var all sync.WaitGroup
		for range 8 {
			all.Go(work)
		}
		all.Wait()
	}

	var inside, overlaps atomic.Int32
	eight(func() {
		mutex := concurrency.NewMutex(session(10), root+"mutex")
		for range 20 {
			must(mutex.Lock(ctx))
			if inside.Add(1) != 1 {
				overlaps.Add(1)
			}
			time.Sleep(time.Millisecond)
			inside.Add(-1)
			must(mutex.Unlock(ctx))
		}
	})
	check("160 locks, never two holders", overlaps.Load() == 0)

	eight(func() {
		for range 20 {
			_, err := concurrency.NewSTM(client, func(stm concurrency.STM) error {
				n, _ := strconv.Atoi(stm.Get(root + "count"))
				stm.Put(root+"count", strconv.Itoa(n+1))
				return nil
			}, concurrency.WithAbortContext(ctx))
			must(err)
		}
	})
	count, err := client.Get(ctx, root+"count")
	must(err)
	check("160 transactions count to 160", string(count.Kvs[0].Value) == "160")

	first := session(2)
	must(concurrency.NewElection(first, root+"election").Campaign(ctx, "first"))
	time.Sleep(3 * time.Second)
	second := concurrency.NewElection(session(10), root+"election")
	check("keep-alives hold a leader past its TTL", string((<-second.Observe(ctx)).Kvs[0].Value) == "first")
	first.Orphan()
	began := time.Now()
	must(second.Campaign(ctx, "second"))
	check(fmt.Sprintf("a silent leader is replaced after %v", time.Since(began).Round(100*time.Millisecond)),
		time.Since(began) > 500*time.Millisecond && time.Since(began) < 6*time.Second)
}
