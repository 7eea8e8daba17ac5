package undelete

import (
	"context"

	"k8s.io/apimachinery/pkg/types"

	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

// graph records which objects Kubernetes deletes with which. It holds none of their content, so it
// can cover a whole cluster.
type graph struct {
	codec *stored.Codec
	uids  map[stored.Ref]types.UID
	// byOwner has the dependents by the UID in their references, and byName has those without one.
	byOwner    map[types.UID][]stored.Ref
	byName     map[stored.Ref][]stored.Ref
	unreadable map[stored.Ref]error
}

func newGraph(codec *stored.Codec) *graph {
	return &graph{
		codec:      codec,
		uids:       map[stored.Ref]types.UID{},
		byOwner:    map[types.UID][]stored.Ref{},
		byName:     map[stored.Ref][]stored.Ref{},
		unreadable: map[stored.Ref]error{},
	}
}

// add returns the decoded object, or nil if it cannot be restored.
func (g *graph) add(ctx context.Context, ref stored.Ref, value []byte) *stored.Object {

	o, err := g.codec.Decode(ctx, ref, value)
	if err != nil {
		g.unreadable[ref] = err
		return nil
	}
	if stored.IsTerminating(o) {
		return nil // something else had already deleted it
	}
	g.uids[ref] = o.GetUID()
	for _, owner := range o.GetOwnerReferences() {
		g.byOwner[owner.UID] = append(g.byOwner[owner.UID], ref)
	}
	for _, name := range append(ref.Containers(), implicitOwners(o)...) {
		g.byName[name] = append(g.byName[name], ref)
	}
	return o
}

// dependentsOf returns root and all objects that Kubernetes deletes with it.
func (g *graph) dependentsOf(root stored.Ref) map[stored.Ref]bool {
	found := map[stored.Ref]bool{}
	for queue := []stored.Ref{root}; len(queue) > 0; queue = queue[1:] {
		if ref := queue[0]; !found[ref] {
			found[ref] = true
			queue = append(queue, g.byName[ref]...)
			queue = append(queue, g.byOwner[g.uids[ref]]...)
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
