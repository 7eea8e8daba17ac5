package shares

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/server/supervisor"
	"github.com/kvorum/kvorum/internal/server/traffic"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/replica"
)

const (
	// The database is measured every measureInterval, plus pausePerKey for each of its keys. The
	// pause keeps the cost at a fraction of a percent of one CPU.
	measureInterval = 2 * time.Second
	pausePerKey     = 200 * time.Microsecond
	// A compaction can end a finding, so it shortens the pause.
	compactedPausePerKey = pausePerKey / 10
	// growthInterval is the minimum time over which growth is averaged, once a member has run that
	// long. The maximum is twice as long.
	growthInterval = 5 * time.Minute
)

// errOverShare looks like a full database to clients, but raises no alarm.
var errOverShare = fmt.Errorf("%w: the rest is reserved for other Kubernetes resources",
	store.ErrNoSpace)

// Store is the part of store.Store that this package uses.
type Store interface {
	Children(mvcc.ListRequest) (*mvcc.Listing, error)
	CompactRevision() int64
	HistoryBytes() int64
	Quotas() []store.Quota
	Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error)
	Revision() int64
	RevisionKeeping(keepBytes int64) (int64, error)
	SampleHistory(n int) (keys []string, bytesEach int64, err error)
	SizeBytes() int64
}

// Config holds the parts of a member that a Guard uses.
type Config struct {
	Store Store
	// Quota returns the storage quota, which is negative if there is none.
	Quota func() int64
	// Autopilot reports whether autopilot compacts the history as the database nears the quota.
	Autopilot func() bool
	// HasRetention reports whether auto-compaction is configured.
	HasRetention func() bool
	// MayCompact reports whether this member may call Propose to compact the history.
	MayCompact func() bool
	Propose    func(context.Context, *pb.InternalRaftRequest) error
	Logger     *slog.Logger
}

// Guard enforces the shares of one member. Its methods are safe for concurrent use.
type Guard struct {
	Config

	reserved atomic.Int64          // the cost of the admitted writes that are in flight
	latest   atomic.Pointer[usage] // nil until the first measurement
	// Only a write that needs a measurement or a compaction waits for one. Neither lock is acquired
	// while the other, or mu, is held.
	measuring, compacting lock

	steps   deletionSteps
	settled settledRevision

	mu sync.Mutex // guards the fields below
	// Growth is measured from baseline, which nextBaseline replaces after growthInterval.
	baseline, nextBaseline *usage
	rejections             map[resource]rejections
	warnedAt               time.Time
}

// New returns a Guard. Its Store may be set later, but before any method is called.
func New(cfg Config) *Guard {
	return &Guard{Config: cfg, measuring: make(lock, 1), compacting: make(lock, 1)}
}

// rejections describes the rejected writes of a resource.
type rejections struct {
	count     uint64
	lastBytes int64 // the cost of the last one
}

// Start is the Guard's supervisor.Component. It does nothing if g is nil.
func (g *Guard) Start(tasks *supervisor.Supervisor) {
	if g != nil {
		tasks.GoEvery(measureInterval, g.refresh)
	}
}

// refresh repeats the measurement if that is due.
func (g *Guard) refresh(ctx context.Context) {
	g.settled.advance(g.Store.Revision())
	g.steps.expire()
	if g.measuring.acquire(ctx) != nil {
		return
	}
	defer g.measuring.release()
	if g.isDue(g.latest.Load()) {
		// A store that cannot be read has its own finding, and Reserve returns the error.
		_, _ = g.measureLocked(ctx)
	}
}

// isDue reports whether a measurement, which may be nil, should be repeated.
func (g *Guard) isDue(u *usage) bool {
	if u == nil {
		return true
	}
	age := time.Since(u.at)
	switch {
	case u.compacted != g.Store.CompactRevision():
		return age >= time.Duration(u.keys)*compactedPausePerKey
	case u.sizeBytes == g.Store.SizeBytes() && age < growthInterval: // idle
		return false
	}
	return age >= time.Duration(u.keys)*pausePerKey
}

