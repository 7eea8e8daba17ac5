package shares

import (
	"context"
	"errors"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// Lease renewals and other updates fill the reserve with history, which an API server compacts only
// every five minutes. A member therefore compacts before it rejects a write. History cannot be
// recovered, so the member discards only the oldest, and little more than needed.

const (
	// The history is compacted only while it exceeds minHistoryPercent of the quota. Below that, a
	// compaction discards at most half of it.
	minHistoryPercent = 1
	// A compaction ends headroomPercent below the limit of the write that needs it. For the limits
	// above floodLimit, that leaves a flood of updates rejected, so it cannot take the freed space.
	headroomPercent = 2

	// An API server puts the revision into compactRevisionKey before it compacts. It has stopped
	// compacting if the key is unchanged for apiServerSilence, which is three default intervals.
	compactRevisionKey = "compact_rev_key"
	apiServerSilence   = 15 * time.Minute
)

// mayCompact reports whether history may be discarded to admit a write.
func (g *Guard) mayCompact() bool {
	size := g.Store.SizeBytes()
	g.mu.Lock()
	isMostlyKubernetes := g.ledger.isMostlyKubernetes(size)
	g.mu.Unlock()
	switch {
	case !g.MayCompact():
		return false
	case g.Autopilot():
		// The operator has chosen writes over history, for any retention and all keys. Autopilot
		// itself would wait for the quota, which is above the limits of the shares.
		return true
	case !isMostlyKubernetes:
		// A compaction affects all keys, and other applications may depend on their history.
		return false
	case g.HasRetention():
		// The operator has asked for this history, unless an API server discards it anyway.
		return g.apiServer.Load().overridesRetention
	}
	return true
}

// compact takes one step toward freeing neededBytes, and up to wantedBytes, after which the caller
// must decide again. compacted is the compaction revision on which it has based its decision.
func (g *Guard) compact(ctx context.Context, compacted, neededBytes, wantedBytes int64) error {
	select {
	case g.compacting <- struct{}{}:
		defer func() { <-g.compacting }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if g.Store.CompactRevision() != compacted {
		return ctx.Err() // a second compaction would discard more than needed
	}
	revision, err := space.RevisionFreeing(g.Store, neededBytes, wantedBytes)
	if err != nil {
		return err
	}
	settled, nextAt := g.settled.Advance(g.Store.Revision(), space.WatchGrace)
	revision = min(revision, settled)
	if revision <= max(compacted, 0) {
		if !wait.For(ctx, time.Until(nextAt)) {
			return context.Cause(ctx)
		}
		return nil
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

// apiServerCompaction describes the compactions of the API servers.
type apiServerCompaction struct {
	revision  int64     // the value of compactRevisionKey, or 0
	changedAt time.Time // when this member first measured that value
	// overridesRetention is set once an API server has compacted further than auto-compaction. It
	// stays set while the API server continues, even if a member's own compactions overtake it.
	overridesRetention bool
}

// followAPIServerCompaction updates g.apiServer.
func (g *Guard) followAPIServerCompaction(ctx context.Context) error {
	found, err := g.Store.Range(ctx, &pb.RangeRequest{Key: []byte(compactRevisionKey)})
	if err != nil || len(found.Kvs) == 0 {
		g.apiServer.Store(new(apiServerCompaction))
		return err
	}
	revision, err := strconv.ParseInt(string(found.Kvs[0].Value), 10, 64)
	if err != nil || revision <= 0 { // no API server has compacted, so the retention applies
		g.apiServer.Store(new(apiServerCompaction))
		return nil
	}
	c := *g.apiServer.Load()
	if revision != c.revision {
		c.revision, c.changedAt = revision, time.Now()
	}
	isRunning := time.Since(c.changedAt) < apiServerSilence
	hasCompacted := revision == g.Store.CompactRevision()
	c.overridesRetention = isRunning && (c.overridesRetention || hasCompacted)
	g.apiServer.Store(&c)
	return nil
}
