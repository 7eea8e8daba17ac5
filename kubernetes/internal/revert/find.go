package revert

import (
	"cmp"
	"context"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/kvorum/kvorum/internal/ops/moment"
	"github.com/kvorum/kvorum/kubernetes/internal/fields"
	"github.com/kvorum/kvorum/kubernetes/internal/history"
	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

// maxPause is the longest time between two writes of one apply.
const maxPause = 10 * time.Second

// LastApply returns the changes of the most recent apply to the selected objects. If isOrdered is
// set, the apply has written them in the order of the selection, as it does with a file.
func LastApply(
	ctx context.Context, r *history.Reader, s history.Selection, isOrdered bool,
) (events []*history.Event, gaps []string, err error) {
	keep := func(e *history.Event) bool {
		// Kubernetes records no author of a deletion, which may be that of an earlier revert.
		isWrite := e.Type == history.Created || e.Type == history.Updated
		return isWrite && isUsers(e, s) && !history.IsPlugin(e.Manager)
	}
	events, gaps, err = r.Search(ctx, history.Query{Selection: s, Keep: keep},
		history.Ago(time.Hour), history.Ago(24*time.Hour), history.Beginning)
	if len(events) == 0 {
		return nil, gaps, err
	}
	// Kubernetes has no record of an apply. It is a run of writes by one manager, in quick
	// succession, and with one write for each object.
	first := len(events) - 1
	seen, manager := map[stored.Ref]bool{events[first].Ref: true}, events[first].Manager
	for ; first > 0; first-- {
		e, next := events[first-1], events[first]
		manager = cmp.Or(manager, e.Manager)
		isLate := !e.Time.IsZero() && !next.Time.IsZero() && next.Time.Sub(e.Time) > maxPause
		isOutOfOrder := isOrdered && s.Index(e.Ref) > s.Index(next.Ref)
		if seen[e.Ref] || cmp.Or(e.Manager, manager) != manager || isLate || isOutOfOrder {
			break
		}
		seen[e.Ref] = true
	}
	if first > 0 {
		gaps = nil // the history reaches back beyond the apply
	}
	return events[first:], gaps, err
}

// Since returns the changes of the selected objects after a revision.
func Since(
	ctx context.Context, r *history.Reader, s history.Selection, revision int64,
) (events []*history.Event, gaps []string, err error) {
	// An object can be an orphan at first, as during an undelete.
	derived := map[stored.Ref]bool{}
	keep := func(e *history.Event) bool {
		derived[e.Ref] = derived[e.Ref] || isDerived(e, s)
		return isUsers(e, s)
	}
	events, gaps, err = r.Events(ctx, history.Query{
		Selection: s, Since: moment.Moment{Revision: revision + 1}, Keep: keep,
	})
	return slices.DeleteFunc(events, func(e *history.Event) bool { return derived[e.Ref] }), gaps, err
}

// isDerived reports whether a controller owns an object that the user has not named.
func isDerived(e *history.Event, s history.Selection) bool {
	if e.Err != nil || s[s.Index(e.Ref)].Name != "" {
		return false
	}
	return e.Object().IsRebuilt() || metav1.GetControllerOf(e.Object()) != nil
}

// isUsers reports whether a change may be a user's, and not a controller's reaction to one.
func isUsers(e *history.Event, s history.Selection) bool {
	if e.Err != nil {
		return true // it cannot be ruled out, so the plan must name it
	}
	controlPlane := []string{"kube-controller-manager", "kube-scheduler", "kube-apiserver", "kubelet"}
	if e.Type == history.StatusUpdated || slices.Contains(controlPlane, e.Manager) ||
		isDerived(e, s) {
		return false
	}
	switch e.Type {
	case history.Created:
		// Kubernetes' own service account has no manager.
		return s[s.Index(e.Ref)].Name != "" || e.Manager != ""
	case history.Updated:
		changed := fields.Changed(applied(&e.Before.Unstructured), applied(&e.After.Unstructured))
		return len(changed) > 0 || e.HasUnknownFields()
	}
	return true
}

// applied returns the fields that a revert may change. The others belong to controllers.
func applied(o *unstructured.Unstructured) map[string]any {
	out := fields.Intent(o.Object)
	unstructured.RemoveNestedField(out, "metadata", "finalizers")
	unstructured.RemoveNestedField(out, "metadata", "ownerReferences")
	fields.RemoveAnnotations(out, "deployment.kubernetes.io/revision")
	return out
}
