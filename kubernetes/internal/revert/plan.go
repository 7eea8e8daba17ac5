package revert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/kvorum/kvorum/kubernetes/internal/api"
	"github.com/kvorum/kvorum/kubernetes/internal/fields"
	"github.com/kvorum/kvorum/kubernetes/internal/history"
	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

// Manager is the field manager of a revert.
const Manager = "kubectl-kvorum-revert"

var errNewerFields = errors.New("it has fields that are newer than this plugin: upgrade the plugin")

// Action is what happens to an object.
type Action string

// The actions, in the order in which a plan lists them.
const (
	Update Action = "update"
	// Delete removes an object that the changes have created.
	Delete Action = "delete"
	// Unchanged means that the changes have already been taken back.
	Unchanged Action = "unchanged"
	Skipped   Action = "skipped"
)

// Item is an object of a plan.
type Item struct {
	Ref    stored.Ref
	Action Action
	// Err describes what is not taken back. An update can have one, and still change other fields.
	Err error
	// Live is the current object, and Desired is the result of an update.
	Live, Desired *unstructured.Unstructured
	// IsWritten is set once the object has been updated or deleted.
	IsWritten bool

	// before and after enclose the changes. before is nil if they have created the object.
	before, after *stored.Object
}

// NewPlan returns what takes some changes back, in the order of the writes. With untilNow, it takes
// back all that has followed them too.
func NewPlan(
	ctx context.Context, client *api.Client, events []*history.Event, untilNow bool,
) ([]*Item, error) {
	var items []*Item
	byRef := map[stored.Ref]*Item{}
	for _, e := range events {
		item := byRef[e.Ref]
		if item == nil {
			item = &Item{Ref: e.Ref, before: e.Before}
			byRef[e.Ref] = item
			items = append(items, item)
		}
		item.after = e.After
		if e.Err != nil {
			item.Action, item.Err = Skipped, e.Err
		}
	}
	return items, api.Each(ctx, items, func(ctx context.Context, item *Item) (err error) {
		if item.Action == Skipped {
			return nil
		}
		version := ""
		if known := cmp.Or(item.after, item.before); known != nil {
			version = known.Version()
		}
		item.Live, err = client.Get(ctx, item.Ref, version)
		if untilNow && item.Live != nil {
			item.after = &stored.Object{Ref: item.Ref, Unstructured: *item.Live}
		}
		if untilNow && item.before != nil && item.before.Unknown != "" {
			// The live object has these fields, and they would be removed.
			item.Action, item.Err = Skipped, errNewerFields
			return err
		}
		item.Action, item.Err = item.decide()
		return err
	})
}

func (item *Item) decide() (Action, error) {
	isGone := item.Live == nil || stored.IsTerminating(item.Live)
	switch {
	case item.before == nil && isGone:
		return Unchanged, nil
	case isGone:
		return Skipped, fmt.Errorf("it has been deleted: run \"kubectl kvorum undelete %v\"",
			item.Ref)
	case item.before != nil && stored.IsTerminating(item.before):
		return Skipped, errors.New("it was being deleted at that moment")
	case item.after == nil || (item.before == nil && item.after.GetUID() != item.Live.GetUID()):
		return Skipped, errors.New("another object has taken its name")
	case item.before == nil && item.mayHoldData():
		return Skipped, fmt.Errorf("it is new, but its deletion could destroy data: if you are "+
			"sure, run \"kubectl delete %v\"", item.Ref)
	case item.before == nil:
		return Delete, nil
	case item.before.Version() != item.after.Version():
		return Skipped, fmt.Errorf("its stored version has changed from %s to %s: apply the "+
			"output of \"kubectl kvorum get\" instead", item.before.Version(), item.after.Version())
	}
	item.Desired = item.Live.DeepCopy()
	err := item.undo(item.Desired)
	if len(fields.Changed(item.Live.Object, item.Desired.Object)) > 0 ||
		stored.HasManager(item.Live, Manager) {
		return Update, err
	}
	if err != nil {
		return Skipped, err
	}
	return Unchanged, nil
}

// mayHoldData includes all custom resources, whose operators may delete volumes or cloud resources.
func (item *Item) mayHoldData() bool {
	policy := fields.Path{"spec", "persistentVolumeClaimRetentionPolicy", "whenDeleted"}
	resource := item.Ref.Resource
	return item.Ref.IsContainer() || resource == stored.Claims || resource == stored.Volumes ||
		resource == stored.Secrets ||
		stored.IsCustom(resource) || fields.Lookup(item.Live.Object, policy) == "Delete"
}

// undo takes the changes back in o. The error names those that it must leave.
func (item *Item) undo(o *unstructured.Unstructured) error {
	conflicts := fields.Undo(o.Object, applied(&item.before.Unstructured),
		applied(&item.after.Unstructured))
	switch {
	case len(conflicts) > 0:
		return fmt.Errorf("not taken back, because it has been changed again since: %s",
			fields.Summary(conflicts))
	case item.before.Unknown != item.after.Unknown:
		return errNewerFields
	}
	return nil
}

// Apply writes the items, and records their failures. It deletes last, so that nothing refers to a
// deleted object for longer than necessary.
func Apply(ctx context.Context, client *api.Client, items []*Item) {
	for _, item := range items {
		if item.Action == Update {
			item.Err = item.update(ctx, client)
		}
	}
	for _, item := range slices.Backward(items) {
		if item.Action == Delete {
			item.Err = client.Delete(ctx, item.Ref, item.Live)
			item.IsWritten = item.Err == nil
		}
	}
}

func (item *Item) update(ctx context.Context, client *api.Client) error {
	var left error
	live, err := client.Modify(ctx, item.Ref, item.Live, Manager,
		func(o *unstructured.Unstructured) {
			left = item.undo(o)
			stored.Mark(o, Manager)
		})
	if apierrors.IsInvalid(err) {
		return fmt.Errorf("%w; an immutable field changes only if you replace the object, whose "+
			"earlier version \"kubectl kvorum get\" prints", err)
	}
	if err != nil {
		return err
	}
	item.IsWritten = true
	// Otherwise, the next server-side apply of these fields would fail with a conflict.
	item.Live, err = client.Modify(ctx, item.Ref, live, Manager,
		func(o *unstructured.Unstructured) {
			stored.RestoreManagers(o, item.before.GetManagedFields(), Manager)
		})
	return cmp.Or(err, left)
}

// Verify checks that the objects are still as the revert has left them, and records those that are
// not. The usual cause is a tool that keeps applying the change.
func Verify(ctx context.Context, client *api.Client, items []*Item) error {
	return api.Each(ctx, items, func(ctx context.Context, item *Item) error {
		if item.Err != nil || item.Action == Unchanged {
			return nil
		}
		live, err := client.Get(ctx, item.Ref, item.after.Version())
		if err != nil {
			return err
		}
		later := &Item{Ref: item.Ref, Live: live, before: item.before, after: item.after}
		if action, _ := later.decide(); action != Unchanged {
			item.Err = errors.New("it has been changed again, or a webhook has altered the " +
				"revert: correct the source of the tool that manages it, such as Argo CD or Flux")
		}
		return nil
	})
}
