package history

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"testing"
)

// FuzzRead checks that any history that Read accepts survives a round trip through Write, and that
// every checker terminates on it.
func FuzzRead(f *testing.F) {
	h, _ := randomHistory(rand.New(rand.NewPCG(1, 1)), 8)
	var b bytes.Buffer
	if err := h.Write(&b); err != nil {
		f.Fatal(err)
	}
	f.Add(b.Bytes())
	f.Add([]byte(`{"kind":"get","outcome":"done","call":5,"return":3}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		h, err := Read(bytes.NewReader(data))
		if err != nil || len(h) > 50 {
			return
		}
		var b bytes.Buffer
		if err := h.Write(&b); err != nil {
			t.Fatal(err)
		}
		again, err := Read(&b)
		if err != nil {
			t.Fatal(err)
		}
		for i := range h { // JSON does not distinguish a nil list from an empty one
			if len(h[i].KVs) == 0 {
				h[i].KVs = nil
			}
		}
		if !reflect.DeepEqual(h, again) {
			t.Fatalf("wrote %v, read %v", h, again)
		}
		_ = All(h)
		_ = Acknowledged(h, nil, 1)
	})
}
