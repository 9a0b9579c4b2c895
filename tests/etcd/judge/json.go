package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// jsonRoute returns the path of a request below /v3/, and an empty answer. The path is empty for a stream, which is
// always sent as gRPC.
func jsonRoute(request proto.Message) (string, proto.Message) {
	switch request.(type) {
	case *pb.RangeRequest:
		return "kv/range", &pb.RangeResponse{}
	case *pb.PutRequest:
		return "kv/put", &pb.PutResponse{}
	case *pb.DeleteRangeRequest:
		return "kv/deleterange", &pb.DeleteRangeResponse{}
	case *pb.TxnRequest:
		return "kv/txn", &pb.TxnResponse{}
	case *pb.CompactionRequest:
		return "kv/compaction", &pb.CompactionResponse{}
	case *pb.LeaseGrantRequest:
		return "lease/grant", &pb.LeaseGrantResponse{}
	case *pb.LeaseRevokeRequest:
		return "lease/revoke", &pb.LeaseRevokeResponse{}
	case *pb.LeaseTimeToLiveRequest:
		return "lease/timetolive", &pb.LeaseTimeToLiveResponse{}
	case *pb.LeaseLeasesRequest:
		return "lease/leases", &pb.LeaseLeasesResponse{}
	case *pb.MemberListRequest:
		return "cluster/member/list", &pb.MemberListResponse{}
	case *v3lockpb.LockRequest:
		return "lock/lock", &v3lockpb.LockResponse{}
	case *v3electionpb.LeaderRequest:
		return "election/leader", &v3electionpb.LeaderResponse{}
	}
	return "", nil
}

// askJSON posts text, which is the JSON of request, perhaps with a mistake.
func askJSON(ctx context.Context, address string, request proto.Message, text string) outcome {
	path, answer := jsonRoute(request)
	post, err := http.NewRequestWithContext(ctx, "POST", "http://"+address+"/v3/"+path, strings.NewReader(text))
	must(err)
	response, err := http.DefaultClient.Do(post)
	if err != nil {
		return outcome{code: codes.Unavailable, text: err.Error()}
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	must(err)
	if response.StatusCode == http.StatusOK {
		must(protojson.Unmarshal(body, answer))
		level(answer.ProtoReflect())
		return outcome{answers: []proto.Message{answer}}
	}
	var refusal struct {
		Code    codes.Code
		Message string
	}
	must(json.Unmarshal(body, &refusal))
	// Each store has its own words for JSON that it cannot read.
	if (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal([]byte(text), proto.Clone(request)) != nil {
		refusal.Message = "unreadable"
	}
	return outcome{code: refusal.Code, text: fmt.Sprintf("%d %s", response.StatusCode, refusal.Message)}
}

// member is a name and the JSON text of its value. A list of members can have a name twice.
type member struct{ name, value string }

// asJSON writes a request in one of the spellings that etcd's clients use. In one request of four, it also makes some
// of the mistakes that people make by hand.
func (d *dice) asJSON(request proto.Message) string {
	text, err := protojson.MarshalOptions{
		UseProtoNames: d.oneIn(2), UseEnumNumbers: d.oneIn(2), EmitUnpopulated: d.oneIn(8),
	}.Marshal(request)
	must(err)
	if d.oneIn(4) {
		return d.alter(text)
	}
	return string(text)
}

// alter copies a JSON value, and changes a member in some of its objects.
func (d *dice) alter(text json.RawMessage) string {
	var fields map[string]json.RawMessage
	var items []json.RawMessage
	var parts []string
	switch {
	case bytes.HasPrefix(text, []byte("[")):
		must(json.Unmarshal(text, &items))
		for _, item := range items {
			parts = append(parts, d.alter(item))
		}
		return "[" + strings.Join(parts, ",") + "]"
	case !bytes.HasPrefix(text, []byte("{")):
		return string(text)
	}
	must(json.Unmarshal(text, &fields))
	altered := d.IntN(2*len(fields) + 1)
	for at, name := range slices.Sorted(maps.Keys(fields)) {
		members := []member{{name, d.alter(fields[name])}}
		if at == altered {
			members = d.mistake(members[0])
		}
		for _, it := range members {
			parts = append(parts, fmt.Sprintf("%q:%s", it.name, it.value))
		}
	}
	return "{" + strings.Join(parts, ",") + "}"
}

// mistake returns what stands in the place of a member. Only members without which a request is harmless to etcd get a
// name that etcd ignores.
func (d *dice) mistake(it member) []member {
	bare := strings.Trim(it.value, `"`)
	valued := func(values ...string) []member { return []member{{it.name, pick(d, values...)}} }
	choices := [][]member{
		{it, it},
		{{it.name, "null"}, it},
		{it, {"comment", `{"a":[1,null]}`}},
		valued("[[]]", "1.5"),
	}
	switch strings.ToLower(strings.ReplaceAll(it.name, "_", "")) {
	case "rangeend":
		choices = append(choices, []member{{pick(d, "rangeend", "Range_End", "RangeEnd"), it.value}},
			[]member{{"range_end", it.value}, {"rangeEnd", it.value}})
	case "prevkv", "keysonly":
		choices = append(choices, []member{{strings.ToUpper(it.name), it.value}}, valued(`"true"`, "1"))
	case "key", "value":
		choices = append(choices, valued(strings.ReplaceAll(it.value, "=", ""), `"YR=="`, `"YR"`, `"_w=="`),
			valued(`"YQ==YQ=="`, `"Y"`, `"a b"`, "7"))
	case "limit", "revision", "version", "ttl":
		choices = append(choices, valued(bare, bare+".0", bare+"e0", `"`+bare+`.0"`),
			valued(`"+`+bare+`"`, `"0`+bare+`"`, `" `+bare+`"`, `""`, `"0x1"`, `"99999999999999999999"`))
	case "requestput", "requestrange", "requestdeleterange", "requesttxn":
		other := pick(d, "request_put", "request_range", "request_delete_range", "request_txn")
		choices = append(choices, []member{it, {other, `{"key":"YQ=="}`}}, []member{{other, "null"}, it})
	case "createrevision", "modrevision":
		choices = append(choices, []member{it, {"version", pick(d, `"0"`, `"1"`, "null")}})
	}
	return pick(d, append(choices, choices[4:]...)...)
}
