package mvcc

import (
	"cmp"
	"context"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// plan is the result of the index lookup for a read.
type plan struct {
	revision int64 // the latest revision
	matches  []match
	count    int64
	cache    *cache // counts the reads from Pebble; may be nil
	readers  int    // see Options.Readers
	from     pebbledb.Reader
	snapshot pebbledb.Snapshot // zero for a short read
	// unwritten holds the Writer's records that are not in Pebble yet. It is nil for other readers.
	unwritten map[Revision][]byte
	// noValues is true if the read needs no values.
	noValues bool
	// memory is the reservation to which fetch charges the values that it loads.
	memory *budget.Reservation
	// transient is set if entries may have been created from the disk index for this read. If it is
	// of one key, and found that key's latest change in the disk index, horizon is that index's.
	transient bool
	horizon   int64
}

// match is a key that a read selected: its index entry and the revision to return.
type match struct {
	*entry
	rev Revision
}

// isLatest reports whether each match is the latest revision of its key, whose metadata is in the
// index.
func (p *plan) isLatest() bool {
	return !slices.ContainsFunc(p.matches, func(m match) bool { return m.rev != m.revision() })
}

func (p *plan) release() {
	if !p.snapshot.IsZero() {
		_ = p.snapshot.Close()
	}
}

// keep caches the values that a short read had to fetch from Pebble, because they are likely to be
// read again.
func (s *State) keep(p *plan, kvs []*mvccpb.KeyValue) {
	if p.noValues || len(p.matches) > shortScan {
		return
	}
	for i, f := range p.matches {
		switch {
		case f.revision() != f.rev:
		case p.horizon > 0:
			s.cache.keepStored(f.entry, kvs[i].Value, p.horizon)
		case !p.transient:
			s.cache.keep(f.entry, kvs[i].Value, len(p.matches) <= fewKeys)
		}
	}
}

// fetchLimit returns the number of entries that Range must fetch for req, or 0 for all.
func fetchLimit(req *pb.RangeRequest) int {
	inKeyOrder := req.SortOrder == pb.RangeRequest_NONE ||
		req.SortOrder == pb.RangeRequest_ASCEND && req.SortTarget == pb.RangeRequest_KEY
	if !inKeyOrder || hasFilter(req) || req.Limit <= 0 {
		return 0
	}
	return int(min(req.Limit, 1<<40)) + 1
}

// plan searches the index: under the read lock for a short read, and in a copy otherwise. The plan
// of a long read is itself large, so memory for the result is reserved before the plan is built.
func (s *State) plan(
	ctx context.Context, req *pb.RangeRequest, memory *budget.Reservation,
) (*plan, error) {
	if len(req.RangeEnd) == 0 {
		s.counts.ranges.Add(1)
		return s.planKey(req)
	}
	s.mu.RLock()
	p, err := s.planLocked(ctx, req, shortScan, nil)
	s.mu.RUnlock()
	if !errors.Is(err, errLong) {
		return p, err
	}
	if limit := fetchLimit(req); memory != nil && (limit == 0 || limit > shortScan) {
		if err := memory.Reserve(ctx, s.RangeBytes(req, memory.Max())); err != nil {
			return nil, err
		}
	}
	return s.pinned(ctx, req)
}

var errLong = errors.New("scan is too long to run under the index lock")

// planKey is plan for one key. It reads the disk index with neither the lock nor a snapshot.
func (s *State) planKey(req *pb.RangeRequest) (*plan, error) {
	key := string(req.Key)
	for {
		s.mu.RLock()
		p, at, err := s.newPlan(req)
		e, disk := s.findInMemory(key, at), s.disk
		s.mu.RUnlock()
		if err != nil {
			return nil, err
		}
		p.transient = e == nil
		if e == nil {
			e, err = disk.find(s.db.Reader, s.cache, key, at)
		}
		if errors.Is(err, keyrun.ErrMissing) && !slices.Equal(*s.runs.Load(), disk.runs) {
			continue // a merge has deleted the run
		}
		if p.transient && at >= disk.horizon {
			p.horizon = disk.horizon
		}
		p.addKey(req, e, at)
		return p, err
	}
}

// newPlan returns an empty plan, and the revision to read. s must be pinned or locked.
func (s *State) newPlan(req *pb.RangeRequest) (p *plan, at int64, err error) {
	at = s.meta.revision
	switch {
	case req.Revision > at:
		return nil, 0, ErrFutureRev
	case req.Revision > 0 && req.Revision < s.meta.compacted:
		return nil, 0, ErrCompacted
	case req.Revision > 0:
		at = req.Revision
	}
	return &plan{
		revision: s.meta.revision, cache: s.cache, readers: s.readers, from: s.source(),
		noValues: needsNoValues(req), transient: s.isLayered(),
	}, at, nil
}

// addKey completes the plan for one key. e may be nil.
func (p *plan) addKey(req *pb.RangeRequest, e *entry, at int64) {
	if e == nil {
		return
	}
	if rev, exists := e.at(at); exists {
		p.count = 1
		if !req.CountOnly {
			p.matches = []match{{e, rev}}
		}
	}
}

// planLocked searches the index. It returns errLong if more than maxEntries entries have to be
// visited or the index has layers, unless maxEntries is 0. It charges the entries from the disk
// index to memory.
func (s *State) planLocked(
	ctx context.Context, req *pb.RangeRequest, maxEntries int, memory *budget.Reservation,
) (*plan, error) {
	s.counts.ranges.Add(1)
	p, at, err := s.newPlan(req)
	iv := intervalOf(req.Key, req.RangeEnd)
	switch {
	case err != nil:
		return nil, err
	case maxEntries > 0 && s.isLayered():
		return nil, errLong
	case iv.single:
		e, err := s.findAt(iv.start, at)
		p.addKey(req, e, at)
		return p, err
	case maxEntries == 0:
		if iv, p.count, err = s.tailOf(ctx, req, iv, at); err != nil {
			return nil, err
		}
	}
	if at == s.meta.revision && !s.isLayered() {
		return p, p.addCurrent(req, s.live, iv, maxEntries)
	}
	limit, seen := fetchLimit(req), 0
	var stopped error
	rest, hasRest := iv, false // the keys that are only counted
	err = s.ascendAt(iv, at, !p.noValues, func(e *entry) bool {
		seen++
		if maxEntries > 0 && seen > maxEntries {
			stopped = errLong
		} else if seen%cancelEvery == 0 && ctx.Err() != nil {
			stopped = context.Cause(ctx)
		} else if rev, ok := e.at(at); ok {
			p.count++
			if req.CountOnly || limit > 0 && len(p.matches) == limit {
				hasRest = maxEntries == 0
				if hasRest {
					rest.start = e.key + "\x00"
				}
				return !hasRest
			}
			p.matches = append(p.matches, match{e, rev})
			if p.transient {
				stopped = memory.Use(ctx, storedMatchBytes+int64(len(e.key)))
			}
		}
		return stopped == nil
	})
	if hasRest {
		var count int64
		count, stopped = s.countAt(ctx, rest, at)
		p.count += count
	}
	return p, cmp.Or(err, stopped)
}

// addCurrent completes the plan from a tree that has all existing keys.
func (p *plan) addCurrent(req *pb.RangeRequest, live *tree, iv interval, maxEntries int) error {
	want, limit := live.count(iv), fetchLimit(req)
	p.count += int64(want)
	if req.CountOnly {
		return nil
	}
	if limit > 0 {
		want = min(want, limit)
	}
	if maxEntries > 0 && want > maxEntries {
		return errLong
	}
	p.matches = make([]match, 0, want)
	live.ascend(iv, func(e *entry) bool {
		p.matches = append(p.matches, match{e, e.revision()})
		return limit == 0 || len(p.matches) < limit
	})
	return nil
}

// fetch loads the selected key-value pairs from the cache or from Pebble.
func (p *plan) fetch(ctx context.Context) ([]*mvccpb.KeyValue, error) {
	if err := p.charge(ctx); err != nil {
		return nil, err
	}
	pairs, kvs := make([]mvccpb.KeyValue, len(p.matches)), make([]*mvccpb.KeyValue, len(p.matches))
	decode := func(i int, record []byte) error {
		r, err := copyRecord(record, p.matches[i].rev.Main)
		if err != nil {
			return err
		}
		r.fill(kvs[i], p.matches[i].rev.Main)
		return p.chargeLoaded(ctx, p.matches[i], kvs[i])
	}
	var missing []int // positions of the values that only Pebble has
	for i, f := range p.matches {
		if i%cancelEvery == cancelEvery-1 && ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		kvs[i] = &pairs[i]
		if latest := f.revision() == f.rev; latest && p.noValues {
			f.fill(kvs[i], nil)
		} else if value := f.value.Load(); latest && value != nil {
			f.fill(kvs[i], *value)
		} else if record := p.unwritten[f.rev]; record == nil {
			missing = append(missing, i)
		} else if err := decode(i, record); err != nil {
			return nil, err
		}
	}
	return kvs, p.eachRecord(ctx, missing, decode)
}

// pinned is like plan, but holds a Pebble snapshot so that the matches cannot be pruned. The
// caller's reservation for the result also covers the entries from the disk index.
func (s *State) pinned(ctx context.Context, req *pb.RangeRequest) (*plan, error) {
	c, snapshot := s.pin()
	p, err := c.planLocked(ctx, req, 0, nil)
	if err != nil {
		return nil, errors.Join(err, snapshot.Close())
	}
	p.snapshot = snapshot
	return p, nil
}
