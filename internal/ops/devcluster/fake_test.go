package devcluster

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
)

// fakeNodeArg makes the test binary act as a node that serves reads on the address in the next
// argument, until its standard input closes.
const fakeNodeArg = "fake-node"

func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == fakeNodeArg {
		runFakeNode(os.Args[2])
		return
	}
	os.Exit(m.Run())
}

func runFakeNode(address string) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	server := grpc.NewServer()
	pb.RegisterKVServer(server, &fakeMember{})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		server.Stop()
	}()
	fmt.Println("serving")
	_ = server.Serve(listener)
}

// fakeMember serves the requests of a readiness probe.
type fakeMember struct {
	pb.UnimplementedKVServer
	pb.UnimplementedMaintenanceServer
	leader uint64
	denied error // the error that reads return, if any

	mu    sync.Mutex
	asked bool // a read was received
}

func (f *fakeMember) Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asked = true
	return &pb.RangeResponse{}, f.denied
}

func (f *fakeMember) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	return &pb.StatusResponse{Leader: f.leader}, nil
}

// serve serves until the end of the test, and returns the address.
func (f *fakeMember) serve(t *testing.T) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	pb.RegisterKVServer(server, f)
	pb.RegisterMaintenanceServer(server, f)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	return listener.Addr().String()
}

// safeBuffer is a buffer that is safe for concurrent use.
type safeBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *safeBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *safeBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

// freeBase returns a base port for a cluster of two nodes.
func freeBase(t *testing.T) int {
	t.Helper()
	free, err := procs.FreePorts(4)
	if err != nil {
		t.Fatal(err)
	}
	_, port, err := net.SplitHostPort(free[0])
	if err != nil {
		t.Fatal(err)
	}
	base, err := strconv.Atoi(port)
	if err != nil {
		t.Fatal(err)
	}
	return base
}
