package undelete

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/json"
	"k8s.io/utils/ptr"

	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/kubernetes/internal/api"
	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

const (
	retryInterval = 500 * time.Millisecond
	// crdDelay is how long another API server may take to serve a new CRD.
	crdDelay = 5 * time.Second
)

// Applier carries out a plan. The results are in the plan's items.
type Applier struct {
	Client *api.Client
	Plan   *Plan
	// Timeout limits the retries after a transient failure.
	Timeout time.Duration
	// Progress is called with the number of complete objects, by one goroutine at a time.
	Progress func(done int)
	// Waiting is called once, with the first failure that is retried.
	Waiting func(stored.Ref, error)

	// missingData has the Secrets and claims whose creation has failed in this round.
	missingData []*Item

	mu        sync.Mutex // guards Plan.uids, the fields below and the callbacks
	done      int
	hasWaited bool
}

// Apply restores the objects. It returns an error only if it cannot continue with any of them.
func (a *Applier) Apply(ctx context.Context) error {
	items := slices.DeleteFunc(slices.Clone(a.Plan.Items),
		func(item *Item) bool { return item.Action != Restore })
	slices.SortStableFunc(items, func(a, b *Item) int { return cmp.Compare(a.wave, b.wave) })
	// The server of a webhook can be among the later objects, so the objects that need it get
	// further rounds.
	var deadline time.Time
	for {
		if err := a.runRound(ctx, items); err != nil {
			return err
		}
		deferred := slices.IndexFunc(items, (*Item).isDeferred)
		if deferred >= 0 && deadline.IsZero() {
			deadline = time.Now().Add(a.Timeout)
			a.reportWaiting(items[deferred], items[deferred].Err)
		}
		if deferred < 0 || time.Now().After(deadline) {
			break
		}
		if !wait.For(ctx, 2*retryInterval) {
			return context.Cause(ctx)
		}
	}
	for _, item := range items {
		if item.Action == Restore && !item.isComplete && item.Err == nil {
			item.Err = errors.New("it exists, but is not linked to its owner, which has failed")
		}
	}
	return nil
}

var errDependentDeferred = errors.New("a webhook has held up an object that must precede it")

// isDeferred reports whether another round may succeed.
func (item *Item) isDeferred() bool {
	return errors.Is(item.Err, errDependentDeferred) || api.IsWebhookDown(item.Err)
}

func (a *Applier) runRound(ctx context.Context, items []*Item) error {
	a.missingData = nil
	for _, item := range items {
		if item.isDeferred() {
			item.Err = nil
		}
	}
	for start := 0; start < len(items); {
		end := start
		for end < len(items) && items[end].wave == items[start].wave {
			end++
		}
		if err := a.each(ctx, items[start:end], a.create); err != nil {
			return err
		}
		for _, item := range items[start:end] {
			if item.wave == containerWave && item.Err != nil {
				return fmt.Errorf("failed to restore %v: %w", item.Ref, item.Err)
			}
			if item.holdsData() && item.live == nil {
				a.missingData = append(a.missingData, item)
			}
		}
		// An operator may object to a dependent that it does not own, so each is linked at once.
		if err := a.each(ctx, items[:end], a.complete); err != nil {
			return err
		}
		start = end
	}
	return nil
}

// each runs a step for the items that are neither complete nor failed, and records its errors.
func (a *Applier) each(
	ctx context.Context, items []*Item, step func(context.Context, *Item) error,
) error {
	return api.Each(ctx, items, func(ctx context.Context, item *Item) error {
		if item.Action != Restore || item.isComplete || item.Err != nil {
			return nil
		}
		began := time.Now()
		for {
			err := step(ctx, item)
			isDown := api.IsTransient(err) && !api.IsWebhookDown(err)
			isEarly := apierrors.IsNotFound(err) && stored.IsCustom(item.Ref.Resource)
			switch elapsed := time.Since(began); {
			case ctx.Err() != nil:
				return context.Cause(ctx)
			case isDown && elapsed > a.Timeout:
				// The later waves must not overtake this object.
				return fmt.Errorf("failed to restore %v: %w", item.Ref, err)
			case isDown:
				a.reportWaiting(item, err)
				wait.For(ctx, retryInterval)
			case isEarly && elapsed < crdDelay:
				wait.For(ctx, retryInterval)
			default:
				item.Err = err
				return nil
			}
		}
	})
}

