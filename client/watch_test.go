package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
)

// watchServer is a fake member that runs the next script for each watch.
type watchServer struct {
	pb.UnimplementedWatchServer
	endpoint string
	server   *grpc.Server
	scripts  chan func(*pb.WatchCreateRequest, pb.Watch_WatchServer) error
}

func (w *watchServer) Watch(stream pb.Watch_WatchServer) error {
	req, err := stream.Recv()
	if err != nil {
		return err
	}
	return (<-w.scripts)(req.GetCreateRequest(), stream)
}

func startWatchServer(t *testing.T, scripts ...func(
	*pb.WatchCreateRequest, pb.Watch_WatchServer,
) error) *watchServer {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return serveWatches(t, listener, scripts...)
}

func serveWatches(t *testing.T, listener net.Listener, scripts ...func(
	*pb.WatchCreateRequest, pb.Watch_WatchServer,
) error) *watchServer {
	w := &watchServer{
		endpoint: listener.Addr().String(), server: grpc.NewServer(),
		scripts: make(chan func(*pb.WatchCreateRequest, pb.Watch_WatchServer) error, 10),
	}
	for _, s := range scripts {
		w.scripts <- s
	}
	pb.RegisterWatchServer(w.server, w)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = w.server.Serve(listener)
	}()
	t.Cleanup(func() {
		close(w.scripts) // an unexpected watch panics instead of hanging
		w.server.Stop()
		<-done
	})
	return w
}

// dialer connects to a member without a network, for tests in a synctest bubble.
type dialer func(context.Context, string) (net.Conn, error)

// watchInMemory starts a watchServer without a network.
func watchInMemory(
	t *testing.T, script func(*pb.WatchCreateRequest, pb.Watch_WatchServer) error,
) dialer {
	listener := bufconn.Listen(64 << 10)
	serveWatches(t, listener, script)
	return func(ctx context.Context, _ string) (net.Conn, error) {
		return listener.DialContext(ctx)
	}
}

