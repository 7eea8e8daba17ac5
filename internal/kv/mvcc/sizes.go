package mvcc

import (
	"bytes"
	"cmp"
	"context"

	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// largeKeyDivisor defines SizesRequest.OnlyLargeKeys.
const largeKeyDivisor = 10

// SizesRequest requests the size of a prefix, and of the largest prefixes and keys under it.
type SizesRequest struct {
	Prefix string
	// Separator ends a level, except at the level's start. It must not be empty.
	Separator string
	// Depth is the number of levels below Prefix, and Limit the number of rows on all of them
	// together. Both must be positive.
	Depth, Limit int
	// Since is the revision after which changes count as growth. It is raised to the compaction
	// revision.
	Since int64
	// ByGrowth selects and sorts the rows by Size.GrowthBytes instead of Size.Bytes.
	ByGrowth bool
	// OnlyLargeKeys omits the single keys with less than 1/largeKeyDivisor of the total.
	OnlyLargeKeys bool
	// Pause, if set, is called periodically, without any lock, to let other work run. It receives
	// the number of revisions that were visited since the previous call.
	Pause func(visited int64)

	sketchBytes int64 // overrides maxSketchBytes in tests
}

// Size describes a set of keys. All bytes are logical sizes, which the storage quota counts.
type Size struct {
	// Keys and LiveBytes count the existing keys at their latest revisions.
	Keys, LiveBytes int64
	// HistoryBytes counts the superseded revisions and the tombstones that are not compacted.
	HistoryBytes int64
	// GrowthBytes is the part of Bytes that was written after Sizes.Since.
	GrowthBytes int64
	// KeyGrowth and LiveGrowthBytes are the changes of Keys and LiveBytes since then.
	KeyGrowth, LiveGrowthBytes int64
}

// Bytes returns the logical size.
func (s Size) Bytes() int64 { return s.LiveBytes + s.HistoryBytes }

// add adds o a number of times, which may be negative.
func (s *Size) add(o Size, times int64) {
	s.Keys += times * o.Keys
	s.LiveBytes += times * o.LiveBytes
	s.HistoryBytes += times * o.HistoryBytes
	s.GrowthBytes += times * o.GrowthBytes
	s.KeyGrowth += times * o.KeyGrowth
	s.LiveGrowthBytes += times * o.LiveGrowthBytes
}

// SizeRow is a prefix or a single key.
type SizeRow struct {
	Name  string
	IsKey bool
	Size
	// Children are the selected rows of the next level, largest first.
	Children []*SizeRow
}

// Other returns the part of the row that is in none of its children.
func (r *SizeRow) Other() Size {
	other := r.Size
	for _, child := range r.Children {
		other.add(child.Size, -1)
	}
	return other
}

// Sizes is the result of a SizesRequest. All of its numbers are exact, and of one revision.
type Sizes struct {
	// Total is the row of the requested prefix.
	Total *SizeRow
	// Revision is the latest revision, and Since the one after which the growth was counted.
	Revision, Since int64
	// CompactableBytes is the history that a compaction at Revision frees. That is all of it,
	// except for the tombstones of Revision itself.
	CompactableBytes int64
	// RankingErrorBytes is the most by which an omitted row can exceed a selected one. It is 0
	// unless very many rows have history.
	RankingErrorBytes int64
}

// Sizes returns the sizes of a prefix and of its largest parts. It reads a copy of the index and no
// values, so it blocks no Writer. It is safe for concurrent use.
//
// The existing keys are in key order, so one pass can keep the largest rows. The history is in
// revision order, and a sum for each row would take memory without bound. There are therefore three
// steps:
//
//  1. A sketch of bounded size estimates the history of the rows that have the most.
//  2. The pass over the existing keys adds those estimates, and selects the largest rows.
//  3. The exact sizes of the history are added to the selected rows. The sketch usually has them.
//     Otherwise, that takes a second pass over the history.
func (s *State) Sizes(ctx context.Context, q SizesRequest) (*Sizes, error) {
	q.sketchBytes = cmp.Or(q.sketchBytes, maxSketchBytes)
	if err := budget.FromContext(ctx).Use(ctx, q.sketchBytes); err != nil {
		return nil, err
	}
	defer budget.FromContext(ctx).Refund(q.sketchBytes)
	scan := &sizeScan{ctx: ctx, SizesRequest: q, separator: []byte(q.Separator)}
	snapshot := scan.pin(s)
	defer snapshot.Close()
	meta := scan.view.Meta
	scan.Since = min(max(q.Since, meta.Compacted, 1), meta.Revision)

	estimates, err := scan.estimateHistory()
	if err != nil {
		return nil, err
	}
	rows, err := scan.selectRows(estimates.sorted())
	if err != nil {
		return nil, err
	}
	if err := scan.addHistory(rows, estimates); err != nil {
		return nil, err
	}
	scan.sortChildren(rows)
	return &Sizes{
		Total: rows[rowID{name: q.Prefix}], Revision: meta.Revision, Since: scan.Since,
		CompactableBytes: scan.compactableBytes, RankingErrorBytes: estimates.errorBytes,
	}, nil
}

// sizeScan is one call of Sizes.
type sizeScan struct {
	SizesRequest
	ctx       context.Context
	separator []byte

	view                   *index.View
	superseded, tombstones index.Garbage

	// history and compactableBytes are the totals of step 1.
	history          Size
	compactableBytes int64

	steps int
	path  []rowRef // the buffer of pathOf
}

// rowID identifies a row. The name alone does not: the key "a/" is a child of the prefix "a/".
type rowID struct {
	name  string
	depth int32 // 0 for the requested prefix
	isKey bool
}

// rowRef is a rowID whose name can be a part of a buffer, so that a scan allocates no names.
type rowRef struct {
	name  []byte
	depth int32
	isKey bool
}

// compare orders rows as their keys are ordered, and a prefix before its children.
func (r rowRef) compare(o rowRef) int {
	return cmp.Or(bytes.Compare(r.name, o.name), cmp.Compare(r.depth, o.depth))
}

func (r rowRef) equal(o rowRef) bool {
	return r.depth == o.depth && r.isKey == o.isKey && bytes.Equal(r.name, o.name)
}

// pin copies the index and the queues, and returns the matching snapshot of the database.
func (sc *sizeScan) pin(s *State) pebbledb.Snapshot {
	s.mu.Lock() // a copy counts as a change
	defer s.mu.Unlock()
	snapshot := s.db.NewSnapshot()
	sc.view = s.view.CopyFor(snapshot.Reader)
	sc.superseded = s.superseded.Copy()
	sc.tombstones = s.tombstones.Copy()
	return snapshot
}

// estimateHistory is step 1.
func (sc *sizeScan) estimateHistory() (*sketch, error) {
	estimates := newSketch(sc.sketchBytes)
	return estimates, sc.eachObsolete(func(item *index.Scanned) {
		size := sc.sizeOfObsolete(item)
		sc.history.add(size, 1)
		if item.DroppedAt <= sc.view.Meta.Revision {
			sc.compactableBytes += item.SizeBytes()
		}
		for _, id := range sc.pathOf(item.Key)[1:] {
			estimates.add(id, size, sc.weightOf(size))
		}
	})
}

// selectRows is step 2. The result has the sizes of the existing keys. estimates is in row order.
func (sc *sizeScan) selectRows(estimates []*counter) (map[rowID]*SizeRow, error) {
	ranks := newRanking(sc.ctx, sc.Prefix, sc.Limit)
	// The estimates are merged into the pass, because a row may have no existing key.
	addEstimate := func() {
		e := estimates[0]
		estimates = estimates[1:]
		ranks.enter(sc.pathOf(e.name)[:e.depth+1]).estimatedBytes = e.weight
	}
	keys := index.IntervalOf(keyspace.PrefixRange(sc.Prefix))
	err := sc.view.ScanLatest(keys, index.AllKeys, func(e *index.Scanned) error {
		if e.Dead {
			return sc.step()
		}
		for len(estimates) > 0 && bytes.Compare(estimates[0].name, e.Key) <= 0 {
			addEstimate()
		}
		size := sc.sizeOfExisting(e)
		row := ranks.enter(sc.pathOf(e.Key))
		row.size.add(size, 1)
		row.liveWeight += sc.weightOf(size)
		return cmp.Or(ranks.err, sc.step())
	})
	if err != nil {
		return nil, err
	}
	for len(estimates) > 0 {
		addEstimate()
	}
	var minKeyRank int64
	if sc.OnlyLargeKeys {
		// A key that has not grown is not large, even if no other key has.
		minKeyRank = max((ranks.liveWeight()+sc.weightOf(sc.history))/largeKeyDivisor, 1)
	}
	return ranks.finish(minKeyRank)
}

// addHistory is step 3.
func (sc *sizeScan) addHistory(rows map[rowID]*SizeRow, estimates *sketch) error {
	incomplete := make(map[rowID]*SizeRow)
	for id, row := range rows {
		size, isExact := estimates.exactSize(rowRef{[]byte(id.name), id.depth, id.isKey})
		switch {
		case id.depth == 0:
			row.add(sc.history, 1)
		case isExact:
			row.add(size, 1)
		default:
			incomplete[id] = row
		}
	}
	if len(incomplete) == 0 {
		return nil
	}
	return sc.eachObsolete(func(item *index.Scanned) {
		for _, r := range sc.pathOf(item.Key)[1:] {
			if row := incomplete[rowID{string(r.name), r.depth, r.isKey}]; row != nil {
				row.add(sc.sizeOfObsolete(item), 1)
			}
		}
	})
}

// eachObsolete calls visit for the history under the prefix.
func (sc *sizeScan) eachObsolete(visit func(*index.Scanned)) error {
	prefix := []byte(sc.Prefix)
	filter := func(item *index.Scanned) error {
		if bytes.HasPrefix(item.Key, prefix) {
			visit(item)
		}
		return sc.step()
	}
	if err := sc.view.Disk.ScanQueue(sc.view.From, sc.view.Disk.Freed, filter); err != nil {
		return err
	}
	if err := sc.superseded.ScanAfter(sc.view.Meta.Compacted, filter); err != nil {
		return err
	}
	return sc.tombstones.ScanAfter(sc.view.Meta.Compacted, filter)
}

func (sc *sizeScan) sizeOfExisting(e *index.Scanned) Size {
	size := Size{Keys: 1, LiveBytes: e.SizeBytes()}
	if e.Main > sc.Since {
		// If the key existed at Since, sizeOfObsolete subtracts the revision that it had then.
		size.GrowthBytes = size.LiveBytes
		size.KeyGrowth = 1
		size.LiveGrowthBytes = size.LiveBytes
	}
	return size
}

func (sc *sizeScan) sizeOfObsolete(item *index.Scanned) Size {
	size := Size{HistoryBytes: item.SizeBytes()}
	switch {
	case item.Main > sc.Since:
		size.GrowthBytes = size.HistoryBytes
	case !item.Dead && item.DroppedAt > sc.Since:
		// This was the latest revision of its key at Since.
		size.KeyGrowth = -1
		size.LiveGrowthBytes = -size.HistoryBytes
	}
	return size
}

// weightOf returns the number by which rows are ranked. It is never negative.
func (sc *sizeScan) weightOf(size Size) int64 {
	if sc.ByGrowth {
		return size.GrowthBytes
	}
	return size.Bytes()
}

// pathOf returns the rows that contain a key, by depth. The result is valid until the next call.
func (sc *sizeScan) pathOf(key []byte) []rowRef {
	path := append(sc.path[:0], rowRef{name: key[:len(sc.Prefix)]})
	for end := len(sc.Prefix); len(path) <= sc.Depth; {
		// The search skips a byte. Otherwise, the first level of most stores would be only "/".
		start := min(end+1, len(key))
		i := bytes.Index(key[start:], sc.separator)
		if i < 0 {
			path = append(path, rowRef{name: key, depth: int32(len(path)), isKey: true})
			break
		}
		end = start + i + len(sc.Separator)
		path = append(path, rowRef{name: key[:end], depth: int32(len(path))})
	}
	sc.path = path
	return path
}

// step counts one visited revision, and periodically pauses and checks the context.
func (sc *sizeScan) step() error {
	sc.steps++
	if sc.steps%index.CancelEvery != 0 {
		return nil
	}
	if sc.Pause != nil {
		sc.Pause(index.CancelEvery)
	}
	return context.Cause(sc.ctx)
}
