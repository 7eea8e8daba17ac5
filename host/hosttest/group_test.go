package hosttest_test

import (
	"context"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hosttest"
)

// ticker publishes the minute of each command, and repeats the command a minute later.
func ticker() host.Config {
	return host.Config{
		State: host.OnDisk(func(b *host.Batch, _ []byte) ([]byte, error) {
			b.Publish([]byte(b.Time().Format("04")))
			return nil, b.Schedule("tick", b.Time().Add(time.Minute), nil)
		}),
		HTTPHandlers: func(m *host.Member, mux *http.ServeMux) {
			mux.HandleFunc("POST /start", func(w http.ResponseWriter, r *http.Request) {
				_, err := m.Propose(r.Context(), nil)
				w.WriteHeader(host.HTTPStatus(err))
			})
		},
		Services: func(m *host.Member, r grpc.ServiceRegistrar) {
			watch := func(_ any, s grpc.ServerStream) error {
				var after wrapperspb.UInt64Value
				if err := s.RecvMsg(&after); err != nil {
					return err
				}
				return m.Subscribe(s.Context(), after.Value, func(_ uint64, event []byte) error {
					return s.SendMsg(wrapperspb.Bytes(event))
				})
			}
			r.RegisterService(&grpc.ServiceDesc{ServiceName: "Ticks", Streams: []grpc.StreamDesc{
				{StreamName: "Watch", ServerStreams: true, Handler: watch},
			}}, nil)
		},
	}
}

// watch passes the ticks to out, and resumes as the guide describes.
func watch(ctx context.Context, c grpc.ClientConnInterface, out chan<- string) error {
	for after := uint64(0); ; {
		s, err := c.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/Ticks/Watch")
		if err != nil {
			return err
		}
		if err := s.SendMsg(wrapperspb.UInt64(after)); err != nil && err != io.EOF {
			return err
		}
		var tick wrapperspb.BytesValue
		for err = s.RecvMsg(&tick); err == nil; err = s.RecvMsg(&tick) {
			out <- string(tick.Value)
			after++
		}
		if status.Code(err) != codes.Unavailable {
			return err
		}
	}
}

func TestGroupServesHandlersAndMovesTheClock(t *testing.T) {
	// The addresses are invalid, so the test fails if a member opens a real port.
	for _, listen := range []string{"", "no port"} {
		synctest.Test(t, func(t *testing.T) {
			testTicker(t, hosttest.Start(t, func() host.Config {
				cfg := ticker()
				cfg.ClientListen, cfg.MonitoringListen = listen, listen
				return cfg
			}))
		})
	}
}

func testTicker(t *testing.T, g *hosttest.Group) {
	resp, err := g.HTTPClient().Post("http://b/start", "", nil)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatal(resp, err)
	}
	_ = resp.Body.Close()
	client, ticks, ended := g.Client(), make(chan string, 10), make(chan error, 1)
	go func() { ended <- watch(t.Context(), client, ticks) }()
	want := func(minutes ...string) {
		t.Helper()
		for _, minute := range minutes {
			select {
			case got := <-ticks:
				if got != minute {
					t.Fatalf("got minute %s, want %s", got, minute)
				}
			case err := <-ended:
				t.Fatal(err)
			case <-time.After(10 * time.Second):
				t.Fatalf("minute %s is missing", minute)
			}
		}
	}
	want("00")
	g.Isolate(g.Leader())
	g.Advance(2 * time.Minute)
	want("01", "02")
	g.Heal()
	g.Crash(g.Leader())
	g.Advance(time.Minute)
	want("03")
}
