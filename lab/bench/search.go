package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/kvorum/kvorum/lab/bench/search"
	"github.com/kvorum/kvorum/lab/harness"
)

// Metrics of the search.
const (
	timeMetric     = "time, ms"
	growthMetric   = "growth at ten times the size"
	residentMetric = "RSS, MiB"
)

// minGrowth is the growth below which a row counts as independent of the size.
const minGrowth = 2

// finding is one metric of a row in a pair of dimensions.
type finding struct {
	pair, row string
	line
}

// excess returns the ratio to etcd, relative to the target.
func (f finding) excess() float64 {
	ratio, _ := f.ratio()
	return ratio / f.AtMost
}

// measureSearch runs every row once in each pair, and then repeats the suspects on new members.
// Rows that are selected by name are all repeated and reported.
func measureSearch(ctx context.Context, s *session) (err error) {
	pairs := s.pairs
	if pairs == nil {
		pairs = search.Pairs()
	}
	scan := func(pair string, rows []string, runs int) []finding {
		if ctx.Err() != nil {
			err = cmp.Or(err, ctx.Err())
			return nil
		}
		found, failure := s.searchPair(ctx, pair, rows, runs)
		if failure != nil {
			s.progress.step("search: %s FAILED: %v", pair, failure)
			err = errors.Join(err,
				fmt.Errorf("--seed %d --pairs %s: %w", s.firstSeed, pair, failure))
		}
		return found
	}
	var found []finding
	if s.rows != nil {
		for _, pair := range pairs {
			found = append(found, scan(pair, s.rows, s.runs)...)
		}
		return errors.Join(err, s.record(linesOf(found)...))
	}
	for i, pair := range pairs {
		s.progress.step("search: pair %d of %d", i+1, len(pairs))
		found = append(found, scan(pair, nil, 1)...)
	}
	summary := firstPassLines(found, len(pairs))
	if s.runs > 1 {
		suspects := suspectsOf(found)
		found = nil
		for i, pair := range slices.Sorted(maps.Keys(suspects)) {
			s.progress.step("search: confirming pair %d of %d", i+1, len(suspects))
			found = append(found, scan(pair, suspects[pair], s.runs)...)
		}
	}
	return errors.Join(err, s.record(append(summary, linesOf(worstOf(found))...)...))
}

// searchPair measures the given rows, or all, at both sizes.
func (s *session) searchPair(
	ctx context.Context, pair string, rows []string, runs int,
) (found []finding, err error) {
	var small, large []search.Results
	shape := func(size int) search.Shape { return search.NewShape(pair, s.scale*size, s.firstSeed) }
	for n := 0; n < runs && err == nil; n++ {
		s.progress.step("search: %s, run %d of %d", pair, n+1, runs)
		var a, b search.Results
		if a, err = s.runShape(ctx, shape(search.Small), rows, n); err == nil {
			b, err = s.runShape(ctx, shape(search.Large), rows, n)
		}
		small, large = append(small, a), append(large, b)
	}
	for _, row := range slices.Sorted(maps.Keys(large[len(large)-1])) {
		if rows != nil && !slices.Contains(rows, row) {
			continue
		}
		for _, l := range rowLines(row, small, large) {
			l.Condition = fmt.Sprintf("search, seed %d: `%s` with %s", s.firstSeed, row, pair)
			f := finding{pair, row, l}
			if found = append(found, f); f.excess() > 1 {
				s.progress.step("  %-20s %s: %s; etcd %s", row, l.Metric,
					l.value(kvorumName, false), l.value(etcdName, false))
			}
		}
	}
	return found, err
}

func (s *session) runShape(
	ctx context.Context, shape search.Shape, rows []string, run int,
) (search.Results, error) {
	return search.Run(ctx, search.Config{
		Systems: [2]harness.Config{s.tools.subject.system, s.tools.peer.system}, Shape: shape,
		Rows: rows, Budget: s.rowDuration, First: run % 2, Dir: s.partDir(), Logf: s.progress.step,
	})
}

