package main

import (
	"bytes"
	"compress/flate"
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/load/rpc"
)

func TestValuesAreDistinctAndCompressible(t *testing.T) {
	for _, size := range []int{valueSize, 4 << 10, 64 << 10} {
		v, seen := newValues(1), map[string]bool{}
		var compressed bytes.Buffer
		w, _ := flate.NewWriter(&compressed, flate.DefaultCompression)
		const total = 256 << 10
		for range total / size {
			value := v.append(nil, size)
			if len(value) != size || seen[string(value)] {
				t.Fatalf("a value of %d bytes has %d bytes, or is repeated", size, len(value))
			}
			seen[string(value)] = true
			_, _ = w.Write(value)
		}
		_ = w.Close()
		if n := compressed.Len(); n < total/5 || n > total*2/5 {
			t.Errorf("%d bytes in values of %d bytes compress to %d", total, size, n)
		}
	}
}

// TestRequestEncoding checks the field numbers against etcd's message types.
func TestRequestEncoding(t *testing.T) {
	k, all := []byte("k"), []byte{0}
	key := func(int) []byte { return k }
	txn := func(op *pb.RequestOp) proto.Message {
		return &pb.TxnRequest{Success: []*pb.RequestOp{op}}
	}
	mixed := inTxn(alternating(putRequests(key, 0), firstKeysRequests(10)))
	for _, c := range []struct {
		got  request
		want proto.Message
	}{
		{getRequests(key, 0, false)(0, nil), &pb.RangeRequest{Key: k}},
		{getRequests(key, 0, true)(0, nil), &pb.RangeRequest{Key: k, Serializable: true}},
		{grantRequests(7)(1, nil), &pb.LeaseGrantRequest{ID: 8, TTL: grantTTL}},
		{keepAliveRequests(7, 2)(3, nil), &pb.LeaseKeepAliveRequest{ID: 8}},
		{mixed(0, nil), txn(&pb.RequestOp{Request: &pb.RequestOp_RequestPut{
			RequestPut: &pb.PutRequest{Key: k},
		}})},
		{mixed(1, nil), txn(&pb.RequestOp{Request: &pb.RequestOp_RequestRange{
			RequestRange: &pb.RangeRequest{Key: all, RangeEnd: all, Limit: 10},
		}})},
	} {
		got := c.want.ProtoReflect().New().Interface()
		if err := proto.Unmarshal(c.got.message, got); err != nil || !proto.Equal(got, c.want) {
			t.Errorf("%s: got %v, %v; want %v", c.got.method, got, err, c.want)
		}
	}
}

// collector is a stub that records puts, and holds its responses until it has received hold puts.
type collector struct {
	pb.UnimplementedKVServer
	hold         int
	released     chan struct{}
	mu           sync.Mutex
	keys, values map[string]bool
}

func (c *collector) Put(_ context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	c.mu.Lock()
	c.keys[string(r.Key)], c.values[string(r.Value)] = true, len(r.Value) == valueSize
	if len(c.values) == c.hold {
		close(c.released)
	}
	c.mu.Unlock()
	<-c.released
	return &pb.PutResponse{}, nil
}

func (c *collector) Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
	return &pb.RangeResponse{}, nil
}

func startCollector(t *testing.T, hold int) (*collector, generator) {
	c := &collector{
		hold: hold, released: make(chan struct{}),
		keys: map[string]bool{}, values: map[string]bool{},
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	pb.RegisterKVServer(server, c)
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	bed := &testbed{Cluster: &harness.Cluster{}, dial: rpc.From(nil)}
	g, err := bed.newGenerator(t.Context(), []string{l.Addr().String()}, 2)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(g.close)
	return c, g
}

func TestClosedLoop(t *testing.T) {
	const clients, total, keys = 8, 200, 50
	c, g := startCollector(t, clients)
	_, err := g.closedLoop(t.Context(), clients, total, putRequests(objectKeys(keys), valueSize))
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil || len(c.keys) != keys || len(c.values) != total {
		t.Errorf("got %d keys and %d values: %v", len(c.keys), len(c.values), err)
	}
	// The stub returns an empty value.
	gets := getRequests(objectKeys(keys), valueSize, false)
	_, err = g.closedLoop(t.Context(), clients, total, gets)
	if !errors.Is(err, errFailedRequests) {
		t.Errorf("gets of missing values: %v", err)
	}
}

// TestOpenLoop stalls the server until the last request arrives, so all must be in flight at once.
func TestOpenLoop(t *testing.T) {
	const total = 50
	_, g := startCollector(t, total)
	load := openLoop(1000, total*time.Millisecond)
	load.Duration, load.Requests = 0, total // a slow machine must not end the load early
	figures, err := runWorkers(t.Context(), load, g.sending(putRequests(objectKeys(1), valueSize)))
	if err != nil || figures.Done != total {
		t.Errorf("%d requests completed: %v", figures.Done, err)
	}
}
