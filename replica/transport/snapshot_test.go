package transport

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/replica/group"
)

// brittle is a network that breaks each connection after a given number of bytes.
type brittle struct {
	*wires
	after func() int // byte limit for the next connection; 0 means unlimited

	mu      sync.Mutex
	carried int
	down    bool
}

func (w *brittle) dial(ctx context.Context, address string) (net.Conn, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.down {
		return nil, errors.New("the network is down")
	}
	c, err := w.wires.dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return &brittleConn{Conn: c, w: w, left: w.after()}, nil
}

func (w *brittle) setDown(down bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.down = down
}

type brittleConn struct {
	net.Conn
	w    *brittle
	left int
}

func (c *brittleConn) Write(b []byte) (int, error) {
	c.w.mu.Lock()
	c.w.carried += len(b)
	breaks, down := c.left > 0 && c.left <= len(b), c.w.down
	c.left -= len(b)
	c.w.mu.Unlock()
	if breaks || down {
		_ = c.Conn.Close()
		return 0, errors.New("the connection broke")
	}
	return c.Conn.Write(b)
}

// pair is a sender and a receiver on a brittle network.
type pair struct {
	w        *brittle
	a, b     *GRPC
	one, two *recorder
}

func newPair(t *testing.T, after func() int, cfg Config) *pair {
	t.Helper()
	p := &pair{w: &brittle{wires: newWires(), after: after}, one: newRecorder(), two: newRecorder()}
	p.restart(t)
	cfg.Self, cfg.Cluster, cfg.Dial = 1, 9, p.w.dial
	if cfg.StateRate == nil {
		cfg.StateRate = func(int) int64 { return 0 }
	}
	p.a = NewGRPC(cfg)
	if err := p.a.Start(p.one); err != nil {
		t.Fatal(err)
	}
	p.a.SetPeer(2, []string{"http://b"})
	t.Cleanup(func() { _ = p.a.Close(); _ = p.b.Close() })
	return p
}

// restart starts or restarts the receiver.
func (p *pair) restart(t *testing.T) {
	t.Helper()
	if p.b != nil {
		_ = p.b.Close()
	}
	p.b = member(t, p.w.wires,
		Config{Self: 2, Cluster: 9, Listeners: []net.Listener{p.w.listen("b")}}, p.two)
}

func never() int { return 0 }

// TestBrokenStreamResumes checks that the receiver reads one continuous snapshot across broken
// streams, and that acknowledged chunks are not resent.
func TestBrokenStreamResumes(t *testing.T) {
	testrun.RequireE2E(t)
	const size = 40 << 20
	for name, after := range map[string]int{
		"soon": 300_000, "periodically": 5 << 20, "near the end": size - 1<<20,
	} {
		synctest.Test(t, func(t *testing.T) {
			left := 8 // number of connections to break
			p := newPair(t, func() int {
				if left--; left < 0 {
					return 0
				}
				return after
			}, Config{})
			var got bytes.Buffer
			reads := 0
			p.two.onSnapshot = func(_ context.Context, _ *raftpb.Message, r io.Reader) error {
				reads++
				_, err := got.ReadFrom(r)
				return err
			}
			v := &view{size: size}
			p.a.SendSnapshot(2, snap(), opened(v))
			if err := <-p.one.sent; err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if reads != 1 || !v.closed || !bytes.Equal(got.Bytes(), snapshotBytes(size)) {
				t.Errorf("%s: %d reads of %d bytes, view closed %v", name, reads, got.Len(),
					v.closed)
			}
			again := p.w.carried - size
			t.Logf("%s: %d extra bytes were sent, %d breaks left", name, again, left)
			if most := 8*snapshotWindowChunks*SnapshotChunkBytes + size/50; again > most {
				t.Errorf("%s: %d bytes were sent again, at most %d", name, again, most)
			}
		})
	}
}

