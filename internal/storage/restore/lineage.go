package restore

import (
	"math"
	"slices"

	"github.com/kvorum/kvorum/replica/archive"
)

// walkedSpan is a span with a catalog of only its history.
type walkedSpan struct {
	archive.Span
	catalog *archive.Catalog
	// reusedAfter is the revision at which the next span starts. After a restore that kept its
	// revision, the later ones stand for other states in that span.
	reusedAfter int64
}

// lineage returns the past of the archive's newest state, oldest first.
func lineage(c *archive.Catalog) (spans []walkedSpan) {
	for _, h := range c.Histories {
		own := &archive.Catalog{Histories: []*archive.History{h}}
		for _, s := range own.Spans() {
			// The newest state cannot descend from a span that starts after its revision. One
			// example is a restored copy that wrote while the cluster was down.
			for len(spans) > 0 && spans[len(spans)-1].From.Label > s.From.Label {
				spans = spans[:len(spans)-1]
			}
			if len(spans) > 0 {
				spans[len(spans)-1].reusedAfter = int64(s.From.Label)
			}
			spans = append(spans, walkedSpan{Span: s, catalog: own, reusedAfter: math.MaxInt64})
		}
	}
	return spans
}

// reaches reports whether the state at m is at or before a time or a revision.
func reaches(m archive.Mark, p archive.Point) bool {
	if p.Time.IsZero() {
		return m.Label <= p.Label
	}
	return !m.Time.After(p.Time)
}

// firstSpan returns the index of the newest span that contains p, or else of the next one.
func firstSpan(spans []walkedSpan, p archive.Point) int {
	for i, s := range slices.Backward(spans) {
		if !reaches(s.From, p) {
			continue
		}
		endsEarlier := s.To.Label < p.Label || s.To.Time.Before(p.Time)
		if endsEarlier && i+1 < len(spans) {
			return i + 1
		}
		return i
	}
	return 0
}