func (a *Applier) reportWaiting(item *Item, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.hasWaited {
		a.hasWaited = true
		a.Waiting(item.Ref, err)
	}
}

// create makes an object exist, with its status.
func (a *Applier) create(ctx context.Context, item *Item) error {
	for _, dependent := range item.dependents {
		if dependent.wave < item.wave && dependent.isDeferred() {
			return errDependentDeferred
		}
	}
	if err := a.checkData(item); err != nil {
		return err
	}
	if err := a.reserveVolume(ctx, item); err != nil {
		return err
	}
	if item.live == nil {
		if err := a.post(ctx, item); err != nil {
			return err
		}
	}
	a.mu.Lock()
	a.Plan.uids[item.original.GetUID()] = item.live.GetUID()
	a.mu.Unlock()
	if item.Action != Restore {
		return nil
	}
	if err := a.update(ctx, item, item.fillPlaceholder); err != nil {
		return err
	}
	if item.Ref.Resource == stored.CRDs {
		return a.awaitEstablished(ctx, item)
	}
	return a.restoreStatus(ctx, item)
}

// checkData holds back an object whose controller would replace a missing claim or Secret with an
// empty or a generated one.
func (a *Applier) checkData(item *Item) error {
	isStatefulSet := item.Ref.Resource.String() == "statefulsets.apps"
	for _, missing := range a.missingData {
		isNeeded := stored.IsCustom(item.Ref.Resource) ||
			(isStatefulSet && missing.Ref.Resource == stored.Claims)
		switch {
		case item.live != nil || !isNeeded || missing.Ref.Namespace != item.Ref.Namespace:
		case missing.isDeferred():
			return errDependentDeferred
		default:
			return fmt.Errorf("it is held back until %s exists, which its controller might replace",
				missing.Ref.Argument())
		}
	}
	return nil
}

func (a *Applier) post(ctx context.Context, item *Item) error {
	o := item.desired.DeepCopy()
	stored.Mark(o, Manager)
	if status := a.statusOf(item); status != nil && stored.IsCustom(item.Ref.Resource) {
		o.Object["status"] = status // ignored if the status is a subresource
	}
	if item.isJob() {
		// A Job must not start before its status shows what it has already done.
		_ = unstructured.SetNestedField(o.Object, true, "spec", "suspend") // spec is a map
	}
	live, err := a.Client.Create(ctx, item.original, o, Manager)
	if err == nil {
		item.live = live
		return nil
	}
	// The name may have been taken since the plan, perhaps by an attempt whose response was lost.
	// The error need not show that, because admission and the allocation of addresses come first.
	live, getErr := a.Client.Get(ctx, item.Ref, o.GroupVersionKind().Version)
	if getErr != nil || live == nil {
		return err
	}
	item.live = live
	if !item.mayComplete(live) {
		a.Plan.keep(item)
	}
	return nil
}

// fillPlaceholder gives the default service account its fields.
func (item *Item) fillPlaceholder(live *unstructured.Unstructured) {
	if !isBlank(live) || stored.HasManager(live, Manager) {
		return
	}
	uid, version := live.GetUID(), live.GetResourceVersion()
	live.Object = item.desired.DeepCopy().Object
	live.SetUID(uid)
	live.SetResourceVersion(version)
	stored.Mark(live, Manager)
}

