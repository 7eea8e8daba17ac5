package runner

import (
	"strings"
	"testing"
	"time"
)

// FuzzFlags covers sizes, sweeps and fault lists.
func FuzzFlags(f *testing.F) {
	for _, seed := range []string{
		"256, 1k-64KiB", "1,000", AnyFault + ", kill",
		"-17592186044415m",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if n, _ := parseSize(text); n < 0 {
			t.Errorf("%q is parsed as %d bytes", text, n)
		}
		steps, err := sweep([]step{{}}, text, setValueSize)
		if err == nil && (len(steps) != strings.Count(text, ",")+1 || len(steps) > maxSteps) {
			t.Errorf("%q has %d runs", text, len(steps))
		}
		_, once := NewPlan(testFaults, text, time.Hour, 1)
		_, twice := NewPlan(testFaults, text+","+text, time.Hour, 1)
		if (once == nil) != (twice == nil) {
			t.Errorf("%q: %v, but if repeated: %v", text, once, twice)
		}
	})
}
