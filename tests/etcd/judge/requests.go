package main

import (
	"fmt"
	"math/rand/v2"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/protobuf/proto"
)

// At most 12: up to there etcd's sort keeps equal entries in key order, and beyond it promises nothing.
var drawnKeys = []string{"\x00", "a", "a\x00", "a/1", "a/2", "ab", "b", "b/1", "c", "d", "\xff"}

// dice draws requests, some of them invalid. Its revisions come from the real etcd.
type dice struct {
	*rand.Rand
	revision, compacted int64
	// Whether the requests are sent as JSON, which cannot hold the oddities of protobuf.
	isJSON bool
	// Whether the request that is being drawn has a deletion so far.
	deletes bool
	// Whether the request that is being drawn deletes a range without an end.
	deletesOpenRange bool
	// The revisions of the transactions that deleted a range without an end. etcd lets such a transaction put a key of
	// that range. A compaction at exactly its revision loses the new value, and etcd crashes when it reads that key.
	uncompactable map[int64]bool
}

// streamedRange is a request for RangeStream.
type streamedRange struct{ *pb.RangeRequest }

// after returns a message that has the fields of decoy on the wire, and then those of real. Of two alternatives of a
// oneof, the later one counts.
func after[M proto.Message](decoy, real M) M {
	encoded, err := proto.Marshal(real)
	must(err)
	decoy.ProtoReflect().SetUnknown(encoded)
	return decoy
}

// isSerializable tells whether a request consists of reads that may be stale.
func isSerializable(request proto.Message) bool {
	txn, isTxn := request.(*pb.TxnRequest)
	if !isTxn {
		read, isRead := request.(interface{ GetSerializable() bool })
		return isRead && read.GetSerializable()
	}
	return !slices.ContainsFunc(slices.Concat(txn.Success, txn.Failure), func(it *pb.RequestOp) bool {
		return !it.GetRequestRange().GetSerializable()
	})
}

func (d *dice) oneIn(n int) bool { return d.IntN(n) == 0 }

func pick[T any](d *dice, choices ...T) T { return choices[d.IntN(len(choices))] }

// rarely is mostly the zero value.
func rarely[T any](d *dice, n int, value T) (result T) {
	if d.oneIn(n) {
		result = value
	}
	return result
}

func (d *dice) key() []byte {
	if d.oneIn(100) {
		return nil
	}
	return []byte(pick(d, drawnKeys...))
}

// end is that of a single key, of all that follow, or another key, which may come before the start.
func (d *dice) end() []byte { return []byte(pick(d, "", "", "\x00", pick(d, drawnKeys...))) }

func (d *dice) value() []byte { return []byte(pick(d, "", "x", "y", fmt.Sprint(d.IntN(1000)))) }

func (d *dice) lease() int64 { return pick[int64](d, 1, 2, 3, 1<<62) }

// near is a revision at one of the edges of the history, or within it.
func (d *dice) near() int64 {
	within := d.compacted + d.Int64N(d.revision-d.compacted+1)
	return pick(d, within, within, d.revision-d.Int64N(10), d.compacted-1+d.Int64N(3), d.revision+d.Int64N(2))
}

func (d *dice) read() *pb.RangeRequest {
	read := &pb.RangeRequest{
		Key: d.key(), RangeEnd: d.end(), Limit: rarely(d, 2, d.Int64N(6)-1), Revision: rarely(d, 4, d.near()),
		SortOrder:  rarely(d, 2, pb.RangeRequest_SortOrder(d.IntN(3))) + rarely[pb.RangeRequest_SortOrder](d, 100, 7),
		SortTarget: rarely(d, 2, pb.RangeRequest_SortTarget(d.IntN(5))) + rarely[pb.RangeRequest_SortTarget](d, 100, 7),
		KeysOnly:   d.oneIn(5), CountOnly: d.oneIn(8),
		MinModRevision: rarely(d, 8, d.near()), MaxModRevision: rarely(d, 8, d.near()),
		MinCreateRevision: rarely(d, 8, d.near()), MaxCreateRevision: rarely(d, 8, d.near()),
	}
	if read.SortOrder == pb.RangeRequest_NONE && read.SortTarget != pb.RangeRequest_KEY {
		// etcd then sorts only the first keys, against its own description.
		read.Limit = 0
	}
	return read
}

