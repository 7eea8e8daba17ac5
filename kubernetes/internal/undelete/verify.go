package undelete

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/kubernetes/internal/api"
	"github.com/kvorum/kvorum/kubernetes/internal/fields"
)

// Verify gives the controllers a period to react, and then checks that the restored objects still
// exist as they were created. The results are in the plan's items.
func (a *Applier) Verify(ctx context.Context, period time.Duration) error {
	if !wait.For(ctx, period) {
		return context.Cause(ctx)
	}
	restored := slices.DeleteFunc(slices.Clone(a.Plan.Items),
		func(item *Item) bool { return !item.isComplete })
	deadline := time.Now().Add(a.Timeout)
	return api.Each(ctx, restored, func(ctx context.Context, item *Item) error {
		for {
			live, err := a.Client.Get(ctx, item.Ref, item.live.GroupVersionKind().Version)
			if err != nil {
				return err
			}
			if !isSameAndIntact(live, item.live.GetUID()) {
				item.recordDisappearance()
				return nil
			}
			item.live = live
			// The volume controller retries a claim only every 15 seconds.
			if item.volume.Name == "" || textOf(live.Object, "status", "phase") == "Bound" {
				break
			}
			if time.Now().After(deadline) {
				item.Err = fmt.Errorf("it exists, but is not bound to its volume %s",
					item.volume.Name)
				return nil
			}
			wait.For(ctx, retryInterval)
		}
		if paths := a.Plan.differences(item); len(paths) > 0 {
			item.note("a webhook or a controller has changed %s", fields.Summary(paths))
		}
		return nil
	})
}

// expires reports whether Kubernetes deletes the object some time after it has finished.
func (item *Item) expires() bool {
	ttl := fields.Lookup(item.desired.Object, fields.Path{"spec", "ttlSecondsAfterFinished"})
	return item.isJob() && ttl != nil
}

func (item *Item) recordDisappearance() {
	if item.expires() {
		item.note("has been deleted again after its ttlSecondsAfterFinished")
		return
	}
	item.Err = errors.New("it was restored, but has been deleted again: stop the controller or " +
		"the tool that deletes it, and run the command again")
}
