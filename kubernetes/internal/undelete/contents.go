package undelete

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/types"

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

func newContents() *Contents {
	return &Contents{objects: map[stored.Ref]*stored.Object{}, unreadable: map[stored.Ref]error{}}
}

// Decode returns the objects of some captures.
func Decode(ctx context.Context, codec *stored.Codec, captures []*Capture) *Contents {
	all := newContents()
	byRevision := func(a, b *Capture) int { return cmp.Compare(a.Revision, b.Revision) }
	for _, c := range slices.SortedFunc(slices.Values(captures), byRevision) {
		values := map[stored.Ref][]byte{}
		for key, value := range c.Values {
			if ref, ok := codec.Layout.Parse(key); ok {
				values[ref] = value
			}
		}
		one := newContents()
		one.decode(ctx, codec, values)
		maps.Copy(all.unreadable, one.unreadable)
		all.roots = append(all.roots, c.Root)
		all.isEarlier = all.isEarlier || c.IsEarlier
		// A saved capture can hold objects that were unreadable then, and now prove to be
		// unrelated.
		for ref := range one.dependentsOf(c.Root) {
			// A later capture may show the same object half deleted, but has the newer successor.
			o, earlier := one.objects[ref], all.objects[ref]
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

func (c *Contents) decode(ctx context.Context, codec *stored.Codec, values map[stored.Ref][]byte) {
	for ref, value := range values {
		if stored.IsEphemeral(ref.Resource) {
			continue
		}
		o, err := codec.Decode(ctx, ref, value)
		switch {
		case err != nil:
			c.unreadable[ref] = err
		case !stored.IsTerminating(o): // otherwise, something else had already deleted it
			c.objects[ref] = o
		}
	}
}

// isCertain reports whether an object belongs to a capture, whatever its owners are.
func (c *Contents) isCertain(ref stored.Ref) bool {
	isIncluded := func(container stored.Ref) bool { return c.objects[container] != nil }
	return slices.Contains(c.roots, ref) || slices.ContainsFunc(ref.Containers(), isIncluded)
}

// dependentsOf returns root and all objects that Kubernetes deletes with it.
func (c *Contents) dependentsOf(root stored.Ref) map[stored.Ref]bool {
	byOwner := map[types.UID][]stored.Ref{}
	byContainer := map[stored.Ref][]stored.Ref{}
	for ref, o := range c.objects {
		for _, owner := range o.GetOwnerReferences() {
			byOwner[owner.UID] = append(byOwner[owner.UID], ref)
		}
		for _, container := range append(ref.Containers(), implicitOwners(o)...) {
			byContainer[container] = append(byContainer[container], ref)
		}
	}
	found := map[stored.Ref]bool{}
	for queue := []stored.Ref{root}; len(queue) > 0; queue = queue[1:] {
		ref := queue[0]
		if found[ref] {
			continue
		}
		found[ref] = true
		queue = append(queue, byContainer[ref]...)
		if o := c.objects[ref]; o != nil {
			queue = append(queue, byOwner[o.GetUID()]...)
		}
	}
	return found
}

// implicitOwners returns the objects whose controllers delete o with them, without a reference.
func implicitOwners(o *stored.Object) []stored.Ref {
	owner := o.Ref
	switch account := o.GetAnnotations()["kubernetes.io/service-account.name"]; {
	case o.Ref.Resource.String() == "endpoints":
		owner.Resource = services
	case o.Ref.Resource == stored.Secrets && account != "":
		owner.Resource.Resource, owner.Name = "serviceaccounts", account
	default:
		return nil
	}
	return []stored.Ref{owner}
}
