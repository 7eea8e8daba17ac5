package stored

import (
	"encoding/json"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// HasManager reports whether the managedFields of an object name a field manager.
func HasManager(o metav1.Object, manager string) bool {
	return slices.ContainsFunc(o.GetManagedFields(), func(m metav1.ManagedFieldsEntry) bool {
		return m.Manager == manager
	})
}

// Mark makes sure that a write leaves a manager in the managedFields of an object. The API server
// adds none for a write that sets no field, or to an object that has no manager. It also drops an
// entry without fields, so this one claims an annotation that does not exist.
func Mark(o *unstructured.Unstructured, manager string) {
	if HasManager(o, manager) {
		return
	}
	o.SetManagedFields(append(o.GetManagedFields(), metav1.ManagedFieldsEntry{
		Manager: manager, Operation: metav1.ManagedFieldsOperationUpdate,
		APIVersion: o.GetAPIVersion(), Time: new(metav1.Now()), FieldsType: "FieldsV1",
		FieldsV1: metav1.NewFieldsV1(`{"f:metadata":{"f:annotations":{"f:kvorum.dev/undo":{}}}}`),
	}))
}

// IsSameManager reports whether the API server would merge two entries of managedFields.
func IsSameManager(a, b metav1.ManagedFieldsEntry) bool {
	return a.Manager == b.Manager && a.Operation == b.Operation && a.Subresource == b.Subresource
}

// Manages reports whether an entry of managedFields covers a path, or a part of the list on it.
func Manages(m metav1.ManagedFieldsEntry, path []string) bool {
	var set map[string]any
	if m.FieldsV1 == nil || json.Unmarshal(m.FieldsV1.GetRawBytes(), &set) != nil {
		return false
	}
	for _, name := range path {
		if strings.HasPrefix(name, "[") {
			break
		}
		inner, ok := set["f:"+name].(map[string]any)
		if !ok {
			return false
		}
		set = inner
	}
	return true
}

// RestoreManagers prepares an update that gives an object earlier entries of managedFields, and
// removes those of one manager. It keeps the managers that have appeared since.
func RestoreManagers(o metav1.Object, earlier []metav1.ManagedFieldsEntry, removed string) {
	current := o.GetManagedFields()
	entries := slices.Clone(earlier)
	for _, m := range current {
		isSame := func(old metav1.ManagedFieldsEntry) bool { return IsSameManager(old, m) }
		if !slices.ContainsFunc(earlier, isSame) {
			entries = append(entries, m)
		}
	}
	entries = slices.DeleteFunc(entries, func(m metav1.ManagedFieldsEntry) bool {
		return m.Manager == removed
	})
	if len(entries) == 0 && len(current) > 0 {
		entries = []metav1.ManagedFieldsEntry{{}} // the API server ignores an empty list
	}
	o.SetManagedFields(entries)
}