// TestSnapshotSurvivesRandomBreaks breaks streams repeatedly at random offsets.
func TestSnapshotSurvivesRandomBreaks(t *testing.T) {
	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 1))
			size := random.IntN(12 << 20) // draw before the dialing goroutines use random
			p := newPair(t, func() int { return random.IntN(4 << 20) }, Config{})
			var got bytes.Buffer
			p.two.onSnapshot = func(_ context.Context, _ *raftpb.Message, r io.Reader) error {
				got.Reset()
				_, err := got.ReadFrom(r)
				return err
			}
			for {
				p.a.SendSnapshot(2, snap(), opened(&view{size: size}))
				err := <-p.one.sent
				if err == nil {
					break
				}
				t.Logf("seed %d: %v", seed, err) // a failure of the first stream fails the transfer
			}
			if !bytes.Equal(got.Bytes(), snapshotBytes(size)) {
				t.Errorf("seed %d: received a different snapshot of %d bytes, want %d", seed,
					got.Len(), size)
			}
		})
	}
}

// TestResumeTimeout checks that both sides give up after snapshotResumeTimeout.
func TestResumeTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, func() int { return 1 << 20 }, Config{})
		ended := make(chan error, 1)
		p.two.onSnapshot = func(_ context.Context, _ *raftpb.Message, r io.Reader) error {
			_, err := io.Copy(io.Discard, r)
			ended <- err
			return err
		}
		v := &view{size: 30 << 20}
		v.written = func(n int) { p.w.setDown(n > 3<<20) }
		start := time.Now()
		p.a.SendSnapshot(2, snap(), opened(v))
		err := <-p.one.sent
		if took := time.Since(start); err == nil || took < snapshotResumeTimeout ||
			took > snapshotResumeTimeout+2*backoffMax || !v.closed {
			t.Errorf("the sender gave up after %v, view closed %v: %v", took, v.closed, err)
		}
		if err := <-ended; !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("the receiver: %v", err)
		}
		if took := time.Since(start); took > snapshotResumeTimeout+2*backoffMax {
			t.Errorf("the receiver gave up after %v", took)
		}
	})
}

// TestReceiverRestartFailsTransfer checks that a transfer fails quickly if the receiver restarts,
// so that a new snapshot can be sent.
func TestReceiverRestartFailsTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, never, Config{})
		var restart sync.Once
		v := &view{size: 30 << 20}
		v.written = func(n int) {
			if n > 20<<20 {
				restart.Do(func() { p.restart(t) })
			}
		}
		start := time.Now()
		p.a.SendSnapshot(2, snap(), opened(v))
		// Depending on timing, the receiver may report that it is closing.
		if err := <-p.one.sent; err == nil || !strings.Contains(err.Error(), "restarted") &&
			!strings.Contains(err.Error(), ErrClosed.Error()) {
			t.Errorf("got %v", err)
		}
		if took := time.Since(start); took > snapshotResumeTimeout/2 || !v.closed {
			t.Errorf("it took %v; view closed %v", took, v.closed)
		}
		p.a.SendSnapshot(2, snap(), opened(&view{size: 3 << 20}))
		if err := <-p.one.sent; err != nil {
			t.Errorf("the next snapshot: %v", err)
		}
	})
}

// TestLostDoneFrameIsRecovered breaks the stream while the receiver is installing the snapshot.
func TestLostDoneFrameIsRecovered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, never, Config{})
		resume := make(chan struct{})
		calls := 0
		p.two.onSnapshot = func(_ context.Context, _ *raftpb.Message, r io.Reader) error {
			calls++
			_, err := io.Copy(io.Discard, r)
			<-resume
			return err
		}
		p.a.SendSnapshot(2, snap(), opened(&view{size: 3 << 20}))
		synctest.Wait()
		p.w.setDown(true)
		time.Sleep(2 * keepAliveTime) // the next ping breaks the connection
		close(resume)
		synctest.Wait()
		p.w.setDown(false)
		if err := <-p.one.sent; err != nil || calls != 1 {
			t.Errorf("after %d calls of HandleSnapshot: %v", calls, err)
		}
	})
}

