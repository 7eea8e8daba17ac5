package checkcmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// Limits of the Network parameters.
const (
	MaxRoundTrips = 1_000_000
	MaxAddresses  = 64
)

const (
	// dialInterval is the delay between connections to the same address, and dialTimeout limits
	// each connection attempt.
	dialInterval = 20 * time.Millisecond
	dialTimeout  = 2 * time.Second
	// maxTimeouts is the number of consecutive timeouts that ends the measurement of an address.
	// Behind a firewall that drops packets, the remaining attempts would take minutes.
	maxTimeouts = 3
)

// Network measures round-trip time as the time to establish a TCP connection, which works with any
// listener.
type Network struct {
	// Count is the number of round trips per address.
	Count int
	// Limit is the maximum acceptable 99th percentile of the round-trip time.
	Limit time.Duration
	Dial  func(ctx context.Context, address string) (net.Conn, error)
}

// NetworkReport is the result of Network.Check.
type NetworkReport struct {
	OK        bool          `json:"ok"`
	LimitMS   float64       `json:"limit_ms"`
	Addresses []PeerLatency `json:"addresses"`
	Verdicts  []Verdict     `json:"verdicts"`
}

// PeerLatency holds the measurements for one address.
type PeerLatency struct {
	Address    string  `json:"address"`
	RoundTrips Summary `json:"round_trips"`
	Failed     int     `json:"failed"`
	Error      string  `json:"error,omitempty"`
}

// Check measures all addresses concurrently.
func (n Network) Check(
	ctx context.Context, addresses []string, show ProgressFunc,
) NetworkReport {
	r := NetworkReport{
		LimitMS: millis(n.Limit), Addresses: make([]PeerLatency, len(addresses)),
		Verdicts: make([]Verdict, len(addresses)),
	}
	var wg sync.WaitGroup
	var mu sync.Mutex
	done := 0
	for i, address := range addresses {
		wg.Go(func() {
			r.Addresses[i], r.Verdicts[i] = n.measureOne(ctx, address, func() {
				mu.Lock()
				defer mu.Unlock()
				done++
				show("%d of %d round trips", done, n.Count*len(addresses))
			})
		})
	}
	wg.Wait()
	r.OK = AllOK(r.Verdicts)
	return r
}

func (n Network) measureOne(
	ctx context.Context, address string, step func(),
) (PeerLatency, Verdict) {
	a := PeerLatency{Address: address}
	var took Latencies
	attempts, timeouts := 0, 0
	for attempts < n.Count && timeouts < maxTimeouts && ctx.Err() == nil {
		one, err := n.roundTrip(ctx, address)
		attempts++
		if netErr, ok := errors.AsType[net.Error](err); ok && netErr.Timeout() {
			timeouts++
		} else {
			timeouts = 0
		}
		if err != nil {
			a.Failed++
			a.Error = textutil.OneLine(err.Error())
		} else {
			took = append(took, one)
		}
		step()
		wait.For(ctx, dialInterval)
	}
	took = took.sorted()
	a.RoundTrips = took.Summary()
	p99 := took.quantile(0.99)
	switch {
	case a.Failed > 0:
		return a, Verdict{
			Text: fmt.Sprintf("%s: %d of %d connections failed: %s: check that a member or "+
				"\"kvorum check network --listen %s\" is running on that host, and that no "+
				"firewall blocks the port",
				address, a.Failed, attempts, strings.TrimPrefix(a.Error, "dial tcp "), address),
		}
	case p99 > n.Limit:
		heartbeat := (2*p99 + 9*time.Millisecond).Truncate(10 * time.Millisecond).Milliseconds()
		return a, Verdict{
			Text: fmt.Sprintf("%s: p99 round-trip time is %v (limit %v): start the members with "+
				"at least --heartbeat-interval=%d --election-timeout=%d",
				address, p99.Round(10*time.Microsecond), n.Limit, heartbeat, 10*heartbeat),
		}
	}
	return a, Verdict{
		OK: true,
		Text: fmt.Sprintf("%s: p99 round-trip time is %v (limit %v)", address,
			p99.Round(10*time.Microsecond), n.Limit),
	}
}

func (n Network) roundTrip(
	ctx context.Context, address string,
) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	began := time.Now()
	conn, err := n.Dial(ctx, address)
	if err != nil {
		return 0, err
	}
	took := time.Since(began)
	return took, conn.Close()
}

// ParseAddresses parses a comma-separated list of addresses, each host:port or a URL with a port.
func ParseAddresses(text string) ([]string, error) {
	list := netutil.SplitAddress(text)
	if len(list) == 0 || len(list) > MaxAddresses {
		return nil, usage.Errorf("ADDRESS %q: expected 1 to %d addresses", text, MaxAddresses)
	}
	for i, a := range list {
		if u, err := url.Parse(a); err == nil && u.Host != "" {
			list[i] = u.Host
		}
		if host, port, err := net.SplitHostPort(list[i]); err != nil || host == "" || port == "" {
			return nil, usage.Errorf("ADDRESS %q: expected host:port or http://host:port%s", a,
				netutil.AddressHint(a))
		}
	}
	return list, nil
}

// Accept accepts connections and responds to probes until ctx is canceled. It is the peer of a
// check on another machine.
func Accept(ctx context.Context, listener net.Listener) error {
	stop := context.AfterFunc(ctx, func() { _ = listener.Close() })
	defer stop()
	for {
		conn, err := listener.Accept()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		go netutil.RespondToProbe(conn)
	}
}
