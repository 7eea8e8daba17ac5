package undelete

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

// Contents are decoded objects of the past.
type Contents struct {
	objects map[stored.Ref]*stored.Object
	// unreadable has the objects that cannot be decoded, whose owners are therefore unknown.
	unreadable map[stored.Ref]error
	roots      []stored.Ref
	// isEarlier is set if that of a capture is.
	isEarlier bool
}

// Decode returns the objects of some captures.
func Decode(ctx context.Context, codec *stored.Codec, captures []*Capture) *Contents {
	all := &Contents{objects: map[stored.Ref]*stored.Object{}, unreadable: map[stored.Ref]error{}}
	byRevision := func(a, b *Capture) int { return cmp.Compare(a.Revision, b.Revision) }
	for _, c := range slices.SortedFunc(slices.Values(captures), byRevision) {
		g, objects := newGraph(codec), map[stored.Ref]*stored.Object{}
		for key, value := range c.Values {
			if ref, ok := codec.Layout.Parse(key); ok {
				objects[ref] = g.add(ctx, ref, value)
			}
		}
		maps.Copy(all.unreadable, g.unreadable)
		all.roots = append(all.roots, c.Root)
		all.isEarlier = all.isEarlier || c.IsEarlier
		// A saved capture can hold objects that were unreadable then, and now prove to be
		// unrelated.
		for ref := range g.dependentsOf(c.Root) {
			// A later capture may show the same object half deleted, but has the newer successor.
			o, earlier := objects[ref], all.objects[ref]
			if o != nil && (earlier == nil || earlier.GetUID() != o.GetUID()) {
				all.objects[ref] = o
			}
		}
	}
	maps.DeleteFunc(all.unreadable, func(ref stored.Ref, _ error) bool {
		return all.objects[ref] != nil
	})
	return all
}

// isCertain reports whether an object belongs to a capture, whatever its owners are.
func (c *Contents) isCertain(ref stored.Ref) bool {
	isIncluded := func(container stored.Ref) bool { return c.objects[container] != nil }
	return slices.Contains(c.roots, ref) || slices.ContainsFunc(ref.Containers(), isIncluded)
}
