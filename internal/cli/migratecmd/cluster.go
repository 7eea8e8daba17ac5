package migratecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// Cluster describes how to reach a cluster.
type Cluster struct {
	// Config holds the endpoints, the TLS settings and the credentials.
	Config client.Config
	// Timeout limits each request.
	Timeout time.Duration
}

// Member is a member of a cluster that is being migrated.
type Member struct {
	ID       string `json:"id"`
	Name     string `json:"name"`
	Endpoint string `json:"endpoint"`
	// Runs is "etcd", "kvorum", or "unknown" if the member did not respond.
	Runs    string `json:"runs"`
	Version string `json:"version"`
	Learner bool   `json:"learner"`
	Leader  bool   `json:"leader"`
	// Following is set for a Kvorum member that still replicates with etcd's protocol.
	Following bool   `json:"following"`
	Applied   uint64 `json:"applied"`
	Revision  int64  `json:"revision"`
	Error     string `json:"error,omitempty"`

	peerURLs    []string
	held        bool               // --hold-upgrade prevents the cutover
	blockers    []string           // other reasons why the member does not cut over
	cuttingOver bool               // no Kvorum leader has completed the cutover yet
	status      *pb.StatusResponse // nil if the member did not respond
	conn        *client.Client     // a client of this member only; nil if status is nil
}

// survey is the state of all members at about the same time.
type survey struct {
	Cluster
	id      uint64
	members []*Member
	conns   []*client.Client
}

// survey queries every member. The caller must close the result.
func (c Cluster) survey(ctx context.Context) (*survey, error) {
	all, err := client.Open(c.Config)
	if err != nil {
		return nil, err
	}
	defer all.Close()
	list, err := within(ctx, c.Timeout, func(ctx context.Context) (*pb.MemberListResponse, error) {
		return all.MemberList(ctx, false)
	})
	if err != nil {
		return nil, fmt.Errorf("failed to list the members: %w", err)
	}
	memberops.Sort(list.Members)
	s := &survey{Cluster: c, id: list.Header.GetClusterId()}
	// The given endpoints may be tunnels to members whose advertised URLs are unreachable.
	probes := s.probe(ctx, c.Config.Endpoints)
	var advertised []string
	for _, m := range list.Members {
		if s.find(probes, m.ID) == nil {
			advertised = append(advertised, m.ClientURLs...)
		}
	}
	probes = append(probes, s.probe(ctx, advertised)...)
	for _, m := range list.Members {
		s.members = append(s.members, s.describe(m, probes))
	}
	return s, nil
}

func (s *survey) close() {
	for _, conn := range s.conns {
		_ = conn.Close()
	}
}

// probe is the response of one endpoint to a status request.
type probe struct {
	endpoint string
	conn     *client.Client
	status   *pb.StatusResponse
	err      error
}

func (s *survey) probe(ctx context.Context, endpoints []string) []probe {
	probes := make([]probe, len(endpoints))
	var wait sync.WaitGroup
	for i, endpoint := range endpoints {
		p, cfg := &probes[i], s.Config
		p.endpoint, cfg.Endpoints = endpoint, []string{endpoint}
		if p.conn, p.err = client.Open(cfg); p.err == nil {
			s.conns = append(s.conns, p.conn)
			wait.Go(func() { p.status, p.err = within(ctx, s.Timeout, p.conn.Status) })
		}
	}
	wait.Wait()
	return probes
}

// find returns the probe that a member of this cluster responded to, or nil.
func (s *survey) find(probes []probe, id uint64) *probe {
	for i, p := range probes {
		if h := p.status.GetHeader(); h.GetMemberId() == id && h.GetClusterId() == s.id {
			return &probes[i]
		}
	}
	return nil
}

func (s *survey) describe(m *pb.Member, probes []probe) *Member {
	row := &Member{
		ID: memberops.ID(m.ID), Name: memberops.Name(m.Name), Runs: memberspb.RunsUnknown,
		Learner: memberspb.Learns(m), peerURLs: m.PeerURLs,
	}
	if m.Name == "" { // messages must identify the member
		row.Name = row.ID
	}
	p := s.find(probes, m.ID)
	if p == nil {
		err := errors.New("the member has not started")
		for _, p := range probes {
			if slices.Contains(m.ClientURLs, p.endpoint) {
				if row.Endpoint, err = p.endpoint, p.err; err == nil {
					err = errors.New("another member responds at its client URL")
				}
			}
		}
		row.Error = textutil.OneLine(err.Error())
		return row
	}
	row.Endpoint, row.conn, row.status = p.endpoint, p.conn, p.status
	row.Runs, row.Version = memberspb.RunsEtcd, p.status.Version
	row.Leader = p.status.Leader == m.ID
	row.Applied, row.Revision = p.status.RaftAppliedIndex, p.status.Header.GetRevision()
	if version := memberspb.VersionOf(p.status); version != "" {
		row.Runs, row.Version = memberspb.RunsKvorum, version
		migration, _ := memberspb.MigrationOf(p.status)
		row.Following, row.held = migration.Phase == memberspb.PhaseFollowing, migration.Held
		row.blockers = migration.Blockers
		row.cuttingOver = migration.Phase == memberspb.PhaseCuttingOver
	}
	return row
}

// where returns the members for which a condition holds.
func (s *survey) where(is func(*Member) bool) []*Member {
	return slices.DeleteFunc(slices.Clone(s.members), func(m *Member) bool { return !is(m) })
}

// etcdVoter returns a voting etcd member, preferably the leader, or nil if none responded. etcd's
// learners serve almost no requests.
func (s *survey) etcdVoter() (found *Member) {
	for _, m := range s.members {
		if m.Runs == memberspb.RunsEtcd && !m.Learner && (found == nil || m.Leader) {
			found = m
		}
	}
	return found
}

// within calls request with a timeout.
func within[T any](
	ctx context.Context, timeout time.Duration, request func(context.Context) (T, error),
) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return request(ctx)
}

// revision returns the revision of a linearizable read on a member. Afterward, the member has
// applied everything that was committed before the call.
func (s *survey) revision(ctx context.Context, m *Member) (int64, error) {
	resp, err := s.read(ctx, m, &pb.RangeRequest{Key: []byte("health"), CountOnly: true})
	return resp.GetHeader().GetRevision(), err
}

func (s *survey) read(
	ctx context.Context, m *Member, req *pb.RangeRequest,
) (*pb.RangeResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	resp, err := m.conn.Range(ctx, req)
	if err != nil {
		return nil, fmt.Errorf("failed to read from %s: %w", m.Name, err)
	}
	return resp, nil
}