func (a *Applier) awaitEstablished(ctx context.Context, item *Item) error {
	for began := time.Now(); time.Since(began) < a.Timeout; {
		for _, condition := range listOf(item.live.Object, "status", "conditions") {
			if condition["type"] == "Established" && condition["status"] == "True" {
				return nil
			}
		}
		wait.For(ctx, retryInterval/5)
		live, err := a.Client.Get(ctx, item.Ref, "v1")
		if err != nil {
			return err
		}
		item.live = cmp.Or(live, item.live)
	}
	return errors.New("it is not established: its names may conflict with those of another CRD")
}

// complete links an object to its owners, if they all exist, and removes the mark of the undelete.
func (a *Applier) complete(ctx context.Context, item *Item) error {
	owners := slices.Clone(item.owners)
	for i := range owners {
		owners[i].UID = a.newUID(owners[i].UID)
		if owners[i].UID == "" {
			return nil
		}
	}
	err := a.update(ctx, item, func(live *unstructured.Unstructured) {
		live.SetOwnerReferences(mergeOwners(live.GetOwnerReferences(), owners))
		live.SetLabels(a.withNewUIDs(live.GetLabels(), item.original.GetLabels()))
		live.SetAnnotations(a.withNewUIDs(live.GetAnnotations(), item.original.GetAnnotations()))
		if item.isJob() {
			wasSuspended, _, _ := unstructured.NestedBool(item.original.Object, "spec", "suspend")
			_ = unstructured.SetNestedField(live.Object, wasSuspended, "spec", "suspend")
		}
	})
	// A write takes over the fields that it changes, so the managers need one of their own. Without
	// them, the next server-side apply of Helm or Flux would fail with a conflict.
	if err == nil {
		err = a.update(ctx, item, func(live *unstructured.Unstructured) {
			stored.RestoreManagers(live, replaceUIDs(a, item.original.GetManagedFields()), Manager)
		})
	}
	isGone := apierrors.IsNotFound(err) || errors.Is(err, api.ErrDeleted)
	if err != nil && !(isGone && item.expires()) {
		return err
	}
	item.isComplete = true
	a.mu.Lock()
	defer a.mu.Unlock()
	a.done++
	a.Progress(a.done)
	return nil
}

// mergeOwners keeps the references that controllers have added meanwhile.
func mergeOwners(current, restored []metav1.OwnerReference) []metav1.OwnerReference {
	isController := func(ref metav1.OwnerReference) bool { return ptr.Deref(ref.Controller, false) }
	for _, ref := range restored {
		isSettled := slices.ContainsFunc(current, func(other metav1.OwnerReference) bool {
			return other.UID == ref.UID || (isController(other) && isController(ref))
		})
		if !isSettled {
			current = append(current, ref)
		}
	}
	return current
}

func (a *Applier) update(
	ctx context.Context, item *Item, edit func(*unstructured.Unstructured), subresource ...string,
) error {
	live, err := a.Client.Modify(ctx, item.Ref, item.live, Manager, edit, subresource...)
	if err == nil {
		item.live = live
	}
	return err
}

func (a *Applier) newUID(old types.UID) types.UID {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.Plan.uids[old]
}

// withNewUIDs updates the labels or annotations whose original value is the UID of an object.
func (a *Applier) withNewUIDs(current, original map[string]string) map[string]string {
	for name, value := range original {
		if uid := a.newUID(types.UID(value)); uid != "" {
			current = labels.Merge(current, map[string]string{name: string(uid)})
		}
	}
	return current
}

var uidForm = textutil.Regexp(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`)

// replaceUIDs returns a copy of a JSON value with the UIDs that are known so far.
func replaceUIDs[T any](a *Applier, value T) (out T) {
	data, _ := json.Marshal(value) // it was decoded from JSON
	data = uidForm().ReplaceAllFunc(data, func(old []byte) []byte {
		return []byte(cmp.Or(a.newUID(types.UID(old)), types.UID(old)))
	})
	_ = json.Unmarshal(data, &out)
	return out
}
