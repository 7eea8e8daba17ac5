package fields

import (
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
)

// LastApplied is the annotation in which "kubectl apply" keeps a copy of the object.
const LastApplied = "kubectl.kubernetes.io/last-applied-configuration"

// Path is the position of a field. An element of a list is written as "[0]".
type Path []string

func (p Path) String() string { return strings.ReplaceAll(strings.Join(p, "."), ".[", "[") }

// Lookup returns the value at a path, or nil.
func Lookup(value any, path Path) any {
	for _, name := range path {
		switch container := value.(type) {
		case map[string]any:
			value = container[name]
		case []any:
			i, err := strconv.Atoi(strings.Trim(name, "[]"))
			if err != nil || i >= len(container) {
				return nil
			}
			value = container[i]
		default:
			return nil
		}
	}
	return value
}

// Summary lists the first few paths.
func Summary(paths []Path) string {
	const maxPaths = 3
	var texts []string
	for _, p := range paths {
		if p[len(p)-1] != LastApplied || len(paths) == 1 {
			texts = append(texts, p.String())
		}
	}
	if len(texts) > maxPaths {
		texts = append(texts[:maxPaths], "and "+strconv.Itoa(len(texts)-maxPaths)+" more")
	}
	return strings.Join(texts, ", ")
}

// Intent returns a copy of an object without its status and the metadata that the server maintains.
func Intent(object map[string]any) map[string]any {
	out := runtime.DeepCopyJSON(object)
	delete(out, "status")
	for _, name := range []string{
		"uid", "resourceVersion", "generation", "creationTimestamp", "managedFields", "selfLink",
	} {
		unstructured.RemoveNestedField(out, "metadata", name)
	}
	return out
}

// RemoveAnnotations also removes a map that becomes empty, as the API server would.
func RemoveAnnotations(object map[string]any, names ...string) {
	annotations, _ := Lookup(object, Path{"metadata", "annotations"}).(map[string]any)
	for _, name := range names {
		delete(annotations, name)
	}
	if len(annotations) == 0 {
		unstructured.RemoveNestedField(object, "metadata", "annotations")
	}
}

// Changed returns the paths at which two objects differ, in order.
func Changed(a, b map[string]any) (paths []Path) {
	compare(nil, a, b, func(p Path, _ any) { paths = append(paths, p) })
	return paths
}

// Missing returns the paths at which got lacks a value of want, or has another one. It skips the
// values for which ignore returns true.
func Missing(want, got map[string]any, ignore func(value any) bool) (paths []Path) {
	compare(nil, want, got, func(p Path, wanted any) {
		if wanted != nil && !ignore(wanted) {
			paths = append(paths, p)
		}
	})
	return paths
}

// compare calls visit with each innermost path at which a and b differ, and a's value there.
func compare(path Path, a, b any, visit func(Path, any)) {
	mapA, isMapA := a.(map[string]any)
	mapB, isMapB := b.(map[string]any)
	listA, _ := a.([]any)
	listB, _ := b.([]any)
	switch {
	case reflect.DeepEqual(a, b):
	case (isMapA || a == nil) && (isMapB || b == nil) && len(mapA)+len(mapB) > 0:
		for _, key := range keysOf(mapA, mapB) {
			compare(append(slices.Clip(path), key), mapA[key], mapB[key], visit)
		}
	case len(listA) > 0 && len(listA) == len(listB):
		for i := range listA {
			compare(append(slices.Clip(path), "["+strconv.Itoa(i)+"]"), listA[i], listB[i], visit)
		}
	default:
		visit(path, a)
	}
}

// Undo takes the change from before to after back in current, and leaves the other fields alone. It
// returns the paths that have been changed again since. A list counts as one value, because its
// elements may have moved.
func Undo(current, before, after map[string]any) (conflicts []Path) {
	for _, key := range keysOf(before, after) {
		old, changed, now := before[key], after[key], current[key]
		oldMap, isOldMap := old.(map[string]any)
		changedMap, isChangedMap := changed.(map[string]any)
		nowMap, isNowMap := now.(map[string]any)
		switch {
		case reflect.DeepEqual(old, changed), reflect.DeepEqual(now, old):
		case reflect.DeepEqual(now, changed) && old == nil:
			delete(current, key)
		case reflect.DeepEqual(now, changed):
			current[key] = runtime.DeepCopyJSONValue(old)
		case isNowMap && (isOldMap || old == nil) && (isChangedMap || changed == nil):
			for _, p := range Undo(nowMap, oldMap, changedMap) {
				conflicts = append(conflicts, append(Path{key}, p...))
			}
			if len(nowMap) == 0 && old == nil {
				delete(current, key)
			}
		default:
			conflicts = append(conflicts, Path{key})
		}
	}
	return conflicts
}

func keysOf(a, b map[string]any) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	return slices.Compact(keys)
}
