package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// outcome is the answers to one request, or its error.
type outcome struct {
	answers []proto.Message
	code    codes.Code
	text    string
	// Of a login. It is taken out of the answer.
	token string
}

func (o outcome) equals(other outcome) bool {
	return o.code == other.code && o.text == other.text && slices.EqualFunc(o.answers, other.answers, proto.Equal)
}

// revision is that of the first answer.
func (o outcome) revision() int64 {
	return o.answers[0].(interface{ GetHeader() *pb.ResponseHeader }).GetHeader().GetRevision()
}

func (o outcome) String() (text string) {
	if o.code != codes.OK {
		return fmt.Sprintf("%v: %s", o.code, o.text)
	}
	for _, answer := range o.answers {
		text += "{" + (prototext.MarshalOptions{}).Format(answer) + "} "
	}
	return text
}

// side is one of the two stores.
type side struct {
	address string
	link    *grpc.ClientConn
	timeout time.Duration
}

func connect(address string, timeout time.Duration) side {
	link, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(err)
	return side{address, link, timeout}
}

// ask sends text as JSON, or the request as gRPC if text is empty. A store may report an outage at once or stay silent,
// so both give the same outcome.
func (s side) ask(request proto.Message, text, token string) (result outcome) {
	ctx, cancel := context.WithTimeout(context.Background(), s.timeout)
	defer cancel()
	if text == "" {
		result = askGRPC(ctx, s.link, request, token)
	} else {
		result = askJSON(ctx, s.address, request, text)
	}
	if result.code == codes.Unavailable || result.code == codes.DeadlineExceeded || ctx.Err() != nil {
		return outcome{code: codes.Unavailable}
	}
	return result
}

// differential sends the same random requests to two stores with the same contents, and compares the answers.
func differential() {
	flags := flag.NewFlagSet("differential", flag.ExitOnError)
	etcdAt, subjectAt := flags.String("etcd", "", "a real etcd"), flags.String("subject", "", "the store to judge")
	seed, count := flags.Uint64("seed", 1, ""), flags.Int("requests", 3000, "")
	differencesMax := flags.Int("differences", 1, "end after so many; later ones may follow from the first")
	withAuth := flags.Bool("auth", false, "with users, roles and callers")
	asJSON := flags.Bool("json", false, "send JSON instead of gRPC, except for streams")
	hasQuorum := flags.Bool("quorum", true, "false if both stores have lost their quorum")
	must(flags.Parse(os.Args[1:]))
	timeout := map[bool]time.Duration{true: 20 * time.Second, false: 200 * time.Millisecond}[*hasQuorum]
	etcd, subject := connect(*etcdAt, timeout), connect(*subjectAt, timeout)
	d := &dice{Rand: rand.New(rand.NewPCG(*seed, 0)), uncompactable: map[int64]bool{}, isJSON: *asJSON}
	d.recordRevision(nil, etcd.ask(&pb.RangeRequest{Key: []byte("a"), Serializable: true}, "", "").revision())
	users, next := newAccounts(d), func() (proto.Message, caller) { return d.request(), caller{} }
	if *withAuth {
		next = users.next
	} else if !*hasQuorum {
		next = func() (proto.Message, caller) { return d.requestInOutage(), caller{} }
	}
	refused, differences := 0, 0
	for number := 1; number <= *count && differences < *differencesMax; number++ {
		request, from := next()
		text := ""
		if path, _ := jsonRoute(request); *asJSON && path != "" {
			text = d.asJSON(request)
		}
		wanted, got := etcd.ask(request, text, from.etcd), subject.ask(request, text, from.subject)
		if wanted.code == codes.Unavailable && *hasQuorum {
			must(fmt.Errorf("seed %d, request %d: the real etcd fails on %v %s", *seed, number, request, text))
		}
		// A serializable read may lag, but must catch up.
		if isSerializable(request) {
			for end := time.Now().Add(2 * time.Second); !got.equals(wanted) && time.Now().Before(end); {
				time.Sleep(10 * time.Millisecond)
				got = subject.ask(request, text, from.subject)
			}
		}
		if !got.equals(wanted) {
			differences++
			fmt.Printf("seed %d, request %d, at revision %d, compacted %d, from %q\n  %s %s\n  etcd:    %v\n  subject: %v\n",
				*seed, number, d.revision, d.compacted, from.name, proto.MessageName(request).Name(),
				cmp.Or(text, "{"+(prototext.MarshalOptions{}).Format(request)+"}"), wanted, got)
		}
		if wanted.code != codes.OK {
			refused++
			continue
		}
		users.learn(request, wanted, got)
		d.recordRevision(request, wanted.revision())
		if compaction, is := request.(*pb.CompactionRequest); is {
			d.compacted = compaction.Revision
		}
	}
	if differences > 0 {
		must(errors.New("the answers differ"))
	}
	fmt.Printf("seed %d: the same answers to %d requests, %d of them refused; %d revisions\n",
		*seed, *count, refused, d.revision)
}