// TestChecksumMismatchFailsTransfer corrupts the receiver's running checksum.
func TestChecksumMismatchFailsTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, never, Config{})
		var got bytes.Buffer
		p.two.onSnapshot = func(_ context.Context, _ *raftpb.Message, r io.Reader) error {
			_, err := got.ReadFrom(r)
			return err
		}
		damage := sync.OnceFunc(func() {
			r := p.b.incoming.receiver
			r.next.sum ^= 1 // as if the previous chunk had been different
		})
		v := &view{size: 20 << 20}
		v.written = func(n int) {
			if n == 10<<20/100_000*100_000 {
				synctest.Wait()
				damage()
			}
		}
		p.a.SendSnapshot(2, snap(), opened(v))
		if err := <-p.one.sent; err == nil || !strings.Contains(err.Error(), "checksum of") {
			t.Errorf("transfer to a receiver with different data: %v", err)
		}
		if bytes.Equal(got.Bytes(), snapshotBytes(20<<20)) {
			t.Error("the receiver read the complete snapshot")
		}
	})
}

// TestConcurrentSnapshotsAreLimited checks that a view is not opened until a send slot is free.
func TestConcurrentSnapshotsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, never, Config{StateSends: 2})
		resume := make(chan struct{})
		hold := func(_ context.Context, _ *raftpb.Message, r io.Reader) error {
			<-resume
			_, err := io.Copy(io.Discard, r)
			return err
		}
		p.two.onSnapshot = hold
		var mu sync.Mutex
		var views []*view
		open := func() (group.View, error) {
			mu.Lock()
			defer mu.Unlock()
			views = append(views, &view{size: 1000})
			return views[len(views)-1], nil
		}
		for id := group.MemberID(2); id < 6; id++ {
			if id > 2 {
				h := newRecorder()
				h.onSnapshot = hold
				address := "b" + id.String()
				b := member(t, p.w.wires,
					Config{Self: id, Cluster: 9, Listeners: []net.Listener{p.w.listen(address)}}, h)
				t.Cleanup(func() { _ = b.Close() })
				p.a.SetPeer(id, []string{"http://" + address})
			}
			m := snap()
			m.To = new(uint64(id))
			p.a.SendSnapshot(id, m, open)
		}
		synctest.Wait()
		mu.Lock()
		if len(views) != 2 {
			t.Errorf("%d views are open, want 2", len(views))
		}
		mu.Unlock()
		close(resume)
		for range 4 {
			if err := <-p.one.sent; err != nil {
				t.Error(err)
			}
		}
		if len(views) != 4 || views[0] == views[1] {
			t.Errorf("%d views", len(views))
		}
	})
}

// TestSnapshotsShareRateLimit checks that the rate limit applies to all transfers combined.
func TestSnapshotsShareRateLimit(t *testing.T) {
	for _, states := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			p := newPair(t, never, Config{StateRate: func(int) int64 { return 1 << 20 }})
			for i := range states {
				id := group.MemberID(2 + i)
				if i > 0 {
					address := "b" + id.String()
					b := member(t, p.w.wires,
						Config{
							Self: id, Cluster: 9, Listeners: []net.Listener{p.w.listen(address)},
						}, newRecorder())
					t.Cleanup(func() { _ = b.Close() })
					p.a.SetPeer(id, []string{"http://" + address})
				}
				p.a.SendSnapshot(id, snap(), opened(&view{size: 10 << 20}))
			}
			start := time.Now()
			for range states {
				if err := <-p.one.sent; err != nil {
					t.Fatal(err)
				}
			}
			want := time.Duration(10*states) * time.Second
			if took := time.Since(start); took < want-time.Second || took > want+time.Second {
				t.Errorf("%d snapshots took %v, want %v", states, took, want)
			}
		})
	}
}

