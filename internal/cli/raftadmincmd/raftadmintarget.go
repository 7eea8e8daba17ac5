package raftadmincmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/ops/errhint"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// probeInterval is the delay between probes of an unavailable member, and probeTimeout limits
	// each probe.
	probeInterval = 100 * time.Millisecond
	probeTimeout  = 2 * time.Second
	// noticeDelay is how long a call waits before it reports that it is waiting.
	noticeDelay = time.Second
)

// conn is a connection to one member.
type conn struct {
	*grpc.ClientConn
	address string
}

// Members holds connections to the members of a target.
type Members struct {
	target string
	conns  []*conn
}

// targetAddresses parses a target: comma-separated addresses as in --endpoints, optionally prefixed
// with multi:///. Host names are always resolved, so resolver prefixes are dropped.
func targetAddresses(target string) ([]string, error) {
	list := netutil.SplitAddress(strings.TrimPrefix(target, "multi:///"))
	if len(list) == 0 || len(list) > client.MaxEndpoints {
		return nil, usage.Errorf("target %q: expected 1 to %d addresses", target,
			client.MaxEndpoints)
	}
	for i, at := range list {
		for _, scheme := range []string{"dns:///", "passthrough:///"} {
			at = strings.TrimPrefix(at, scheme)
		}
		if _, err := client.ParseEndpoint(at); err != nil {
			return nil, usage.Errorf("target %q: %w", target, err)
		}
		list[i] = at
	}
	return list, nil
}

// Dial creates a connection to each member of a target, without blocking. It calls config with
// their addresses.
func Dial(target string, config func(addresses []string) (client.Config, error)) (*Members, error) {
	addresses, err := targetAddresses(target)
	if err != nil {
		return nil, err
	}
	cfg, err := config(addresses)
	if err != nil {
		return nil, err
	}
	m := &Members{target: target}
	for _, address := range addresses {
		c, err := client.Dial(address, cfg)
		if err != nil {
			m.Close()
			return nil, &usage.Error{Err: err}
		}
		m.conns = append(m.conns, &conn{c, address})
	}
	return m, nil
}

// Close closes the connections.
func (m *Members) Close() {
	for _, c := range m.conns {
		_ = c.Close()
	}
}

// probe is the result of probing one member.
type probe struct {
	from *conn
	err  error
	// final is true if a retry cannot succeed.
	final bool
}

// choose returns the first member that responds or, if leader is set, the first that reports being
// the leader. It calls waiting after noticeDelay.
func (m *Members) choose(
	ctx context.Context, leader bool, service string, waiting func(what string),
) (*conn, error) {
	var probing sync.WaitGroup
	defer probing.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	probes := make(chan probe)
	for _, c := range m.conns {
		probing.Go(func() { c.runProbe(ctx, leader, service, probes) })
	}
	notice := time.After(noticeDelay)
	lastErr := make(map[*conn]error)
	var finals int
	for {
		select {
		case p := <-probes:
			if p.err == nil {
				return p.from, nil
			}
			lastErr[p.from] = p.err
			if p.final {
				finals++
			}
			if finals == len(m.conns) {
				return nil, p.err
			}
		case <-notice:
			waiting(m.missing(leader, lastErr))
		case <-ctx.Done():
			err := fmt.Errorf("the request was not sent: gave up waiting for %s: %w",
				m.missing(leader, lastErr), ctx.Err())
			if slices.ContainsFunc(slices.Collect(maps.Values(lastErr)), errhint.IsDenied) {
				return nil, usage.Denied(err)
			}
			return nil, err
		}
	}
}

// missing describes what choose is waiting for, with the last error from each member.
func (m *Members) missing(leader bool, lastErr map[*conn]error) string {
	what := "a reachable member"
	if leader {
		what = "the leader"
	}
	var words []string
	for _, c := range m.conns {
		word := "no response yet"
		if err := lastErr[c]; err != nil {
			word = textutil.OneLine(status.Convert(err).Message())
			if strings.Contains(word, "server preface") && !strings.Contains(word, "tls: ") {
				word += ": the member may require TLS: use an https:// address, or pass --cacert"
			}
		}
		words = append(words, c.address+": "+word)
	}
	return what + " (" + strings.Join(words, "; ") + ")"
}

// runProbe probes the member until it is usable, the error is final, or ctx is canceled.
func (c *conn) runProbe(
	ctx context.Context, leader bool, service string, probes chan<- probe,
) {
	for {
		p := probe{from: c}
		p.err, p.final = c.probe(ctx, leader, service)
		select {
		case probes <- p:
		case <-ctx.Done():
			return
		}
		if p.err == nil || p.final || !wait.For(ctx, probeInterval) {
			return
		}
	}
}

// probe queries the health service. Unless leader is set, any response counts as success.
func (c *conn) probe(
	ctx context.Context, leader bool, service string,
) (err error, final bool) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if !leader {
		service = ""
	}
	resp, err := healthpb.NewHealthClient(c).Check(ctx,
		&healthpb.HealthCheckRequest{Service: service})
	switch status.Code(err) {
	case codes.OK:
		if leader && resp.Status != healthpb.HealthCheckResponse_SERVING {
			return fmt.Errorf("%s", resp.Status), false
		}
		return nil, false
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		return err, false
	case codes.NotFound, codes.Unimplemented:
		if !leader {
			return nil, false
		}
		return err, false
	}
	return err, true
}
