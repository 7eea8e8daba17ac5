package host

import (
	"slices"
	"testing"
)

func FuzzSplitList(f *testing.F) {
	f.Add("multi:///a:1, b:2,")
	f.Fuzz(func(t *testing.T, text string) {
		if slices.Contains(splitList(text), "") {
			t.Errorf("%q contains an empty address", text)
		}
	})
}
