package undelete

import (
	"errors"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/kvorum/kvorum/kubernetes/internal/fields"
	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

var errFinished = errors.New("it had finished, and would run again if it were created")

// prepare sets item.desired, or returns the reason why the object cannot return.
func (item *Item) prepare(c *Contents, s *Survey) error {
	if item.Ref.Namespace != "" {
		namespace := stored.NamespaceRef(item.Ref.Namespace)
		if s.live[namespace] == nil && c.objects[namespace] == nil {
			return missingContainer(namespace)
		}
	}
	version, err := s.servedVersion(c, item.original)
	if err != nil {
		return err
	}
	o := &unstructured.Unstructured{Object: fields.Intent(item.original.Object)}
	o.SetGroupVersionKind(item.original.GroupVersionKind().GroupKind().WithVersion(version))
	o.SetOwnerReferences(nil)
	item.desired, item.isEarlier = o, c.isEarlier
	switch item.Ref.Resource.String() {
	case "secrets":
		item.prepareSecret()
	case "services":
		item.prepareService(s)
	case "persistentvolumeclaims":
		item.prepareClaim(c, s)
	case "persistentvolumes":
		item.prepareVolume(s)
	case "pods":
		return item.preparePod()
	case "jobs.batch":
		item.prepareJob()
		if c.isEarlier && !isFinished(item.original) {
			item.note("was unfinished at that moment, and continues even if it has finished since")
		}
	case "statefulsets.apps":
		status := func(name string) string { return textOf(item.original.Object, "status", name) }
		if status("currentRevision") != status("updateRevision") {
			item.note("was being updated, and all its pods start with the new template")
		}
	}
	return nil
}

func (item *Item) prepareSecret() {
	o := item.desired.Object
	if o["type"] == "kubernetes.io/service-account-token" {
		// The token names the UID of its account, and Kubernetes deletes it if that differs.
		unstructured.RemoveNestedField(o, "data", "token")
		fields.RemoveAnnotations(o, "kubernetes.io/service-account.uid")
		item.note("gets a new token, and the old one stays invalid")
	}
}

// address is a cluster IP or a node port of a Service.
type address struct {
	value any
	// remove makes the API server allocate another.
	remove func()
}

func addressesOf(service *unstructured.Unstructured) (all []address) {
	spec, _ := service.Object["spec"].(map[string]any)
	ips, _ := spec["clusterIPs"].([]any)
	for _, ip := range ips {
		if ip != "None" {
			all = append(all, address{value: ip, remove: func() {
				delete(spec, "clusterIP")
				delete(spec, "clusterIPs")
			}})
		}
	}
	addPort := func(holder map[string]any, name string) {
		if port, ok := holder[name]; ok {
			all = append(all, address{value: port, remove: func() { delete(holder, name) }})
		}
	}
	for _, port := range listOf(spec, "ports") {
		addPort(port, "nodePort")
	}
	addPort(spec, "healthCheckNodePort")
	return all
}

func (item *Item) prepareService(s *Survey) {
	for _, a := range addressesOf(item.desired) {
		holder, isTaken := s.addresses[a.value]
		if !isTaken || holder == item.Ref {
			continue
		}
		a.remove()
		what := "node port"
		if _, isIP := a.value.(string); isIP {
			what = "cluster IP"
		}
		item.note("gets a new %s, because %v has taken %v", what, holder, a.value)
	}
	if textOf(item.desired.Object, "spec", "type") == "LoadBalancer" {
		item.note("its load balancer is created again, and may get another external address")
	}
}

func (item *Item) preparePod() error {
	phase := textOf(item.original.Object, "status", "phase")
	if phase == "Succeeded" || phase == "Failed" {
		return errFinished
	}
	o := item.desired.Object
	unstructured.RemoveNestedField(o, "spec", "ephemeralContainers") // a creation may not have any
	// The scheduler's choice has no manager. It is made again, because the node may be full or
	// gone.
	isPinned := slices.ContainsFunc(item.original.GetManagedFields(),
		func(m metav1.ManagedFieldsEntry) bool {
			return stored.Manages(m, []string{"spec", "nodeName"})
		})
	if !isPinned {
		unstructured.RemoveNestedField(o, "spec", "nodeName")
	}
	return nil
}

func (item *Item) prepareJob() {
	o := item.desired.Object
	if fields.Lookup(o, fields.Path{"spec", "manualSelector"}) == true {
		return
	}
	// The API server derives these from the new UID, and rejects any other value.
	unstructured.RemoveNestedField(o, "spec", "selector")
	for _, label := range []string{"controller-uid", "batch.kubernetes.io/controller-uid"} {
		unstructured.RemoveNestedField(o, "metadata", "labels", label)
		unstructured.RemoveNestedField(o, "spec", "template", "metadata", "labels", label)
	}
}

func textOf(o map[string]any, path ...string) string {
	text, _ := fields.Lookup(o, path).(string)
	return text
}

// listOf returns the maps in a list, without copying them.
func listOf(o map[string]any, path ...string) (all []map[string]any) {
	list, _ := fields.Lookup(o, path).([]any)
	for _, element := range list {
		if m, ok := element.(map[string]any); ok {
			all = append(all, m)
		}
	}
	return all
}
