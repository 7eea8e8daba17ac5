package transport

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/replica/group"
)

// livenessRecorder is a LivenessHandler that records its reports.
type livenessRecorder struct {
	*recorder
	reports chan string
}

func newLivenessRecorder() livenessRecorder {
	return livenessRecorder{newRecorder(), make(chan string, 100)}
}

func (h livenessRecorder) PeerDown(id group.MemberID) { h.reports <- fmt.Sprint("down ", id) }
func (h livenessRecorder) PeerUp(id group.MemberID)   { h.reports <- fmt.Sprint("up ", id) }

// route is one direction between two members, as a proxy would carry it.
type route struct {
	mu       sync.Mutex
	listener *bufconn.Listener
	latency  time.Duration // added to each connection attempt
	fault    dialFunc      // replaces the listener, if set
	conns    []net.Conn
}

type dialFunc func(context.Context) (net.Conn, error)

func (r *route) dial(ctx context.Context, _ string) (net.Conn, error) {
	r.mu.Lock()
	latency, dial := r.latency, r.fault
	if dial == nil {
		dial = r.listener.DialContext
	}
	r.mu.Unlock()
	time.Sleep(latency)
	conn, err := dial(ctx)
	if err == nil {
		r.mu.Lock()
		r.conns = append(r.conns, conn)
		r.mu.Unlock()
	}
	return conn, err
}

// drop closes all connections. Later attempts take latency and call fault, unless it is nil.
func (r *route) drop(latency time.Duration, fault dialFunc) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.latency, r.fault = latency, fault
	for _, conn := range r.conns {
		_ = conn.Close()
	}
	r.conns = nil
}

func refuse(context.Context) (net.Conn, error) { return nil, syscall.ECONNREFUSED }

func hang(ctx context.Context) (net.Conn, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// closedConn is a connection that a proxy has accepted and closed.
type closedConn struct{ net.Conn }

func (closedConn) Read([]byte) (int, error)  { return 0, io.EOF }
func (closedConn) Write([]byte) (int, error) { return 0, syscall.EPIPE }

func acceptAndClose(context.Context) (net.Conn, error) {
	conn, _ := net.Pipe()
	return closedConn{conn}, nil
}

// watched is member 1, which observes member 2.
type watched struct {
	t        *testing.T
	reports  chan string
	out, in  *route // from and to member 1
	one, two *GRPC
}

func newWatched(t *testing.T) *watched {
	h := newLivenessRecorder()
	w := &watched{t: t, reports: h.reports, out: &route{}, in: &route{}}
	w.out.fault, w.in.fault = hang, hang
	w.one = w.start(Config{Self: 1}, w.in, w.out, h)
	w.two = w.start(Config{Self: 2}, w.out, w.in, newRecorder())
	w.wantReports(5 * time.Second)
	return w
}

// start starts a member that listens on one route and dials through the other.
func (w *watched) start(cfg Config, listens, dials *route, h Handler) *GRPC {
	l := bufconn.Listen(1 << 20)
	listens.mu.Lock()
	listens.listener, listens.fault = l, nil
	listens.mu.Unlock()
	cfg.Listeners, cfg.Dial = []net.Listener{l}, dials.dial
	tr := NewGRPC(cfg)
	tr.SetPeer(3-cfg.Self, []string{"http://other"})
	if err := tr.Start(h); err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() {
		_ = tr.Close()
		time.Sleep(time.Second) // let attempts with latency end
	})
	return tr
}

// wantReports waits for d and checks the reports since the previous call.
func (w *watched) wantReports(d time.Duration, want ...string) {
	w.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	var got []string
	for len(w.reports) > 0 {
		got = append(got, <-w.reports)
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("got reports %q within %v, want %q", got, d, want)
	}
}

func TestExitIsReported(t *testing.T) {
	for name, fault := range map[string]dialFunc{
		"refused": refuse, "behind a proxy": acceptAndClose,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWatched(t)
				w.out.drop(0, fault)
				_ = w.two.Close()
				w.wantReports(redialGrace, "down 2")
				w.wantReports(time.Minute)
				w.start(Config{Self: 2}, w.out, w.in, newRecorder())
				w.wantReports(0, "up 2")
				if !w.one.PeerStatus(2).Active() {
					t.Error("the backoff delayed the connection to the restarted peer")
				}
			})
		})
	}
}

func TestQuickRestartIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWatched(t)
		_ = w.two.Close()
		w.start(Config{Self: 2}, w.out, w.in, newRecorder())
		w.wantReports(0, "down 2", "up 2")
	})
}

func TestRunningPeerIsNotReported(t *testing.T) {
	testrun.RequireE2E(t)
	const roundTrip = 30 * time.Millisecond
	for name, fault := range map[string]func(*watched){
		"connections are dropped": func(w *watched) { w.out.drop(0, nil); w.in.drop(0, nil) },
		"its proxy is down":       func(w *watched) { w.out.drop(0, refuse) },
		"the local proxy is down": func(w *watched) { w.in.drop(0, refuse) },
		"partition":               func(w *watched) { w.out.drop(0, hang); w.in.drop(0, hang) },
		"its proxy is down and it redials": func(w *watched) {
			w.out.drop(0, refuse)
			w.in.drop(0, nil)
		},
		"its proxy is down and it redials from far away": func(w *watched) {
			w.out.drop(roundTrip, refuse)
			w.in.drop(roundTrip*7/2, nil)
		},
		"it rejects this member": func(w *watched) {
			w.in.drop(0, hang)
			_ = w.two.Close()
			w.start(Config{Self: 2, Admit: func(Greeting) error { return ErrNotYet }}, w.out, w.in,
				newRecorder())
		},
		"one of its URLs is refused": func(w *watched) {
			w.one.SetPeer(2, []string{"http://first", "http://second"})
			w.in.drop(0, hang)
			refused := false
			w.out.drop(0, func(ctx context.Context) (net.Conn, error) {
				if refused = !refused; refused {
					return refuse(ctx)
				}
				return hang(ctx)
			})
		},
		"the local member stops": func(w *watched) { w.out.drop(0, refuse); _ = w.one.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWatched(t)
				fault(w)
				w.wantReports(time.Minute)
			})
		})
	}
}

// TestExitIsReportedOverTCP checks that the operating system's errors are recognized.
func TestExitIsReportedOverTCP(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	h := newLivenessRecorder()
	one, two := NewGRPC(Config{Self: 1}), NewGRPC(Config{Self: 2, Listeners: []net.Listener{l}})
	defer one.Close()
	one.SetPeer(2, []string{"http://" + l.Addr().String()})
	if err := two.Start(newRecorder()); err != nil {
		t.Fatal(err)
	}
	if err := one.Start(h); err != nil {
		t.Fatal(err)
	}
	_ = two.Close()
	select {
	case <-h.reports:
	case <-time.After(time.Minute):
		t.Fatal("the exit was not reported")
	}
}

func TestDetectorForgetsRemovedPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWatched(t)
		w.one.RemovePeer(2)
		_ = w.two.Close()
		time.Sleep(2 * removedLinger)
		w.one.detector.mu.Lock()
		defer w.one.detector.mu.Unlock()
		if n := len(w.one.detector.peers); n != 0 {
			t.Errorf("%d entries remain", n)
		}
	})
}
