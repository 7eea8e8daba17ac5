package main

import (
	"context"
	"math"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/examples/jobqueue/queuepb"
	"github.com/kvorum/kvorum/host"
)

// maxWait bounds a long poll, because a graceful shutdown waits for calls in flight.
const maxWait = 2 * time.Second

// configure makes cfg a member of the job queue.
func configure(cfg *host.Config, state *host.Disk) {
	cfg.State, cfg.ServeBackups = state, true
	// The client sends raw commands, which a program with its own service must permit.
	cfg.Authorize = func(context.Context, string) error { return nil }
	cfg.RestoreTestState = func() host.State { return newQueue(state.MaxVersion) }
	cfg.Services = func(m *host.Member, r grpc.ServiceRegistrar) {
		s := &server{member: m, state: state}
		queuepb.RegisterQueueServer(r, s)
		m.Metrics().MustRegister(
			s.gauge("jobqueue_ready_jobs", "Number of jobs that wait for a worker.",
				func(n stats) int { return n.Ready }),
			s.gauge("jobqueue_leased_jobs", "Number of jobs that workers are processing.",
				func(n stats) int { return n.Leased }))
	}
}

// server implements the gRPC service and the metrics on any member.
type server struct {
	queuepb.UnimplementedQueueServer
	member *host.Member
	state  *host.Disk
}

// stats reads this member's counters, which can lag behind the group's.
func (s *server) stats() (n stats, err error) {
	err = s.state.View(func(r *host.Reader) error { n = readStats(r); return nil })
	return n, err
}

func (s *server) Wait(ctx context.Context, _ *queuepb.WaitRequest) (*queuepb.WaitResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	for {
		changed := s.member.Changed() // before reading, so that no change is missed
		// After an error, the client's next dequeue finds a working member or reports the cause.
		if n, err := s.stats(); err != nil || n.Ready > 0 {
			return &queuepb.WaitResponse{Ready: true}, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return &queuepb.WaitResponse{}, nil
		}
	}
}

func (s *server) gauge(name, help string, value func(stats) int) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 {
		n, err := s.stats()
		if err != nil {
			return math.NaN()
		}
		return float64(value(n))
	})
}
