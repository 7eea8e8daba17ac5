package main

import (
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/examples/jobqueue/queuepb"
	"github.com/kvorum/kvorum/host"
)

// maxWait bounds a long poll, because a graceful shutdown waits for calls in flight.
const maxWait = 2 * time.Second

// configure makes cfg a member of the job queue.
func configure(cfg *host.Config, state *host.Disk) {
	cfg.State, cfg.ServeBackups = state, true
	cfg.Authorize = authorize(cfg.TLS.PeerCNs)
	cfg.WhileLeader = func(ctx context.Context, m *host.Member) error {
		return pollDeadlines(ctx, m, state)
	}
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

// authorize permits raw commands and queries, which the client sends. With --peer-cn, only a
// member's certificate permits administration and backups.
func authorize(peerCNs []string) func(context.Context, string) error {
	return func(ctx context.Context, method string) error {
		if len(peerCNs) == 0 || strings.HasPrefix(method, "/kvorum.host.v1.Host/") {
			return nil
		}
		caller, _ := peer.FromContext(ctx) // --peer-cn requires a certificate from every caller
		certificate := caller.AuthInfo.(credentials.TLSInfo).State.PeerCertificates[0]
		if !slices.Contains(peerCNs, certificate.Subject.CommonName) {
			return status.Error(codes.PermissionDenied, "a member's certificate is required")
		}
		return nil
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