// openInMemory returns a client with one member for each dialer.
func openInMemory(t *testing.T, dialers ...dialer) *Client {
	t.Helper()
	c := &Client{}
	t.Cleanup(func() { c.Close() })
	for i, d := range dialers {
		endpoint := fmt.Sprint("member", i+1)
		conn, err := grpc.NewClient("passthrough:///"+endpoint, grpc.WithContextDialer(d),
			grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		c.members = append(c.members, member{endpoint: endpoint, conn: conn})
	}
	return c
}

// watchScript returns a script that creates the watch at revision at, sends one event for each of
// revisions, and returns err.
func watchScript(starts *[]int64, at int64, err error, revisions ...int64) func(
	*pb.WatchCreateRequest, pb.Watch_WatchServer,
) error {
	return func(r *pb.WatchCreateRequest, stream pb.Watch_WatchServer) error {
		*starts = append(*starts, r.StartRevision)
		_ = stream.Send(&pb.WatchResponse{Header: &pb.ResponseHeader{Revision: at}, Created: true})
		for _, rev := range revisions {
			_ = stream.Send(&pb.WatchResponse{
				Header: &pb.ResponseHeader{Revision: rev},
				Events: []*mvccpb.Event{{Kv: &mvccpb.KeyValue{ModRevision: rev}}},
			})
		}
		return err
	}
}

var errGone = status.Error(codes.Unavailable, "etcdserver: no leader")

// collect returns an event handler that records revisions and stops the watch after limit events.
func collect(got *[]int64, limit int) func(*pb.WatchResponse) error {
	return func(resp *pb.WatchResponse) error {
		for _, e := range resp.Events {
			*got = append(*got, e.Kv.ModRevision)
		}
		if len(*got) >= limit {
			return errEnough
		}
		return nil
	}
}

var errEnough = errors.New("enough")

// TestWatchFailsOverFromCorruptMember checks that a watch moves on from a corrupt member, and
// reports the corruption if there is no other member.
func TestWatchFailsOverFromCorruptMember(t *testing.T) {
	refuse := func(_ *pb.WatchCreateRequest, stream pb.Watch_WatchServer) error {
		return stream.Send(&pb.WatchResponse{
			Created: true, Canceled: true, WatchId: -1,
			CancelReason: rpctypes.ErrGRPCCorrupt.Error(),
		})
	}
	var starts, got []int64
	corrupt := startWatchServer(t, refuse, refuse)
	second := startWatchServer(t, watchScript(&starts, 10, nil, 11))
	w := Watch{Request: &pb.WatchCreateRequest{Key: []byte("k")}, Tell: collect(&got, 1)}
	if err := open(t, corrupt.endpoint, second.endpoint).Watch(testContext(t),
		w); !errors.Is(err, errEnough) {
		t.Errorf("%v, want the events of the other member", err)
	}
	err := open(t, corrupt.endpoint).Watch(testContext(t), w)
	if !isEtcdError(err, rpctypes.ErrGRPCCorrupt) {
		t.Errorf("with no other member: %v", err)
	}
}

func TestWatchResumesOnAnotherMember(t *testing.T) {
	var starts, got []int64
	notice := func(r *pb.WatchCreateRequest, stream pb.Watch_WatchServer) error {
		starts = append(starts, r.StartRevision)
		_ = stream.Send(&pb.WatchResponse{Header: &pb.ResponseHeader{Revision: 13}, Created: true})
		_ = stream.Send(&pb.WatchResponse{Header: &pb.ResponseHeader{Revision: 20}})
		return errGone
	}
	first := startWatchServer(t, watchScript(&starts, 10, errGone, 11, 12),
		watchScript(&starts, 20, nil, 22, 23))
	second := startWatchServer(t, notice)
	var lost []string
	c := open(t, first.endpoint, second.endpoint)
	err := c.Watch(testContext(t), Watch{
		Request: &pb.WatchCreateRequest{Key: []byte("k")}, Tell: collect(&got, 4),
		Lost: func(err error, next int64) {
			lost = append(lost, fmt.Sprintf("%v, next %d", err, next))
		},
	})
	if !errors.Is(err, errEnough) {
		t.Fatal(err)
	}
	// The watch resumes after the last event, and then after the last progress notification.
	if !slices.Equal(starts, []int64{0, 13, 21}) || !slices.Equal(got, []int64{11, 12, 22, 23}) {
		t.Errorf("start revisions %v, event revisions %v", starts, got)
	}
	if want := []string{
		"etcdserver: no leader, next 13", "etcdserver: no leader, next 21",
	}; !slices.Equal(lost, want) {
		t.Errorf("lost %q, want %q", lost, want)
	}
}

func TestWatchFromNowLosesNothing(t *testing.T) {
	var starts, got []int64
	member := startWatchServer(t, watchScript(&starts, 10, errGone),
		watchScript(&starts, 15, nil, 11))
	err := open(t, member.endpoint).Watch(testContext(t), Watch{
		Request: &pb.WatchCreateRequest{Key: []byte("k")}, Tell: collect(&got, 1),
	})
	if !errors.Is(err, errEnough) || !slices.Equal(starts, []int64{0, 11}) {
		t.Errorf("watched from %v: %v", starts, err)
	}
}

func TestWatchEnds(t *testing.T) {
	answer := func(resp *pb.WatchResponse) func(
		*pb.WatchCreateRequest, pb.Watch_WatchServer,
	) error {
		return func(_ *pb.WatchCreateRequest, stream pb.Watch_WatchServer) error {
			_ = stream.Send(resp)
			<-stream.Context().Done()
			return nil
		}
	}
	for want, script := range map[string]func(*pb.WatchCreateRequest, pb.Watch_WatchServer) error{
		"revisions before 7 have been compacted": answer(&pb.WatchResponse{
			Canceled: true, CompactRevision: 7,
		}),
		"the events are too large": answer(&pb.WatchResponse{
			Canceled: true, CompactRevision: 7, CancelReason: "the events are too large",
		}),
		"mvcc: watcher range is empty": answer(&pb.WatchResponse{
			Created: true, Canceled: true, CancelReason: "mvcc: watcher range is empty",
		}),
		"etcdserver: user name is empty": answer(&pb.WatchResponse{
			Created: true, Canceled: true, CancelReason: rpctypes.ErrGRPCUserEmpty.Error(),
		}),
		"the server canceled the watch": answer(&pb.WatchResponse{Canceled: true}),
		"etcdserver: permission denied": func(*pb.WatchCreateRequest, pb.Watch_WatchServer) error {
			return status.Error(codes.PermissionDenied, "etcdserver: permission denied")
		},
	} {
		member := startWatchServer(t, script)
		err := open(t, member.endpoint).Watch(testContext(t), Watch{
			Request: &pb.WatchCreateRequest{Key: []byte("k")},
		})
		if err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

// TestWatchTriesEachMemberOnce starts a watch with one member down, one unresponsive and one
// without a leader.
func TestWatchTriesEachMemberOnce(t *testing.T) {
	hang := func(_ *pb.WatchCreateRequest, stream pb.Watch_WatchServer) error {
		<-stream.Context().Done()
		return nil
	}
	leaderless := func(*pb.WatchCreateRequest, pb.Watch_WatchServer) error { return errGone }
	down := func(context.Context, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
	// On the fake clock, the timeout expires only for a member that never responds.
	synctest.Test(t, func(t *testing.T) {
		conn := openInMemory(t, down, watchInMemory(t, hang), watchInMemory(t, leaderless))
		err := conn.Watch(testContext(t), Watch{
			Request:       &pb.WatchCreateRequest{Key: []byte("k")},
			AnswerTimeout: 100 * time.Millisecond,
		})
		unreachable := &UnreachableError{}
		if !errors.As(err, &unreachable) || len(unreachable.Causes) != 3 {
			t.Fatal(err)
		}
		for i, want := range []string{"connection refused", "timed out", "no leader"} {
			if got := unreachable.Causes[i].Err.Error(); !strings.Contains(got, want) {
				t.Errorf("member %d: %s, want %s", i+1, got, want)
			}
		}
	})
}

func TestWatchEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	member := startWatchServer(t, func(_ *pb.WatchCreateRequest,
		stream pb.Watch_WatchServer) error {
		_ = stream.Send(&pb.WatchResponse{Header: &pb.ResponseHeader{Revision: 1}, Created: true})
		cancel()
		<-stream.Context().Done()
		return nil
	})
	if err := open(t, member.endpoint).Watch(ctx, Watch{
		Request: &pb.WatchCreateRequest{Key: []byte("k")},
	}); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// TestWatchRequestsProgress checks that AskProgress produces progress notifications.
func TestWatchRequestsProgress(t *testing.T) {
	member := startWatchServer(t, func(_ *pb.WatchCreateRequest,
		stream pb.Watch_WatchServer) error {
		_ = stream.Send(&pb.WatchResponse{Header: &pb.ResponseHeader{Revision: 7}, Created: true})
		for revision := int64(7); ; revision++ {
			req, err := stream.Recv()
			if err != nil || req.GetProgressRequest() == nil {
				return err
			}
			_ = stream.Send(&pb.WatchResponse{Header: &pb.ResponseHeader{Revision: revision}})
		}
	})
	var got []int64
	err := open(t, member.endpoint).Watch(testContext(t), Watch{
		Request: &pb.WatchCreateRequest{Key: []byte("k")}, AskProgress: time.Millisecond,
		Progress: func(resp *pb.WatchResponse) error {
			if got = append(got, resp.Header.Revision); len(got) == 3 {
				return errEnough
			}
			return nil
		},
	})
	if !errors.Is(err, errEnough) || !slices.Equal(got, []int64{7, 8, 9}) {
		t.Errorf("progress revisions %v, %v", got, err)
	}
}

// TestWatchReportsCatchUp checks that Passing is called only until the watch reaches the revision
// at which it was created.
func TestWatchReportsCatchUp(t *testing.T) {
	notices := func(_ *pb.WatchCreateRequest, stream pb.Watch_WatchServer) error {
		_ = stream.Send(&pb.WatchResponse{Header: &pb.ResponseHeader{Revision: 9}, Created: true})
		for _, revision := range []int64{3, 6, 10, 11} {
			_ = stream.Send(&pb.WatchResponse{Header: &pb.ResponseHeader{Revision: revision}})
		}
		return status.Error(codes.PermissionDenied, "enough")
	}
	member := startWatchServer(t, notices)
	var ways []int64
	err := open(t, member.endpoint).Watch(testContext(t), Watch{
		Request: &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 1},
		Passing: func(revision, newest int64) { ways = append(ways, revision, newest) },
	})
	if want := []int64{3, 9, 6, 9, 9, 9}; err == nil || !slices.Equal(ways, want) {
		t.Errorf("got %v, want %v; %v", ways, want, err)
	}
}

// TestWatchIgnoresProgressBeforeCreation loses the connection after a progress notification that
// has overtaken the create response and the events.
func TestWatchIgnoresProgressBeforeCreation(t *testing.T) {
	early := func(_ *pb.WatchCreateRequest, stream pb.Watch_WatchServer) error {
		header := &pb.ResponseHeader{Revision: 9}
		_ = stream.Send(&pb.WatchResponse{Header: header, WatchId: -1})
		_ = stream.Send(&pb.WatchResponse{Header: header, Created: true})
		return errGone
	}
	ctx, cancel := context.WithCancel(testContext(t))
	defer cancel()
	var resumesAt int64
	err := open(t, startWatchServer(t, early).endpoint).Watch(ctx, Watch{
		Request: &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 5},
		Lost:    func(_ error, next int64) { resumesAt = next; cancel() },
	})
	if !errors.Is(err, context.Canceled) || resumesAt != 5 {
		t.Errorf("the watch resumes at revision %d, want 5: %v", resumesAt, err)
	}
}