// TestBackoffAfterFailedSnapshots checks the delays from snapshotRetryMin to snapshotRetryMax.
func TestBackoffAfterFailedSnapshots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, never, Config{})
		refuse := errors.New("the disk is full")
		p.two.onSnapshot = func(context.Context, *raftpb.Message, io.Reader) error { return refuse }
		var pauses []string
		for range 8 {
			start := time.Now()
			p.a.SendSnapshot(2, snap(), opened(&view{size: 1000}))
			if err := <-p.one.sent; err == nil || !strings.Contains(err.Error(), refuse.Error()) {
				t.Fatalf("got %v", err)
			}
			pauses = append(pauses, time.Since(start).String())
		}
		if got, want := strings.Join(pauses, " "), "0s 1s 2s 4s 8s 16s 30s 30s"; got != want {
			t.Errorf("pauses %s, want %s", got, want)
		}
		p.two.onSnapshot = newRecorder().onSnapshot
		for i, want := range []time.Duration{snapshotRetryMax, 0} {
			start := time.Now()
			p.a.SendSnapshot(2, snap(), opened(&view{size: 1000}))
			if err := <-p.one.sent; err != nil || time.Since(start) != want {
				t.Errorf("snapshot %d after %v: %v", i, time.Since(start), err)
			}
		}
	})
}

// TestNewSnapshotSupersedesPrevious checks that a new transfer cancels the previous one, whose
// result is not reported.
func TestNewSnapshotSupersedesPrevious(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, never, Config{})
		stall := make(chan struct{})
		first := &view{size: 2 << 20, written: func(int) { <-stall }}
		p.a.SendSnapshot(2, snap(), opened(first))
		synctest.Wait()
		p.a.SendSnapshot(2, snap(), opened(&view{size: 1000}))
		synctest.Wait()
		close(stall)
		if err := <-p.one.sent; err != nil {
			t.Errorf("the second snapshot: %v", err)
		}
		synctest.Wait()
		if len(p.one.sent) != 0 || !first.closed {
			t.Errorf("%d extra results were reported; the first view is closed: %v",
				len(p.one.sent),
				first.closed)
		}
	})
}

// TestNewerLeaderDisplacesSnapshot checks that a snapshot from a later term displaces one from an
// earlier term, but not the reverse.
func TestNewerLeaderDisplacesSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, never, Config{})
		ends := make(chan string, 3)
		p.two.onSnapshot = func(_ context.Context, m *raftpb.Message, r io.Reader) error {
			_, err := io.Copy(io.Discard, r)
			ends <- fmt.Sprintf("term %d: %v", m.GetTerm(), err)
			return err
		}
		three := newRecorder()
		c := NewGRPC(Config{Self: 3, Cluster: 9, Dial: p.w.wires.dial})
		_ = c.Start(three)
		t.Cleanup(func() { _ = c.Close() })
		c.SetPeer(2, []string{"http://b"})
		stall := make(chan struct{})
		p.a.SendSnapshot(2, snap(), opened(&view{size: 2 << 20, written: func(int) { <-stall }}))
		synctest.Wait()
		send := func(term uint64) error {
			m := snap()
			m.From, m.Term = new(uint64(3)), &term
			c.SendSnapshot(2, m, opened(&view{size: 1000}))
			return <-three.sent
		}
		if err := send(4); err == nil || !strings.Contains(err.Error(),
			"already receiving a snapshot") {
			t.Errorf("snapshot from an older leader: %v", err)
		}
		if err := send(6); err != nil {
			t.Errorf("snapshot from a newer leader: %v", err)
		}
		close(stall)
		if err := <-p.one.sent; err == nil {
			t.Error("the displaced transfer succeeded")
		}
		if got := <-ends + "; " + <-ends; got != "term 5: "+errDisplaced.Error()+"; term 6: <nil>" {
			t.Errorf("got %s", got)
		}
	})
}

// TestAbortEndsReceiverImmediately checks that the receiver does not wait for a transfer whose view
// has failed.
func TestAbortEndsReceiverImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, never, Config{})
		ended := make(chan error, 1)
		p.two.onSnapshot = func(_ context.Context, _ *raftpb.Message, r io.Reader) error {
			_, err := io.Copy(io.Discard, r)
			ended <- err
			return err
		}
		start := time.Now()
		p.a.SendSnapshot(2, snap(), opened(&view{size: 10 << 20, failAfter: 3 << 20}))
		if err := <-p.one.sent; !errors.Is(err, errView) {
			t.Errorf("sender: %v", err)
		}
		if err := <-ended; !errors.Is(err, errAborted) || time.Since(start) > time.Second {
			t.Errorf("receiver after %v: %v", time.Since(start), err)
		}
	})
}

