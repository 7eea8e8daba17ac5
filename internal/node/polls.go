package node

import (
	"context"
	"crypto/rand"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/lifecycle"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/disk"
)

// refusalLifetime is how long a refusal counts after the last poll that repeated it.
const refusalLifetime = 5 * time.Second

// pollServer serves a member's request to be replaced on its peer address, and records the
// responses. Package autopilot describes the protocol. It is safe for concurrent use.
type pollServer struct {
	member   member.Config
	holdings bootstrap.Holdings
	// claimed is canceled once a cluster has reported that a member has run at this address.
	claimed     context.Context
	markClaimed context.CancelFunc

	mu      sync.Mutex
	request bootstrap.RepairRequest // zero after close
	// decided is the grant or the last refusal, which arrived at decidedAt.
	decided   bootstrap.Poll
	decidedAt time.Time
}

func (s *starter) servePolls() *pollServer {
	r := bootstrap.RepairRequest{
		Instance: rand.Text(), Name: s.Server.Name, Reason: command.Shorten(s.disk.Reason),
		Cluster: s.identity.Cluster, Member: s.identity.Member,
		// If the disk is mounted later, its files must be verified first.
		Location: bootstrap.Locate(s.Server.DataDir, s.Server.LogDir),
	}
	if s.disk.State == lifecycle.Empty {
		r.Empty, r.Earlier, r.Member = true, true, 0
	}
	p := &pollServer{member: s.Server, holdings: s.disk.Holdings, request: r}
	p.claimed, p.markClaimed = context.WithCancel(context.Background())
	s.listeners.peerStartupMux(s.Server.Logger).Handle("POST "+bootstrap.PollPath,
		bootstrap.PollHandler(p.handle))
	return p
}

func (p *pollServer) handle(poll bootstrap.Poll) bootstrap.RepairRequest {
	r := p.record(poll)
	if r.Instance == "" {
		return r
	}
	m := &p.member
	r.FreeBytes = -1
	if usage, err := disk.Usage(m.FS, m.DataDir); err == nil {
		r.FreeBytes = int64(usage.AvailBytes)
	}
	kept, _ := datadir.ListKept(m.FS, m.DataDir, m.LogDir) // Keep reports an unreadable directory
	r.Kept = len(kept)
	return r
}

func (p *pollServer) record(poll bootstrap.Poll) bootstrap.RepairRequest {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.request
	if r.Instance == "" {
		return r
	}
	if poll.Started {
		p.markClaimed()
	}
	if err := p.holdings.Check(poll.History); err != nil && poll.Cluster != 0 {
		// The request is withheld, so that the cluster adds no member that would never start.
		poll = bootstrap.Poll{Instance: r.Instance, Refusal: err.Error(), NoQuorum: true}
		r = bootstrap.RepairRequest{Unproven: err.Error(), History: p.holdings.History}
	}
	if poll.Instance == p.request.Instance && p.decided.Grant == nil {
		p.decided, p.decidedAt = poll, time.Now()
	}
	return r
}

// decision returns the grant, a recent refusal, or the zero Poll.
func (p *pollServer) decision() bootstrap.Poll {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.decided.Grant == nil && time.Since(p.decidedAt) > refusalLifetime {
		return bootstrap.Poll{}
	}
	return p.decided
}

// setEarlier updates bootstrap.RepairRequest.Earlier.
func (p *pollServer) setEarlier(earlier bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.request.Earlier = earlier && p.request.Empty
}

// close withdraws the request, unless p is nil. It must be called before the member starts, or the
// new member would be replaced too.
func (p *pollServer) close() {
	if p != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.request = bootstrap.RepairRequest{}
	}
}
