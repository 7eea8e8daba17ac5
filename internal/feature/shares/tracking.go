package shares

import (
	"context"
	"fmt"
	"maps"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/kubeobject"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/internal/member/supervisor"
)

const (
	// refreshInterval is the interval at which the ledger follows the settings and the compactions.
	refreshInterval = 2 * time.Second
	// period is the time for which the updates of an object are counted.
	period = 5 * time.Minute
	// ageInterval is the interval of ledger.age. It is long, because a flood may take weeks.
	ageInterval = 24 * time.Hour
	// scanInterval is the interval of the scans that correct the ledger's small errors.
	scanInterval = time.Hour

	// historySamples is the number of old revisions from which each share of history is estimated.
	historySamples = 1024
	// pageKeys is the number of keys that a scan counts at once, while applying writes has to wait.
	pageKeys = 512
)

// Start is the Guard's supervisor.Component.
func (g *Guard) Start(tasks *supervisor.Supervisor) {
	tasks.Go(func(ctx context.Context) {
		// Until then, the database may be older than the ledger.
		select {
		case <-g.Ready():
			g.scanIfDue(ctx)
		case <-ctx.Done():
		}
		<-ctx.Done()
		g.save(true)
	})
	tasks.GoEvery(refreshInterval, g.whenReady(g.scanIfDue))
	tasks.GoEvery(refreshInterval, g.whenReady(g.refresh))
}

func (g *Guard) whenReady(task supervisor.Task) supervisor.Task {
	return func(ctx context.Context) {
		select {
		case <-g.Ready():
			task(ctx)
		default:
		}
	}
}

// Resized records an applied put or delete; see member.SizeObserver.
func (g *Guard) Resized(r mvcc.Resize) {
	g.discover(prefixOf(r.Key, func(string) bool { return kubeobject.IsCore(r.Value) }))
	known := *g.prefixes.Load()
	if len(known) == 0 {
		return
	}
	resource, _ := known.resourceOf(r.Key)
	g.mu.Lock()
	defer g.mu.Unlock()
	if r.Revision <= g.replayedUpTo {
		return
	}
	change := g.ledger.apply(resource.KeyPrefix, r)
	g.leasedBytes.Store(g.ledger.held[memoryPool])
	if g.scan != nil && r.Key < g.scan.nextKey {
		g.scan.add(resource, change)
	}
}

// Installed notes that a snapshot has replaced the database.
func (g *Guard) Installed() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.scan, g.needsScan = nil, true
	g.hasGap = g.hasGap || g.isComplete
}

