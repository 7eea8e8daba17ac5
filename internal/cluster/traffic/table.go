package traffic

import (
	"cmp"
	"maps"
	"slices"
)

// maxTableRows limits the rows of a table.
const maxTableRows = 512

// tally is the traffic of one client, user or prefix in one interval.
type tally struct {
	reads, writes, bytes, cost, throttled, failed float32
	millis                                        float32 // only in the tables of a stopwatch
	port                                          uint16  // of a client's latest request
}

func (t *tally) add(other tally) {
	t.reads += other.reads
	t.writes += other.writes
	t.bytes += other.bytes
	t.cost += other.cost
	t.throttled += other.throttled
	t.failed += other.failed
	t.millis += other.millis
	t.port = cmp.Or(other.port, t.port)
}

type row[K comparable] struct {
	key K
	tally
	// missed is the most cost that the key can have had before its row was added.
	missed float32
}

// table finds the keys with the highest cost in a stream. It is the Space-Saving algorithm
// (Metwally, Agrawal and El Abbadi, 2005), but evicts half of the rows at a time. A key with more
// than 2/maxTableRows of the total cost always has a row, and a tally never overestimates. The zero
// value is an empty table.
type table[K comparable] struct {
	rows    map[K]*row[K]
	evicted float32 // upper bound of the cost of any key without a row
}

// at returns the tally of a key.
func (t *table[K]) at(key K) *tally {
	if r := t.rows[key]; r != nil {
		return &r.tally
	}
	if t.rows == nil {
		t.rows = make(map[K]*row[K])
	}
	if len(t.rows) == maxTableRows {
		t.evict()
	}
	r := &row[K]{key: key, missed: t.evicted}
	t.rows[key] = r
	return &r.tally
}

// evict keeps at most half of maxTableRows.
func (t *table[K]) evict() {
	bound := func(r *row[K]) float32 { return r.cost + r.missed }
	for _, r := range t.sorted(bound)[min(len(t.rows), maxTableRows/2):] {
		t.evicted = max(t.evicted, bound(r))
		delete(t.rows, r.key)
	}
}

// top returns copies of up to limit rows, highest cost first.
func (t *table[K]) top(limit int) []row[K] {
	all := t.sorted(func(r *row[K]) float32 { return r.cost })
	out := make([]row[K], min(len(all), limit))
	for i := range out {
		out[i] = *all[i]
	}
	return out
}

func (t *table[K]) sorted(by func(*row[K]) float32) []*row[K] {
	all := slices.AppendSeq(make([]*row[K], 0, len(t.rows)), maps.Values(t.rows))
	slices.SortFunc(all, func(a, b *row[K]) int { return cmp.Compare(by(b), by(a)) })
	return all
}
