// One of three Dragonboat nodes, with its default settings, and a closed loop of proposals inside of it.
//
// It prints "ready" when every group is led by the node that should lead it. After a line on its input it proposes,
// and prints how many proposals a second were applied. It ends when its input is closed.
package main

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/statemachine"
)

var (
	node      = flag.Uint64("node", 1, "number of this node, from 1")
	addresses = flag.String("addresses", "", "of all nodes, with commas")
	directory = flag.String("data", "", "folder of the log")
	groups    = flag.Uint64("groups", 1, "Raft groups")
	proposers = flag.Uint64("proposers", 1, "over all groups; each has one proposal under way")
	size      = flag.Int("size", 256, "bytes of a proposal")
	duration  = flag.Duration("duration", time.Second, "of the warm-up, and of the measurement")
)

// A machine that only counts. No snapshot is taken during a run.
type counter struct{ count uint64 }

func (it *counter) Update(statemachine.Entry) (statemachine.Result, error) {
	it.count++
	return statemachine.Result{Value: it.count}, nil
}

func (it *counter) Lookup(any) (any, error) { return it.count, nil }

func (*counter) SaveSnapshot(io.Writer, statemachine.ISnapshotFileCollection, <-chan struct{}) error {
	return statemachine.ErrSnapshotAborted
}

func (*counter) RecoverFromSnapshot(io.Reader, []statemachine.SnapshotFile, <-chan struct{}) error {
	return statemachine.ErrSnapshotAborted
}

func (*counter) Close() error { return nil }

func start() *dragonboat.NodeHost {
	members := map[uint64]dragonboat.Target{}
	for at, address := range strings.Split(*addresses, ",") {
		members[uint64(at+1)] = address
	}
	host, err := dragonboat.NewNodeHost(config.NodeHostConfig{
		NodeHostDir: *directory, RTTMillisecond: 50, RaftAddress: members[*node],
	})
	if err != nil {
		log.Fatal(err)
	}
	machine := func(uint64, uint64) statemachine.IStateMachine { return &counter{} }
	for group := uint64(1); group <= *groups; group++ {
		settings := config.Config{
			ReplicaID: *node, ShardID: group, ElectionRTT: 20, HeartbeatRTT: 2, CheckQuorum: true, PreVote: true,
		}
		if err := host.StartReplica(members, false, machine, settings); err != nil {
			log.Fatal(err)
		}
	}
	return host
}

func home(group uint64) uint64 { return 1 + group%3 }

func spreadLeaders(host *dragonboat.NodeHost) {
	for attempt := 0; attempt < 100; attempt++ {
		time.Sleep(300 * time.Millisecond)
		away := 0
		for group := uint64(1); group <= *groups; group++ {
			leader, _, _, _ := host.GetLeaderID(group)
			if leader != home(group) {
				away++
				// A request that is lost or refused is repeated by the next attempt.
				_ = host.RequestLeaderTransfer(group, home(group))
			}
		}
		if away == 0 {
			return
		}
	}
	log.Fatal("the leaders do not settle")
}

func propose(host *dragonboat.NodeHost, group uint64, applied, failed *atomic.Uint64) {
	session, command := host.GetNoOPSession(group), make([]byte, *size)
	for {
		request, err := host.Propose(session, command, 5*time.Second)
		if err != nil {
			failed.Add(1)
			time.Sleep(time.Millisecond)
			continue
		}
		if result := <-request.ResultC(); result.Completed() {
			applied.Add(1)
		} else {
			failed.Add(1)
		}
		request.Release()
	}
}

func main() {
	flag.Parse()
	input := bufio.NewScanner(os.Stdin)
	host := start()
	spreadLeaders(host)
	fmt.Println("ready")
	if !input.Scan() {
		return
	}
	var applied, failed atomic.Uint64
	for proposer := uint64(0); proposer < *proposers; proposer++ {
		if group := 1 + proposer%*groups; home(group) == *node {
			go propose(host, group, &applied, &failed)
		}
	}
	time.Sleep(*duration)
	before, begun := applied.Load(), time.Now()
	failed.Store(0)
	time.Sleep(*duration)
	done := applied.Load() - before
	// Failures would lower the figure unseen.
	if failed.Load() > done/100 {
		log.Fatalf("%d proposals failed, and %d were applied", failed.Load(), done)
	}
	fmt.Println(float64(done) / time.Since(begun).Seconds())
	// The other nodes still need this one.
	input.Scan()
}
