package mvcc

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/kvorum/kvorum/internal/util/budget"
)

// rankedRow is a row while its existing keys are counted.
type rankedRow struct {
	rowRef
	parentBytes int // the length of the parent's name
	size        Size
	// liveWeight is the weight of size, and estimatedBytes that of the row's history.
	liveWeight, estimatedBytes int64
	// rank is their sum, but at least the rank of every child. The estimates alone could put a
	// child ahead of its parent, and select it without that parent.
	rank int64
}

// compare orders the highest rank first, and a parent before its children.
func (r *rankedRow) compare(o *rankedRow) int {
	if r.rank != o.rank {
		return cmp.Compare(o.rank, r.rank)
	}
	return cmp.Or(cmp.Compare(r.depth, o.depth), r.rowRef.compare(o.rowRef))
}

// ranking keeps the largest of the rows that it is given in row order.
type ranking struct {
	ctx   context.Context // its budget is charged for the names in the shortlists
	limit int
	// open is the current row and its parents, by depth. Each depth reuses the buffer of its name.
	open []rankedRow
	// The closed rows are in two lists, so that keys which finish omits displace no prefixes.
	prefixes, keys shortlist
	err            error
}

// shortlist has the highest rows so far.
type shortlist struct {
	// rows has up to twice the limit, so that it is not sorted for each of them.
	rows []*rankedRow
	// cutoff is the last row that the previous trim has kept, or nil.
	cutoff *rankedRow
}

func newRanking(ctx context.Context, prefix string, limit int) *ranking {
	total := rankedRow{rowRef: rowRef{name: []byte(prefix)}}
	return &ranking{ctx: ctx, limit: limit, open: []rankedRow{total}}
}

// enter makes the last row of a path the current one, and returns it.
func (r *ranking) enter(path []rowRef) *rankedRow {
	shared := 1
	for shared < min(len(path), len(r.open)) && path[shared].equal(r.open[shared].rowRef) {
		shared++
	}
	r.closeFrom(shared)
	r.open = slices.Grow(r.open, len(path)-shared)[:len(path)]
	for depth := shared; depth < len(path); depth++ {
		ref := path[depth]
		ref.name = append(r.open[depth].name[:0], ref.name...)
		r.open[depth] = rankedRow{rowRef: ref, parentBytes: len(path[depth-1].name)}
	}
	return &r.open[len(r.open)-1]
}

// closeFrom adds the open rows from a depth onward to their parents, and keeps the large ones.
func (r *ranking) closeFrom(depth int) {
	for last := len(r.open) - 1; last >= depth; last-- {
		row, parent := &r.open[last], &r.open[last-1]
		row.rank = max(row.rank, row.liveWeight+row.estimatedBytes)
		parent.rank = max(parent.rank, row.rank)
		parent.size.add(row.size, 1)
		parent.liveWeight += row.liveWeight
		list := &r.prefixes
		if row.isKey {
			list = &r.keys
		}
		if list.cutoff == nil || row.compare(list.cutoff) < 0 {
			r.keep(list, *row)
		}
	}
	r.open = r.open[:depth]
}

func (r *ranking) keep(list *shortlist, row rankedRow) {
	if r.err == nil {
		r.err = budget.FromContext(r.ctx).Use(r.ctx, int64(len(row.name)))
	}
	row.name = bytes.Clone(row.name)
	list.rows = append(list.rows, &row)
	if len(list.rows) == 2*r.limit {
		r.trim(list)
	}
}

// trim sorts a list, and drops the rows beyond the limit.
func (r *ranking) trim(list *shortlist) {
	slices.SortFunc(list.rows, (*rankedRow).compare)
	if len(list.rows) <= r.limit {
		return
	}
	for _, row := range list.rows[r.limit:] {
		budget.FromContext(r.ctx).Refund(int64(len(row.name)))
	}
	list.rows = list.rows[:r.limit]
	list.cutoff = list.rows[r.limit-1]
}

// liveWeight returns the weight of all existing keys so far.
func (r *ranking) liveWeight() (weight int64) {
	for _, row := range r.open {
		weight += row.liveWeight
	}
	return weight
}

// finish returns the selected rows and that of depth 0, each with its children. It omits the keys
// below a rank.
func (r *ranking) finish(minKeyRank int64) (map[rowID]*SizeRow, error) {
	r.closeFrom(1)
	best := r.prefixes
	for _, key := range r.keys.rows {
		if key.rank >= minKeyRank {
			best.rows = append(best.rows, key)
		}
	}
	r.trim(&best)
	total := &SizeRow{Name: string(r.open[0].name), Size: r.open[0].size}
	rows := map[rowID]*SizeRow{{name: total.Name}: total}
	for _, ranked := range best.rows {
		row := &SizeRow{Name: string(ranked.name), IsKey: ranked.isKey, Size: ranked.size}
		rows[rowID{row.Name, ranked.depth, ranked.isKey}] = row
		parent := rows[rowID{name: row.Name[:ranked.parentBytes], depth: ranked.depth - 1}]
		parent.Children = append(parent.Children, row)
	}
	return rows, r.err
}

// sortChildren sorts by the exact sizes, which can differ from the ranks.
func (sc *sizeScan) sortChildren(rows map[rowID]*SizeRow) {
	for _, row := range rows {
		slices.SortFunc(row.Children, func(a, b *SizeRow) int {
			byWeight := cmp.Compare(sc.weightOf(b.Size), sc.weightOf(a.Size))
			return cmp.Or(byWeight, cmp.Compare(a.Name, b.Name))
		})
	}
}
