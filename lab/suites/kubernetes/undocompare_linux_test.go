package kubernetes

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/discovery"
)

// maxDifferences limits the output of a failed comparison.
const maxDifferences = 60

// volatileResources change without any accident, or are derived from other objects.
var volatileResources = []string{"events", "leases", "ipaddresses", "componentstatuses"}

// clusterState holds all objects of a cluster by keyOf.
type clusterState map[string]*object

func keyOf(o *object) string {
	return o.GetKind() + " " + strings.TrimPrefix(o.GetNamespace()+"/"+o.GetName(), "/")
}

func (u *undoPlane) state() clusterState {
	lists, err := discovery.ServerPreferredResources(u.client.Discovery())
	must(u.t, err)
	resources, err := discovery.GroupVersionResources(
		discovery.FilteredBy(discovery.SupportsAllVerbs{Verbs: []string{"list"}}, lists))
	must(u.t, err)
	state := make(clusterState)
	for resource := range resources {
		if slices.Contains(volatileResources, resource.Resource) {
			continue
		}
		list, err := u.dynamic.Resource(resource).List(u.t.Context(), meta.ListOptions{})
		must(u.t, err)
		for _, o := range list.Items {
			state[keyOf(&o)] = &o
		}
	}
	return state
}

// settledState returns the state once all claims are bound and the controllers are idle.
func (u *undoPlane) settledState() (state clusterState) {
	until(u.t, "the controllers are idle", func(context.Context) bool {
		previous := state
		time.Sleep(2 * time.Second)
		state = u.state()
		for _, o := range state {
			if o.GetKind() == "PersistentVolumeClaim" && field(o, "status.phase") == "Pending" {
				return false
			}
		}
		return reflect.DeepEqual(previous, state)
	})
	return state
}

// checkRestored compares the current state with the original one. damaged is the state after the
// accident: objects that it lacks may differ in the documented fields, and all others must be
// untouched.
func (u *undoPlane) checkRestored(original, damaged clusterState) {
	u.t.Helper()
	current := u.state()
	want := original.fields(damaged)
	got := current.fields(damaged)
	var found []string
	for key, o := range original {
		if isRebuilt(o) || current[key] == nil {
			continue
		}
		for _, manager := range managers(o) {
			if !slices.Contains(managers(current[key]), manager) {
				found = append(found, fmt.Sprintf("%s: lost the field manager %s", key, manager))
			}
		}
	}
	// The pods of a finished Job do not return, because they would run again.
	for key, o := range original {
		if jobResult(o) != "" && damaged[key] == nil {
			delete(want, "pods of "+key)
		}
	}
	found = append(found, differences("", want, got)...)
	if len(found) > 0 {
		slices.Sort(found)
		u.t.Errorf("%d differences from the original:\n%s", len(found),
			strings.Join(found[:min(len(found), maxDifferences)], "\n"))
	}
}

// fields returns everything that a restore must preserve, as a tree of maps.
func (s clusterState) fields(damaged clusterState) map[string]any {
	keys := make(map[types.UID]string)
	for key, o := range s {
		keys[o.GetUID()] = key
	}
	all := make(map[string]any)
	pods := make(map[string][]string)
	for key, o := range s {
		survived := damaged[key] != nil
		switch {
		case survived && (o.GetKind() == "PersistentVolume" || o.GetKind() == "ResourceQuota"):
			all[key] = nameUIDs(rewrittenFields(o), keys)
		case survived:
			all[key] = o.Object
		case !isRebuilt(o):
			all[key] = nameUIDs(restoredFields(o), keys)
		case o.GetKind() == "Pod":
			owner := "pods of " + keys[meta.GetControllerOf(o).UID]
			pods[owner] = append(pods[owner], admittedFields(o))
		}
	}
	for owner, list := range pods {
		slices.Sort(list)
		all[owner] = list
	}
	return all
}

// isRebuilt reports whether a controller creates the object again, possibly under another name.
func isRebuilt(o *object) bool {
	switch o.GetKind() {
	case "Pod", "EndpointSlice":
		return meta.GetControllerOf(o) != nil
	case "Endpoints":
		return o.GetLabels()["endpoints.kubernetes.io/managed-by"] != ""
	}
	return false
}

// restoredFields returns an object without the fields that a restore may change.
func restoredFields(original *object) map[string]any {
	o := original.DeepCopy()
	for _, name := range []string{
		"uid", "resourceVersion", "generation", "creationTimestamp", "managedFields",
	} {
		unstructured.RemoveNestedField(o.Object, "metadata", name)
	}
	unstructured.RemoveNestedField(o.Object, "metadata", "annotations",
		"pv.kubernetes.io/bound-by-controller")
	switch {
	case isCustom(o):
		unstructured.RemoveNestedField(o.Object, "status", "observedGeneration")
	case o.GetKind() == "PersistentVolumeClaim":
		o.Object["status"] = field(o, "status.phase")
	case o.GetKind() == "Job":
		o.Object["status"] = jobResult(o)
	default:
		delete(o.Object, "status")
	}
	if field(o, "type") == "kubernetes.io/service-account-token" {
		unstructured.RemoveNestedField(o.Object, "data", "token")
	}
	return o.Object
}