func askGRPC(ctx context.Context, link *grpc.ClientConn, request proto.Message, token string) outcome {
	if token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "token", token)
	}
	answers, err := call(ctx, link, request)
	if err != nil {
		return outcome{code: status.Code(err), text: status.Convert(err).Message()}
	}
	for _, answer := range answers {
		level(answer.ProtoReflect())
	}
	result := outcome{answers: answers}
	if login, is := answers[0].(*pb.AuthenticateResponse); is {
		result.token, login.Token = login.Token, ""
	}
	return result
}

func single[T proto.Message](answer T, err error) ([]proto.Message, error) {
	return []proto.Message{answer}, err
}

func call(ctx context.Context, link *grpc.ClientConn, request proto.Message) ([]proto.Message, error) {
	kv, leases := pb.NewKVClient(link), pb.NewLeaseClient(link)
	switch request := request.(type) {
	case *pb.RangeRequest:
		return single(kv.Range(ctx, request))
	case *pb.PutRequest:
		return single(kv.Put(ctx, request))
	case *pb.DeleteRangeRequest:
		return single(kv.DeleteRange(ctx, request))
	case *pb.TxnRequest:
		return single(kv.Txn(ctx, request))
	case *pb.CompactionRequest:
		return single(kv.Compact(ctx, request))
	case *pb.LeaseGrantRequest:
		return single(leases.LeaseGrant(ctx, request))
	case *pb.LeaseRevokeRequest:
		return single(leases.LeaseRevoke(ctx, request))
	case *pb.LeaseTimeToLiveRequest:
		return single(leases.LeaseTimeToLive(ctx, request))
	case *pb.LeaseLeasesRequest:
		return single(leases.LeaseLeases(ctx, request))
	case *pb.LeaseKeepAliveRequest:
		stream, err := leases.LeaseKeepAlive(ctx)
		if err != nil {
			return nil, err
		}
		// Recv reports why a stream broke.
		_ = stream.Send(request)
		return single(stream.Recv())
	case *pb.WatchCreateRequest:
		return replay(ctx, link, request)
	case streamedRange:
		return readStream(ctx, link, request.RangeRequest)
	case *pb.MemberListRequest:
		return single(pb.NewClusterClient(link).MemberList(ctx, request))
	case *v3lockpb.LockRequest:
		return single(v3lockpb.NewLockClient(link).Lock(ctx, request))
	case *v3electionpb.LeaderRequest:
		return single(v3electionpb.NewElectionClient(link).Leader(ctx, request))
	}
	return callAuth(ctx, link, request)
}

// readStream joins the messages of a RangeStream. Like Kubernetes, it stops at the message that fills the limit.
func readStream(ctx context.Context, link *grpc.ClientConn, request *pb.RangeRequest) ([]proto.Message, error) {
	stream, err := pb.NewKVClient(link).RangeStream(ctx, request)
	joined := &pb.RangeResponse{}
	for err == nil && (request.Limit <= 0 || int64(len(joined.Kvs)) < request.Limit) {
		var message *pb.RangeStreamResponse
		if message, err = stream.Recv(); err == nil {
			proto.Merge(joined, message.RangeResponse)
		}
	}
	if err == io.EOF {
		err = nil
	}
	return single(joined, err)
}

// replay reads a watch until it is cancelled, or a progress request is answered. A store may cut the events into
// responses as it likes, so they are joined.
func replay(ctx context.Context, link *grpc.ClientConn, request *pb.WatchCreateRequest) ([]proto.Message, error) {
	stream, err := pb.NewWatchClient(link).Watch(ctx)
	if err != nil {
		return nil, err
	}
	_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}})
	created, err := stream.Recv()
	if err != nil || created.Canceled {
		return single(created, err)
	}
	go func() {
		// etcd drops a progress request while a watcher is behind.
		progress := &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}
		for stream.Send(&pb.WatchRequest{RequestUnion: progress}) == nil {
			time.Sleep(20 * time.Millisecond)
		}
	}()
	for joined := (&pb.WatchResponse{}); ; {
		response, err := stream.Recv()
		if err != nil || len(response.Events) == 0 {
			return []proto.Message{created, joined, response}, err
		}
		joined.WatchId, joined.Events = response.WatchId, append(joined.Events, response.Events...)
	}
}

// level takes out what two real etcds do not agree on: who they are, remaining time, and the order of sets.
func level(message protoreflect.Message) {
	switch answer := message.Interface().(type) {
	case *pb.ResponseHeader:
		answer.ClusterId, answer.MemberId, answer.RaftTerm = 0, 0, 0
	case *mvccpb.KeyValue:
		// With keys_only, etcd 3.7 leaves out the lease. Earlier versions give it, and so does the door.
		if len(answer.Value) == 0 {
			answer.Lease = 0
		}
	case *pb.LeaseTimeToLiveResponse:
		answer.TTL = min(answer.TTL, 1)
		slices.SortFunc(answer.Keys, bytes.Compare)
	case *pb.MemberListResponse:
		answer.Members = nil
	case *pb.LeaseLeasesResponse:
		slices.SortFunc(answer.Leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.ID, b.ID) })
	}
	message.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		switch {
		case field.Message() == nil:
		case field.IsList():
			for at := range value.List().Len() {
				level(value.List().Get(at).Message())
			}
		default:
			level(value.Message())
		}
		return true
	})
}
