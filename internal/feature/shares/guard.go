package shares

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/kv/kubeobject"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/replica"
)

// errOverShare looks to clients like a full database or an exceeded budget, but raises no alarm.
var errOverShare = [pools]error{
	spacePool:  fmt.Errorf("%w: %s", store.ErrNoSpace, restIsReserved),
	memoryPool: fmt.Errorf("%w: %s", admission.ErrOutOfMemory, restIsReserved),
}

const restIsReserved = "the rest is reserved for other Kubernetes resources"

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
	Store   Store
	FS      vfs.FS
	DataDir string
	// Ready returns a channel that is closed once the member has caught up with its cluster.
	Ready func() <-chan struct{}
	// Quota returns the storage quota, which is negative if there is none.
	Quota func() int64
	// LeasedKeyMemory returns the memory for the objects that have a lease, or 0 for no limit.
	LeasedKeyMemory func() int64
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

	reserved    atomic.Int64 // the cost of the admitted writes that are in flight
	leasedBytes atomic.Int64 // a copy of what the ledger's memoryPool holds
	sampledAt   atomic.Int64 // the compaction revision of the last sample of the history
	prefixes    atomic.Pointer[prefixes]
	apiServer   atomic.Pointer[apiServerCompaction]
	settled     space.SettledRevision

	compacting       chan struct{} // full while a write compacts the history
	scanning, saving sync.Mutex

	// mu guards the fields below. The store calls Resized with its own lock held, so neither the
	// store nor a function of Config may be called under mu.
	mu      sync.Mutex
	ledger  *ledger
	updates updateCounts
	// replayedUpTo is the revision of a saved ledger. The store may apply those writes again.
	replayedUpTo int64
	// isComplete is set once a scan has counted the keys of all prefixes. hasGap is set if a
	// complete ledger may have missed writes since.
	isComplete, hasGap   bool
	needsScan, needsSave bool
	scan                 *scan // nil unless a scan is in progress

	scannedAt, agedAt, warnedAt time.Time
	periodAt, previousPeriodAt  time.Time
}

// neverSampled is a value of Guard.sampledAt that is not a compaction revision.
const neverSampled = math.MinInt64

// New returns a Guard.
func New(cfg Config) *Guard {
	now := time.Now()
	g := &Guard{
		Config: cfg, compacting: make(chan struct{}, 1), ledger: newLedger(),
		updates: updateCounts{}, needsScan: true,
		agedAt: now, periodAt: now, previousPeriodAt: now,
	}
	g.prefixes.Store(new(prefixes))
	g.apiServer.Store(new(apiServerCompaction))
	g.sampledAt.Store(neverSampled)
	return g
}

// LeasedKeyBytes returns the memory that the keys of the objects with a lease take.
func (g *Guard) LeasedKeyBytes() int64 { return g.leasedBytes.Load() }

// ResourceOf returns the key prefix of the resource that a request puts, or "".
func (g *Guard) ResourceOf(req proto.Message) (keyPrefix string) {
	known := *g.prefixes.Load()
	if len(known) == 0 {
		return ""
	}
	traffic.Walk(req, nil, func(op, _ any) {
		if put, ok := op.(*pb.PutRequest); ok && keyPrefix == "" {
			r, _ := known.resourceOf(string(put.Key))
			keyPrefix = r.KeyPrefix
		}
	})
	return keyPrefix
}

// TryReserve is like Reserve, but does not block. If it returns false, Reserve must decide.
func (g *Guard) TryReserve(costBytes int64) bool {
	if len(*g.prefixes.Load()) == 0 {
		g.reserved.Add(costBytes)
		return true
	}
	if !fits(g.LeasedKeyBytes(), floodLimit, g.LeasedKeyMemory()) {
		return false
	}
	_, ok := g.reserveWithin(costBytes, floodLimit, g.Quota())
	return ok
}

// fits reports whether a pool may hold usedBytes under a limit.
func fits(usedBytes, limit, capacityBytes int64) bool {
	return capacityBytes <= 0 || usedBytes <= percent(capacityBytes, limit)
}

// reserveWithin reserves costBytes if the database stays within a limit. It returns the size of the
// database after the write, which includes the writes in flight.
func (g *Guard) reserveWithin(costBytes, limit, quotaBytes int64) (sizeBytes int64, ok bool) {
	for {
		// A write is applied before it is released, so this order cannot miss one.
		reserved := g.reserved.Load()
		sizeBytes = g.Store.SizeBytes() + reserved + costBytes
		if !fits(sizeBytes, limit, quotaBytes) {
			return sizeBytes, false
		}
		if g.reserved.CompareAndSwap(reserved, reserved+costBytes) {
			return sizeBytes, true
		}
	}
}

// Release ends the reservation of a write that has been applied, or has failed.
func (g *Guard) Release(costBytes int64) { g.reserved.Add(-costBytes) }

