package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	manyCoresTitle  = "estimate for many cores: one member, Kubernetes mix"
	manyCoresMetric = "CPU of the busiest goroutine, µs per request"
	// sampleMicros is the CPU time for which one sample of Go's CPU profiler stands.
	sampleMicros = 10_000
	// traceMargin is the time by which a trace starts before the load, and outlasts it.
	traceMargin = time.Second
)

// tracedMember is one member with the data of the mix.
type tracedMember struct {
	*mix
	pprofURL string
}

// measureManyCores estimates what limits a member once it has enough cores. A goroutine cannot use
// more than one core, so the CPU time of the busiest one bounds the request rate.
func measureManyCores(ctx context.Context, s *session) error {
	tracetop, err := s.tools.builder.Build(ctx, "tools", "tracetop", "./tracetop")
	if err != nil {
		return err
	}
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()
	traced := map[string]tracedMember{}
	for _, sub := range s.subjects {
		// With a separate HTTP port, etcd serves gRPC without Go's slower HTTP/2 server.
		addresses, err := procs.FreePorts(1)
		if err != nil {
			return err
		}
		url := "https://" + addresses[0]
		sub = withFlags(sub, "--enable-pprof", "--listen-client-http-urls="+url)
		sub = withQuota(sub, mixQuotaBytes)
		b, err := s.start(ctx, sub, conditions{tls: true, oneMember: true})
		if err != nil {
			return err
		}
		defer b.stop()
		c, err := s.prepareMix(ctx, sub.name, b)
		if err != nil {
			return err
		}
		traced[sub.name] = tracedMember{c, url + "/debug/pprof/"}
	}
	return s.compare(ctx, []line{
		{Condition: manyCoresTitle, Metric: manyCoresMetric, Format: "%.0f"},
		{Condition: manyCoresTitle, Metric: serverCPUMetric, Format: "%.0f"},
	}, func(sub subject) ([]float64, error) {
		load, trace, err := traced[sub.name].traceMix(ctx, s.steady)
		if err != nil {
			return nil, err
		}
		samples, description, err := busiestGoroutine(ctx, tracetop, trace)
		s.progress.step("%s: samples, ID and code of the busiest: %s", sub.name, description)
		return []float64{samples * sampleMicros / float64(load.Done), load.cpuMicros}, err
	})
}

// traceMix runs the mix at saturation, and returns an execution trace that covers it. The CPU
// profile runs only so that the trace receives its samples.
func (m tracedMember) traceMix(ctx context.Context, d time.Duration) (cost, []byte, error) {
	// The trace outlasts the load, because watchers may still be catching up.
	query := fmt.Sprintf("?seconds=%.0f", (d + 5*traceMargin).Seconds())
	var trace []byte
	var traceErr, profileErr error
	var recording sync.WaitGroup
	recording.Go(func() { trace, traceErr = m.download(ctx, "trace"+query) })
	recording.Go(func() { _, profileErr = m.download(ctx, "profile"+query) })
	wait.For(ctx, traceMargin)
	load, err := m.run(ctx, 0, d)
	recording.Wait()
	return load, trace, errors.Join(err, traceErr, profileErr)
}

func (m tracedMember) download(ctx context.Context, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, m.pprofURL+path, nil)
	if err != nil {
		return nil, err
	}
	client := http.Client{Transport: &http.Transport{
		TLSClientConfig: m.bed.TLS, DisableKeepAlives: true,
	}}
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("GET %s: %s", req.URL, resp.Status)
	}
	return io.ReadAll(resp.Body)
}

// busiestGoroutine returns the first line that tracetop prints, and the number of samples in it.
func busiestGoroutine(
	ctx context.Context, tracetop string, trace []byte,
) (samples float64, description string, err error) {
	cmd := exec.CommandContext(ctx, tracetop)
	cmd.Stdin = bytes.NewReader(trace)
	text, err := cmd.CombinedOutput()
	description, _, _ = strings.Cut(string(text), "\n")
	if err == nil {
		_, err = fmt.Sscan(description, &samples)
	}
	if err != nil {
		return 0, "", fmt.Errorf("failed to analyze the trace: %w: %s", err, description)
	}
	return samples, description, nil
}
