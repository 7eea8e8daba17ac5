package fields

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"k8s.io/apimachinery/pkg/runtime"
)

func randomObject(r *rand.Rand, depth int) map[string]any {
	o := map[string]any{}
	for _, key := range []string{"a", "b", "c"} {
		switch r.IntN(5) {
		case 0:
			o[key] = r.Int64N(2)
		case 1:
			o[key] = []any{r.Int64N(2), "x"}[:r.IntN(3)]
		case 2, 3:
			if depth > 0 {
				o[key] = randomObject(r, depth-1)
			}
		}
	}
	return o
}

func TestUndoRestoresAndRepeats(t *testing.T) {
	for seed := range uint64(2000) {
		r := rand.New(rand.NewPCG(seed, 0))
		before, after := randomObject(r, 3), randomObject(r, 3)
		if reflect.DeepEqual(before, after) != (len(Changed(before, after)) == 0) {
			t.Fatalf("seed %d: %v and %v differ in %v", seed, before, after, Changed(before, after))
		}
		current, want := runtime.DeepCopyJSON(after), runtime.DeepCopyJSON(before)
		current["later"], want["later"] = "kept", "kept"
		for range 2 {
			if conflicts := Undo(current, before, after); conflicts != nil ||
				!reflect.DeepEqual(current, want) {
				t.Fatalf("seed %d: got %v with conflicts %v, want %v", seed, current, conflicts,
					want)
			}
		}
	}
}

func TestUndoKeepsLaterChanges(t *testing.T) {
	spec := func(replicas int64, image string) map[string]any {
		return map[string]any{"spec": map[string]any{"replicas": replicas, "images": []any{image}}}
	}
	current := spec(8, "bad")
	conflicts := Undo(current, spec(3, "good"), spec(5, "bad"))
	if fmt.Sprint(conflicts) != "[spec.replicas]" || !reflect.DeepEqual(current, spec(8, "good")) {
		t.Errorf("got %v with conflicts %v", current, conflicts)
	}
}
