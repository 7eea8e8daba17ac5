package transport

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/test/bufconn"

	"github.com/kvorum/kvorum/replica/group"
)

// wires is a fake network in which each address is an in-memory listener. Replacing a listener
// simulates a restart.
type wires struct {
	mu   sync.Mutex
	ends map[string]*bufconn.Listener
}

func newWires() *wires { return &wires{ends: make(map[string]*bufconn.Listener)} }

func (w *wires) listen(address string) *bufconn.Listener {
	l := bufconn.Listen(1 << 20)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ends[address] = l
	return l
}

func (w *wires) dial(ctx context.Context, address string) (net.Conn, error) {
	w.mu.Lock()
	l := w.ends[address]
	w.mu.Unlock()
	if l == nil {
		return nil, fmt.Errorf("no listener at %s", address)
	}
	return l.DialContext(ctx)
}

// recorder is a Handler that records its calls.
type recorder struct {
	messages    chan *raftpb.Message
	unreachable chan group.MemberID
	sent        chan error
	onSnapshot  func(ctx context.Context, m *raftpb.Message, r io.Reader) error
	onMessages  func()
}

func newRecorder() *recorder {
	return &recorder{
		messages: make(chan *raftpb.Message, 1<<16), unreachable: make(chan group.MemberID, 1<<16),
		sent: make(chan error, 16),
		onSnapshot: func(_ context.Context, _ *raftpb.Message, r io.Reader) error {
			_, err := io.Copy(io.Discard, r)
			return err
		},
	}
}

func (h *recorder) HandleMessages(_ group.MemberID, msgs []*raftpb.Message) {
	for _, m := range msgs {
		h.messages <- m
	}
	if h.onMessages != nil {
		h.onMessages()
	}
}
func (h *recorder) HandleSnapshot(
	ctx context.Context, _ group.MemberID, m *raftpb.Message, r io.Reader,
) error {
	return h.onSnapshot(ctx, m, r)
}
func (h *recorder) PeerUnreachable(id group.MemberID)        { h.unreachable <- id }
func (h *recorder) SnapshotSent(_ group.MemberID, err error) { h.sent <- err }

// view is a fake snapshot of size pseudorandom bytes. If failAfter is nonzero, it fails after that
// many bytes.
type view struct {
	group.View
	size, failAfter int
	written         func(total int)
	closed          bool
}

var errView = errors.New("the view broke")

func (v *view) Position() group.Position {
	return group.Position{
		Index: 77, Term: 5, Config: group.Configuration{Voters: []group.MemberID{1, 2}},
	}
}
func (v *view) Close() error { v.closed = true; return nil }
func (v *view) WriteTo(w io.Writer) (int64, error) {
	var total int
	r := rand.NewChaCha8([32]byte{})
	piece := make([]byte, 100_000)
	for total < v.size {
		n := min(len(piece), v.size-total)
		_, _ = r.Read(piece[:n])
		m, err := w.Write(piece[:n])
		total += m
		if err != nil {
			return int64(total), err
		}
		if v.written != nil {
			v.written(total)
		}
		if v.failAfter > 0 && total >= v.failAfter {
			return int64(total), errView
		}
	}
	return int64(total), nil
}

// opened returns an open function for v.
func opened(v *view) func() (group.View, error) {
	return func() (group.View, error) { return v, nil }
}

func snapshotBytes(n int) []byte {
	var b bytes.Buffer
	_, _ = (&view{size: n}).WriteTo(&b)
	return b.Bytes()
}

func member(t *testing.T, w *wires, cfg Config, h Handler) *GRPC {
	t.Helper()
	cfg.Dial = w.dial
	tr := NewGRPC(cfg)
	if err := tr.Start(h); err != nil {
		t.Fatal(err)
	}
	return tr
}

func message(to, index uint64, size int) *raftpb.Message {
	return &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: new(uint64(1)), To: &to, Term: new(uint64(5)),
		Index: &index,
		Entries: []*raftpb.Entry{
			{Index: new(index + 1), Term: new(uint64(5)), Data: bytes.Repeat([]byte{7}, size)},
		},
	}
}

