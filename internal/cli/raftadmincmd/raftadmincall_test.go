package raftadmincmd

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/api/raftadmin/raftadminpb"
)

// slowAdmin completes an operation once the client has reported that it is waiting.
type slowAdmin struct {
	raftadminpb.UnimplementedRaftAdminServer
	told chan string
}

func (s *slowAdmin) AddVoter(
	context.Context, *raftadminpb.AddVoterRequest,
) (*raftadminpb.Future, error) {
	return &raftadminpb.Future{OperationToken: "t"}, nil
}

func (s *slowAdmin) Await(
	ctx context.Context, _ *raftadminpb.Future,
) (*raftadminpb.AwaitResponse, error) {
	select {
	case text := <-s.told:
		return &raftadminpb.AwaitResponse{Error: text}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (s *slowAdmin) Waiting(what string)                       { s.told <- what }
func (s *slowAdmin) Invoking(protoreflect.Name, proto.Message) {}
func (s *slowAdmin) Began(proto.Message)                       {}

func TestLongWaitIsReported(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	admin := &slowAdmin{told: make(chan string, 1)}
	server := grpc.NewServer()
	raftadminpb.RegisterRaftAdminServer(server, admin)
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()
	members, err := Dial(listener.Addr().String(),
		func([]string) (client.Config, error) { return client.Config{}, nil })
	if err != nil {
		t.Fatal(err)
	}
	defer members.Close()
	method := Methods()["add_voter"]
	req, err := NewRequest(method, []string{"b", "host:1"})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	call := Call{Members: members, Method: method, Request: req, Progress: admin}
	_, err = call.Do(ctx)
	if err == nil || !strings.Contains(err.Error(),
		"the new member must be running at its address") {
		t.Errorf("progress message: %v", err)
	}
}
