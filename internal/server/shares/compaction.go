package shares

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/store"
)

// Lease renewals and the steps of deletions fill the reserve with history, which an API server
// compacts only every five minutes. A member therefore compacts before it rejects such a write.
// History cannot be recovered, so the member discards only the oldest, and little more than needed.

const (
	// The history is compacted only while it exceeds minHistoryPercent of the quota. Below that, a
	// compaction discards at most half of it.
	minHistoryPercent = 1
	// A compaction ends headroomPercent below the limit of the write that needs it. For the limits
	// above dominantLimit, that leaves the flood rejected, so it cannot take the freed space.
	headroomPercent = 2
	// watchGrace is the minimum age of a revision that is compacted. An API server needs the
	// previous value of each event. Without it, the API server ends all watches of the resource,
	// and lists the resource again.
	watchGrace = time.Second

	// An API server puts the revision into compactRevisionKey before it compacts. It has stopped
	// compacting if the key is unchanged for apiServerSilence, which is three default intervals.
	compactRevisionKey = "compact_rev_key"
	apiServerSilence   = 15 * time.Minute
)

// minHistoryFor returns the size up to which the history is not compacted for a write.
func minHistoryFor(c claim, quotaBytes int64) int64 {
	if c.resource.isEssential() && c.limit > dominantLimit {
		// Leases must continue even if current objects have taken most of their reserve.
		return percent(quotaBytes, minHistoryPercent) / 10
	}
	return percent(quotaBytes, minHistoryPercent)
}

// mayCompactFor reports whether history may be discarded to admit a write.
func (g *Guard) mayCompactFor(c claim, u *usage, quotaBytes int64) bool {
	own := u.shares[c.resource].historyBytes
	fillsHistory := own > g.Store.HistoryBytes()/2 &&
		own > percent(quotaBytes, ordinaryLimit-dominantLimit)
	switch {
	case !g.MayCompact():
		return false
	case !u.isMostlyKubernetes():
		// A compaction affects all keys, and other applications may depend on their history.
		return false
	case g.Autopilot():
		// The operator has chosen space over history, for any writer and any retention.
		return true
	case c.limit == dominantLimit && !c.resource.isEssential():
		// A flood of updates must not cost the other resources their history. An essential resource
		// can be dominant only because nothing compacts the history.
		return false
	case c.limit == ordinaryLimit && fillsHistory:
		// Beside a larger resource, compactions would keep a flood of updates from ever becoming
		// dominant.
		return false
	case g.HasRetention():
		// The operator has asked for this history, unless an API server discards it anyway.
		return u.apiServer.overridesRetention
	}
	return true
}

// compact takes one step toward keeping only keepBytes of history, after which the caller must
// decide again. compacted is the compaction revision on which the caller has based its decision.
func (g *Guard) compact(ctx context.Context, compacted, keepBytes int64) error {
	if err := g.compacting.acquire(ctx); err != nil {
		return err
	}
	defer g.compacting.release()
	if g.Store.CompactRevision() != compacted {
		return ctx.Err() // a second compaction would discard more than needed
	}
	revision, err := g.Store.RevisionKeeping(keepBytes)
	if err != nil {
		return err
	}
	settled, nextAt := g.settled.advance(g.Store.Revision())
	revision = min(revision, settled)
	if revision <= max(compacted, 0) {
		select {
		case <-time.After(time.Until(nextAt)):
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	req := &pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{Revision: revision}}
	switch err := g.Propose(ctx, req); {
	case errors.Is(err, store.ErrCompacted): // another member was faster
	case err != nil:
		return err
	default:
		g.Logger.Info("compacted the history to keep Kubernetes writable", "revision", revision)
	}
	return nil
}

// settledRevision tracks a revision that is at least watchGrace old. It is safe for concurrent use.
type settledRevision struct {
	mu               sync.Mutex
	settled, sampled int64
	sampledAt        time.Time
}

// advance takes the current revision. It returns the settled one, or 0, and the time from which
// another call returns a later one.
func (s *settledRevision) advance(current int64) (settled int64, nextAt time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.sampledAt) >= watchGrace {
		s.settled = s.sampled
		s.sampled, s.sampledAt = current, time.Now()
	}
	return s.settled, s.sampledAt.Add(watchGrace)
}

// apiServerCompaction describes the compactions of the API servers.
type apiServerCompaction struct {
	revision  int64     // the value of compactRevisionKey, or 0
	changedAt time.Time // when this member first measured that value
	// overridesRetention is set once an API server has compacted further than auto-compaction. It
	// stays set while the API server continues, even if a member's own compactions overtake it.
	overridesRetention bool
}

// readAPIServerCompaction updates the description in the latest measurement.
func (g *Guard) readAPIServerCompaction(compacted int64) (c apiServerCompaction, _ error) {
	// The measurement serves all writes, so it does not use the context of one.
	req := &pb.RangeRequest{Key: []byte(compactRevisionKey)}
	found, err := g.Store.Range(context.Background(), req)
	if err != nil || len(found.Kvs) == 0 {
		return c, err
	}
	revision, err := strconv.ParseInt(string(found.Kvs[0].Value), 10, 64)
	if err != nil || revision <= 0 {
		return c, nil // no API server has compacted, so the retention applies
	}
	if u := g.latest.Load(); u != nil {
		c = u.apiServer
	}
	if revision != c.revision {
		c.revision, c.changedAt = revision, time.Now()
	}
	isRunning := time.Since(c.changedAt) < apiServerSilence
	c.overridesRetention = isRunning && (c.overridesRetention || revision == compacted)
	return c, nil
}