// TestRemovePeerCancelsSnapshot checks that removing a peer cancels its transfer.
func TestRemovePeerCancelsSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, never, Config{})
		resume := make(chan struct{})
		p.two.onSnapshot = func(context.Context, *raftpb.Message, io.Reader) error {
			<-resume
			return nil
		}
		v := &view{size: 64 << 20}
		p.a.SendSnapshot(2, snap(), opened(v))
		synctest.Wait()
		p.a.RemovePeer(2)
		if err := <-p.one.sent; err == nil || !v.closed {
			t.Errorf("view closed %v: %v", v.closed, err)
		}
		close(resume)
	})
}

// sendRawFrames opens a snapshot stream, sends the frames and returns the stream's final status.
func sendRawFrames(t *testing.T, p *pair, frames ...[]byte) error {
	t.Helper()
	peer := newPeer(p.a, 2, []string{"http://b"})
	conn, err := peer.dial(0)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	s, err := peer.open(ctx, cancel, conn, &snapshotStream)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range frames {
		_ = s.SendMsg(mem.SliceBuffer(f))
	}
	for {
		if _, err := receive(s); err != nil {
			return err
		}
	}
}

func opening(t testing.TB, first uint64) []byte {
	t.Helper()
	b, err := snapshotHeader{
		id: snapshotID{1, 2}, first: first, message: withPosition(snap(), (&view{}).Position()),
	}.encode()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// TestInvalidSnapshotStreamsAreRejected checks that the receiver rejects malformed streams and
// still accepts the next snapshot.
func TestInvalidSnapshotStreamsAreRejected(t *testing.T) {
	good := opening(t, 0)
	flipped := bytes.Clone(good)
	flipped[20] ^= 1
	newer := bytes.Clone(good)
	newer[1]++
	chunk := append(chunkMark{0, 0}.encode(frameSnapshotChunk), 1)
	for name, c := range map[string]struct {
		frames [][]byte
		says   string
	}{
		"empty":              {[][]byte{{}}, "expected frame type"},
		"messages":           {[][]byte{{1, 0}}, "expected frame type"},
		"flipped":            {[][]byte{flipped}, "checksum"},
		"newer":              {[][]byte{newer}, "run the same version"},
		"cut":                {[][]byte{good[:10]}, "10 bytes"},
		"not from the start": {[][]byte{opening(t, 7)}, "restarted"},
		"unknown frame":      {[][]byte{good, {99}}, "invalid type or length"},
		"empty frame":        {[][]byte{good, {}}, "invalid type or length"},
		"chunk with no sum":  {[][]byte{good, {5, 0}}, "invalid type or length"},
		"another chunk": {
			[][]byte{good, append(chunkMark{1, 0}.encode(frameSnapshotChunk), 1)},
			"expected chunk 0",
		},
		"corrupt chunk": {[][]byte{good, chunk}, "corrupted in transit"},
		"early end": {[][]byte{good, chunkMark{3, 0}.encode(frameSnapshotEnd)},
			"expected chunk 0"},
		"too long a chunk": {
			[][]byte{good, make([]byte, chunkMarkBytes+maxChunkBytes+1)}, "invalid type or length",
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newPair(t, never, Config{})
			if err := sendRawFrames(t, p, c.frames...); !strings.Contains(fmt.Sprint(err), c.says) {
				t.Errorf("%s: %v", name, err)
			}
			p.a.SendSnapshot(2, snap(), opened(&view{size: 1000}))
			if err := <-p.one.sent; err != nil {
				t.Errorf("after %s: %v", name, err)
			}
		})
	}
}

func TestGoldenSnapshotFrames(t *testing.T) {
	for _, c := range []struct{ name, got, want string }{
		{
			"opening", hex.EncodeToString(opening(t, 3)),
			"0401" + "0000000000000001" + "0000000000000002" + "0000000000000003" +
				"010116" + "0807" + "10021801" + "2005" + "4a0c" + "120a0a0408010802104d1805" +
				"f8782fd7",
		},
		{
			"end", hex.EncodeToString(chunkMark{5, 0xabcd}.encode(frameSnapshotEnd)),
			"0600000000000000050000abcd",
		},
		{
			"taken", hex.EncodeToString(chunkMark{5, 0xabcd}.encode(frameSnapshotAck)),
			"0800000000000000050000abcd",
		},
	} {
		if c.got != c.want {
			t.Errorf("%s\n got %s\nwant %s", c.name, c.got, c.want)
		}
	}
}

