package lessor

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// OrderRetry is the delay before the leader retries a failed expiry or checkpoint proposal.
const OrderRetry = 500 * time.Millisecond

// Granted implements lease.Observer.
func (l *Lessor) Granted(granted lease.Lease) {
	l.tracker.Granted(granted)
	l.granted.Add(1)
	if l.cfg.Granted != nil {
		l.cfg.Granted(time.Duration(granted.TTL) * time.Second)
	}
}

// Revoked implements lease.Observer.
func (l *Lessor) Revoked(id lease.ID) {
	l.tracker.Revoked(id)
	l.revoked.Add(1)
	if l.cfg.Revoked != nil {
		l.cfg.Revoked(id)
	}
}

// Appended must receive the entries that this member appends as the leader.
func (l *Lessor) Appended(entries []*raftpb.Entry) { l.tracker.Appended(entries) }

// expiryRun is one call of RunExpiry that has started the Expirer.
type expiryRun struct {
	term group.Term
	done chan struct{}
}

// RunExpiry expires and checkpoints leases during a term in which this member is the leader.
func (l *Lessor) RunExpiry(ctx context.Context, term group.Term) {
	// After a linearizable read, an entry of this term has been applied, and with it all proposals
	// of earlier leaders.
	begin := func() error {
		if err := l.member.CatchUp(ctx); err != nil || l.cfg.BeginTerm == nil {
			return err
		}
		return l.cfg.BeginTerm(ctx, term)
	}
	if !l.retryInTerm(ctx, begin) || !l.tracker.leads(uint64(term)) {
		return
	}
	run := &expiryRun{term, make(chan struct{})}
	l.expiry.Store(run)
	defer close(run.done)
	l.tracker.Expirer.Start(time.Now(), uint64(term), l.cfg.Grace, l.member.Store().Leases)
	defer l.endTerm(ctx, term)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.tracker.Expirer.Wake():
		case <-timer.C:
			b := l.tracker.Expirer.Take(time.Now())
			if !b.Empty() && !l.commitBatch(ctx, b) {
				return
			}
		}
		if delay, ok := l.tracker.Expirer.Next(time.Now()); ok {
			timer.Reset(delay)
		}
	}
}

// commitBatch proposes a batch of expirations and checkpoints. It returns false if the term has
// ended.
func (l *Lessor) commitBatch(ctx context.Context, b lease.Batch) bool {
	term := group.Term(b.Term)
	keys := make([][]string, len(b.Expired))
	if l.cfg.Expired != nil {
		for i, id := range b.Expired {
			_, keys[i], _ = l.member.Store().Lease(id)
		}
	}
	if len(b.Expired) > 0 {
		decided := l.retryInTerm(ctx, func() error {
			return l.order(ctx, &pb.InternalRaftRequest{}, command.Extension{
				Term: term, Expired: b.Expired, GrantIndexes: b.GrantIndexes,
			})
		})
		if !decided {
			return false
		}
	}
	if len(b.Checkpoints) > 0 {
		ext := command.Extension{Term: term}
		for _, c := range b.Checkpoints {
			ext.GrantIndexes = append(ext.GrantIndexes, c.GrantIndex)
		}
		decided := l.retryInTerm(ctx, func() error {
			return l.order(ctx, checkpoints(b.Checkpoints), ext)
		})
		if !decided {
			return false
		}
	}
	l.expired.Add(uint64(len(b.Expired)))
	for i, id := range b.Expired {
		if _, ok := l.member.Store().LookUpLease(id); !ok {
			l.tracker.Expirer.Expired(id)
			if l.cfg.Expired != nil {
				l.cfg.Expired(id, keys[i])
			}
		}
	}
	l.tracker.Expirer.Settle(time.Now(), b, OrderRetry)
	return true
}

// retryInTerm calls f until it succeeds. It returns false if the term ends first.
func (l *Lessor) retryInTerm(ctx context.Context, f func() error) bool {
	for {
		err := f()
		if err == nil {
			return true
		}
		if errors.Is(err, store.ErrLeaderChanged) || ctx.Err() != nil {
			return false
		}
		l.cfg.Logger.Warn("lease expiry is delayed because a Raft request failed; retrying",
			"error", err)
		if !wait.For(ctx, OrderRetry) {
			return false
		}
	}
}

// order proposes a command that is valid only in the leader's term, which the extension specifies.
func (l *Lessor) order(ctx context.Context, req *pb.InternalRaftRequest,
	o command.Extension) error {
	if l.member.Store().FeatureLevel() < level.GrantIndex {
		o.GrantIndexes = nil
	}
	command.SetExtension(req, o)
	return l.member.Order(ctx, req)
}

func checkpoints(list []lease.Lease) *pb.InternalRaftRequest {
	req := &pb.LeaseCheckpointRequest{}
	for _, l := range list {
		req.Checkpoints = append(req.Checkpoints, &pb.LeaseCheckpoint{
			ID: int64(l.ID), Remaining_TTL: l.Remaining,
		})
	}
	return &pb.InternalRaftRequest{LeaseCheckpoint: req}
}

// Remaining returns the remaining TTL of a lease and the term in which it is being tracked.
func (l *Lessor) Remaining(id lease.ID) (left time.Duration, term uint64, err error) {
	return l.tracker.Expirer.Left(time.Now(), id)
}