func snap() *raftpb.Message {
	return &raftpb.Message{
		Type: raftpb.MsgSnap.Enum(), From: new(uint64(1)), To: new(uint64(2)), Term: new(uint64(5)),
	}
}

func TestGoldenFrame(t *testing.T) {
	b, err := appendFrame(nil, []*raftpb.Message{
		message(2, 3, 2),
		{Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(1)), To: new(uint64(2))},
	})
	if err != nil {
		t.Fatal(err)
	}
	const want = "01021408031002180120053003" + "3a08" + "10051804" + "22020707" + "06080810021801"
	if got := hex.EncodeToString(b); got != want {
		t.Errorf("\n got %s\nwant %s", got, want)
	}
	for n := range b {
		if _, err := decodeFrame(b[:n]); !errors.Is(err, group.ErrMalformed) {
			t.Errorf("cut to %d bytes: %v", n, err)
		}
	}
	if _, err := decodeFrame(append([]byte{9}, b[1:]...)); !errors.Is(err, group.ErrMalformed) {
		t.Errorf("a future kind: %v", err)
	}
	if _, err := decodeFrame([]byte{1, 0xff, 0xff, 0x7f}); !errors.Is(err, group.ErrMalformed) {
		t.Errorf("millions of messages: %v", err)
	}
}

func FuzzDecodeFrame(f *testing.F) {
	b, _ := appendFrame(nil, []*raftpb.Message{message(2, 3, 2)})
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		msgs, err := decodeFrame(b)
		if err != nil {
			return
		}
		again, err := appendFrame(nil, msgs)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := decodeFrame(again); err != nil {
			t.Errorf("%x: %v", b, err)
		}
	})
}

func TestMessagesArriveInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, two := newWires(), newRecorder()
		b := member(t, w, Config{Self: 2, Cluster: 9, Listeners: []net.Listener{w.listen("b")}},
			two)
		defer b.Close()
		a := member(t, w, Config{Self: 1, Cluster: 9}, newRecorder())
		defer a.Close()
		a.SetPeer(2, []string{"http://b"})
		for i := range uint64(1000) {
			a.Send(2, []*raftpb.Message{message(2, i, 1000)})
		}
		for i := range uint64(1000) {
			if m := <-two.messages; m.GetIndex() != i {
				t.Fatalf("got message %d, want %d", m.GetIndex(), i)
			}
		}
	})
}

// TestRemovePeerDrainsQueue checks that queued messages are still delivered. The last one may
// inform the peer that its removal is committed.
func TestRemovePeerDrainsQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, never, Config{})
		p.a.Send(2, []*raftpb.Message{message(2, 1, 10)})
		<-p.two.messages // wait until connected
		p.a.Send(2, []*raftpb.Message{message(2, 2, 10)})
		removed := p.a.peer(2)
		p.a.RemovePeer(2)
		time.Sleep(2 * removedLinger)
		select {
		case m := <-p.two.messages:
			if m.GetIndex() != 2 {
				t.Errorf("message %d came, want 2", m.GetIndex())
			}
		default:
			t.Error("the last message was not delivered")
		}
		if p.a.peer(2) != nil || removed.ctx.Err() == nil {
			t.Error("the peer was not removed")
		}
	})
}

func TestFullQueueDropsAndReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one := newRecorder()
		a := member(t, newWires(), Config{Self: 1, Cluster: 9, QueueMessages: 3}, one)
		defer a.Close()
		p := newPeer(a, 2, nil) // no goroutine drains its queue
		a.mu.Lock()
		a.peers[2] = p
		a.mu.Unlock()
		for i := range uint64(500) {
			a.Send(2, []*raftpb.Message{message(2, i, 10)})
		}
		if s := a.PeerStatus(2); s.Dropped != 497 {
			t.Errorf("dropped %d, want 497", s.Dropped)
		}
		if n := len(one.unreachable); n == 0 || n > 1 {
			t.Errorf("PeerUnreachable was called %d times in one instant, want 1 (rate-limited)", n)
		}
	})
}

func TestSendToUnknownPeerIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one := newRecorder()
		a := member(t, newWires(), Config{Self: 1, Cluster: 9}, one)
		defer a.Close()
		a.Send(8, []*raftpb.Message{message(8, 1, 1)})
		if len(one.unreachable) != 1 {
			t.Error("PeerUnreachable was not called")
		}
	})
}

func TestWrongClusterOrMemberIsRefused(t *testing.T) {
	for _, c := range []struct {
		name       string
		self, to   group.MemberID
		cluster    uint64
		wantReason string
	}{
		{"cluster", 1, 2, 8, "cluster"},
		{"addressee", 1, 3, 9, "member ID mismatch"},
		{"identity", 2, 2, 9, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, two, one := newWires(), newRecorder(), newRecorder()
			b := member(t, w, Config{Self: 2, Cluster: 9, Listeners: []net.Listener{w.listen("b")}},
				two)
			defer b.Close()
			a := member(t, w, Config{Self: c.self, Cluster: c.cluster}, one)
			defer a.Close()
			if c.self == c.to {
				p := newPeer(a, c.to, []string{"http://b"})
				if _, err := p.stream(0, new(liveness)); !errors.Is(err, ErrRefused) {
					t.Errorf("%s: %v", c.name, err)
				}
				return
			}
			p := newPeer(a, c.to, []string{"http://b"})
			if _, err := p.stream(0, new(liveness)); !errors.Is(err, ErrRefused) ||
				!strings.Contains(err.Error(), c.wantReason) {
				t.Errorf("%s: %v", c.name, err)
			}
			if len(two.messages) != 0 {
				t.Error("a message came through")
			}
		})
	}
}

// TestLostDiskIsDetectedOnIncomingConnection checks that Config.Sought is called. A member that
// has lost its data may know no peers to dial, and so would never be rejected.
func TestLostDiskIsDetectedOnIncomingConnection(t *testing.T) {
	for _, sought := range []string{"", "old", "new"} {
		synctest.Test(t, func(t *testing.T) {
			w, two, one := newWires(), newRecorder(), newRecorder()
			var told []string
			b := member(t, w,
				Config{
					Self: 2, Cluster: 9, Listeners: []net.Listener{w.listen("b")},
					Sought: func(by group.MemberID, disk string) error {
						told = append(told, fmt.Sprint(by, " ", disk))
						if disk != "new" {
							return errors.New("disk mismatch")
						}
						return nil
					},
				}, two)
			defer b.Close()
			a := member(t, w,
				Config{Self: 1, Cluster: 9, DiskOf: func(group.MemberID) string { return sought }},
				one)
			defer a.Close()
			a.SetPeer(2, []string{"http://b"})
			a.Send(2, []*raftpb.Message{message(2, 1, 1)})
			synctest.Wait()
			refused := len(one.unreachable) > 0 && len(two.messages) == 0
			if want := sought == "old"; refused != want || (len(told) > 0) != (sought != "") {
				t.Errorf("expected disk %q: rejected %v, want %v; Sought calls %v", sought, refused,
					want,
					told)
			}
		})
	}
}

func TestReconnectsAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, two, one := newWires(), newRecorder(), newRecorder()
		b := member(t, w, Config{Self: 2, Cluster: 9, Listeners: []net.Listener{w.listen("b")}},
			two)
		a := member(t, w, Config{Self: 1, Cluster: 9}, one)
		defer a.Close()
		a.SetPeer(2, []string{"http://b"})
		a.Send(2, []*raftpb.Message{message(2, 1, 1)})
		<-two.messages
		_ = b.Close()
		<-one.unreachable
		b = member(t, w, Config{Self: 2, Cluster: 9, Listeners: []net.Listener{w.listen("b")}}, two)
		defer b.Close()
		a.Send(2, []*raftpb.Message{message(2, 2, 1)})
		if m := <-two.messages; m.GetIndex() != 2 {
			t.Errorf("got message %d", m.GetIndex())
		}
	})
}

