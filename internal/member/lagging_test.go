package member_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/replica"
)

// gate is a listener that can be shut to simulate a partition.
type gate struct {
	net.Listener
	mu    sync.Mutex
	shut  bool
	bytes int // bytes after which a connection breaks; 0 for never
	conns map[net.Conn]bool
}

func (g *gate) Accept() (net.Conn, error) {
	for {
		c, err := g.Listener.Accept()
		if err != nil {
			return nil, err
		}
		g.mu.Lock()
		if !g.shut {
			g.conns[c] = true
			left := g.bytes
			g.mu.Unlock()
			return &gateConn{Conn: c, gate: g, left: left}, nil
		}
		g.mu.Unlock()
		_ = c.Close()
	}
}

// set closes all connections, and either shuts the gate or lets each new connection read the given
// number of bytes.
func (g *gate) set(shut bool, bytes int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.shut, g.bytes = shut, bytes
	for c := range g.conns {
		_ = c.Close()
		delete(g.conns, c)
	}
}

type gateConn struct {
	net.Conn
	gate *gate
	left int
}

func (c *gateConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.left > 0 {
		if c.left -= n; c.left <= 0 {
			_ = c.Conn.Close()
			return 0, errors.New("connection broken")
		}
	}
	return n, err
}

// trio is three members, the last of which can be partitioned.
type trio struct {
	servers [3]*membertest.Member
	logs    [3]*membertest.LogBuffer
	gate    *gate // peer listener of the last member
}

func startTrio(t *testing.T) *trio {
	t.Helper()
	var listeners [3]net.Listener
	initial := make(map[string][]string)
	for i := range listeners {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		listeners[i] = l
		initial[fmt.Sprint("m", i+1)] = []string{"http://" + l.Addr().String()}
	}
	c := &trio{gate: &gate{Listener: listeners[2], conns: make(map[net.Conn]bool)}}
	listeners[2] = c.gate
	for i := range c.servers {
		c.logs[i] = &membertest.LogBuffer{}
		s, err := membertest.Open(member.Config{
			Name: fmt.Sprint("m", i+1), DataDir: "data", FS: vfs.NewMem(), InitialCluster: initial,
			PeerListeners: []net.Listener{listeners[i]},
			Logger:        slog.New(slog.NewTextHandler(c.logs[i], nil)),
			Limits: replica.Limits{
				SegmentBytes: 64 << 10, LogKeepBytes: 64 << 10, LogFlushBytes: 128 << 10,
			},
			Store:  store.Options{MemTableBytes: 256 << 10},
			Tuning: member.Tuning{TickInterval: 20 * time.Millisecond, SnapshotSendRate: 16 << 20},
		})
		if err != nil {
			t.Fatal(err)
		}
		c.servers[i] = s
		t.Cleanup(func() {
			_ = s.Close()
			if t.Failed() {
				t.Logf("member %d logged\n%s", i+1, c.logs[i].String())
			}
		})
	}
	return c
}

// put writes through the first member, retrying on failure.
func (c *trio) put(t *testing.T, key, value string) {
	t.Helper()
	for {
		_, err := c.servers[0].Keys.Put(t.Context(), &pb.PutRequest{
			Key: []byte(key), Value: []byte(value),
		})
		if err == nil {
			return
		}
		if t.Context().Err() != nil {
			t.Fatal(err)
		}
	}
}

