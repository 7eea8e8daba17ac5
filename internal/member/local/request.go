package local

import (
	"context"
	"errors"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// ErrTimeout is the cause of a context that expired because of the request timeout.
var ErrTimeout = errors.New("request timed out")

// ErrJoining is returned for a backup or a stale read of a member that has no data yet.
var ErrJoining = errors.New("this member has not received the cluster's data yet: use another " +
	"member, or retry when it has joined")

// baseRequestTimeout plus two election timeouts is the timeout of every request.
const baseRequestTimeout = 5 * time.Second

// slowRead is the quorum wait above which a read counts as slow, as in etcd.
const slowRead = 500 * time.Millisecond

// MaxRequestBytes returns the size limit of a write request.
func (l *Member) MaxRequestBytes() int { return l.cfg.MaxRequestBytes }

// MaxTxnOps returns the maximum number of operations in a branch of a transaction.
func (l *Member) MaxTxnOps() int { return l.cfg.MaxTxnOps }

// RequestTimeout returns the maximum duration of any request, regardless of the client's deadline.
func (l *Member) RequestTimeout() time.Duration {
	return baseRequestTimeout + 2*l.ElectionTimeout()
}

// WithRequestTimeout returns a context that expires with ErrTimeout after RequestTimeout.
func (l *Member) WithRequestTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, l.RequestTimeout(), ErrTimeout)
}

// Bounded shortens the deadline of ctx slightly, so that the client receives this member's error
// before its own timeout. Deadlines beyond RequestTimeout are left alone, because the replica times
// those requests out.
func (l *Member) Bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return ctx, func() {}
	}
	left := time.Until(deadline)
	if left > l.RequestTimeout() {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, left-min(left/10, 100*time.Millisecond), ErrTimeout)
}

// Barrier waits until the store has every write that was acknowledged before the call.
func (l *Member) Barrier(ctx context.Context) error { return l.BarrierUnless(ctx, false) }

// BarrierUnless is like Barrier, but does nothing if serializable is set.
func (l *Member) BarrierUnless(ctx context.Context, serializable bool) error {
	if serializable {
		return nil
	}
	ctx, cancel := l.Bounded(ctx)
	defer cancel()
	began := time.Now()
	_, err := l.Read(ctx)
	l.CountRead(began, err)
	return err
}

// ReadBarrier is like BarrierUnless, for reads of keys. It also applies CheckReadable.
func (l *Member) ReadBarrier(ctx context.Context, serializable bool) error {
	if err := l.CheckReadable(serializable); err != nil {
		return err
	}
	return l.BarrierUnless(ctx, serializable)
}

// ReadBarrierAt is like ReadBarrier, for a read at a revision. 0 means the latest.
func (l *Member) ReadBarrierAt(ctx context.Context, serializable bool, revision int64) error {
	if err := l.ReadBarrier(ctx, serializable); err != nil || !serializable {
		return err
	}
	return l.AwaitRevision(ctx, revision)
}

// HasRevision reports whether this member has applied a revision.
func (l *Member) HasRevision(revision int64) bool {
	return revision <= 0 || revision <= l.cfg.Store.Revision()
}

// AwaitRevision waits until this member has applied a revision, unless that lies in the future. A
// client may have received the revision from a member that is further ahead, as etcd's STM does.
//
// A nil result does not mean that the revision exists; the read that follows reports that. A member
// without a leader cannot find out, so it waits for one election timeout at most.
func (l *Member) AwaitRevision(ctx context.Context, revision int64) error {
	if l.HasRevision(revision) {
		return nil
	}
	ctx, cancel := l.WithRequestTimeout(ctx)
	defer cancel()
	for {
		attempt, cancel := context.WithTimeout(ctx, l.ElectionTimeout())
		_, err := l.Read(attempt)
		expired := attempt.Err() != nil
		cancel()
		switch {
		case err == nil, l.HasRevision(revision), !l.HasLeader():
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case !expired:
			return err
		}
	}
}

// CheckReadable rejects a read of corrupt data (invariant R30), and a stale read on a member that
// has no data yet. That member would report every key as absent, and not know of authentication.
func (l *Member) CheckReadable(serializable bool) error {
	switch {
	case l.IsCorrupt(l.ID()):
		return store.ErrCorrupt
	case serializable && !l.hasData():
		return ErrJoining
	}
	return nil
}

// hasData reports whether the database holds a state of the cluster. That of a new member is empty
// or incomplete, not merely stale.
func (l *Member) hasData() bool {
	if wait.IsClosed(l.ready) {
		return true
	}
	config := l.cfg.Store.Position().Config
	return config.Contains(l.ID()) && (l.cfg.Store.Revision() > 1 || config.IsQuorum(l.ID()) ||
		slices.ContainsFunc(l.cfg.Store.Members(), membership.Started))
}

// CountRead updates the counters for a linearizable read that started waiting at began.
func (l *Member) CountRead(began time.Time, err error) {
	if time.Since(began) > slowRead {
		l.slowReads.Add(1)
	}
	if err != nil && !errors.Is(err, context.Canceled) {
		l.failedReads.Add(1)
	}
}

// ReadCounts returns the numbers of reads that waited long for a quorum, and that did not get one.
func (l *Member) ReadCounts() (slow, failed uint64) {
	return l.slowReads.Load(), l.failedReads.Load()
}

// Header returns a response header for the given revision.
func (l *Member) Header(revision int64) *pb.ResponseHeader {
	return l.FillHeader(&pb.ResponseHeader{Revision: revision})
}

// FillHeader fills in the cluster ID, member ID, term and leader. If h is nil, it returns a new
// header with the current revision.
func (l *Member) FillHeader(h *pb.ResponseHeader) *pb.ResponseHeader {
	if h == nil {
		h = &pb.ResponseHeader{Revision: l.cfg.Store.Revision()}
	}
	h.ClusterId, h.MemberId = l.ClusterID(), uint64(l.ID())
	now := l.Leadership()
	h.RaftTerm = uint64(now.Term)
	l.leaderHint.Set(h, uint64(now.Leader))
	return h
}
