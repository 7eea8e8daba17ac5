package index

import (
	"fmt"
	"strings"
	"testing"
)

func TestGapIsUsedOnlyWhileItHolds(t *testing.T) {
	var c gapCache
	c.keep("a", gap{end: "m", revision: 20}, 10)
	c.keep("a", gap{end: "older revision", revision: 19}, 10)
	c.keep("a", gap{end: "older horizon", revision: 21}, 9)
	for name, read := range map[string]struct {
		start       string
		horizon, at int64
		want        string
	}{
		"at its revision":    {"a", 10, 20, "m"},
		"later":              {"a", 10, 30, "m"},
		"earlier":            {"a", 10, 19, ""},
		"after a spill":      {"a", 25, 30, ""},
		"from another start": {"b", 10, 20, ""},
	} {
		if got := c.end(read.start, read.horizon, read.at); got != read.want {
			t.Errorf("%s: the gap ends at %q, want %q", name, got, read.want)
		}
	}
}

func TestGapsStayWithinTheirLimit(t *testing.T) {
	var c gapCache
	for i := range 2 * maxGapBytes / gapBytes {
		for revision := range int64(2) {
			c.keep(fmt.Sprint(i), gap{end: "z", revision: 1 + revision}, 1)
		}
	}
	c.keep("huge", gap{end: strings.Repeat("z", maxGapBytes), revision: 1}, 1)
	var sizeBytes int64
	for start, g := range c.byStart {
		sizeBytes += int64(gapBytes + len(start) + len(g.end))
	}
	if sizeBytes == 0 || sizeBytes != c.sizeBytes || sizeBytes > maxGapBytes {
		t.Errorf("the gaps take %d bytes, and %d are counted", sizeBytes, c.sizeBytes)
	}
}