func (g *Guard) measureLocked(ctx context.Context) (*usage, error) {
	u, err := measure(ctx, g.Store)
	if err == nil && len(u.prefixes) > 0 && g.HasRetention() {
		u.apiServer, err = g.readAPIServerCompaction(u.compacted)
	}
	if err != nil {
		return nil, fmt.Errorf("failed to measure the Kubernetes resources: %w", err)
	}
	g.latest.Store(u)
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.baseline == nil {
		g.baseline, g.nextBaseline = u, u
	} else if u.at.Sub(g.nextBaseline.at) >= growthInterval {
		g.baseline, g.nextBaseline = g.nextBaseline, u
	}
	return u, nil
}

// current returns a measurement whose error is small in relation to the free space.
func (g *Guard) current(ctx context.Context, quota int64) (*usage, error) {
	isCurrent := func(u *usage) bool {
		size := g.Store.SizeBytes()
		return u != nil && u.compacted == g.Store.CompactRevision() &&
			size-u.sizeBytes <= max((quota-size)/16, quota/1000)
	}
	if u := g.latest.Load(); isCurrent(u) {
		return u, nil
	}
	arrived := time.Now()
	if err := g.measuring.acquire(ctx); err != nil {
		return nil, notSent("failed to wait for the measurement of the Kubernetes resources", err)
	}
	defer g.measuring.release()
	// The writes that have waited share one measurement, however fast the database changes.
	if u := g.latest.Load(); isCurrent(u) || (u != nil && u.at.After(arrived)) {
		return u, nil
	}
	// The other writes need the result, even if this one's deadline passes.
	return g.measureLocked(context.WithoutCancel(ctx))
}

// ResourceOf returns the key prefix of the resource that a request puts, or "".
func (g *Guard) ResourceOf(req proto.Message) (keyPrefix string) {
	u := g.latest.Load()
	if u == nil || len(u.prefixes) == 0 {
		return ""
	}
	traffic.Walk(req, nil, func(op, _ any) {
		if put, ok := op.(*pb.PutRequest); ok && keyPrefix == "" {
			r, _ := u.prefixes.resourceOf(string(put.Key))
			keyPrefix = r.keyPrefix
		}
	})
	return keyPrefix
}

// TryReserve is like Reserve, but does not block. If it returns false, Reserve must decide.
func (g *Guard) TryReserve(costBytes int64) bool {
	quota, u := g.Quota(), g.latest.Load()
	// An earlier measurement may precede the API server's first write.
	hasNoKubernetes := u != nil && len(u.prefixes) == 0 && u.sizeBytes >= percent(quota, 90)
	_, ok := g.reserveIf(costBytes, func(sizeBytes int64) bool {
		return quota < 0 || sizeBytes <= percent(quota, dominantLimit) || hasNoKubernetes
	})
	return ok
}

// reserveIf reserves costBytes if the size of the database after the write is allowed. It returns
// that size, which includes the writes in flight.
func (g *Guard) reserveIf(costBytes int64, allows func(int64) bool) (sizeBytes int64, ok bool) {
	for {
		// A write is applied before it is released, so this order cannot miss one.
		reserved := g.reserved.Load()
		sizeBytes = g.Store.SizeBytes() + reserved + costBytes
		if !allows(sizeBytes) {
			return sizeBytes, false
		}
		if g.reserved.CompareAndSwap(reserved, reserved+costBytes) {
			return sizeBytes, true
		}
	}
}

// Release ends the reservation of a write that has been applied, or has failed.
func (g *Guard) Release(costBytes int64) { g.reserved.Add(-costBytes) }