// rowLine returns a row's values in the given runs.
func rowLine(row string, runs []search.Results) line {
	l := line{Metric: timeMetric, Format: "%.2f", AtMost: search.MaxTimeRatio}
	if search.IsMemory(row) {
		l = line{Metric: residentMetric, Format: "%.0f", AtMost: search.MaxMemoryRatio}
	}
	l.Values = map[string][]float64{}
	for _, r := range runs {
		l.Values[kvorumName] = append(l.Values[kvorumName], r[row][0])
		l.Values[etcdName] = append(l.Values[etcdName], r[row][1])
	}
	return l
}

// rowLines returns a row at the large size, and its growth if the size adds more to Kvorum's value
// than to etcd's. Without that condition, a lower fixed cost would count as faster growth.
func rowLines(row string, small, large []search.Results) []line {
	before, after, growth := rowLine(row, small), rowLine(row, large), rowLine(row, large)
	growth.Metric, growth.Format = growthMetric, "%.1f"
	added := map[string]float64{}
	for name, values := range growth.Values {
		from, _ := before.median(name)
		to, _ := after.median(name)
		added[name] = to - from
		for i := range values {
			values[i] /= from
		}
	}
	own, _ := growth.median(kvorumName)
	if own < minGrowth || added[kvorumName] <= added[etcdName] {
		return []line{after}
	}
	return []line{after, growth}
}

// worstOf returns the worst finding of each metric, and the worst pair of each row that misses a
// target. They are sorted by metric, and then the worst first.
func worstOf(found []finding) (worst []finding) {
	for _, f := range slices.SortedStableFunc(slices.Values(found), func(a, b finding) int {
		return cmp.Or(cmp.Compare(b.Metric, a.Metric), cmp.Compare(b.excess(), a.excess()))
	}) {
		if !slices.ContainsFunc(worst, func(w finding) bool {
			return w.Metric == f.Metric && (w.row == f.row || f.excess() <= 1)
		}) {
			worst = append(worst, f)
		}
	}
	return worst
}

// suspectsOf returns the rows to repeat in each pair.
func suspectsOf(found []finding) map[string][]string {
	rows := map[string][]string{}
	for _, f := range worstOf(found) {
		rows[f.pair] = append(rows[f.pair], f.row)
	}
	// A row's worst pair may be noise, so its other misses are repeated too where that needs no
	// further members. The peak memory would need all operations.
	for _, f := range found {
		if rows[f.pair] != nil && f.excess() > 1 && !search.IsMemory(f.row) {
			rows[f.pair] = append(rows[f.pair], f.row)
		}
	}
	return rows
}

// firstPassLines describes the times of the first pass.
func firstPassLines(found []finding, pairs int) []line {
	var ratios []float64
	var missed float64
	for _, f := range found {
		if ratio, _ := f.ratio(); f.Metric == timeMetric {
			if ratios = append(ratios, ratio); f.excess() > 1 {
				missed++
			}
		}
	}
	if len(ratios) == 0 {
		return nil
	}
	title := fmt.Sprintf("search: %d rows in %d pairs, first pass", len(ratios), pairs)
	return []line{
		lineAlone(title, "time, % of etcd's, geometric mean", 0, 100*geomean(ratios)),
		lineAlone(title, "rows that miss the target, %", 0, 100*missed/float64(len(ratios))),
	}
}

func linesOf(found []finding) (lines []line) {
	for _, f := range found {
		lines = append(lines, f.line)
	}
	return lines
}

// measureReconnect restarts a member, and measures until all of its watchers are current again.
func measureReconnect(ctx context.Context, s *session) error {
	const row, maxMillis = "reconnect", 5000
	shape := search.NewShape("watchers+connections", search.Large, s.firstSeed)
	shape.OtherWrites = 50_000
	shape.BatchedWrites = (s.scale - 1) * shape.OtherWrites
	var runs []search.Results
	for n := range s.runs {
		s.progress.step("reconnect: run %d of %d", n+1, s.runs)
		r, err := s.runShape(ctx, shape, []string{row}, n)
		if err != nil {
			return err
		}
		runs = append(runs, r)
	}
	l := rowLine(row, runs)
	l.Condition = fmt.Sprintf("%d watchers on %d connections resume after %d writes and a restart",
		shape.Watchers, shape.Connections, s.scale*shape.OtherWrites)
	l.Format, l.AtMost, l.Absolute = "%.0f", maxMillis, true
	return s.record(l)
}
