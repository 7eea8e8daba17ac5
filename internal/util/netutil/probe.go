package netutil

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"
)

const (
	// timeout limits a connection attempt, and the wait for a response.
	timeout = 2 * time.Second
	// paddingBytes exceeds a jumbo frame, so that a padded request has a packet of the full size.
	// It fits TCP's initial window, so that the request takes no additional round trip.
	paddingBytes  = 10 << 10
	paddingHeader = "Kvorum-Padding"
	// raceMethod is the method of the requests in losesLargePackets. No member uses it otherwise.
	raceMethod = http.MethodOptions
	// maxResponseBytes limits the status line and the headers of a response.
	maxResponseBytes = 16 << 10
	// A padded request counts as lost if it has had headStart before a small one was sent, and is
	// still pending headStart after that one has returned. On a slow link, the second wait is
	// slowdownMax times the duration of the small request.
	headStart   = time.Second
	slowdownMax = 10
)

// ProbeOutcome is what a probe has shown.
type ProbeOutcome int

const (
	// Inconclusive means that the peer has not responded for another reason than those below.
	Inconclusive ProbeOutcome = iota
	// Passed means that the peer has responded to a padded request on a new connection.
	Passed
	// ConnectFailed means that no connection could be opened. The peer may be down.
	ConnectFailed
	// LargePacketsLost means that the peer reacts to small requests only, as in an MTU black hole.
	LargePacketsLost
)

// ProbeResult is the result of a probe.
type ProbeResult struct {
	Outcome ProbeOutcome
	// Err is set for ConnectFailed, and Clock for Passed.
	Err   error
	Clock ClockOffset
}

// Prober opens the connections of probes. Its methods are safe for concurrent use.
type Prober struct {
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// TLS returns the configuration for https URLs. Without it, they can only be tested for
	// ConnectFailed and LargePacketsLost.
	TLS func() *tls.Config
}

// Probe tests the first of a peer's URLs that accepts a connection. Unix sockets are Inconclusive.
func (p Prober) Probe(ctx context.Context, urls ...string) ProbeResult {
	var r ProbeResult
	for _, text := range urls {
		u, err := url.Parse(text)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" {
			return ProbeResult{}
		}
		r = p.probe(ctx, u)
		if r.Outcome != ConnectFailed {
			break
		}
	}
	return r
}

func (p Prober) probe(ctx context.Context, u *url.URL) ProbeResult {
	conn, err := p.dial(ctx, u.Host)
	if err != nil {
		call, _ := errors.AsType[*os.SyscallError](err)
		noSocket := call != nil && call.Syscall == "socket" // this process is out of descriptors
		if noSocket || ctx.Err() != nil {
			return ProbeResult{}
		}
		return ProbeResult{Outcome: ConnectFailed, Err: err}
	}
	defer conn.Close()
	if u.Scheme == "http" || p.TLS != nil {
		clock, err := p.exchange(ctx, conn, u)
		if err == nil {
			return ProbeResult{Outcome: Passed, Clock: clock}
		}
		// A rejection, such as that of a certificate, shows that the packets arrive.
		if !errors.Is(err, context.DeadlineExceeded) {
			return ProbeResult{}
		}
	}
	if p.losesLargePackets(ctx, u.Host) {
		return ProbeResult{Outcome: LargePacketsLost}
	}
	return ProbeResult{}
}

func (p Prober) dial(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return p.Dial(ctx, address)
}

// exchange sends a padded request, and reads the clock from the response, whatever its status.
func (p Prober) exchange(ctx context.Context, raw net.Conn, u *url.URL) (ClockOffset, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	defer stop()
	conn := raw
	if u.Scheme == "https" {
		config := p.TLS().Clone()
		config.ServerName = cmp.Or(config.ServerName, u.Hostname())
		config.NextProtos = nil // the request is HTTP/1.1
		conn = tls.Client(raw, config)
	}
	sent := time.Now()
	if _, err := conn.Write(request(http.MethodGet, u.Host, paddingBytes)); err != nil {
		return ClockOffset{}, cmp.Or(ctx.Err(), err)
	}
	resp, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, maxResponseBytes)), nil)
	if err != nil {
		return ClockOffset{}, cmp.Or(ctx.Err(), err)
	}
	return clockOffset(resp.Header.Get("Date"), sent, time.Now()), nil
}

func request(method, host string, padding int) []byte {
	return fmt.Appendf(nil, "%s /version HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n"+
		"%s: %s\r\n\r\n", method, host, paddingHeader, strings.Repeat("x", padding))
}

// losesLargePackets lets a small request race a padded one that differs in nothing else. A peer
// that is only slow, or was frozen for a while, reacts to the earlier request too.
//
// Neither request uses TLS, whose handshake has large packets of its own. A TLS port reacts by
// closing the connection.
func (p Prober) losesLargePackets(ctx context.Context, address string) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	large, err := p.send(ctx, address, paddingBytes)
	if err != nil || closesWithin(ctx, large, headStart) {
		return false
	}
	began := time.Now()
	small, err := p.send(ctx, address, 0)
	if err != nil || !closesWithin(ctx, small, timeout) {
		return false
	}
	patience := max(headStart, slowdownMax*time.Since(began))
	return !closesWithin(ctx, large, patience) && ctx.Err() == nil
}

// IsProbe reports whether a server's TLS handshake has failed on one of the plaintext requests with
// which a probe looks for lost packets. That is no sign of a wrong URL scheme.
func IsProbe(handshakeErr error) bool {
	bad, ok := errors.AsType[tls.RecordHeaderError](handshakeErr)
	return ok && strings.HasPrefix(raceMethod, string(bad.RecordHeader[:]))
}

// send sends a request on a new connection, which stays open until ctx is done. The channel is
// closed once the peer has responded or has closed the connection.
func (p Prober) send(ctx context.Context, address string, padding int) (<-chan struct{}, error) {
	conn, err := p.dial(ctx, address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	reacted := make(chan struct{})
	go func() {
		defer close(reacted)
		if _, err := conn.Write(request(raceMethod, address, padding)); err == nil {
			_, _ = conn.Read(make([]byte, 1))
		}
	}()
	return reacted, nil
}

func closesWithin(ctx context.Context, c <-chan struct{}, limit time.Duration) bool {
	select {
	case <-c:
		return true
	case <-time.After(limit):
	case <-ctx.Done():
	}
	return false
}

// respondTimeout limits a connection in RespondToProbe. It outlasts a probe, which would take the
// close for a reaction.
const respondTimeout = time.Minute

// RespondToProbe stands in for a member on one connection, and closes it. It responds only to a
// probe.
func RespondToProbe(conn net.Conn) {
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(respondTimeout))
	first := make([]byte, 512)
	n, _ := conn.Read(first)
	if !bytes.Contains(first[:n], []byte(paddingHeader)) {
		return
	}
	fmt.Fprintf(conn, "HTTP/1.1 204 No Content\r\nDate: %s\r\n\r\n",
		time.Now().UTC().Format(http.TimeFormat))
	// Closing with unread data would reset the connection, which can discard the response.
	_, _ = io.Copy(io.Discard, io.LimitReader(conn, 2*paddingBytes))
}
