package undelete

import (
	"errors"
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"

	"github.com/kvorum/kvorum/kubernetes/internal/fields"
	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

// Manager is the field manager of the objects that are not complete yet.
const Manager = "kubectl-kvorum-undelete"

// Action is what happens to an object.
type Action string

// The actions, in the order in which a plan lists them.
const (
	// Restore creates the object, or completes one that an earlier run has created.
	Restore Action = "restore"
	// Exists leaves the object that has the name untouched.
	Exists Action = "exists"
	// Rebuilt leaves the object to its controller.
	Rebuilt Action = "rebuilt"
	// Skipped means that the object cannot be restored.
	Skipped Action = "skipped"
)

// Item is an object of a plan.
type Item struct {
	Ref    stored.Ref
	Action Action
	// Err is the reason why the object is skipped, or why its restore has failed.
	Err error
	// Notes describe how the object differs from the deleted one.
	Notes []string
	// LacksVolume is set for a claim whose volume is gone.
	LacksVolume bool

	original *stored.Object // nil if it is unreadable
	// desired is what is created: the original without what the server and controllers assign.
	desired *unstructured.Unstructured
	// live is the latest known state of the object in the cluster, or nil.
	live       *unstructured.Unstructured
	owners     []metav1.OwnerReference // with the old UIDs
	dependents []*Item
	// volume is the retained volume that a claim gets back.
	volume stored.Ref
	// wave orders the creation. Those of one wave are concurrent.
	wave       int
	isComplete bool
	// isEarlier is that of the capture.
	isEarlier bool
}

// Plan lists what an undelete does.
type Plan struct {
	// Items are sorted by their names.
	Items []*Item
	// uids maps the old UID of an object to that of the one that has its name now.
	uids map[types.UID]types.UID
	// byUID has the items by their old UIDs.
	byUID map[types.UID]*Item
}

// NewPlan decides about each object. It makes no request.
func NewPlan(c *Contents, s *Survey) *Plan {
	p := &Plan{uids: map[types.UID]types.UID{}, byUID: map[types.UID]*Item{}}
	for ref, err := range c.unreadable {
		namespace := c.objects[stored.NamespaceRef(ref.Namespace)]
		switch {
		case s.live[ref] == nil && !c.isCertain(ref):
			err = fmt.Errorf("it may be a dependent, but %w", err)
			p.Items = append(p.Items, &Item{Ref: ref, Action: Skipped, Err: err})
		case s.live[ref] == nil:
			p.Items = append(p.Items, &Item{Ref: ref, Action: Skipped, Err: err})
		case namespace != nil && !isSameAndIntact(s.live[namespace.Ref], namespace.GetUID()):
			err = fmt.Errorf("a new object has its name, and may differ, but %w", err)
			p.Items = append(p.Items, &Item{Ref: ref, Action: Exists, Err: err})
		}
	}
	for ref, o := range c.objects {
		item := &Item{Ref: ref, original: o, live: s.live[ref]}
		p.Items = append(p.Items, item)
		p.byUID[o.GetUID()] = item
	}
	slices.SortFunc(p.Items, func(a, b *Item) int { return a.Ref.Compare(b.Ref) })
	for uid, ref := range s.owners {
		if live := s.live[ref]; live != nil && !stored.IsTerminating(live) {
			p.uids[uid] = live.GetUID()
		}
	}
	for _, item := range p.Items {
		if item.original != nil {
			p.decide(item, c, s)
		}
	}
	for _, item := range p.Items {
		if item.Action == Restore {
			p.findOwners(item)
		}
	}
	for _, item := range p.Items {
		item.assignWave(nil)
	}
	return p
}

// Count returns the number of objects with an action.
func (p *Plan) Count(action Action) (n int) {
	for _, item := range p.Items {
		if item.Action == action {
			n++
		}
	}
	return n
}

func (p *Plan) decide(item *Item, c *Contents, s *Survey) {
	if p.isRebuilt(item.original) {
		item.Action = Rebuilt
		if slices.Contains(c.roots, item.Ref) {
			item.note("is not restored, because controllers create such objects when they are " +
				"needed")
		}
		return
	}
	item.Action = Restore
	item.Err = item.prepare(c, s)
	switch {
	case item.live != nil && (item.Err != nil || !item.mayComplete(item.live)):
		item.Err, item.Notes = nil, nil
		p.keep(item)
	case errors.Is(item.Err, errFinished):
		item.note("is skipped, because %v", item.Err)
		item.Action, item.Err = Skipped, nil // nothing can be done about it
	case item.Err != nil:
		item.Action = Skipped
	}
	if item.live != nil {
		p.uids[item.original.GetUID()] = item.live.GetUID()
	}
}

// isRebuilt includes the objects that only rebuilt ones own, such as the ephemeral claim of a pod.
func (p *Plan) isRebuilt(o *stored.Object) bool {
	owners := o.GetOwnerReferences()
	hasLastingOwner := slices.ContainsFunc(owners, func(ref metav1.OwnerReference) bool {
		owner := p.byUID[ref.UID]
		return owner == nil || !owner.original.IsRebuilt()
	})
	return o.IsRebuilt() || (len(owners) > 0 && !hasLastingOwner)
}

// keep leaves an existing object unchanged, and reports how it differs from the deleted one.
func (p *Plan) keep(item *Item) {
	item.Action = Exists
	if item.live.GetUID() == item.original.GetUID() {
		return // it was never deleted
	}
	paths := p.differences(item)
	switch {
	case len(paths) == 0:
	case item.holdsData():
		// It may be a generated password or an empty volume, and the plan the last copy of the old.
		// It may also be in use, so the error has no command to paste.
		item.Err = fmt.Errorf("a new object has its name, and differs in %s: to get the old one, "+
			"save the new one's data, delete it, and run the command again", fields.Summary(paths))
	default:
		item.note("a new object has its name and is kept, but differs in %s", fields.Summary(paths))
	}
}

func (item *Item) holdsData() bool {
	return item.Ref.Resource == stored.Secrets || item.Ref.Resource == stored.Claims
}

// differences returns the fields that the live object lacks, or in which it has other values.
func (p *Plan) differences(item *Item) []fields.Path {
	if item.desired == nil {
		return nil
	}
	return fields.Missing(fields.Intent(item.desired.Object), item.live.Object, func(v any) bool {
		text, _ := v.(string)
		return p.byUID[types.UID(text)] != nil // a label with a UID is rewritten
	})
}

// mayComplete reports whether an existing object is an unfinished result of an undelete, or a
// placeholder that holds nothing to overwrite.
func (item *Item) mayComplete(live *unstructured.Unstructured) bool {
	if stored.HasManager(live, Manager) {
		return true
	}
	// Kubernetes creates this account in each new namespace.
	isDefaultAccount := item.Ref.Argument() == "serviceaccounts/default"
	isNew := live.GetUID() != item.original.GetUID()
	return isDefaultAccount && isNew && isBlank(live) && !isBlank(&item.original.Unstructured)
}

func isBlank(o *unstructured.Unstructured) bool {
	name := &unstructured.Unstructured{}
	name.SetGroupVersionKind(o.GroupVersionKind())
	name.SetNamespace(o.GetNamespace())
	name.SetName(o.GetName())
	return len(fields.Changed(fields.Intent(o.Object), name.Object)) == 0
}

// findOwners drops the references to owners that do not return. The garbage collector would
// otherwise delete the object again.
func (p *Plan) findOwners(item *Item) {
	for _, ref := range item.original.GetOwnerReferences() {
		owner := p.byUID[ref.UID]
		switch {
		case owner != nil && owner.Action == Restore:
			owner.dependents = append(owner.dependents, item)
		case p.uids[ref.UID] == "":
			item.note("returns without its owner, the %s %s, which no longer exists", ref.Kind,
				ref.Name)
			continue
		case item.live == nil && item.Ref.Resource.String() == "replicasets.apps":
			// Its Deployment is running, perhaps with a later version. The old one must not start.
			_ = unstructured.SetNestedField(item.desired.Object, int64(0), "spec", "replicas")
		}
		item.owners = append(item.owners, ref)
	}
}

// The first wave of each class of objects.
const (
	containerWave = iota + 1
	// identityWave precedes token Secrets, which are deleted unless their service account exists.
	identityWave
	// passiveWave has the objects that start nothing. It includes the network policies, and what a
	// controller would otherwise generate again, such as a password.
	passiveWave
	// customWave has the custom resources that own nothing, which may be policies for pods.
	customWave
	// podWave has the pods without a controller. They have been admitted before, and a LimitRange
	// could now alter or reject them.
	podWave
	limitWave
	// workloadWave is followed by one wave for each level of ownership.
	workloadWave
	// lastWave has what could reject other objects, or needs them to exist.
	lastWave = 1000
)

// assignWave puts an object with a controller after all its dependents. path has its owners, which
// guards against a cycle.
func (item *Item) assignWave(path []*Item) int {
	if item.wave != 0 || slices.Contains(path, item) {
		return item.wave
	}
	wave, hasController := passiveWave, false
	switch item.Ref.Resource.String() {
	case stored.Namespaces.String(), stored.CRDs.String():
		wave = containerWave
	case "serviceaccounts", "persistentvolumes", "priorityclasses.scheduling.k8s.io",
		"roles.rbac.authorization.k8s.io", "clusterroles.rbac.authorization.k8s.io":
		wave = identityWave
	case "limitranges":
		wave = limitWave
	case "pods":
		wave = podWave
	case "replicationcontrollers", "replicasets.apps", "deployments.apps",
		"statefulsets.apps", "daemonsets.apps", "jobs.batch", "cronjobs.batch":
		wave, hasController = workloadWave, true
	case "resourcequotas", "horizontalpodautoscalers.autoscaling",
		"apiservices.apiregistration.k8s.io",
		"mutatingwebhookconfigurations.admissionregistration.k8s.io",
		"validatingwebhookconfigurations.admissionregistration.k8s.io":
		wave = lastWave
	default:
		if stored.IsCustom(item.Ref.Resource) {
			wave, hasController = customWave, true
		}
	}
	for _, dependent := range item.dependents {
		if !hasController {
			break
		}
		if before := dependent.assignWave(append(path, item)); before != lastWave {
			wave = max(wave, before+1)
		}
	}
	item.wave = wave
	return wave
}

func (item *Item) note(format string, args ...any) {
	item.Notes = append(item.Notes, fmt.Sprintf(format, args...))
}
