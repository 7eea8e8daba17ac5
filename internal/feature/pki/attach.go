package pki

import (
	"cmp"
	"context"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/replica"
)

// Exchanging returns the member.Feature that exchanges the lists of r, which may be nil, with the
// other members. The exchange has run since Start, but only now learns the member list.
func Exchanging(r *Revocations) member.Feature {
	return func(a *member.Assembly) error {
		if !r.involvesPeers() {
			return nil
		}
		a.HandlePeers("POST "+Path, r.exchange)
		a.Tasks = append(a.Tasks, func(*supervisor.Supervisor) {
			r.exchange.Attach(exchangeMember{a})
		})
		return nil
	}
}

// Deferred returns the voters that are revoked, but that the quorum needs.
func (r *Revocations) Deferred() []string { return r.exchange.Deferred() }

// exchangeMember implements Member.
type exchangeMember struct{ *member.Assembly }

func (m exchangeMember) Peers() (others []Peer, isVoter bool) {
	for _, p := range m.Local.Members() {
		if p.ID == m.Local.ID() {
			isVoter = !p.IsLearner
			continue
		}
		others = append(others, Peer{
			Name: cmp.Or(p.Name, p.ID.String()), URLs: p.PeerURLs, IsVoter: !p.IsLearner,
		})
	}
	return others, isVoter
}

func (m exchangeMember) Replicated() [][]byte { return m.Store.Revocations() }

func (m exchangeMember) Replicate(ctx context.Context, lists [][]byte) error {
	r := &command.Revocations{Lists: lists}
	if r.IsTooLarge() {
		return fmt.Errorf("%w, whose limit is %s", ErrTooLarge,
			budget.FormatSize(command.MaxRevocationsBytes))
	}
	isLeader := m.Local.Leadership().Role == replica.Leader
	if !isLeader || m.Local.FeatureLevel() < level.Revocations {
		return nil
	}
	req := new(pb.InternalRaftRequest)
	command.SetExtension(req, command.Extension{Revocations: r})
	if err := m.Requests.Propose(ctx, req); err != nil {
		return err
	}
	m.Local.Logger.Info("replicated the certificate revocation lists", "lists", len(lists))
	return nil
}
