package kubernetes

import (
	"context"
	"flag"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	meta "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kvorum/kvorum/client/fence"
	"github.com/kvorum/kvorum/lab/harness/fakekubelet"
)

var rounds = flag.Int("rounds", 2, "number of times to inject each leader failure")

// failures lists the ways in which the leader's pod fails.
var failures = []struct {
	how string
	do  func(p *plane, pod *fakekubelet.Pod) (after func() error, err error)
}{
	{"deleted", func(p *plane, pod *fakekubelet.Pod) (func() error, error) {
		return nil, p.client.CoreV1().Pods(pod.Namespace).Delete(p.t.Context(), pod.Name,
			meta.DeleteOptions{})
	}},
	{"killed", func(_ *plane, pod *fakekubelet.Pod) (func() error, error) {
		pod.Signal(syscall.SIGKILL)
		return nil, nil
	}},
	{"frozen", func(_ *plane, pod *fakekubelet.Pod) (func() error, error) {
		pod.Signal(syscall.SIGSTOP)
		return func() error { pod.Signal(syscall.SIGCONT); return nil }, nil
	}},
	{"partitioned", func(_ *plane, pod *fakekubelet.Pod) (func() error, error) {
		return func() error { return pod.Cut(false) }, pod.Cut(true)
	}},
}

// TestElections fails the leader of elector.yaml in each way. A new leader must take over, the
// guard must reject the old one, and the service must route to the new one.
func TestElections(t *testing.T) {
	p := startPlane(t)
	if p == nil {
		return
	}
	g := guardLeaders(t)
	p.mustKubectl("apply", "-f", "deploy/kubernetes/elector.yaml")
	defer p.logs()
	now := g.await(t, 0)
	p.awaitService(now.pod)
	for range *rounds {
		for _, end := range failures {
			pod := p.agent.pod(now.pod)
			if pod == nil {
				t.Fatalf("leader %s is not running", now.pod)
			}
			began := time.Now()
			after, err := end.do(p, pod)
			must(t, err)
			next := g.await(t, now.token)
			took := time.Since(began)
			p.awaitService(next.pod)
			t.Logf("%s was %s: %s took over after %v, and the service followed after %v", now.pod,
				end.how,
				next.pod, took.Round(time.Millisecond), time.Since(began).Round(time.Millisecond))
			if after != nil {
				must(t, after())
			}
			now = next
		}
	}
	lease, err := p.client.CoordinationV1().Leases("default").Get(t.Context(), "elector-example",
		meta.GetOptions{})
	must(t, err)
	if holder := *lease.Spec.HolderIdentity; holder != now.pod {
		t.Errorf("%s is the leader, but the lease names %s", now.pod, holder)
	}
}

// awaitService waits until the leader service routes to a pod.
func (p *plane) awaitService(pod string) {
	p.t.Helper()
	until(p.t, "the service routes to "+pod, func(ctx context.Context) bool {
		return load(ctx, "http://elector-example-leader") == pod
	})
}

// load returns the response body of a URL, or "" on error.
func load(ctx context.Context, url string) string {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return ""
	}
	c := http.Client{Timeout: workTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := c.Do(req)
	if err != nil {
		return ""
	}
	defer resp.Body.Close()
	answer, _ := io.ReadAll(resp.Body) // a partial body will not match
	return string(answer)
}

// leader identifies the sender of a request.
type leader struct {
	pod   string
	token int64
}

// guard is the resource that leaders act on. It rejects stale fencing tokens.
type guard struct {
	fence.Guard
	t *testing.T

	mu      sync.Mutex
	last    leader // last accepted leader; guarded by mu
	refused int
	passed  chan struct{} // closed and replaced when a new leader is accepted
}

func guardLeaders(t *testing.T) *guard {
	t.Helper()
	g := &guard{t: t, passed: make(chan struct{})}
	listener, err := net.Listen("tcp", guardAddress)
	must(t, err)
	server := &http.Server{Handler: g, ReadHeaderTimeout: workTimeout}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() {
		_ = server.Close()
		t.Logf("%d requests from stale leaders were rejected", g.refused)
	})
	return g
}

func (g *guard) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	token, err := strconv.ParseInt(r.FormValue("token"), 10, 64)
	if err != nil {
		g.t.Errorf("a leader without a token: %v", err)
		return
	}
	who := leader{r.FormValue("pod"), token}
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.Check(token) != nil:
		g.refused++
	case token == g.last.token && who != g.last:
		g.t.Errorf("%s and %s are leaders with the same token %d", who.pod, g.last.pod, token)
	case who != g.last:
		g.last = who
		close(g.passed)
		g.passed = make(chan struct{})
	}
}

// await waits for a request with a higher token.
func (g *guard) await(t *testing.T, token int64) leader {
	t.Helper()
	limit := time.After(stepTimeout)
	for {
		g.mu.Lock()
		last, passed := g.last, g.passed
		g.mu.Unlock()
		if last.token > token {
			return last
		}
		select {
		case <-passed:
		case <-limit:
			t.Fatalf("no new leader after token %d", token)
		}
	}
}
