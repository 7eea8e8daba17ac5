package netutil

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// peer is the behavior of the other end of a connection, whose request has the given size.
type peer func(conn net.Conn, sizeBytes int)

// dial returns a connection to p. It must be called in a synctest bubble.
func (p peer) dial(context.Context, string) (net.Conn, error) {
	near, far := net.Pipe()
	go func() {
		n, _ := far.Read(make([]byte, 2*paddingBytes))
		p(far, n)
		_, _ = io.Copy(io.Discard, far)
	}()
	return near, nil
}

func respond(conn net.Conn, offset time.Duration) {
	date := time.Now().Add(offset).UTC().Format(http.TimeFormat)
	fmt.Fprintf(conn, "HTTP/1.1 400 Bad Request\r\nDate: %s\r\n\r\n", date)
}

func TestOutcomes(t *testing.T) {
	const mtu = 200 // a TLS handshake exceeds it
	bubbleStart := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	frozenFor := func(d time.Duration) peer {
		return func(conn net.Conn, _ int) {
			time.Sleep(time.Until(bubbleStart.Add(d)))
			respond(conn, 0)
		}
	}
	for name, c := range map[string]struct {
		url  string
		peer peer
		want ProbeOutcome
	}{
		"healthy": {"http://a:1", frozenFor(0), Passed},
		"frozen":  {"http://a:1", func(net.Conn, int) {}, Inconclusive},
		"resumes while the small request is pending": {
			"http://a:1", frozenFor(timeout + headStart + time.Millisecond), Inconclusive,
		},
		"slow link": {"http://a:1", func(conn net.Conn, size int) {
			time.Sleep(time.Second + time.Duration(size)*time.Second/2000)
			respond(conn, 0)
		}, Inconclusive},
		"black hole": {"http://a:1", func(conn net.Conn, size int) {
			if size <= mtu {
				respond(conn, 0)
			}
		}, LargePacketsLost},
		"black hole with TLS": {"https://a:1", func(conn net.Conn, size int) {
			if size <= mtu {
				_ = conn.Close()
			}
		}, LargePacketsLost},
		"rejected handshake": {
			"https://a:1", func(conn net.Conn, _ int) { _ = conn.Close() }, Inconclusive,
		},
		"unix socket": {"unix://a:1", frozenFor(0), Inconclusive},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := Prober{Dial: c.peer.dial, TLS: func() *tls.Config { return new(tls.Config) }}
			if got := p.Probe(t.Context(), c.url); got.Outcome != c.want {
				t.Errorf("%s: got %+v, want outcome %d", name, got, c.want)
			}
			time.Sleep(time.Minute) // for the peer to return
		})
	}
}

func TestConnectionErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refused := os.NewSyscallError("connect", syscall.ECONNREFUSED)
		p := Prober{Dial: func(ctx context.Context, address string) (net.Conn, error) {
			switch address {
			case "closed:1":
				return nil, refused
			case "exhausted:1":
				return nil, os.NewSyscallError("socket", syscall.EMFILE)
			}
			return peer(func(conn net.Conn, _ int) { respond(conn, 0) }).dial(ctx, address)
		}}
		r := p.Probe(t.Context(), "http://closed:1")
		if r.Outcome != ConnectFailed || !errors.Is(r.Err, refused) {
			t.Errorf("a closed port: %+v", r)
		}
		if r := p.Probe(t.Context(), "http://closed:1", "http://open:1"); r.Outcome != Passed {
			t.Errorf("a second URL: %+v", r)
		}
		if r := p.Probe(t.Context(), "http://exhausted:1"); r.Outcome != Inconclusive {
			t.Errorf("a local error: %+v", r)
		}
	})
}

// TestClockOffsetIsNeverOverstated varies when the peer reads its clock during a round trip.
func TestClockOffsetIsNeverOverstated(t *testing.T) {
	sent := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, offset := range []time.Duration{0, time.Second, -time.Second, time.Hour, -time.Hour} {
		for _, trip := range []time.Duration{time.Millisecond, 30 * time.Second} {
			for step := range time.Duration(100) {
				sent := sent.Add(step % 10 * 111 * time.Millisecond)
				read := sent.Add(offset + trip*(step/10)/9)
				got := clockOffset(read.Format(http.TimeFormat), sent, sent.Add(trip))
				if (got.Estimate-offset).Abs() > got.Uncertainty ||
					got.Exceeds(MaxClockSkew) != (offset.Abs() > MaxClockSkew) {
					t.Fatalf("offset %v, round trip %v, step %d: %+v", offset, trip, step, got)
				}
			}
		}
	}
	if got := clockOffset("", sent, sent); got.Exceeds(0) {
		t.Errorf("without a date: %+v", got)
	}
}

func TestProbeWithTLS(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(
		func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Date", time.Now().Add(-time.Hour).UTC().Format(http.TimeFormat))
		}))
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	transport := server.Client().Transport.(*http.Transport)
	p := Prober{
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		},
		TLS: func() *tls.Config { return transport.TLSClientConfig },
	}
	r := p.Probe(t.Context(), server.URL)
	if r.Outcome != Passed || r.Clock.Estimate.Round(time.Minute) != -time.Hour {
		t.Errorf("got %+v", r)
	}
}

func TestIsProbe(t *testing.T) {
	for method, want := range map[string]bool{raceMethod: true, http.MethodGet: false} {
		near, far := net.Pipe()
		go func() { _, _ = near.Write(request(method, "a:1", 0)) }()
		err := tls.Server(far, new(tls.Config)).Handshake()
		if IsProbe(err) != want {
			t.Errorf("%s: %v", method, err)
		}
		near.Close()
	}
}
