package undelete

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/kvorum/kvorum/kubernetes/internal/api"
	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

var services = schema.GroupResource{Resource: "services"}

// Survey is the part of the running cluster that a plan depends on.
type Survey struct {
	// live has the objects that exist under the names of the contents, and of their Namespaces,
	// CRDs, owners and volumes.
	live map[stored.Ref]*unstructured.Unstructured
	// owners has the names of the owners outside the contents, if their kind is served.
	owners map[types.UID]stored.Ref
	// addresses maps the cluster IPs and node ports in use to their Services.
	addresses map[any]stored.Ref
}

// NewSurvey reads the running cluster.
func NewSurvey(ctx context.Context, client *api.Client, c *Contents) (*Survey, error) {
	s := &Survey{
		live:      map[stored.Ref]*unstructured.Unstructured{},
		owners:    map[types.UID]stored.Ref{},
		addresses: map[any]stored.Ref{},
	}
	versions := map[stored.Ref]string{}
	for ref := range c.unreadable {
		versions[ref] = ""
	}
	hasServices := false
	for ref, o := range c.objects {
		hasServices = hasServices || ref.Resource == services
		if o.IsRebuilt() {
			continue
		}
		for _, container := range ref.Containers() {
			versions[container] = "v1"
		}
		if counterpart := counterpartOf(o); counterpart.Name != "" {
			versions[counterpart] = "v1"
		}
	}
	if err := s.findOwners(ctx, client, c, versions); err != nil {
		return nil, err
	}
	if err := s.get(ctx, client, versions); err != nil {
		return nil, err
	}
	// The CRDs, which are now known, determine in which version their objects can be read.
	clear(versions)
	for ref, o := range c.objects {
		if version, err := s.servedVersion(c, o); err == nil && !o.IsRebuilt() {
			versions[ref] = version
		}
	}
	if err := s.get(ctx, client, versions); err != nil || !hasServices {
		return s, err
	}
	all, err := client.List(ctx, services, "v1")
	for _, service := range all {
		ref := stored.Ref{
			Resource: services, Namespace: service.GetNamespace(), Name: service.GetName(),
		}
		for _, a := range addressesOf(&service) {
			s.addresses[a.value] = ref
		}
	}
	return s, err
}

func (s *Survey) findOwners(
	ctx context.Context, client *api.Client, c *Contents, versions map[stored.Ref]string,
) error {
	inside := map[types.UID]bool{}
	for _, o := range c.objects {
		inside[o.GetUID()] = true
	}
	for _, o := range c.objects {
		for _, owner := range o.GetOwnerReferences() {
			if inside[owner.UID] {
				continue
			}
			kind := schema.FromAPIVersionAndKind(owner.APIVersion, owner.Kind)
			resource, ok, err := client.Find(ctx, kind)
			if err != nil {
				return err
			}
			if ok {
				ref := ownerRef(kind, resource, o.Ref.Namespace, owner.Name)
				s.owners[owner.UID], versions[ref] = ref, kind.Version
			}
		}
	}
	return nil
}

func ownerRef(
	kind schema.GroupVersionKind, resource metav1.APIResource, namespace, name string,
) stored.Ref {
	ref := stored.Ref{Resource: kind.GroupVersion().WithResource(resource.Name).GroupResource()}
	ref.Name = name
	if resource.Namespaced {
		ref.Namespace = namespace
	}
	return ref
}

func (s *Survey) get(
	ctx context.Context, client *api.Client, versions map[stored.Ref]string,
) error {
	var mu sync.Mutex
	refs := slices.Collect(maps.Keys(versions))
	return api.Each(ctx, refs, func(ctx context.Context, ref stored.Ref) error {
		o, err := client.Get(ctx, ref, versions[ref])
		if o != nil {
			mu.Lock()
			defer mu.Unlock()
			s.live[ref] = o
		}
		return err
	})
}

// Vanishing returns the objects that the deletion has yet to remove. They occupy their names, so
// nothing can be restored before they are gone.
func (s *Survey) Vanishing(c *Contents) (refs []stored.Ref) {
	deleted := map[types.UID]bool{}
	for ref, o := range c.objects {
		if live := s.live[ref]; !o.IsRebuilt() && !isSameAndIntact(live, o.GetUID()) {
			deleted[o.GetUID()] = true
		}
	}
	for ref, live := range s.live {
		// The garbage collector deletes an object once all its owners are gone, and may be behind.
		owners := live.GetOwnerReferences()
		isGarbage := len(owners) > 0 && !slices.ContainsFunc(owners,
			func(owner metav1.OwnerReference) bool { return !deleted[owner.UID] })
		isNeeded := c.objects[ref] != nil || ref.IsContainer()
		if isNeeded && (isGarbage || stored.IsTerminating(live)) {
			refs = append(refs, ref)
		}
	}
	slices.SortFunc(refs, stored.Ref.Compare)
	return refs
}

// Forget makes a plan assume that some objects are gone.
func (s *Survey) Forget(refs []stored.Ref) {
	for _, ref := range refs {
		delete(s.live, ref)
	}
}

func isSameAndIntact(live *unstructured.Unstructured, uid types.UID) bool {
	return live != nil && live.GetUID() == uid && !stored.IsTerminating(live)
}

// servedVersion returns the version in which an object can be created without a conversion.
func (s *Survey) servedVersion(c *Contents, o *stored.Object) (string, error) {
	if !stored.IsCustom(o.Ref.Resource) {
		return o.Version(), nil
	}
	name := stored.CRDRef(o.Ref.Resource)
	crd := s.live[name]
	if crd == nil && c.objects[name] != nil {
		crd = &c.objects[name].Unstructured
	}
	if crd == nil {
		return "", missingContainer(name)
	}
	var served []string
	for _, version := range listOf(crd.Object, "spec", "versions") {
		if name, ok := version["name"].(string); ok && version["served"] == true {
			served = append(served, name)
		}
	}
	switch {
	case slices.Contains(served, o.Version()):
		return o.Version(), nil
	case len(served) > 0 && textOf(crd.Object, "spec", "conversion", "strategy") != "Webhook":
		return served[0], nil // without a webhook, versions differ only in their name
	}
	return "", fmt.Errorf("it is stored in version %s, which its CRD does not serve: serve that "+
		"version, and run the command again", o.Version())
}

func missingContainer(ref stored.Ref) error {
	return fmt.Errorf("%v does not exist: undelete that first", ref)
}