// TestIdlePeersAreConnected checks that peers stay connected without traffic, as followers must for
// the membership change checks.
func TestIdlePeersAreConnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWires()
		b := member(t, w, Config{Self: 2, Cluster: 9, Listeners: []net.Listener{w.listen("b")}},
			newRecorder())
		a := member(t, w, Config{Self: 1, Cluster: 9}, newRecorder())
		defer a.Close()
		a.SetPeer(2, []string{"http://b"})
		synctest.Wait()
		if !a.PeerStatus(2).Active() {
			t.Error("not connected without a message")
		}
		b.Close()
		b = member(t, w, Config{Self: 2, Cluster: 9, Listeners: []net.Listener{w.listen("b")}},
			newRecorder())
		defer b.Close()
		time.Sleep(2 * backoffMax)
		synctest.Wait()
		if !a.PeerStatus(2).Active() {
			t.Error("not connected again after a restart")
		}
	})
}

// TestReconnectsSoonAfterPartition checks the time to reconnect after a partition heals. Connection
// attempts made during the partition never complete.
func TestReconnectsSoonAfterPartition(t *testing.T) {
	for _, cut := range []time.Duration{
		10 * time.Millisecond, 700 * time.Millisecond, 1600 * time.Millisecond, 3 * time.Second,
		3700 * time.Millisecond, 20 * time.Second, 65 * time.Second,
	} {
		synctest.Test(t, func(t *testing.T) {
			w, two, one := newWires(), newRecorder(), newRecorder()
			b := member(t, w, Config{Self: 2, Cluster: 9, Listeners: []net.Listener{w.listen("b")}},
				two)
			defer b.Close()
			heal := time.Now().Add(cut)
			a := NewGRPC(Config{
				Self: 1, Cluster: 9,
				Dial: func(ctx context.Context, address string) (net.Conn, error) {
					if time.Now().Before(heal) {
						<-ctx.Done()
						return nil, ctx.Err()
					}
					return w.dial(ctx, address)
				},
			})
			if err := a.Start(one); err != nil {
				t.Fatal(err)
			}
			defer a.Close()
			a.SetPeer(2, []string{"http://b"})
			for heartbeat := uint64(1); len(two.messages) == 0; heartbeat++ {
				a.Send(2, []*raftpb.Message{message(2, heartbeat, 1)})
				time.Sleep(100 * time.Millisecond)
			}
			if late := time.Since(heal); late > connectDeadline+backoffMax+100*time.Millisecond {
				t.Errorf("after a partition of %v, the first message arrived %v late", cut, late)
			}
		})
	}
}

func TestSnapshotArrivesIntact(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, two, one := newWires(), newRecorder(), newRecorder()
		var got bytes.Buffer
		var at uint64
		two.onSnapshot = func(_ context.Context, m *raftpb.Message, r io.Reader) error {
			at = m.GetSnapshot().GetMetadata().GetIndex()
			_, err := got.ReadFrom(r)
			return err
		}
		b := member(t, w, Config{Self: 2, Cluster: 9, Listeners: []net.Listener{w.listen("b")}},
			two)
		defer b.Close()
		a := member(t, w, Config{Self: 1, Cluster: 9}, one)
		defer a.Close()
		a.SetPeer(2, []string{"http://b"})
		v := &view{size: 10 << 20}
		a.SendSnapshot(2, snap(), opened(v))
		if err := <-one.sent; err != nil {
			t.Fatal(err)
		}
		if at != 77 || !bytes.Equal(got.Bytes(), snapshotBytes(10<<20)) || !v.closed {
			t.Errorf("snapshot at index %d of %d bytes, view closed %v", at, got.Len(), v.closed)
		}
	})
}