// rewrittenFields returns a volume or a quota without the traces of writes. Their controllers
// update them when claims and pods are deleted, and again when those return.
func rewrittenFields(original *object) map[string]any {
	o := original.DeepCopy()
	o.SetResourceVersion("")
	o.SetManagedFields(nil)
	unstructured.RemoveNestedField(o.Object, "spec", "claimRef", "resourceVersion")
	unstructured.RemoveNestedField(o.Object, "status", "lastPhaseTransitionTime")
	return o.Object
}

// admittedFields returns the fields that admission adds to a pod. They are missing if the pod was
// rebuilt before the LimitRange or the service account had been restored.
func admittedFields(pod *object) string {
	containers, _, _ := unstructured.NestedSlice(pod.Object, "spec", "containers")
	resources := containers[0].(map[string]any)["resources"]
	return fmt.Sprint(field(pod, "spec.imagePullSecrets"), resources)
}

// managers lists the field managers of an object, except those of a built-in status.
func managers(o *object) (list []string) {
	for _, entry := range o.GetManagedFields() {
		if entry.Subresource != "status" || isCustom(o) {
			list = append(list, fmt.Sprintf("%s (%s %s)", entry.Manager, entry.Operation,
				entry.Subresource))
		}
	}
	return list
}

func isCustom(o *object) bool { return o.GroupVersionKind().Group == widgetResource.Group }

// jobResult returns "Complete" or "Failed" for a finished Job, and "" for any other object.
func jobResult(o *object) string {
	conditions, _, _ := unstructured.NestedSlice(o.Object, "status", "conditions")
	for _, c := range conditions {
		condition := &object{Object: c.(map[string]any)}
		result := field(condition, "type")
		final := o.GetKind() == "Job" && (result == "Complete" || result == "Failed")
		if final && field(condition, "status") == "True" {
			return result
		}
	}
	return ""
}

// nameUIDs replaces, in place, each UID of an existing object with the object's key. A reference
// then equals the original only if it has the new UID of the same object.
func nameUIDs(value any, keys map[types.UID]string) any {
	switch v := value.(type) {
	case map[string]any:
		for name := range v {
			v[name] = nameUIDs(v[name], keys)
		}
	case []any:
		for i := range v {
			v[i] = nameUIDs(v[i], keys)
		}
	case string:
		if key, ok := keys[types.UID(v)]; ok {
			return "the UID of " + key
		}
	}
	return value
}

// differences lists the paths at which two trees of maps differ.
func differences(path string, want, got any) (found []string) {
	wantMap, wantIsMap := want.(map[string]any)
	gotMap, gotIsMap := got.(map[string]any)
	switch {
	case reflect.DeepEqual(want, got):
		return nil
	case got == nil:
		return []string{fmt.Sprintf("%s: missing; was %.100s", path, fmt.Sprint(want))}
	case want == nil:
		return []string{fmt.Sprintf("%s: unexpected %.200s", path, fmt.Sprint(got))}
	case !wantIsMap || !gotIsMap:
		return []string{fmt.Sprintf("%s: is %.600s; was %.600s", path, fmt.Sprint(got),
			fmt.Sprint(want))}
	}
	names := maps.Clone(wantMap)
	maps.Copy(names, gotMap)
	for name := range names {
		found = append(found,
			differences(strings.TrimPrefix(path+"."+name, "."), wantMap[name], gotMap[name])...)
	}
	return found
}

// checkUnchanged checks that no object of the cluster has been written since a state was read.
func (u *undoPlane) checkUnchanged(before clusterState) {
	u.t.Helper()
	u.checkRestored(before, before)
}

// checkSame checks that an object has not been written since it was read.
func (u *undoPlane) checkSame(o *object) {
	u.t.Helper()
	if now := u.get(o); !reflect.DeepEqual(o, now) {
		u.t.Errorf("%s has changed: %q", keyOf(o), differences("", o.Object, now.Object))
	}
}

func (u *undoPlane) checkMentions(output string, texts ...string) {
	u.t.Helper()
	for _, text := range texts {
		if !strings.Contains(output, text) {
			u.t.Errorf("the output lacks %q", text)
		}
	}
}

func (u *undoPlane) checkOmits(output string, texts ...string) {
	u.t.Helper()
	for _, text := range texts {
		if strings.Contains(output, text) {
			u.t.Errorf("the output contains %q", text)
		}
	}
}
