package grpcserver

import (
	"context"
	"errors"
	"io"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
)

// serveUnready runs a server that admits only calls with "status" in their metadata.
func serveUnready(t *testing.T) (l *bufconn.Listener, ready chan struct{}, served *atomic.Int64) {
	ready, served = make(chan struct{}), new(atomic.Int64)
	return serveInMemory(t, Config{
		Count: func(received, _ int) { served.Add(int64(min(received, 1))) },
		Gate:  &Gate{Ready: ready, Admit: admitStatus, RetryStatus: retryIfRequested},
	}), ready, served
}

func retryIfRequested(_ string, md metadata.MD) error {
	if len(md["retries"]) > 0 {
		return errRetry
	}
	return nil
}

var errRetry = status.Error(codes.Unavailable, "retry")

// dialBalanced returns a client that uses the servers in turn.
func dialBalanced(t *testing.T, servers ...*bufconn.Listener) *grpc.ClientConn {
	var addresses []resolver.Address
	for i := range servers {
		addresses = append(addresses, resolver.Address{Addr: strconv.Itoa(i)})
	}
	r := manual.NewBuilderWithScheme("test")
	r.InitialState(resolver.State{Addresses: addresses})
	c, err := grpc.NewClient("test:///", grpc.WithResolvers(r),
		grpc.WithDefaultServiceConfig(`{"loadBalancingPolicy": "round_robin"}`),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, name string) (net.Conn, error) {
			i, _ := strconv.Atoi(name)
			return servers[i].DialContext(ctx)
		}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// TestBalancingClientsAvoidAnUnreadyServer checks that no call fails. Only a client that does not
// retry a status may be delayed.
func TestBalancingClientsAvoidAnUnreadyServer(t *testing.T) {
	for _, test := range []struct {
		pause, maxDelay time.Duration
		retries         bool
	}{
		{20 * time.Millisecond, 0, true}, {3 * time.Second, 0, true},
		{20 * time.Millisecond, maxBalancedHold, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			unready, ready, served := serveUnready(t)
			c, ctx := dialBalanced(t, unready, serveInMemory(t, Config{})), t.Context()
			if test.retries {
				ctx = metadata.AppendToOutgoingContext(ctx, "retries", "1")
			}
			callFor := func(d time.Duration) {
				for end := time.Now().Add(d); time.Now().Before(end); <-time.After(test.pause) {
					began := time.Now()
					_, err := call(ctx, c, "x")
					if test.retries && errors.Is(err, errRetry) {
						_, err = call(ctx, c, "x")
					}
					if err != nil || time.Since(began) > test.maxDelay {
						t.Fatalf("%+v: a call took %v: %v", test, time.Since(began), err)
					}
				}
			}
			if callFor(50 * time.Second); served.Load() != 0 {
				t.Errorf("the unready server got %d calls", served.Load())
			}
			close(ready)
			if callFor(15 * time.Second); served.Load() == 0 {
				t.Error("the server gets no calls after it has become ready")
			}
		})
	}
}

// TestStrictGateNeedsNoRetry uses requests that are too large for grpc-go to retain for a retry.
func TestStrictGateNeedsNoRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ready := make(chan struct{})
		var served atomic.Int64
		unready := serveInMemory(t, Config{
			Count: func(received, _ int) { served.Add(int64(received)) },
			Gate:  &Gate{Ready: ready, Admit: admitStatus, Strict: true},
		})
		c := dialBalanced(t, unready, serveInMemory(t, Config{}))
		callFor := func(d time.Duration) {
			const pause = firstCallTimeout / 4
			for end := time.Now().Add(d); time.Now().Before(end); <-time.After(pause) {
				began := time.Now()
				_, err := call(t.Context(), c, "x", grpc.MaxRetryRPCBufferSize(0))
				if err != nil || time.Since(began) > 0 {
					t.Fatalf("a call took %v: %v", time.Since(began), err)
				}
			}
		}
		callFor(30 * time.Second)
		close(ready)
		callFor(5 * time.Second)
		if served.Load() == 0 {
			t.Error("the server gets no calls after it has become ready")
		}
	})
}

func TestOnlyServerIsWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, ready, _ := serveUnready(t)
		began := time.Now()
		time.AfterFunc(10*time.Second, func() { close(ready) })
		go func() {
			<-time.After(2 * time.Second)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			ctx = metadata.AppendToOutgoingContext(ctx, "status", "1")
			if _, err := call(ctx, dialInMemory(t, l), "x"); err != nil {
				t.Errorf("a status call in the meantime: %v", err)
			}
		}()
		_, err := call(t.Context(), dialInMemory(t, l), "x")
		if took := time.Since(began); err != nil || took != 10*time.Second {
			t.Errorf("the call returned after %v: %v", took, err)
		}
	})
}

func TestOutageRedirectsAnOpenConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ready, ended := make(chan struct{}), make(chan struct{})
		close(ready)
		var down atomic.Bool
		c := dialInMemory(t, serveInMemory(t, Config{Gate: &Gate{
			Ready: ready, Admit: func(string, metadata.MD, []byte) error { return ErrRedirect },
			Outage: func() <-chan struct{} {
				if down.Load() {
					return ended
				}
				return nil
			},
		}}))
		if _, err := call(t.Context(), c, "x"); err != nil {
			t.Fatal(err)
		}
		down.Store(true)
		began := time.Now()
		time.AfterFunc(10*time.Second, func() { down.Store(false); close(ended) })
		_, err := call(t.Context(), c, "x")
		if took := time.Since(began); err != nil || took != 10*time.Second {
			t.Errorf("the call returned after %v: %v", took, err)
		}
	})
}

func TestHTTPClientsAreNotDelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _, _ := serveUnready(t)
		nc, err := l.Dial()
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		began, fr := time.Now(), http2.NewFramer(nc, nc)
		_, err = io.WriteString(nc, http2.ClientPreface)
		err = errors.Join(err, fr.WriteSettings(), fr.WriteHeaders(http2.HeadersFrameParam{
			StreamID: 1, EndHeaders: true, EndStream: true,
			BlockFragment: []byte{0x82, 0x86, 0x84}, // GET, http, /
		}))
		if _, failed := fr.ReadFrame(); errors.Join(err, failed) != nil || time.Since(began) > 0 {
			t.Errorf("SETTINGS came after %v: %v, %v", time.Since(began), err, failed)
		}
	})
}
