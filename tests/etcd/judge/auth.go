package main

import (
	"context"
	"fmt"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// caller is one login, with the token that each store gave for it.
type caller struct{ name, etcd, subject string }

// accounts draws callers, and requests about users and roles. What it knows comes from the real etcd.
type accounts struct {
	*dice
	enabled   bool
	passwords map[string]string
	// The last login of each user, and all there were.
	latest map[string]caller
	logins []caller
	// A role has one range for each first key: with more, etcd may keep duplicates and lists them in any order.
	ends map[[2]string][]byte
	// Requests that root sends before any more are drawn.
	planned []proto.Message
}

func newAccounts(d *dice) *accounts {
	a := &accounts{dice: d, passwords: map[string]string{}, latest: map[string]caller{}, ends: map[[2]string][]byte{}}
	for _, name := range []string{"root", "ann", "bob"} {
		a.planned = append(a.planned, &pb.AuthUserAddRequest{Name: name, Password: "one"},
			&pb.AuthRoleAddRequest{Name: name}, &pb.AuthUserGrantRoleRequest{User: name, Role: name})
	}
	a.planned = append(a.planned, &pb.AuthEnableRequest{})
	return a
}

func (a *accounts) name() string {
	if a.oneIn(8) {
		return pick(a.dice, "root", "root", "")
	}
	return pick(a.dice, "ann", "bob", "ann", "bob", "cy")
}

func (a *accounts) password() string { return pick(a.dice, "one", "one", "two", "two", "") }

func (a *accounts) caller() caller {
	switch roll := a.IntN(20); {
	case roll == 0:
		return caller{}
	case roll == 1 && a.oneIn(3):
		return caller{"a token that was never given", "unknown.1", "unknown.1"}
	case roll == 1 && len(a.logins) > 0:
		return pick(a.dice, a.logins...)
	}
	return a.latest[pick(a.dice, "root", "ann", "bob", "ann", "bob", a.name())]
}

func (a *accounts) permission(role string) *authpb.Permission {
	key := a.key()
	at := [2]string{role, string(key)}
	if _, drawn := a.ends[at]; !drawn {
		a.ends[at] = a.end()
	}
	return &authpb.Permission{PermType: authpb.Permission_Type(a.IntN(3)), Key: key, RangeEnd: a.ends[at]}
}

func (a *accounts) administration() proto.Message {
	user, role := a.name(), a.name()
	switch roll := a.IntN(100); {
	case roll < 5:
		options := rarely(a.dice, 6, &authpb.UserAddOptions{NoPassword: user != "root"})
		return &pb.AuthUserAddRequest{Name: user, Password: a.password(), Options: options}
	case roll < 7:
		return &pb.AuthUserChangePasswordRequest{Name: user, Password: pick(a.dice, "one", "two")}
	case roll < 9:
		return &pb.AuthUserDeleteRequest{Name: user}
	case roll < 21:
		return &pb.AuthUserGrantRoleRequest{User: user, Role: role}
	case roll < 25:
		return &pb.AuthUserRevokeRoleRequest{Name: user, Role: role}
	case roll < 31:
		return &pb.AuthRoleAddRequest{Name: role}
	case roll < 33:
		return &pb.AuthRoleDeleteRequest{Role: role}
	case roll < 60:
		return &pb.AuthRoleGrantPermissionRequest{Name: role, Perm: a.permission(role)}
	case roll < 72:
		permission := a.permission(role)
		end := pick(a.dice, permission.RangeEnd, permission.RangeEnd, a.end())
		return &pb.AuthRoleRevokePermissionRequest{Role: role, Key: permission.Key, RangeEnd: end}
	case roll < 73:
		return &pb.AuthDisableRequest{}
	case roll < 80:
		return &pb.AuthEnableRequest{}
	}
	return pick[proto.Message](a.dice, &pb.AuthUserGetRequest{Name: user}, &pb.AuthUserListRequest{},
		&pb.AuthRoleGetRequest{Role: role}, &pb.AuthRoleListRequest{}, &pb.AuthStatusRequest{})
}

func (a *accounts) next() (proto.Message, caller) {
	if len(a.planned) > 0 {
		request := a.planned[0]
		a.planned = a.planned[1:]
		if login, is := request.(*pb.AuthenticateRequest); is {
			login.Password = a.passwords[login.Name]
			return login, caller{}
		}
		return request, a.latest["root"]
	}
	switch roll := a.IntN(100); {
	case roll < 1:
		return &pb.AuthenticateRequest{Name: a.name(), Password: a.password()}, rarely(a.dice, 4, a.caller())
	case roll < 25:
		request := a.administration()
		// The door tells anyone whether auth is on.
		if _, is := request.(*pb.AuthStatusRequest); is || !a.oneIn(4) {
			return request, a.latest["root"]
		}
		return request, a.caller()
	}
	request := a.request()
	if _, is := request.(*pb.MemberListRequest); is {
		// etcd tells anyone who its members are.
		return request, a.latest["root"]
	}
	if inverted(request.ProtoReflect()) {
		// Whether etcd lets others ask for such a range depends on the shape of its tree of permissions.
		return request, a.latest["root"]
	}
	return request, a.caller()
}

// inverted says whether any range of a request ends at or before its first key.
func inverted(message protoreflect.Message) (found bool) {
	if keys, is := message.Interface().(interface {
		GetKey() []byte
		GetRangeEnd() []byte
	}); is {
		end := string(keys.GetRangeEnd())
		return end > "\x00" && end <= string(keys.GetKey())
	}
	message.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		switch {
		case field.Message() == nil:
		case field.IsList():
			for at := range value.List().Len() {
				found = found || inverted(value.List().Get(at).Message())
			}
		default:
			found = inverted(value.Message())
		}
		return !found
	})
	return found
}

// learn takes note of a request that the real etcd has carried out.
func (a *accounts) learn(request proto.Message, wanted, got outcome) {
	logIn := func(names ...string) {
		for _, name := range names {
			a.planned = append(a.planned, &pb.AuthenticateRequest{Name: name})
		}
	}
	switch request := request.(type) {
	case *pb.AuthenticateRequest:
		login := caller{fmt.Sprintf("%s, login %d", request.Name, len(a.logins)+1), wanted.token, got.token}
		a.latest[request.Name], a.logins = login, append(a.logins, login)
	case *pb.AuthUserAddRequest:
		a.passwords[request.Name] = request.Password
		logIn(request.Name)
	case *pb.AuthUserChangePasswordRequest:
		a.passwords[request.Name] = request.Password
		logIn(request.Name)
	case *pb.AuthEnableRequest:
		if !a.enabled {
			logIn("root", "ann", "bob", "cy")
		}
		a.enabled = true
	case *pb.AuthDisableRequest:
		a.enabled = false
	}
}

// callAuth sends a request to the method of the service Auth that takes it.
func callAuth(ctx context.Context, link *grpc.ClientConn, request proto.Message) ([]proto.Message, error) {
	service := request.ProtoReflect().Descriptor().ParentFile().Services().ByName("Auth")
	for at := range service.Methods().Len() {
		if method := service.Methods().Get(at); method.Input().FullName() == proto.MessageName(request) {
			kind, err := protoregistry.GlobalTypes.FindMessageByName(method.Output().FullName())
			must(err)
			answer := kind.New().Interface()
			return single(answer, link.Invoke(ctx, fmt.Sprintf("/%s/%s", service.FullName(), method.Name()), request, answer))
		}
	}
	panic(request)
}