// lag partitions the last member and writes until it needs a snapshot. It returns the number of
// keys written.
func (c *trio) lag(t *testing.T, from int) int {
	t.Helper()
	// Move leadership away first, or the partition would cause an election.
	for c.servers[2].Local.Engine.Leadership().Role == replica.Leader {
		if err := c.servers[2].Local.Engine.TransferLeadership(t.Context(),
			c.servers[0].Local.ID()); err != nil {
			t.Log(err)
		}
	}
	c.gate.set(true, 0)
	value := make([]byte, 4<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // compression must not shrink the snapshot
	puts := 0
	put := func() {
		c.put(t, fmt.Sprintf("k/%05d", from+puts), string(value))
		puts++
	}
	for range 300 { // ten times the retained Raft log
		put()
	}
	// A member truncates its log at the first write after a flush, which runs in the background.
	for _, s := range c.servers[:2] {
		membertest.WaitFor(t, "the Raft log is truncated", func() bool {
			_, err := s.Local.Engine.Committed(c.servers[2].Local.Engine.LogStatus().Last+1, 1)
			if errors.Is(err, raft.ErrCompacted) {
				return true
			}
			if err := s.Local.Engine.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
			put()
			return false
		})
	}
	return puts
}

// next returns a stream's responses up to and including the first wanted one.
func next(t *testing.T, s *watch.Stream, wanted func(*watch.Response) bool) []*watch.Response {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
	defer cancel()
	var out []*watch.Response
	for {
		for r := s.Next(); r != nil; r = s.Next() {
			out = append(out, r)
			if wanted(r) {
				return out
			}
		}
		select {
		case <-s.Wake():
		case <-ctx.Done():
			t.Fatalf("after %d responses: %v", len(out), ctx.Err())
		}
	}
}

func hasEvents(r *watch.Response) bool { return len(r.Events()) > 0 }

// keysOf checks that the events have consecutive revisions starting at from, and returns their
// number.
func keysOf(t *testing.T, responses []*watch.Response, from int64) int {
	t.Helper()
	n := 0
	for _, r := range responses {
		for _, e := range r.Events() {
			if e.Revision.Main != from+int64(n) {
				t.Fatalf("event %d is of revision %d, want %d", n, e.Revision.Main, from+int64(n))
			}
			n++
		}
	}
	return n
}

// TestWatchersAcrossASnapshot partitions one of three members until it needs a snapshot, and
// repeatedly breaks the connection during the transfer. Afterward the member must serve, and its
// watchers must continue with no missing or duplicate events.
func TestWatchersAcrossASnapshot(t *testing.T) {
	c := startTrio(t)
	last := c.servers[2]
	for i := range 10 {
		c.put(t, fmt.Sprintf("k/%05d", i), "first")
	}
	header, err := last.Keys.Range(t.Context(), &pb.RangeRequest{Key: []byte("k/")})
	if err != nil {
		t.Fatal(err)
	}
	from := header.Header.Revision + 1
	live, past := last.Watches.NewWatch(t.Context()), last.Watches.NewWatch(t.Context())
	defer live.Close()
	defer past.Close()
	live.Create(watch.Spec{Key: []byte("k/"), End: []byte("k0")})
	past.Create(watch.Spec{Key: []byte("k/"), End: []byte("k0"), Start: from - 5})
	isCreated := func(r *watch.Response) bool { return r.Created }
	next(t, live, isCreated)
	puts := c.lag(t, 10)
	want := c.servers[0].Store.Revision()
	if got := last.Store.Revision(); got >= want {
		t.Fatalf("the partitioned member is at revision %d", got)
	}
	c.gate.set(false, 500<<10) // the snapshot has 1.2 MB
	isLast := func(r *watch.Response) bool {
		events := r.Events()
		return len(events) > 0 && events[len(events)-1].Revision.Main >= want
	}
	responses := next(t, live, isLast)
	if n := keysOf(t, responses, from); n != puts {
		t.Errorf("a current watcher received %d events, want %d", n, puts)
	}
	if n := keysOf(t, next(t, past, isLast), from-5); n != puts+5 {
		t.Errorf("a watcher from an earlier revision received %d events, want %d", n, puts+5)
	}
	if n := c.logs[2].Count("received snapshot"); n != 1 {
		t.Errorf("%d snapshots were received, want 1", n)
	}
	broken := c.logs[0].Count("resuming snapshot transfer") +
		c.logs[1].Count("resuming snapshot transfer")
	if broken == 0 {
		t.Error("no snapshot transfer was resumed")
	}
	t.Logf("transfers were resumed %d times", broken)
	// linearizable
	resp, err := last.Keys.Range(t.Context(), &pb.RangeRequest{
		Key: []byte("k/"), RangeEnd: []byte("k0"), CountOnly: true,
	})
	if err != nil || resp.Count != int64(puts+10) {
		t.Errorf("the member counts %v, want %d: %v", resp, puts+10, err)
	}
	c.gate.set(false, 0)
	c.put(t, "k/after", "x")
	after := next(t, live, hasEvents)
	if n := keysOf(t, after, want+1); n != 1 {
		t.Errorf("afterward a watcher received %d events, want 1", n)
	}
	if _, err := last.Keys.Put(t.Context(), &pb.PutRequest{
		Key: []byte("by"), Value: []byte("itself"),
	}); err != nil {
		t.Errorf("a put at the member: %v", err)
	}
}

// TestWatcherCompactedBySnapshot checks that a watcher whose next revision is compacted in the
// received snapshot is canceled with the compact revision instead of skipping events.
func TestWatcherCompactedBySnapshot(t *testing.T) {
	c := startTrio(t)
	last := c.servers[2]
	c.put(t, "k/", "first")
	if _, err := last.Keys.Range(t.Context(), &pb.RangeRequest{Key: []byte("k/")}); err != nil {
		t.Fatal(err)
	}
	w := last.Watches.NewWatch(t.Context())
	defer w.Close()
	w.Create(watch.Spec{Key: []byte("k/"), End: []byte("k0")})
	next(t, w, func(r *watch.Response) bool { return r.Created })
	c.lag(t, 0)
	compacted := c.servers[0].Store.Revision() - 10
	if _, err := c.servers[0].Keys.Compact(t.Context(),
		&pb.CompactionRequest{Revision: compacted}); err != nil {
		t.Fatal(err)
	}
	// The second member may be the one that sends the snapshot.
	if _, err := c.servers[1].Maintenance.Barrier(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.gate.set(false, 0)
	all := next(t, w, func(r *watch.Response) bool { return r.Canceled || hasEvents(r) })
	if end := all[len(all)-1]; !end.Canceled || end.CompactRevision != compacted || hasEvents(end) {
		t.Errorf("got %v, want a cancellation with compact revision %d", end, compacted)
	}
	w.Create(watch.Spec{ID: 5, Key: []byte("k/"), End: []byte("k0"), Start: compacted + 1})
	again := next(t, w, hasEvents)
	keysOf(t, again, compacted+1)
}
