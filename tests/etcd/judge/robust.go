package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
	"golang.org/x/time/rate"
)

// A history with fewer revisions proves too little.
const revisionsMin = 50

// robust sends etcd's own robustness traffic to a new store, and judges the history with etcd's model.
func robust() {
	flags := flag.NewFlagSet("robust", flag.ExitOnError)
	list := flags.String("endpoints", "", "comma-separated")
	kind := flags.String("traffic", "etcd", "etcd or kubernetes")
	length := flags.Duration("for", 10*time.Second, "0: print `started`, and go on until standard input ends")
	flags.DurationVar(&traffic.RequestTimeout, "timeout", 5*time.Second, "of one request")
	must(flags.Parse(os.Args[1:]))
	load := map[string]traffic.Traffic{"etcd": traffic.EtcdPutDeleteLease, "kubernetes": traffic.Kubernetes}[*kind]
	if load == nil {
		must(errors.New("the traffic is etcd or kubernetes"))
	}
	log, err := zap.NewDevelopment(zap.IncreaseLevel(zap.ErrorLevel), zap.AddStacktrace(zap.FatalLevel))
	must(err)

	reports, witnessID := record(log, load, strings.Split(*list, ","), *length)
	found, err := explain(reports, witnessID)
	must(err)
	config := validate.Config{ExpectRevisionUnique: load.ExpectUniqueRevision()}
	result := validate.ValidateAndReturnVisualize(log, config, reports, found.order, 2*time.Minute)
	operations, events := 0, 0
	for _, one := range reports {
		operations, events = operations+len(one.KeyValue), events+one.WatchEventCount()
	}
	fmt.Printf("%s: %d operations, %d revisions, %d writes of unknown outcome (%d made a revision), %d watch events; "+
		"linearizable %q, watches %q, old reads %q\n", *kind, operations, found.revision, found.unknown, found.happened,
		events, result.Linearization.String(), result.Watch.String(), result.Serializable.String())
	must(result.Error())
	if result.Linearization.Status != validate.Success || result.Watch.Status != validate.Success ||
		result.Serializable.Status != validate.Success {
		must(errors.New("a part of the history was not judged"))
	}
	if found.revision < revisionsMin {
		must(errors.New("too few writes went through"))
	}
}

// record returns what each client saw, and the number of the client that watched everything.
func record(
	log *zap.Logger, load traffic.Traffic, endpoints []string, length time.Duration,
) ([]report.ClientReport, int) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	limit := time.AfterFunc(length+5*time.Minute, func() { must(errors.New("the traffic does not end")) })
	defer limit.Stop()
	clients := client.NewSet(identity.NewIDProvider(), time.Now())
	connect := func(endpoints ...string) *client.RecordingClient {
		one, err := clients.NewClient(endpoints)
		must(err)
		return one
	}
	must(traffic.CheckEmptyDatabaseAtStart(ctx, log, endpoints, clients))

	var seen atomic.Int64
	var running, watching sync.WaitGroup
	finish := make(chan struct{})
	witness, compactor := connect(endpoints...), connect(endpoints...)
	watching.Go(func() { watchAll(ctx, witness, &seen) })
	running.Go(func() { compactBehind(ctx, compactor, &seen, finish) })
	limiter := rate.NewLimiter(500, 100)
	keys, objects := traffic.NewKeyStore(10, "key"), traffic.NewKubernetesStorage()
	must(traffic.SimulateKeyValueTraffic(ctx, &running, &traffic.KeyValueHigh, endpoints, clients, load,
		traffic.RunTrafficLoopParam{
			QPSLimiter: limiter, IDs: clients.IdentityProvider(), LeaseIDStorage: identity.NewLeaseIDStorage(),
			NonUniqueRequestConcurrencyLimiter: traffic.NewConcurrencyLimiter(3),
			KeyStore:                           keys, Storage: objects, Finish: finish,
		}))
	must(traffic.SimulateWatchTraffic(ctx, &running, &traffic.WatchDefault, endpoints, clients, load,
		traffic.RunWatchLoopParam{
			Config: traffic.WatchDefault, QPSLimiter: limiter, KeyStore: keys, Storage: objects, Finish: finish,
			Logger: log,
		}))
	time.Sleep(length)
	if length == 0 {
		fmt.Println("started")
		_, err := io.Copy(io.Discard, os.Stdin)
		must(err)
	}
	close(finish)
	running.Wait()

	// Each endpoint must serve again, and the witness must get past all that the others saw.
	var last int64
	for _, endpoint := range endpoints {
		writer := connect(endpoint)
		eventually("a last write at "+endpoint, func() bool {
			short, cancel := context.WithTimeout(ctx, 5*time.Second)
			defer cancel()
			answer, err := writer.Put(short, "last", fmt.Sprint(clients.IdentityProvider().NewRequestID()))
			if err == nil {
				last = answer.Header.Revision
			}
			return err == nil
		})
	}
	eventually("the last write in the watch of all keys", func() bool { return seen.Load() >= last })
	cancel()
	watching.Wait()
	return clients.Reports(), witness.ID
}

func eventually(what string, holds func() bool) {
	for end := time.Now().Add(30 * time.Second); !holds(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			must(errors.New("never: " + what))
		}
	}
}

// watchAll follows every key from the first revision, and resumes where a watch ended.
func watchAll(ctx context.Context, witness *client.RecordingClient, seen *atomic.Int64) {
	for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
		for response := range witness.Watch(ctx, "", seen.Load()+1, true, true, true) {
			if response.CompactRevision != 0 {
				must(fmt.Errorf("a watch after %d is told of a compaction at %d, which nobody asked for",
					seen.Load(), response.CompactRevision))
			}
			for _, event := range response.Events {
				seen.Store(event.Kv.ModRevision)
			}
		}
	}
}

// compactBehind stands in for etcd's compaction traffic, which would take revisions that the witness still needs.
// Like that, it also asks for revisions that are compacted already, or in the future.
func compactBehind(ctx context.Context, compactor *client.RecordingClient, seen *atomic.Int64, finish chan struct{}) {
	for last := int64(1); ; {
		select {
		case <-finish:
			return
		case <-time.After(500 * time.Millisecond):
		}
		revision := last + rand.Int64N(max(seen.Load()-last, 0)+1)
		if rand.IntN(8) == 0 {
			revision += 1 << 40
		}
		short, cancel := context.WithTimeout(ctx, traffic.RequestTimeout)
		if _, err := compactor.Compact(short, revision); err == nil {
			last = revision
		}
		cancel()
	}
}
