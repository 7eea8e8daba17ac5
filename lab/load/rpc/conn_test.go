package rpc

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// echo returns the value of a put as the previous value. It never responds to a range.
type echo struct{ pb.UnimplementedKVServer }

func (echo) Put(_ context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	return &pb.PutResponse{PrevKv: &mvccpb.KeyValue{Value: r.Value}}, nil
}

func (echo) Range(ctx context.Context, _ *pb.RangeRequest) (*pb.RangeResponse, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// connect returns a connection that has received the settings of a server with two streams.
func connect(t *testing.T) *Conn {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(grpc.MaxConcurrentStreams(2))
	pb.RegisterKVServer(server, echo{})
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	c, err := Dial(t.Context(), From(nil), l.Addr().String(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	if err := <-start(t, c, pb.KV_Put_FullMethodName); err != nil {
		t.Fatal(err)
	}
	return c
}

func start(t *testing.T, c *Conn, method string) <-chan error {
	result := make(chan error, 1)
	if err := c.Go(method, nil, func(_ int, err error) { result <- err }); err != nil {
		t.Fatal(err)
	}
	return result
}

// TestFlowControl exceeds the server's stream limit, its windows and the frame size.
func TestFlowControl(t *testing.T) {
	c := connect(t)
	var calls sync.WaitGroup
	for size := 1; size <= 1<<20; size *= 2 {
		value := make([]byte, size)
		message, _ := proto.Marshal(&pb.PutRequest{Value: value})
		want := 5 + proto.Size(&pb.PutResponse{PrevKv: &mvccpb.KeyValue{Value: value}})
		calls.Add(1)
		if err := c.Go(pb.KV_Put_FullMethodName, message, func(got int, err error) {
			defer calls.Done()
			if err != nil || got != want {
				t.Errorf("got %d bytes and %v, want %d bytes", got, err, want)
			}
		}); err != nil {
			t.Fatal(err)
		}
	}
	calls.Wait()
}

func TestErrorStatus(t *testing.T) {
	err := <-start(t, connect(t), pb.KV_Txn_FullMethodName)
	if err == nil || !strings.Contains(err.Error(), "not implemented") {
		t.Errorf("got %v", err)
	}
}

func TestCloseFailsOpenAndQueuedCalls(t *testing.T) {
	c := connect(t)
	var results []<-chan error
	for range 3 {
		results = append(results, start(t, c, pb.KV_Range_FullMethodName))
	}
	c.Close()
	for i, result := range results {
		if len(result) == 0 || <-result == nil {
			t.Errorf("call %d did not fail", i)
		}
	}
	if err := c.Go(pb.KV_Put_FullMethodName, nil, nil); err == nil {
		t.Error("a closed connection accepted a call")
	}
}