// discover adds a result of prefixOf.
func (g *Guard) discover(prefix string, isCertain bool) {
	if _, changed := g.prefixes.Load().with(prefix, isCertain); !changed {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	before := *g.prefixes.Load()
	after, _ := before.with(prefix, isCertain)
	g.prefixes.Store(&after)
	if before.covering(prefix) != after.covering(prefix) {
		// The ledger lacks the older keys with this prefix. They must not count as growth.
		g.needsScan, g.isComplete, g.hasGap = true, false, false
	}
}

// refresh updates the parts of the ledger that do not follow from puts and deletes, and saves it.
func (g *Guard) refresh(ctx context.Context) {
	if len(*g.prefixes.Load()) == 0 {
		g.setCapacity()
		return
	}
	g.settled.Advance(g.Store.Revision(), space.WatchGrace)
	// A store that cannot be read has its own finding.
	if g.HasRetention() {
		_ = g.followAPIServerCompaction(ctx)
	}
	_ = g.sampleHistory()
	g.setCapacity()
	g.measureTotals()
	g.advanceClock()
	g.save(false)
}

func (g *Guard) setCapacity() {
	capacity := [pools]int64{spacePool: g.Quota(), memoryPool: g.LeasedKeyMemory()}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ledger.Capacity = capacity
}

// measureTotals gives the ledger the sizes that the store knows exactly.
func (g *Guard) measureTotals() {
	history := g.Store.HistoryBytes()
	live := g.Store.SizeBytes() - history
	g.mu.Lock()
	if !g.hasGap { // ledger.catchUp needs the total from before the gap
		g.ledger.setLiveBytes(live)
	}
	g.mu.Unlock()

	mayCompact := g.mayCompact()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ledger.keepsHistory, g.ledger.KeptHistoryBytes = !mayCompact, history
	if mayCompact {
		g.ledger.KeptHistoryBytes = percent(g.ledger.Capacity[spacePool], minHistoryPercent)
	}
}

func (g *Guard) advanceClock() {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	if now.Sub(g.periodAt) >= period {
		g.previousPeriodAt, g.periodAt = g.periodAt, now
		g.updates = updateCounts{}
		g.ledger.endPeriod()
	}
	if now.Sub(g.agedAt) >= ageInterval {
		g.agedAt = now
		g.ledger.age()
	}
}

// sampleHistory estimates the history of each resource again if a compaction has changed it.
func (g *Guard) sampleHistory() error {
	compacted := g.Store.CompactRevision()
	if g.sampledAt.Load() == compacted {
		return nil
	}
	keys, bytesEach, err := g.Store.SampleHistory(historySamples)
	if err != nil {
		return err
	}
	known := *g.prefixes.Load()
	for i, key := range keys {
		r, _ := known.resourceOf(key)
		keys[i] = r.KeyPrefix
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ledger.setHistory(keys, bytesEach)
	g.sampledAt.Store(compacted)
	return nil
}

// scan counts the objects in the index. Guard.Resized adds the later changes of the keys that the
// scan has passed. It misses only a change in a page that has been listed but not counted yet.
type scan struct {
	nextKey string
	tallies map[string]tally // by resource.KeyPrefix
}

func (s *scan) add(r kubeobject.Resource, t tally) {
	sum, known := s.tallies[r.KeyPrefix]
	if r.KeyPrefix != "" && (known || len(s.tallies) < maxResources) {
		s.tallies[r.KeyPrefix] = sum.plus(t)
	}
}

// scanIfDue checks the ledger against the index, unless another call is doing that.
func (g *Guard) scanIfDue(ctx context.Context) {
	if !g.scanning.TryLock() {
		return
	}
	defer g.scanning.Unlock()
	g.mu.Lock()
	isOld := len(*g.prefixes.Load()) > 0 && time.Since(g.scannedAt) >= scanInterval
	isDue := g.needsScan || isOld
	g.replayedUpTo = 0 // the member has caught up, even if a recovery has lowered the revision
	g.mu.Unlock()
	if !isDue {
		return
	}
	err := g.findPrefixes(ctx)
	if err == nil {
		err = g.countObjects(ctx)
	}
	if err != nil { // a store that cannot be read has its own finding
		g.mu.Lock()
		g.scan, g.needsScan = nil, true
		g.mu.Unlock()
		return
	}
	g.sampledAt.Store(neverSampled)
	g.refresh(ctx)
}

// findPrefixes adds the prefixes that the stored keys indicate, and removes the others.
func (g *Guard) findPrefixes(ctx context.Context) error {
	obsolete := maps.Clone(*g.prefixes.Load())
	var checked string // one value decides for a prefix, and the keys are sorted
	err := g.eachPage(ctx, func(page *mvcc.Listing) error {
		for _, c := range page.Children {
			var readErr error
			prefix, isCertain := prefixOf(c.Name, func(prefix string) bool {
				if prefix == checked || readErr != nil {
					return false
				}
				checked = prefix
				var found *pb.RangeResponse
				found, readErr = g.Store.Range(ctx, &pb.RangeRequest{Key: []byte(c.Name)})
				return len(found.GetKvs()) > 0 && kubeobject.IsCore(found.Kvs[0].Value)
			})
			if readErr != nil {
				return readErr
			}
			g.discover(prefix, isCertain)
			delete(obsolete, prefix)
		}
		return nil
	})
	if err != nil || len(obsolete) == 0 {
		return err
	}
	return g.removePrefixes(obsolete)
}

// removePrefixes removes prefixes that no current key indicates, unless they have history. A flood
// that deletes its objects again may leave nothing else.
func (g *Guard) removePrefixes(obsolete prefixes) error {
	keys, _, err := g.Store.SampleHistory(historySamples)
	if err != nil {
		return err
	}
	for _, key := range keys {
		delete(obsolete, g.prefixes.Load().covering(key))
	}
	if len(obsolete) == 0 {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	left := maps.Clone(*g.prefixes.Load())
	for prefix := range obsolete {
		delete(left, prefix)
	}
	g.prefixes.Store(&left)
	g.isComplete, g.hasGap = false, false // keys may move to another account
	return nil
}

func (g *Guard) countObjects(ctx context.Context) error {
	s := &scan{tallies: map[string]tally{}}
	g.mu.Lock()
	known := *g.prefixes.Load()
	g.scan, g.needsScan, g.scannedAt = s, false, time.Now()
	if len(known) == 0 {
		defer g.mu.Unlock()
		g.endScanLocked(s)
		return nil
	}
	g.mu.Unlock()
	return g.eachPage(ctx, func(page *mvcc.Listing) error {
		g.mu.Lock()
		defer g.mu.Unlock()
		for _, c := range page.Children {
			r, _ := known.resourceOf(c.Name)
			s.add(r, tallyOf(c.Name, mvcc.FootprintOf(c.Name, c.SizeBytes, c.Leased)))
		}
		s.nextKey = page.Next
		if !page.More {
			g.endScanLocked(s)
		}
		return nil
	})
}

func (g *Guard) endScanLocked(s *scan) {
	g.scan = nil
	if g.needsScan { // a snapshot or a new prefix has made the result obsolete
		return
	}
	if g.hasGap {
		g.ledger.catchUp(s.tallies, spacePool)
		g.ledger.catchUp(s.tallies, memoryPool)
	}
	g.ledger.correct(s.tallies)
	g.leasedBytes.Store(g.ledger.held[memoryPool])
	// Without a prefix, nothing is counted, and no file is needed.
	hasPrefixes := len(*g.prefixes.Load()) > 0
	g.needsSave = g.needsSave || (hasPrefixes && !g.isComplete)
	g.isComplete, g.hasGap = hasPrefixes, false
}

// eachPage lists all keys that can have a prefix. It reads no value, and does not block writes.
func (g *Guard) eachPage(ctx context.Context, visit func(*mvcc.Listing) error) error {
	// The name of an object cannot contain the delimiter, so each object is a child of its own.
	req := mvcc.ListRequest{Prefix: "/", Delimiter: "\x00", Limit: pageKeys}
	for ctx.Err() == nil {
		page, err := g.Store.Children(req)
		if err != nil {
			return fmt.Errorf("failed to list the keys: %w", err)
		}
		if err := visit(page); err != nil || !page.More {
			return err
		}
		req.From = page.Next
	}
	return context.Cause(ctx)
}
