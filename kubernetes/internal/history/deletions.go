package history

import (
	"cmp"
	"context"

	"k8s.io/apimachinery/pkg/types"

	"github.com/kvorum/kvorum/kubernetes/internal/source"
	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

// Deletion is the deletion of an object that was not caused by another.
type Deletion struct {
	*Event
	// Dependents counts the objects that were deleted because of it, without the rebuilt ones.
	Dependents int
}

// Deletions returns the deletions of a query, oldest first. It ignores q.Keep.
func (r *Reader) Deletions(
	ctx context.Context, q Query,
) (_ []*Deletion, gaps source.Gaps, _ error) {
	q.Keep = func(e *Event) bool {
		endsContainer := e.Ref.IsContainer() && e.Type == Deleted
		return (e.BeginsDeletion() || endsContainer) && (e.Err != nil || !e.Object().IsRebuilt())
	}
	events, gaps, err := r.Events(ctx, q)
	if err != nil {
		return nil, nil, err
	}
	var deletions []*Deletion
	byUID := map[types.UID]*Deletion{}
	terminating := map[stored.Ref]*Deletion{} // the Namespaces and CRDs
	for _, e := range events {
		if !e.BeginsDeletion() {
			delete(terminating, e.Ref)
			continue
		}
		var cause *Deletion
		for _, container := range e.Ref.Containers() {
			cause = cmp.Or(cause, terminating[container])
		}
		if e.Err == nil {
			for _, owner := range e.Before.GetOwnerReferences() {
				cause = cmp.Or(cause, byUID[owner.UID])
			}
		}
		if cause == nil {
			cause = &Deletion{Event: e}
			deletions = append(deletions, cause)
		} else {
			cause.Dependents++
		}
		if e.Err == nil {
			byUID[e.Before.GetUID()] = cause
		}
		if e.Type == Terminating && e.Ref.IsContainer() {
			terminating[e.Ref] = cause
		}
	}
	return deletions, gaps, nil
}
