package undelete

import (
	"cmp"
	"context"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

// Contents are decoded objects of the past.
type Contents struct {
	objects map[stored.Ref]*stored.Object
	// unreadable has the objects that cannot be decoded, whose owners are therefore unknown.
	unreadable map[stored.Ref]error
}

func newContents() *Contents {
	return &Contents{objects: map[stored.Ref]*stored.Object{}, unreadable: map[stored.Ref]error{}}
}

// Decode returns the objects of some captures. If several have an object, the earliest counts,
// because the later ones may show it half deleted.
func Decode(ctx context.Context, codec *stored.Codec, captures []*Capture) *Contents {
	values := map[stored.Ref][]byte{}
	latestFirst := func(a, b *Capture) int { return cmp.Compare(b.Revision, a.Revision) }
	for _, c := range slices.SortedFunc(slices.Values(captures), latestFirst) {
		for key, value := range c.Values {
			if ref, ok := codec.Layout.Parse(key); ok {
				values[ref] = value
			}
		}
	}
	all := newContents()
	all.decode(ctx, codec, values)
	// A saved capture can hold objects that were unreadable then, and now prove to be unrelated.
	selected := newContents()
	selected.unreadable = all.unreadable
	for _, c := range captures {
		for ref := range all.dependentsOf(c.Root) {
			if o := all.objects[ref]; o != nil {
				selected.objects[ref] = o
			}
		}
	}
	return selected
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

// dependentsOf returns root and all objects that Kubernetes deletes with it.
func (c *Contents) dependentsOf(root stored.Ref) map[stored.Ref]bool {
	byOwner := map[types.UID][]stored.Ref{}
	byContainer := map[stored.Ref][]stored.Ref{}
	for ref, o := range c.objects {
		for _, owner := range o.GetOwnerReferences() {
			byOwner[owner.UID] = append(byOwner[owner.UID], ref)
		}
		for _, container := range ref.Containers() {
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
