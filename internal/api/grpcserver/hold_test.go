package grpcserver

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"
)

// dialUnready connects to a server that admits only calls with "status" in their metadata.
func dialUnready(t *testing.T) (c *rawClient, l *bufconn.Listener, ready chan struct{}) {
	l, ready = bufconn.Listen(64<<10), make(chan struct{})
	gate := &Gate{Ready: ready, Admit: admitStatus}
	return dialListener(t, Config{Gate: gate}, nil, l, l.Dial), l, ready
}

func admitStatus(_ string, md metadata.MD, _ []byte) error {
	if len(md["status"]) > 0 {
		return nil
	}
	return ErrRedirect
}

func (c *rawClient) awaitSettings() {
	_, err := c.fr.ReadFrame()
	c.must(err)
}

func (c *rawClient) send(id uint32, path string, more ...hpack.HeaderField) {
	c.must(c.headers(id, path, false, more...))
	c.must(c.fr.WriteData(id, true, message(c.t, "x")))
}

// endings returns the frames that end calls or the connection, until there is none for a minute.
func (c *rawClient) endings() (all []string) {
	c.fr.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	for {
		c.must(c.nc.SetReadDeadline(time.Now().Add(time.Minute)))
		f, err := c.fr.ReadFrame()
		if err != nil {
			return all
		}
		switch f := f.(type) {
		case *http2.GoAwayFrame:
			all = append(all, strings.Replace(fmt.Sprint("GOAWAY ", f.LastStreamID),
				fmt.Sprint(maxStreamID), "max", 1))
		case *http2.RSTStreamFrame:
			all = append(all, fmt.Sprint(f.ErrCode, " ", f.StreamID))
		case *http2.MetaHeadersFrame:
			if f.StreamEnded() {
				// The last fields are grpc-status and grpc-message.
				code, message := f.Fields[len(f.Fields)-2].Value, f.Fields[len(f.Fields)-1].Value
				all = append(all, "status "+cmp.Or(message, code))
			}
		}
	}
}

func (c *rawClient) expectEndings(want ...string) {
	c.t.Helper()
	if got := c.endings(); !slices.Equal(got, want) {
		c.t.Errorf("got %q, want %q", got, want)
	}
}

// TestCallsAreHeldWithoutRetries covers the clients that may not retry a refused call.
func TestCallsAreHeldWithoutRetries(t *testing.T) {
	for _, kind := range []string{"library", "nginx", "HAProxy"} {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, l, ready := dialUnready(t)
				if kind == "HAProxy" {
					c.must(c.fr.WriteSettings(
						http2.Setting{ID: http2.SettingMaxConcurrentStreams, Val: 100}))
				}
				if kind != "nginx" {
					c.awaitSettings()
				}
				c.send(1, "/test.Echo/Unary")
				c.send(3, "/test.Echo/Stream")
				if kind == "library" {
					c.expectEndings("GOAWAY max")
				} else {
					_, err := l.Dial() // a proxy opens further connections
					c.must(err)
					c.expectEndings()
				}
				close(ready)
				c.expectEndings("status 0", "status 0")
			})
		})
	}
}

// TestRefusedCallIsAboveTheGoAway checks the condition under which gRPC's C core retries.
func TestRefusedCallIsAboveTheGoAway(t *testing.T) {
	for _, stops := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c, l, _ := dialUnready(t)
			c.awaitSettings()
			c.send(1, "/test.Echo/Unary", hpack.HeaderField{Name: "status", Value: "1"})
			synctest.Wait()
			c.send(3, "/test.Echo/Unary")
			synctest.Wait()
			if stops {
				go c.s.GracefulStop()
			} else {
				_, err := l.Dial()
				c.must(err)
			}
			c.expectEndings("status 0", "GOAWAY max", "GOAWAY 1", "REFUSED_STREAM 3")
		})
	}
}

func TestHeldCallLeavesTimeForItsRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		unready, _, _ := serveUnready(t)
		c := dialBalanced(t, unready, serveInMemory(t, Config{}))
		for range 100 {
			ctx, cancel := context.WithTimeout(t.Context(), maxBalancedHold/4)
			_, err := call(ctx, c, "x")
			cancel()
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(20 * time.Millisecond)
		}
	})
}

// TestShortDeadlineDoesNotStrandOtherCalls covers a client that reconnects only after half the
// deadline of one of its calls.
func TestShortDeadlineDoesNotStrandOtherCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, l, _ := dialUnready(t)
		c.awaitSettings()
		c.send(1, "/test.Echo/Stream")
		c.send(3, "/test.Echo/Unary", hpack.HeaderField{Name: "grpc-timeout", Value: "100m"})
		time.Sleep(100 * time.Millisecond)
		c.must(c.fr.WriteRSTStream(3, http2.ErrCodeCancel))
		time.Sleep(100 * time.Millisecond)
		_, err := l.Dial()
		c.must(err)
		c.expectEndings("GOAWAY max", "GOAWAY 0", "REFUSED_STREAM 1")
	})
}

// TestOverlappingCallsOfOneEndpointWait covers a client that has only this server. It opens a
// connection for each later call, and so looks like a load-balancing client.
func TestOverlappingCallsOfOneEndpointWait(t *testing.T) {
	const step = 100 * time.Millisecond
	for pause := step; pause <= maxBalancedHold+5*step; pause += step {
		synctest.Test(t, func(t *testing.T) {
			l, ready, _ := serveUnready(t)
			c := dialOne(t, l)
			var calls sync.WaitGroup
			for range 12 * time.Second / pause {
				calls.Go(func() {
					if _, err := call(t.Context(), c, "x"); err != nil {
						t.Errorf("with a call every %v: %v", pause, err)
					}
				})
				time.Sleep(pause)
			}
			close(ready)
			calls.Wait()
		})
	}
}

func dialOne(t *testing.T, l *bufconn.Listener) *grpc.ClientConn {
	c, err := grpc.NewClient("passthrough:///unready",
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return l.DialContext(ctx)
		}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}
