package history

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/ops/moment"
	"github.com/kvorum/kvorum/kubernetes/internal/source"
	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

// Reader reads the past of one Kubernetes cluster.
type Reader struct {
	Source source.Source
	Codec  *stored.Codec
}

// Selection is a list of patterns, in which an empty field matches everything. A pattern with a
// namespace and without a resource also matches that Namespace.
type Selection []stored.Ref

// Index returns the position of the first pattern that matches an object, or -1.
func (s Selection) Index(r stored.Ref) int {
	return slices.IndexFunc(s, func(p stored.Ref) bool {
		if p.Resource.Empty() && r == stored.NamespaceRef(p.Namespace) {
			return true
		}
		return cmp.Or(p.Resource, r.Resource) == r.Resource && cmp.Or(p.Name, r.Name) == r.Name &&
			cmp.Or(p.Namespace, r.Namespace) == r.Namespace
	})
}

// ranges returns disjoint ranges that contain the selected keys. Leases and events are most of a
// cluster's writes, so they are not even transferred unless a pattern names them or withNoise is
// set.
func (s Selection) ranges(layout stored.Layout, withNoise bool) (ranges []source.Range) {
	for _, p := range s {
		switch {
		case p.Resource.Empty():
			ranges = append(ranges, everything(layout, withNoise)...)
		case p.Name == "":
			ranges = append(ranges, source.Prefix(layout.Key(p)))
		default:
			ranges = append(ranges, source.Key(layout.Key(p)))
		}
	}
	slices.SortFunc(ranges, func(a, b source.Range) int { return cmp.Compare(a.Start, b.Start) })
	var merged []source.Range
	for _, r := range ranges {
		last := len(merged) - 1
		if last >= 0 && r.Start < merged[last].End {
			merged[last].End = max(merged[last].End, r.End)
		} else {
			merged = append(merged, r)
		}
	}
	return merged
}

func everything(layout stored.Layout, withNoise bool) (ranges []source.Range) {
	rest := source.Prefix(string(layout))
	if !withNoise {
		for _, prefix := range layout.NoisyPrefixes() {
			ranges = append(ranges, source.Range{Start: rest.Start, End: prefix})
			rest.Start = source.Prefix(prefix).End
		}
	}
	return append(ranges, rest)
}

// Values returns the stored values of the selected objects at a revision.
func (r *Reader) Values(
	ctx context.Context, revision int64, s Selection,
) (map[stored.Ref][]byte, error) {
	var want func(stored.Ref) bool
	if slices.ContainsFunc(s, func(p stored.Ref) bool { return p.Resource.Empty() }) {
		want = func(ref stored.Ref) bool { return s.Index(ref) >= 0 }
	}
	values := map[stored.Ref][]byte{}
	err := r.read(ctx, revision, s.ranges(r.Codec.Layout, false), want,
		func(ref stored.Ref, value []byte) { values[ref] = value })
	return values, err
}

// Each calls visit with the stored values, at a revision, of all objects that want accepts.
func (r *Reader) Each(
	ctx context.Context, revision int64, want func(stored.Ref) bool, visit func(stored.Ref, []byte),
) error {
	return r.read(ctx, revision, everything(r.Codec.Layout, false), want, visit)
}

func (r *Reader) read(
	ctx context.Context, revision int64, ranges []source.Range, want func(stored.Ref) bool,
	visit func(stored.Ref, []byte),
) error {
	var wantKey func(string) bool
	if want != nil {
		wantKey = func(key string) bool {
			ref, ok := r.Codec.Layout.Parse(key)
			return ok && want(ref)
		}
	}
	return r.Source.Read(ctx, revision, ranges, wantKey, func(key string, value []byte) {
		if ref, ok := r.Codec.Layout.Parse(key); ok {
			visit(ref, value)
		}
	})
}

// Object returns an object at a revision, or nil if it did not exist.
func (r *Reader) Object(
	ctx context.Context, revision int64, ref stored.Ref,
) (*stored.Object, error) {
	values, err := r.Values(ctx, revision, Selection{ref})
	if err != nil || values[ref] == nil {
		return nil, err
	}
	o, err := r.Codec.Decode(ctx, ref, values[ref])
	if err != nil {
		return nil, fmt.Errorf("cannot read %v, because %w", ref, err)
	}
	return o, nil
}

// Query selects events.
type Query struct {
	Selection Selection
	Since     moment.Moment
	// Until is the last revision, or 0 for the latest one.
	Until int64
	// WithNoise includes leases and events in a pattern without a resource.
	WithNoise bool
	// Keep selects the events to return. It may clear what it does not need, to save memory.
	Keep func(*Event) bool
}

// Events returns the selected events, oldest first, and the parts of the period that are missing.
func (r *Reader) Events(
	ctx context.Context, q Query,
) (events []*Event, gaps source.Gaps, err error) {
	until, err := r.Source.Revision(ctx, moment.Moment{Revision: q.Until})
	if err != nil {
		return nil, nil, err
	}
	ranges := q.Selection.ranges(r.Codec.Layout, q.WithNoise)
	gaps, err = r.Source.Changes(ctx, ranges, q.Since, until, func(c source.Change) {
		ref, ok := r.Codec.Layout.Parse(c.Key)
		if !ok || q.Selection.Index(ref) < 0 {
			return
		}
		if e := newEvent(ctx, r.Codec, ref, c); q.Keep(e) {
			events = append(events, e)
		}
	})
	slices.SortStableFunc(events, func(a, b *Event) int {
		return cmp.Compare(a.Revision, b.Revision)
	})
	return events, gaps, err
}

// Search runs a query for each of the given periods, until it returns an event. Reading an archive
// takes time in proportion to the period, and most accidents are recent.
func (r *Reader) Search(
	ctx context.Context, q Query, periods ...moment.Moment,
) (events []*Event, gaps source.Gaps, err error) {
	for _, q.Since = range periods {
		events, gaps, err = r.Events(ctx, q)
		if err != nil || len(events) > 0 {
			break
		}
	}
	return events, gaps, err
}

// Beginning is the start of all history.
var Beginning = moment.Moment{Revision: 1}

// Ago returns the moment that lies a duration before now.
func Ago(d time.Duration) moment.Moment {
	return moment.Moment{Time: time.Now().Add(-d), IsRelative: true}
}
