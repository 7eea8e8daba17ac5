package traffic

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// manyChildren is the number of quiet prefixes under one parent above which they are taken for IDs.
// A prefix is quiet if it has less than 1/manyChildren of its parent's cost.
const manyChildren = 16

// fold reduces the number of prefixes toward limit, so that keys such as /orders/ID/state do not
// spread the load of one application over rows that are each too small to be listed. It adds the
// quiet children of a prefix to that prefix if there are many, starting with the longest prefixes.
//
// move adds a row to the row of another prefix, which is the zero value if it is new.
func fold[R any](
	rows map[string]*R, limit int, costOf func(*R) float64, move func(from, to *R, prefix string),
) {
	if len(rows) <= limit {
		return
	}
	type node struct {
		cost     float64 // including the descendants
		children []string
	}
	tree := map[string]*node{}
	for prefix, r := range rows {
		for child, isNew := "", false; prefix != ""; child, prefix = prefix, parentOf(prefix) {
			n := tree[prefix]
			wasNew := isNew
			if isNew = n == nil; isNew {
				n = new(node)
				tree[prefix] = n
			}
			if n.cost += costOf(r); wasNew {
				n.children = append(n.children, child)
			}
		}
	}
	var moveTree func(from, to string)
	moveTree = func(from, to string) {
		if r := rows[from]; r != nil {
			if rows[to] == nil {
				rows[to] = new(R)
			}
			move(r, rows[to], to)
			delete(rows, from)
		}
		for _, child := range tree[from].children {
			moveTree(child, to)
		}
	}
	longestFirst := func(a, b string) int { return cmp.Or(len(b)-len(a), strings.Compare(a, b)) }
	for _, prefix := range slices.SortedFunc(maps.Keys(tree), longestFirst) {
		n := tree[prefix]
		quiet := slices.DeleteFunc(slices.Clone(n.children),
			func(child string) bool { return tree[child].cost*manyChildren >= n.cost })
		if len(quiet) > manyChildren && len(rows) > limit {
			for _, child := range quiet {
				moveTree(child, prefix)
			}
		}
	}
}

// parentOf returns a prefix up to its previous separator, or "" if there is none. The separator is
// a slash or, in a name without any, one of a few others.
func parentOf(prefix string) string {
	separators := "/"
	if !strings.Contains(prefix, "/") {
		separators = ":.-_"
	}
	return prefix[:strings.LastIndexAny(prefix[:len(prefix)-1], separators)+1]
}

// foldTable folds the rows of a table of prefixes.
func foldTable(t *table[string], limit int) {
	fold(t.rows, limit, func(r *row[string]) float64 { return float64(r.cost) },
		func(from, to *row[string], prefix string) {
			to.key, to.missed = prefix, max(to.missed, from.missed)
			to.add(from.tally)
		})
}

// foldRows returns up to limit folded rows, highest cost first.
func foldRows(rows []row[string], limit int) []row[string] {
	t := table[string]{rows: make(map[string]*row[string], len(rows))}
	for _, r := range rows {
		t.rows[r.key] = &r
	}
	foldTable(&t, limit)
	return t.top(limit)
}

// foldPrefixes folds the prefixes of a Report.
func foldPrefixes(prefixes []Prefix, limit int) []Prefix {
	rows := make(map[string]*Prefix, len(prefixes))
	for _, p := range prefixes {
		rows[string(p.Prefix)] = &p
	}
	fold(rows, limit, func(p *Prefix) float64 { return p.Cost },
		func(from, to *Prefix, prefix string) {
			to.Prefix = []byte(prefix)
			to.add(from.Load)
		})
	if len(rows) == len(prefixes) {
		return prefixes
	}
	out := make([]Prefix, 0, len(rows))
	for _, prefix := range slices.Sorted(maps.Keys(rows)) {
		out = append(out, *rows[prefix])
	}
	slices.SortStableFunc(out, func(a, b Prefix) int { return cmp.Compare(b.Cost, a.Cost) })
	return out
}
