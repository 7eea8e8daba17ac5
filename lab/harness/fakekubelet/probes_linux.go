package fakekubelet

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"syscall"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// probeTimeout bounds one probe.
const probeTimeout = time.Second

// runProbes runs the startup probe until it succeeds, and then the other probes until ctx is
// canceled.
func (p *Pod) runProbes(ctx context.Context, i int, c Container) {
	if c.Startup != nil {
		begun := false
		p.poll(ctx, i, c.Startup, func(ok bool) bool { begun = ok; return !ok })
		if !begun {
			return
		}
	}
	var both sync.WaitGroup
	defer both.Wait()
	if c.Liveness != nil {
		both.Go(func() { p.poll(ctx, i, c.Liveness, func(bool) bool { return true }) })
	}
	if c.Readiness == nil {
		p.change(i, func(s *State) { s.Ready = true })
		return
	}
	p.poll(ctx, i, c.Readiness, func(ok bool) bool {
		p.change(i, func(s *State) { s.Ready = ok && ctx.Err() == nil })
		return true
	})
}

// poll runs a probe periodically and passes each result to report, until report returns false.
// Reaching the failure threshold kills the container, except for the readiness probe.
func (p *Pod) poll(ctx context.Context, i int, probe *Probe, report func(ok bool) (more bool)) {
	c := p.Spec.Containers[i]
	tick := time.Tick(time.Duration(probe.PeriodSeconds) * time.Second)
	at := net.JoinHostPort(p.Address.String(), c.port(probe.port()))
	for failures := 0; ; {
		ok := probe.succeeds(ctx, at)
		if ctx.Err() != nil || !report(ok) {
			return
		}
		if failures++; ok {
			failures = 0
		}
		if failures == probe.Failures && probe != c.Readiness {
			fmt.Fprintf(p.log, "kubelet: killing %s: probe %s failed\n", p.Name,
				at+probe.HTTP.Path)
			p.signal(i, syscall.SIGKILL)
			return
		}
		if !wait.On(ctx, tick) {
			return
		}
	}
}

// succeeds runs the probe once. A TCP probe only needs to connect.
func (p *Probe) succeeds(ctx context.Context, at string) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if p.HTTP.Port == "" {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", at)
		return err == nil && conn.Close() == nil
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+at+p.HTTP.Path, nil)
	if err != nil {
		return false
	}
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.StatusCode >= 200 && resp.StatusCode < 400
}