func (d *dice) put() *pb.PutRequest {
	put := &pb.PutRequest{Key: d.key(), PrevKv: d.oneIn(2), IgnoreValue: d.oneIn(15), IgnoreLease: d.oneIn(15)}
	if d.deletes {
		// etcd crashes if a transaction deletes a key and then wants to keep its value or lease.
		put.IgnoreValue, put.IgnoreLease = false, false
	}
	if !put.IgnoreValue || d.oneIn(5) {
		put.Value = d.value()
	}
	put.Lease = rarely(d, 5, d.lease())
	return put
}

func (d *dice) deletion() *pb.DeleteRangeRequest {
	d.deletes = true
	deletion := &pb.DeleteRangeRequest{Key: d.key(), RangeEnd: rarely(d, 2, d.end()), PrevKv: d.oneIn(2)}
	d.deletesOpenRange = d.deletesOpenRange || string(deletion.RangeEnd) == "\x00"
	return deletion
}

func (d *dice) compaction() *pb.CompactionRequest {
	revision := max(1, d.near())
	for d.uncompactable[revision] {
		revision++
	}
	return &pb.CompactionRequest{Revision: revision, Physical: true}
}

// recordRevision records the revision with which etcd has answered the request that was drawn last.
func (d *dice) recordRevision(request proto.Message, revision int64) {
	if revision <= d.revision {
		return
	}
	d.revision = revision
	if _, isTxn := request.(*pb.TxnRequest); isTxn && d.deletesOpenRange {
		d.uncompactable[revision] = true
	}
}

func (d *dice) compare() *pb.Compare {
	c := &pb.Compare{
		Key: d.key(), RangeEnd: rarely(d, 2, d.end()),
		Result: pb.Compare_CompareResult(d.IntN(4)), Target: pb.Compare_CompareTarget(d.IntN(5)),
	}
	// Now and then the operand is missing, or is that of another target.
	operand := c.Target
	if d.oneIn(20) {
		operand = pb.Compare_CompareTarget(d.IntN(6))
	}
	switch operand {
	case pb.Compare_VERSION:
		c.TargetUnion = &pb.Compare_Version{Version: d.Int64N(4)}
	case pb.Compare_CREATE:
		c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: rarely(d, 2, d.near())}
	case pb.Compare_MOD:
		c.TargetUnion = &pb.Compare_ModRevision{ModRevision: rarely(d, 2, d.near())}
	case pb.Compare_VALUE:
		c.TargetUnion = &pb.Compare_Value{Value: d.value()}
	case pb.Compare_LEASE:
		c.TargetUnion = &pb.Compare_Lease{Lease: rarely(d, 2, d.lease())}
	}
	if !d.isJSON && d.oneIn(20) {
		return after(&pb.Compare{TargetUnion: &pb.Compare_Version{Version: 1}}, c)
	}
	return c
}

func (d *dice) operations(depth int) (all []*pb.RequestOp) {
	for range d.IntN(4) {
		one := &pb.RequestOp{}
		switch roll := d.IntN(10); {
		case roll < 4:
			one.Request = &pb.RequestOp_RequestPut{RequestPut: d.put()}
		case roll < 5:
			one.Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: d.deletion()}
		case roll < 7 && depth < 2:
			one.Request = &pb.RequestOp_RequestTxn{RequestTxn: d.txn(depth + 1)}
		default:
			read := d.read()
			read.Revision = max(read.Revision, 0)
			one.Request = &pb.RequestOp_RequestRange{RequestRange: read}
		}
		if !d.isJSON && one.GetRequestPut() == nil && d.oneIn(20) {
			one = after(&pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: d.key()}}}, one)
		}
		all = append(all, one)
	}
	return all
}

func (d *dice) txn(depth int) *pb.TxnRequest {
	txn := &pb.TxnRequest{Success: d.operations(depth), Failure: d.operations(depth)}
	for range d.IntN(3) {
		txn.Compare = append(txn.Compare, d.compare())
	}
	if d.oneIn(100) {
		// Around the limit of 128.
		read := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("a")}}}
		for range 124 + d.IntN(6) {
			txn.Success = append(txn.Success, read)
		}
	}
	return txn
}