func TestSnapshotHeaderRoundTrip(t *testing.T) {
	b := opening(t, 3)
	o, err := decodeSnapshotHeader(b)
	if err != nil || o.id != (snapshotID{1, 2}) || o.first != 3 ||
		o.message.GetSnapshot().GetMetadata().GetIndex() != 77 {
		t.Errorf("decoded as %+v, %v", o, err)
	}
	for i := range b {
		if _, err := decodeSnapshotHeader(b[:i]); !errors.Is(err, group.ErrMalformed) {
			t.Errorf("cut to %d bytes: %v", i, err)
		}
		flipped := bytes.Clone(b)
		flipped[i] ^= 1 << (i % 8)
		if _, err := decodeSnapshotHeader(flipped); !errors.Is(err, group.ErrMalformed) {
			t.Errorf("flipped at %d: %v", i, err)
		}
	}
}

func FuzzSnapshotHeader(f *testing.F) {
	f.Add(opening(f, 3))
	f.Fuzz(func(t *testing.T, b []byte) {
		o, err := decodeSnapshotHeader(b)
		if err != nil {
			return
		}
		again, err := o.encode()
		if err != nil {
			t.Fatal(err)
		}
		if p, err := decodeSnapshotHeader(again); err != nil || p.id != o.id || p.first != o.first {
			t.Errorf("%x round-tripped to %+v, %v", b, p, err)
		}
	})
}

func FuzzSnapshotFrame(f *testing.F) {
	f.Add(append(chunkMark{1, 2}.encode(frameSnapshotChunk), 7))
	f.Add(chunkMark{1, 2}.encode(frameSnapshotEnd))
	f.Add([]byte{frameSnapshotDone})
	f.Fuzz(func(t *testing.T, b []byte) {
		kind, mark, data, err := decodeSnapshotFrame(b)
		switch {
		case err != nil:
		case kind == frameSnapshotAbort || kind == frameSnapshotDone:
			if len(b) != 1 {
				t.Errorf("%x is of kind %d", b, kind)
			}
		case !bytes.Equal(append(mark.encode(kind), data...), b):
			t.Errorf("%x round-tripped to %x", b, append(mark.encode(kind), data...))
		}
	})
}

// sinkStream is a stream that accepts all frames and never responds.
type sinkStream struct {
	grpc.ClientStream
	ctx  context.Context
	sent atomic.Int64
}

func (s *sinkStream) Context() context.Context { return s.ctx }
func (s *sinkStream) SendMsg(any) error        { s.sent.Add(1); return nil }

// TestSenderStopsAtWindow checks that the sender buffers at most snapshotWindowChunks
// unacknowledged chunks.
func TestSenderStopsAtWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, never, Config{})
		stream := &sinkStream{ctx: t.Context()}
		taken := make(chan chunkMark, snapshotWindowChunks)
		s := &snapshotSender{
			p: newPeer(p.a, 2, nil), ctx: t.Context(), opened: 1,
			log:    slog.New(slog.DiscardHandler),
			stream: &outStream{ClientStream: stream, acks: taken, cancel: func(error) {}},
		}
		done := make(chan error, 1)
		go func() {
			_, err := (&view{size: 3 * snapshotWindowChunks * SnapshotChunkBytes}).WriteTo(s)
			done <- err
		}()
		synctest.Wait()
		if n := stream.sent.Load(); n != snapshotWindowChunks ||
			len(s.window) != snapshotWindowChunks {
			t.Errorf("%d chunks were sent and %d are kept, want %d", n, len(s.window),
				snapshotWindowChunks)
		}
		for range 3 * snapshotWindowChunks / 16 {
			_, mark, _, err := decodeSnapshotFrame(s.window[15].ReadOnlyData())
			if err != nil {
				t.Fatal(err)
			}
			taken <- chunkMark{mark.chunk + 1, mark.sum}
			synctest.Wait()
		}
		if err := <-done; err != nil || stream.sent.Load() != 3*snapshotWindowChunks {
			t.Errorf("%d chunks were sent: %v", stream.sent.Load(), err)
		}
	})
}