func TestSlowReaderBlocksSender(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, two, one := newWires(), newRecorder(), newRecorder()
		resume := make(chan struct{})
		two.onSnapshot = func(_ context.Context, _ *raftpb.Message, r io.Reader) error {
			<-resume
			_, err := io.Copy(io.Discard, r)
			return err
		}
		b := member(t, w, Config{Self: 2, Cluster: 9, Listeners: []net.Listener{w.listen("b")}},
			two)
		defer b.Close()
		a := member(t, w, Config{Self: 1, Cluster: 9}, one)
		defer a.Close()
		a.SetPeer(2, []string{"http://b"})
		var mu sync.Mutex
		written := 0
		a.SendSnapshot(2, snap(),
			opened(&view{
				size: 64 << 20, written: func(n int) { mu.Lock(); written = n; mu.Unlock() },
			}))
		synctest.Wait()
		mu.Lock()
		t.Logf("sender wrote %d KiB before it blocked", written>>10)
		if most := (snapshotWindowChunks + 3) * SnapshotChunkBytes; written > most {
			t.Errorf("the sender wrote %d bytes ahead of a reader that reads nothing", written)
		}
		mu.Unlock()
		close(resume)
		if err := <-one.sent; err != nil {
			t.Error(err)
		}
	})
}

func TestFailedViewIsAnErrorOnBothSides(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, two, one := newWires(), newRecorder(), newRecorder()
		readErr := make(chan error, 1)
		two.onSnapshot = func(_ context.Context, _ *raftpb.Message, r io.Reader) error {
			_, err := io.Copy(io.Discard, r)
			readErr <- err
			return err
		}
		b := member(t, w, Config{Self: 2, Cluster: 9, Listeners: []net.Listener{w.listen("b")}},
			two)
		defer b.Close()
		a := member(t, w, Config{Self: 1, Cluster: 9}, one)
		defer a.Close()
		a.SetPeer(2, []string{"http://b"})
		a.SendSnapshot(2, snap(), opened(&view{size: 10 << 20, failAfter: 3 << 20}))
		if err := <-one.sent; !errors.Is(err, errView) {
			t.Errorf("sender: %v", err)
		}
		if err := <-readErr; err == nil {
			t.Error("the reader saw a clean end of an incomplete snapshot")
		}
	})
}

func TestSnapshotTriesEveryURL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, two, one := newWires(), newRecorder(), newRecorder()
		b := member(t, w, Config{Self: 2, Cluster: 9, Listeners: []net.Listener{w.listen("b")}},
			two)
		defer b.Close()
		a := member(t, w, Config{Self: 1, Cluster: 9}, one)
		defer a.Close()
		a.SetPeer(2, []string{"http://gone", "http://b"})
		a.Send(2, []*raftpb.Message{message(2, 1, 1)})
		<-one.unreachable
		a.Send(2, []*raftpb.Message{message(2, 2, 1)})
		<-two.messages // messages get through at the second address
		for range 5 {
			a.SendSnapshot(2, snap(), opened(&view{size: 1000}))
			err := <-one.sent
			if err == nil {
				return
			}
			t.Log(err)
		}
		t.Error("5 snapshots in a row failed although messages get through: only the first URL " +
			"is tried")
	})
}

func TestCloseWaitsForHandlers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, two, one := newWires(), newRecorder(), newRecorder()
		inside, leave := make(chan struct{}), make(chan struct{})
		two.onSnapshot = func(context.Context, *raftpb.Message, io.Reader) error {
			close(inside)
			<-leave // a slow disk
			return nil
		}
		b := member(t, w, Config{Self: 2, Cluster: 9, Listeners: []net.Listener{w.listen("b")}},
			two)
		a := member(t, w, Config{Self: 1, Cluster: 9}, one)
		defer a.Close()
		a.SetPeer(2, []string{"http://b"})
		a.SendSnapshot(2, snap(), opened(&view{size: 1000}))
		<-inside
		closed := make(chan struct{})
		go func() { _ = b.Close(); close(closed) }()
		synctest.Wait()
		select {
		case <-closed:
			t.Error("Close returned while HandleSnapshot still runs")
		default:
		}
		close(leave)
		<-closed
	})
}

func TestStalledSenderTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, two, one := newWires(), newRecorder(), newRecorder()
		ended := make(chan error, 1)
		two.onSnapshot = func(_ context.Context, _ *raftpb.Message, r io.Reader) error {
			_, err := io.Copy(io.Discard, r)
			ended <- err
			return err
		}
		b := member(t, w, Config{Self: 2, Cluster: 9, Listeners: []net.Listener{w.listen("b")}},
			two)
		defer b.Close()
		a := member(t, w, Config{Self: 1, Cluster: 9}, one)
		defer a.Close()
		a.SetPeer(2, []string{"http://b"})
		stall := make(chan struct{})
		a.SendSnapshot(2, snap(), opened(&view{size: 2 << 20, written: func(int) { <-stall }}))
		defer close(stall)
		hour := newTimer()
		select {
		case <-ended:
		case <-hour:
			t.Error("a sender that stopped writing still holds HandleSnapshot after an hour " +
				"(R28: a deadline on every input)")
		}
	})
}

func TestHostileFramesDoNotPanic(t *testing.T) {
	for _, c := range []struct {
		name  string
		frame []byte
	}{
		{"empty", nil}, {"kind", []byte{9}}, {"cut", []byte{1, 1, 50, 1}},
		{"oversized", make([]byte, maxFrameBytes+1)},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, two, one := newWires(), newRecorder(), newRecorder()
			b := member(t, w, Config{Self: 2, Cluster: 9, Listeners: []net.Listener{w.listen("b")}},
				two)
			defer b.Close()
			a := member(t, w, Config{Self: 1, Cluster: 9}, one)
			defer a.Close()
			p := newPeer(a, 2, []string{"http://b"})
			conn, err := p.dial(0)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			s, err := p.open(ctx, cancel, conn, &messagesStream)
			if err != nil {
				t.Fatal(err)
			}
			_ = s.SendMsg(mem.SliceBuffer(c.frame))
			if _, err := receive(s); err == nil || errors.Is(err, io.EOF) {
				t.Errorf("%s: %v", c.name, err)
			} else {
				t.Log(c.name, err)
			}
		})
	}
}

func TestNetworkCloseWaitsForHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := NewNetwork(1)
		a, b := n.Member(1), n.Member(2)
		one, two := newRecorder(), newRecorder()
		inside, leave := make(chan struct{}), make(chan struct{})
		two.onSnapshot = func(context.Context, *raftpb.Message, io.Reader) error {
			close(inside)
			<-leave
			return nil
		}
		_, _ = a.Start(one), b.Start(two)
		a.SendSnapshot(2, snap(), opened(&view{size: 1000}))
		<-inside
		closed := make(chan struct{})
		go func() { _ = b.Close(); close(closed) }()
		synctest.Wait()
		select {
		case <-closed:
			t.Error("Close returned while HandleSnapshot still runs")
		default:
		}
		close(leave)
		<-closed
		_ = a.Close()
	})
}

func BenchmarkOneWay(b *testing.B) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	two := newRecorder()
	to := NewGRPC(Config{Self: 2, Cluster: 9, Listeners: []net.Listener{l}})
	from := NewGRPC(Config{Self: 1, Cluster: 9})
	_, _ = to.Start(two), from.Start(newRecorder())
	defer to.Close()
	defer from.Close()
	from.SetPeer(2, []string{"http://" + l.Addr().String()})
	const size = 100 << 10
	b.SetBytes(size)
	m := []*raftpb.Message{message(2, 1, size)}
	for i := 0; i < b.N; i++ {
		from.Send(2, m)
		if i >= 64 {
			<-two.messages
		}
	}
}