// Reserve admits or rejects a write. It may first wait for a measurement or a compaction, until ctx
// is done. After a nil result, the caller must call Release. After an error, it must not propose
// the write.
func (g *Guard) Reserve(ctx context.Context, req proto.Message, costBytes int64) error {
	ctx, cancel := budget.LimitWait(ctx)
	defer cancel()
	for quota := g.Quota(); quota > 0; {
		u, err := g.current(ctx, quota)
		if err != nil {
			return err
		}
		c, err := g.claimOf(u, req)
		if err != nil {
			return err
		}
		held := u.shares[c.resource]
		size, ok := g.reserveIf(costBytes, func(sizeBytes int64) bool {
			return fits(c.limit, quota, sizeBytes, held.bytes()+costBytes)
		})
		if ok {
			g.steps.count(c.steps)
			return nil
		}
		history, minHistory := g.Store.HistoryBytes(), minHistoryFor(c, quota)
		helps := history > minHistory &&
			fits(c.limit, quota, size-history+minHistory, held.liveBytes+costBytes)
		if helps && g.mayCompactFor(c, u, quota) {
			excess := size - percent(quota, c.limit-headroomPercent)
			keep := max(history-excess, min(history, percent(quota, minHistoryPercent))/2)
			if err := g.compact(ctx, u.compacted, keep); err != nil {
				return notSent("failed to compact the history", err)
			}
			continue
		}
		if c.resource == (resource{}) {
			break // only the quota itself limits this write
		}
		g.noteRejection(c.resource, costBytes, helps)
		return errOverShare
	}
	g.reserved.Add(costBytes)
	return nil
}

// notSent returns the error for a write that was not proposed. It does not wrap the cause, because
// the outcome of a compaction may be unknown, but not that of the write.
func notSent(problem string, cause error) error {
	return fmt.Errorf("%w: %s: %s", replica.ErrNotSent, problem, cause.Error())
}

// claim is the resource that a write is charged to, and the limit that applies.
type claim struct {
	resource resource // zero if the write puts no key that has a share
	limit    int64
	steps    []string // the keys whose puts use up one of their deletionSteps
}

// claimOf returns the claim with the lowest limit among the puts of a request.
func (g *Guard) claimOf(u *usage, req proto.Message) (claim, error) {
	var puts []*pb.PutRequest
	traffic.Walk(req, nil, func(op, _ any) {
		if put, ok := op.(*pb.PutRequest); ok {
			puts = append(puts, put)
		}
	})
	lowest, quotas := claim{limit: essentialLimit}, g.Store.Quotas()
	for _, put := range puts {
		key := string(put.Key)
		r, ok := u.prefixes.resourceOf(key)
		if !ok || hasOwnQuota(quotas, r, key) {
			continue
		}
		limit, err := g.cleanupLimitOf(u, r, put)
		if err != nil {
			return claim{}, err
		}
		if limit == cleanupLimit && !r.isEssential() {
			lowest.steps = append(lowest.steps, key)
		}
		limit = max(limit, u.limitOf(r))
		if limit <= lowest.limit {
			lowest.resource, lowest.limit = r, limit
		}
	}
	return lowest, nil
}

// hasOwnQuota reports whether a prefix quota replaces the share for a key. A quota of the whole
// Kubernetes cluster does not, because it cannot tell the resources apart.
func hasOwnQuota(quotas []store.Quota, r resource, key string) bool {
	return slices.ContainsFunc(quotas, func(q store.Quota) bool {
		return len(q.Prefix) > len(r.etcdPrefix()) && strings.HasPrefix(key, q.Prefix)
	})
}

func (g *Guard) noteRejection(r resource, costBytes int64, compactionHelps bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.rejections == nil || len(g.rejections) >= maxResources {
		g.rejections = map[resource]rejections{}
	}
	r = resource{strings.Clone(r.keyPrefix), strings.Clone(r.path)} // do not keep the whole key
	g.rejections[r] = rejections{g.rejections[r].count + 1, costBytes}
	if time.Since(g.warnedAt) >= time.Minute {
		g.warnedAt = time.Now()
		// The rejected resource may be a victim of the one that fills the database.
		advice := `run "kvorum status" to find the cause, or raise the quota`
		if compactionHelps {
			advice = "compact the history, or raise the quota"
		}
		g.Logger.Warn("database is nearly full; rejecting the writes of a Kubernetes resource",
			"resource", r.name(), "advice", advice)
	}
}

// lock is a mutex whose wait ends with a context. Its capacity must be 1.
type lock chan struct{}

func (l lock) acquire(ctx context.Context) error {
	select {
	case l <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (l lock) release() { <-l }