// TestSnapshotReusesBuffers checks that a transfer allocates little. Garbage collections caused by
// a transfer can delay writes by up to 10 ms.
func TestSnapshotReusesBuffers(t *testing.T) {
	if testing.Short() {
		t.Skip("the race detector allocates too")
	}
	// Disable garbage collection, which would empty the buffer pools.
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	const size = 64 << 20
	p := newPair(t, never, Config{})
	p.two.onSnapshot = func(_ context.Context, _ *raftpb.Message, r io.Reader) error {
		_, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, r, make([]byte, 64<<10))
		return err
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	p.a.SendSnapshot(2, snap(), opened(&view{size: size}))
	if err := <-p.one.sent; err != nil {
		t.Fatal(err)
	}
	runtime.ReadMemStats(&after)
	// A slow receiver lets the send window, gRPC's receive window and the connection buffers fill
	// up, which takes about 17 MiB. Without reuse, either side alone allocates the whole size.
	if took := after.TotalAlloc - before.TotalAlloc; took > size/2 {
		t.Errorf("%d MiB were allocated for a snapshot of %d MiB", took>>20, size>>20)
	}
}

func TestSnapshotProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		p := newPair(t, never, Config{
			StateRate:     func(int) int64 { return 1 << 20 },
			SnapshotBytes: func() int64 { return 10 << 20 },
			Logger:        slog.New(slog.NewTextHandler(&log, nil)),
		})
		p.a.SendSnapshot(2, snap(), opened(&view{size: 10 << 20}))
		time.Sleep(4 * time.Second)
		got := p.a.PeerStatus(2).Snapshot
		if remaining, ok := got.Remaining(); !ok || remaining.Round(time.Second) != 6*time.Second {
			t.Errorf("after 4 of 10 s, the progress is %+v with %v remaining", got, remaining)
		}
		if err := <-p.one.sent; err != nil {
			t.Fatal(err)
		}
		if got := p.a.PeerStatus(2).Snapshot; got != (SnapshotProgress{}) {
			t.Errorf("after the transfer, the progress is %+v", got)
		}
		if _ = p.a.Close(); !strings.Contains(log.String(), "total-bytes=10485760 remaining=5s") {
			t.Errorf("the log has no progress:\n%s", &log)
		}
	})
}

func TestSnapshotProgressHasTheRecentRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slowFrom := time.Now().Add(2 * time.Second)
		p := newPair(t, never, Config{StateRate: func(int) int64 {
			if time.Now().Before(slowFrom) {
				return 2 << 20
			}
			return 128 << 10
		}})
		p.a.SendSnapshot(2, snap(), opened(&view{size: 7 << 20}))
		time.Sleep(14 * time.Second)
		got := p.a.PeerStatus(2).Snapshot
		if rate := got.BytesPerSecond >> 10; rate < 110 || rate > 150 ||
			time.Since(got.SentAt) > time.Second {
			t.Errorf("after 12 s at 128 KiB/s, the progress is %+v", got)
		}
		if err := <-p.one.sent; err != nil {
			t.Fatal(err)
		}
	})
}

func TestSupersededTransferKeepsTheStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, never, Config{StateRate: func(int) int64 { return 1 << 20 }})
		superseded := make(chan struct{})
		p.a.SendSnapshot(2, snap(), func() (group.View, error) {
			<-superseded
			return nil, errors.New("the first transfer ends late")
		})
		synctest.Wait()
		p.a.SendSnapshot(2, snap(), opened(&view{size: 1 << 20}))
		synctest.Wait()
		close(superseded)
		synctest.Wait()
		if !p.a.PeerStatus(2).SendingState {
			t.Error("the second transfer is not reported")
		}
		if err := <-p.one.sent; err != nil || p.a.PeerStatus(2).SendingState {
			t.Errorf("after the transfer: %v, %+v", err, p.a.PeerStatus(2))
		}
	})
}
