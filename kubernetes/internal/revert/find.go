package revert

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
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

// maxReplacement is the longest time from the deletion of an object to a creation that replaces it.
const maxReplacement = 2 * time.Minute

// controlPlane has the field managers of Kubernetes itself.
var controlPlane = []string{
	"kube-controller-manager", "kube-scheduler", "kube-apiserver", "kubelet",
}

// tools has the prefixes of the field managers that apply manifests.
var tools = []string{"kubectl", "helm", "argocd", "kustomize-controller", "kapp", "Terraform"}

// LastApply returns the changes of the most recent apply to the selected objects, within a day. If
// isOrdered is set, the apply has written them in the order of the selection, as it does with a
// file.
func LastApply(
	ctx context.Context, r *history.Reader, s history.Selection, isOrdered bool,
) (events []*history.Event, warnings []string, err error) {
	var deletions []*history.Event
	keep := func(e *history.Event) bool {
		if !isUsers(e, s) || history.IsPlugin(e.Manager) {
			return false
		}
		// Kubernetes records no author of a deletion, which may be that of an earlier revert.
		if e.BeginsDeletion() {
			deletions = append(deletions, e)
		}
		return e.Type == history.Created || e.Type == history.Updated
	}
	events, allGaps, err := r.Search(ctx, history.Query{Selection: s, Keep: keep},
		history.Ago(time.Hour), history.Ago(24*time.Hour))
	if len(events) == 0 {
		return nil, append(allGaps.After(0), mention(deletions)...), err
	}
	events = withoutReactions(events)
	// Kubernetes has no record of an apply. It is a run of writes by one manager, in quick
	// succession, and with one write for each object.
	first, last := len(events)-1, events[len(events)-1]
	seen, manager := map[stored.Ref]bool{last.Ref: true}, last.Manager
	for ; first > 0; first-- {
		e, next := events[first-1], events[first]
		manager = cmp.Or(manager, e.Manager)
		isOutOfOrder := isOrdered && s.Index(e.Ref) > s.Index(next.Ref)
		isOtherManager := e.Manager != "" && e.Manager != manager
		if seen[e.Ref] || isOtherManager || isOutOfOrder || !follows(next, e) {
			break
		}
		seen[e.Ref] = true
	}
	warnings = allGaps.After(events[first].Revision)
	if first == 0 {
		warnings = allGaps.After(0) // the apply may have begun in a gap
	}
	events, later := withDeletions(events[first:], deletions)
	return events, append(warnings, mention(later)...), err
}

// withDeletions adds the deletions that belong to an apply. It also returns those that follow it.
func withDeletions(apply, deletions []*history.Event) (all, later []*history.Event) {
	written := map[stored.Ref]*history.Event{}
	for _, e := range apply {
		written[e.Ref] = e
	}
	all = slices.Clone(apply)
	first, last := apply[0], apply[len(apply)-1]
	for _, d := range slices.Backward(deletions) {
		// etcd has no time of a deletion, but also only a few minutes of history.
		switch e := written[d.Ref]; {
		case e != nil && e.Type == history.Created && d.Revision < e.Revision:
			// "kubectl replace --force" deletes an object first, which must not count as new.
			if d.Time.IsZero() || e.Time.Sub(d.Time) < maxReplacement {
				all, written[d.Ref] = append(all, d), d
			}
		case e != nil, d.Revision < first.Revision:
		case d.Time.IsZero() || follows(d, last):
			// An apply prunes last. The plan names those objects.
			all, written[d.Ref] = append(all, d), d
		default:
			later = append(later, d)
		}
	}
	slices.SortFunc(all, func(a, b *history.Event) int {
		return cmp.Compare(a.Revision, b.Revision)
	})
	return all, later
}

func mention(deletions []*history.Event) []string {
	if len(deletions) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("objects such as %v have been deleted, which only \"kubectl "+
		"kvorum undelete\" takes back", deletions[0].Ref)}
}

// follows reports whether an event is known to have come soon after another.
func follows(e, earlier *history.Event) bool {
	return !e.Time.IsZero() && !earlier.Time.IsZero() && e.Time.Sub(earlier.Time) <= maxPause
}

// withoutReactions removes the writes of operators if all those since the last write of a known
// tool look like reactions to it. Otherwise, the last change is that of a tool that is not known.
func withoutReactions(events []*history.Event) []*history.Event {
	byTools := slices.DeleteFunc(slices.Clone(events), func(e *history.Event) bool {
		isTool := func(prefix string) bool { return strings.HasPrefix(e.Manager, prefix) }
		return e.Manager != "" && !slices.ContainsFunc(tools, isTool)
	})
	if len(byTools) == 0 {
		return events
	}
	last := byTools[len(byTools)-1]
	for _, e := range events {
		isContent := e.Type == history.Created ||
			slices.ContainsFunc(e.Fields, func(p fields.Path) bool { return p[0] != "metadata" })
		if e.Revision > last.Revision && isContent && !follows(e, last) {
			return events
		}
	}
	return byTools
}

// CheckMoment rejects a revision at which a selected namespace did not exist. A revert to it would
// delete all objects, and the cause is more likely a wrong time zone or unit.
func CheckMoment(
	ctx context.Context, r *history.Reader, s history.Selection, revision int64,
) error {
	checked := map[string]bool{"": true}
	for _, pattern := range s {
		if checked[pattern.Namespace] {
			continue
		}
		checked[pattern.Namespace] = true
		o, err := r.Object(ctx, revision, stored.NamespaceRef(pattern.Namespace))
		if err != nil {
			return err
		}
		if o == nil || stored.IsTerminating(o) {
			return fmt.Errorf("the namespace %s did not exist then, or was being deleted: check "+
				"its name, and choose a moment with \"kubectl kvorum history\"", pattern.Namespace)
		}
	}
	return nil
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
	events, allGaps, err := r.Events(ctx, history.Query{
		Selection: s, Since: moment.Moment{Revision: revision + 1}, Keep: keep,
	})
	events = slices.DeleteFunc(events, func(e *history.Event) bool { return derived[e.Ref] })
	return events, allGaps.After(0), err
}

// AsOf returns an event for each selected object, which has only its state at a revision. It stands
// for the changes that a snapshot cannot have.
func AsOf(
	ctx context.Context, r *history.Reader, s history.Selection, revision int64,
) (events []*history.Event, _ error) {
	values, err := r.Values(ctx, revision, s)
	for _, ref := range slices.SortedFunc(maps.Keys(values), stored.Ref.Compare) {
		e := &history.Event{Ref: ref}
		e.Before, e.Err = r.Codec.Decode(ctx, ref, values[ref])
		if !isDerived(e, s) {
			events = append(events, e)
		}
	}
	for _, ref := range s {
		if ref.Name != "" && values[ref] == nil {
			events = append(events, &history.Event{Ref: ref})
		}
	}
	return events, err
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