// Reserve admits or rejects a write. It may first wait for a compaction, until ctx is done. After a
// nil result, the caller must call Release. After an error, it must not propose the write.
func (g *Guard) Reserve(ctx context.Context, req proto.Message, costBytes int64) error {
	puts, err := g.putsOf(req)
	if err != nil {
		return err
	}
	g.setCapacity()
	leased := g.claimOf(puts, memoryPool, 0)
	if leased.limit == floodLimit && !fits(g.LeasedKeyBytes(), floodLimit, g.LeasedKeyMemory()) {
		return g.reject(leased)
	}
	ctx, cancel := budget.LimitWait(ctx)
	defer cancel()
	for {
		c := g.claimOf(puts, spacePool, costBytes)
		quota, compacted := g.Quota(), g.Store.CompactRevision()
		size, ok := g.reserveWithin(costBytes, c.limit, quota)
		if ok {
			g.countUpdates(puts)
			return nil
		}
		history := g.Store.HistoryBytes()
		if !g.compactsFor(c, size, history, quota) {
			if c.resource != (kubeobject.Resource{}) {
				return g.reject(c)
			}
			g.reserved.Add(costBytes) // only the quota itself limits this write
			return nil
		}
		needed := max(size-percent(quota, c.limit), 1)
		keep := min(history, percent(quota, minHistoryPercent)) / 2
		wanted := min(needed+percent(quota, headroomPercent), history-keep)
		if err := g.compact(ctx, compacted, needed, wanted); err != nil {
			// The cause is not wrapped: the outcome of a compaction may be unknown, but not that of
			// the write.
			return fmt.Errorf("%w: failed to compact the history: %s", replica.ErrNotSent,
				err.Error())
		}
	}
}

// compactsFor reports whether a compaction may and can make space for a write, after which the
// database would have sizeBytes.
func (g *Guard) compactsFor(c claim, sizeBytes, historyBytes, quotaBytes int64) bool {
	if c.limit == floodLimit && !c.write.isCreation() && !g.Autopilot() {
		return false // a flood of updates would discard the history of all keys again and again
	}
	spare := historyBytes - percent(quotaBytes, minHistoryPercent)
	return spare > 0 && fits(sizeBytes-spare, c.limit, quotaBytes) && g.mayCompact()
}

// objectPut is a put of a key that has a share.
type objectPut struct {
	key      string
	resource kubeobject.Resource
	write    write
}

func (g *Guard) putsOf(req proto.Message) ([]objectPut, error) {
	var puts []objectPut
	var readErr error // Walk cannot be stopped, so the puts after a failed read are skipped
	known, quotas := *g.prefixes.Load(), g.Store.Quotas()
	traffic.Walk(req, nil, func(op, _ any) {
		put, ok := op.(*pb.PutRequest)
		if !ok || readErr != nil {
			return
		}
		key := string(put.Key)
		r, ok := known.resourceOf(key)
		if !ok || hasOwnQuota(quotas, r, key) {
			return
		}
		var old mvcc.Footprint
		old, readErr = g.footprintOf(key)
		w := newWrite(req, put, old)
		w.isHeartbeat = slices.Contains(heartbeatPaths, r.Path)
		puts = append(puts, objectPut{key, r, w})
	})
	return puts, readErr
}

// hasOwnQuota reports whether a prefix quota replaces the share for a key. A quota of the whole
// Kubernetes cluster does not, because it cannot tell the resources apart.
func hasOwnQuota(quotas []store.Quota, r kubeobject.Resource, key string) bool {
	return slices.ContainsFunc(quotas, func(q store.Quota) bool {
		return len(q.Prefix) > len(r.EtcdPrefix()) && strings.HasPrefix(key, q.Prefix)
	})
}

// footprintOf looks a key up in the index.
func (g *Guard) footprintOf(key string) (mvcc.Footprint, error) {
	found, err := g.Store.Children(mvcc.ListRequest{Prefix: key, Delimiter: "\x00", Limit: 1})
	if err != nil || len(found.Children) == 0 || found.Children[0].Name != key {
		return mvcc.Footprint{}, err
	}
	return mvcc.FootprintOf(key, found.Children[0].SizeBytes, found.Children[0].Leased), nil
}

// claim is the put that decides about a request in one pool.
type claim struct {
	resource  kubeobject.Resource // zero if the request has no put with a share in the pool
	write     write
	pool      pool
	limit     int64
	costBytes int64 // of the request
}

// claimOf returns the claim with the lowest limit among the puts of a request.
func (g *Guard) claimOf(puts []objectPut, p pool, costBytes int64) claim {
	g.mu.Lock()
	defer g.mu.Unlock()
	lowest := claim{pool: p, limit: updateLimit, costBytes: costBytes}
	for _, put := range puts {
		if p == memoryPool && !put.write.takesMemory() {
			continue
		}
		w := put.write
		w.isRapid = g.updates.isRapid(put.key, w)
		if limit := g.ledger.limitOf(g.accountLocked(put.resource), w, p); limit <= lowest.limit {
			lowest.resource, lowest.write, lowest.limit = put.resource, w, limit
		}
	}
	return lowest
}

// accountLocked returns the account of a resource, or an empty one.
func (g *Guard) accountLocked(r kubeobject.Resource) *account {
	if a := g.ledger.Accounts[r.KeyPrefix]; a != nil {
		return a
	}
	return new(account)
}

func (g *Guard) countUpdates(puts []objectPut) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, put := range puts {
		if !put.write.isCreation() {
			g.updates.add(put.key, put.write)
		}
	}
}

// reject records the rejection of a write, and returns its error.
func (g *Guard) reject(c claim) error {
	g.mu.Lock()
	a := g.ledger.accountOf(c.resource.KeyPrefix)
	a.rejected++
	a.lastRejected = c
	a.lastRejected.resource = kubeobject.Resource{} // do not keep the whole key
	isDue := time.Since(g.warnedAt) >= time.Minute
	if isDue {
		g.warnedAt = time.Now()
	}
	g.mu.Unlock()
	if isDue {
		problem := "database is nearly full"
		if c.pool == memoryPool {
			problem = "memory for keys with a lease is nearly exhausted"
		}
		// The rejected resource may be a victim of the one that has grown.
		g.Logger.Warn(problem+"; rejecting the writes of a Kubernetes resource",
			"resource", c.resource.Name(), "prefix", c.resource.EtcdPrefix(),
			"advice", `run "kvorum status" to find the cause`)
	}
	return errOverShare[c.pool]
}
