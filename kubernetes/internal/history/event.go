package history

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/kvorum/kvorum/kubernetes/internal/fields"
	"github.com/kvorum/kvorum/kubernetes/internal/source"
	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

// Type is the kind of an event.
type Type string

// The types of events.
const (
	Created Type = "created"
	Updated Type = "updated"
	// StatusUpdated changed only the status or the bookkeeping of the API server.
	StatusUpdated Type = "status"
	// Terminating began the deletion of an object that has finalizers or a grace period.
	Terminating Type = "terminating"
	Deleted     Type = "deleted"
)

// Event is a change of an object.
type Event struct {
	Ref      stored.Ref
	Revision int64
	Type     Type
	// Time is zero if it is unknown.
	Time time.Time
	// Manager is the field manager that made the change, or empty if that is unknown. Kubernetes
	// records none for a deletion, or for an update that only removes fields.
	Manager string
	// Fields has the changed paths of an update.
	Fields []fields.Path
	// Before is nil for a creation, and After for a deletion. Both are nil if Err is set.
	Before, After *stored.Object
	// Err is the reason why the object cannot be decoded.
	Err error
}

func newEvent(ctx context.Context, codec *stored.Codec, ref stored.Ref, c source.Change) *Event {
	e := &Event{Ref: ref, Revision: c.Revision, Time: c.Time, Type: Updated}
	if c.Previous == nil {
		e.Type = Created
	} else {
		e.Before, e.Err = codec.Decode(ctx, ref, c.Previous)
	}
	if c.Value == nil {
		e.Type = Deleted
	} else if e.Err == nil {
		e.After, e.Err = codec.Decode(ctx, ref, c.Value)
	}
	switch {
	case e.Err != nil:
		e.Before, e.After = nil, nil
	case e.Type == Deleted:
	case e.Type == Created:
		e.setAuthor()
		e.setTime(e.After.GetCreationTimestamp().Time)
	case stored.IsTerminating(e.After) && !stored.IsTerminating(e.Before):
		e.Type = Terminating
		grace := ptr.Deref(e.After.GetDeletionGracePeriodSeconds(), 0)
		e.setTime(e.After.GetDeletionTimestamp().Add(-time.Duration(grace) * time.Second))
	default:
		e.Fields = fields.Changed(fields.Intent(e.Before.Object), fields.Intent(e.After.Object))
		author := e.setAuthor()
		// A status update can also store defaults.
		if author.Subresource == "status" || (len(e.Fields) == 0 && !e.HasUnknownFields()) {
			e.Type = StatusUpdated
		}
	}
	return e
}

// HasUnknownFields reports whether an update changed fields of a later release of Kubernetes.
func (e *Event) HasUnknownFields() bool {
	return e.Before != nil && e.After != nil && e.Before.Unknown != e.After.Unknown
}

// BeginsDeletion reports whether the event is the first step in the deletion of an object.
func (e *Event) BeginsDeletion() bool {
	isImmediate := e.Type == Deleted && (e.Err != nil || !stored.IsTerminating(e.Before))
	return isImmediate || e.Type == Terminating
}

// Object returns the latest version that the event has, or nil if it cannot be decoded.
func (e *Event) Object() *stored.Object { return cmp.Or(e.After, e.Before) }

// setTime supplies the time from the object, for a store that records none.
func (e *Event) setTime(at time.Time) {
	if e.Time.IsZero() {
		e.Time = at
	}
}

// setAuthor finds the entry of managedFields that the change has added or stamped.
func (e *Event) setAuthor() (author metav1.ManagedFieldsEntry) {
	var earlier []metav1.ManagedFieldsEntry
	if e.Before != nil {
		earlier = e.Before.GetManagedFields()
	}
	entries := e.After.GetManagedFields()
	candidates := slices.DeleteFunc(slices.Clone(entries), func(m metav1.ManagedFieldsEntry) bool {
		return slices.ContainsFunc(earlier, func(old metav1.ManagedFieldsEntry) bool {
			return stored.IsSameManager(old, m) && old.Time.Equal(m.Time)
		})
	})
	if len(candidates) == 0 {
		// The stamps are in seconds, so a manager's second change within one leaves no trace. It
		// owns the fields that it has set, though.
		candidates = slices.DeleteFunc(entries, func(m metav1.ManagedFieldsEntry) bool {
			return !slices.ContainsFunc(e.Fields, func(p fields.Path) bool {
				return e.wasSetBy(m, p)
			})
		})
	}
	if len(candidates) == 0 {
		return author
	}
	// The plugin's own entries need no comparison of clocks: each exists only during its write.
	if i := slices.IndexFunc(candidates, isPlugin); i >= 0 {
		candidates = candidates[i : i+1]
	}
	author = slices.MaxFunc(candidates, func(a, b metav1.ManagedFieldsEntry) int {
		return ptr.Deref(a.Time, metav1.Time{}).Compare(ptr.Deref(b.Time, metav1.Time{}).Time)
	})
	e.Manager = author.Manager
	e.setTime(ptr.Deref(author.Time, metav1.Time{}).Time)
	return author
}

func isPlugin(m metav1.ManagedFieldsEntry) bool { return IsPlugin(m.Manager) }

// IsPlugin reports whether a field manager is one of this plugin's.
func IsPlugin(manager string) bool { return strings.HasPrefix(manager, "kubectl-kvorum") }

// wasSetBy reports whether a changed path has a value that belongs to a manager.
func (e *Event) wasSetBy(m metav1.ManagedFieldsEntry, path fields.Path) bool {
	return fields.Lookup(e.After.Object, path) != nil && stored.Manages(m, path)
}
