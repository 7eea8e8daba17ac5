package search

import (
	"context"
	"fmt"
	"net"
	"reflect"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
)

// TestEveryRPCAndOption checks that the first seeds time every RPC with every field of its request.
func TestEveryRPCAndOption(t *testing.T) {
	used := map[protoreflect.FullName]bool{
		// Passwords of new users are hashed as in UserChangePassword, and etcd ignores the hash.
		"etcdserverpb.AuthUserAddRequest.password":       true,
		"etcdserverpb.AuthUserAddRequest.hashedPassword": true,
		// The actions other than the default would downgrade the member.
		"etcdserverpb.DowngradeRequest.action": true,
		// etcd does not have this field.
		"v3lockpb.UnlockRequest.create_revision": true,
	}
	var mark func(response)
	mark = func(r response) {
		for f, value := range r.fields() {
			if used[f.FullName()] = true; f.Message() != nil {
				mark(response{f.Message(), value})
			}
		}
	}
	for seed := range 8 {
		m := newMember(t.Context(), nil, NewShape("users", 1, seed))
		for _, name := range captured {
			m.variables[name] = "1"
		}
		for _, o := range m.shape.mustOperations() {
			for _, s := range o.steps {
				if s.method == nil || s.row == untimed {
					continue
				}
				requests := m.encode(new(s), 0)
				if !reflect.DeepEqual(requests, m.encode(new(s), 0)) || m.ctx.Err() != nil {
					t.Fatalf("%s is invalid, or does not replay: %v", s, context.Cause(m.ctx))
				}
				used[s.method.FullName()] = true
				mark(response{s.method.Input(), requests[0]})
			}
		}
	}
	checked := map[protoreflect.FullName]bool{}
	var check func(name protoreflect.FullName, content protoreflect.MessageDescriptor)
	check = func(name protoreflect.FullName, content protoreflect.MessageDescriptor) {
		if checked[name] {
			return
		}
		if checked[name] = true; !used[name] {
			t.Errorf("operations.txt has no row with %s", name)
		}
		for i := 0; content != nil && i < content.Fields().Len(); i++ {
			check(content.Fields().Get(i).FullName(), content.Fields().Get(i).Message())
		}
	}
	for _, method := range methods {
		check(method.FullName(), method.Input())
	}
}

// stub responds to every range with its value, unless that is "error" or "nothing".
type stub struct {
	pb.UnimplementedKVServer
	value string
}

func (s stub) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	switch s.value {
	case "error":
		return s.UnimplementedKVServer.Range(ctx, r)
	case "nothing":
		return &pb.RangeResponse{}, nil
	}
	return &pb.RangeResponse{Kvs: []*mvccpb.KeyValue{{Value: []byte(s.value)}}}, nil
}

func TestWrongResponseFailsTheRow(t *testing.T) {
	start := func(value string) *member {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		server := grpc.NewServer()
		pb.RegisterKVServer(server, stub{value: value})
		go func() { _ = server.Serve(l) }()
		m := newMember(t.Context(), &procs.Member{Client: l.Addr().String()}, Shape{Connections: 1})
		t.Cleanup(func() { m.stop(); server.Stop() })
		return m
	}
	get := step{row: "get", method: methods["Range"], requests: 1, field: "kvs", count: 1}
	for value, want := range map[string]string{
		"right": "<nil>", "wrong": "differ in mvccpb.KeyValue.value",
		"nothing": "1 of 1 kvs are missing", "error": "Unimplemented",
	} {
		results, members := Results{}, [2]*member{start(value), start("right")}
		err := Config{}.measure(operation{steps: []step{get}}, members, results)
		if !strings.Contains(fmt.Sprint(err), want) || (err == nil) != (len(results) == 1) {
			t.Errorf("%s: got %v, %v; want %s", value, results, err, want)
		}
	}
}