// readingTxn has at least one operation, and only ranges. Most of them are serializable.
func (d *dice) readingTxn() *pb.TxnRequest {
	reads := func(count int) (all []*pb.RequestOp) {
		for range count {
			read := d.read()
			read.Revision, read.Serializable = max(read.Revision, 0), !d.oneIn(10)
			all = append(all, &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: read}})
		}
		return all
	}
	return &pb.TxnRequest{Compare: []*pb.Compare{d.compare()}, Success: reads(1 + d.IntN(2)), Failure: reads(d.IntN(2))}
}

// streamed has no order and no filter, because etcd streams neither.
func (d *dice) streamed() streamedRange {
	read := d.read()
	return streamedRange{&pb.RangeRequest{
		Key: read.Key, RangeEnd: read.RangeEnd, Limit: read.Limit, Revision: read.Revision, KeysOnly: read.KeysOnly,
		CountOnly: read.CountOnly, Serializable: d.oneIn(3),
	}}
}

// requestInOutage is for stores without a quorum. Most requests are of the kinds that can still be answered.
func (d *dice) requestInOutage() proto.Message {
	switch roll := d.IntN(10); {
	case roll < 3:
		read := d.read()
		read.Serializable = !d.oneIn(8)
		return read
	case roll < 6:
		return d.readingTxn()
	case roll < 7:
		return d.streamed()
	case roll < 8:
		return &pb.MemberListRequest{Linearizable: d.oneIn(2)}
	}
	// The manual lists the requests that only etcd answers without a quorum.
	for {
		switch request := d.request().(type) {
		case *pb.WatchCreateRequest, *pb.LeaseLeasesRequest:
		case *pb.TxnRequest:
			if len(request.Success)+len(request.Failure) > 0 {
				return request
			}
		default:
			return request
		}
	}
}

// watch starts in the past: nothing says when a watch of the future has sent all that it will.
func (d *dice) watch() *pb.WatchCreateRequest {
	watch := &pb.WatchCreateRequest{
		Key: d.key(), RangeEnd: d.end(), StartRevision: max(min(d.near(), d.revision), 1), WatchId: rarely[int64](d, 3, 7),
	}
	// At the compacted revision etcd has lost the previous values, and the door has not.
	watch.PrevKv = d.oneIn(2) && watch.StartRevision != d.compacted
	for _, filter := range []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT, pb.WatchCreateRequest_NODELETE} {
		if d.oneIn(5) {
			watch.Filters = append(watch.Filters, filter)
		}
	}
	return watch
}

func (d *dice) request() proto.Message {
	d.deletes, d.deletesOpenRange = false, false
	switch roll := d.IntN(100); {
	case roll < 1:
		// Nobody has this lease, and nobody leads this election.
		return pick[proto.Message](d, &pb.MemberListRequest{Linearizable: d.oneIn(2)},
			&v3lockpb.LockRequest{Name: []byte("lock"), Lease: 99}, &v3electionpb.LeaderRequest{Name: []byte("vote")})
	case roll < 4:
		return d.streamed()
	case roll < 7:
		return d.readingTxn()
	case roll < 25:
		read := d.read()
		read.Serializable = d.oneIn(8)
		return read
	case roll < 50:
		return d.put()
	case roll < 55:
		return d.deletion()
	case roll < 83:
		return d.txn(0)
	case roll < 85:
		return d.compaction()
	case roll < 90:
		// None expires during a run: the two stores would not agree on the moment.
		return &pb.LeaseGrantRequest{ID: d.lease(), TTL: pick[int64](d, 36_000, 72_000, 9_000_000_000, 9_000_000_001)}
	case roll < 92:
		return &pb.LeaseRevokeRequest{ID: d.lease()}
	case roll < 94:
		return &pb.LeaseTimeToLiveRequest{ID: d.lease(), Keys: d.oneIn(2)}
	case roll < 95:
		return &pb.LeaseLeasesRequest{}
	case roll < 97:
		return &pb.LeaseKeepAliveRequest{ID: d.lease()}
	default:
		return d.watch()
	}
}
