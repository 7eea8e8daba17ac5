package harness

import (
	"strings"
	"testing"
)

func TestShrink(t *testing.T) {
	long, runs := []byte("-a--b-c-"), 0
	fails := func(steps []byte) bool {
		runs++
		return strings.ReplaceAll(string(steps), "-", "") == "abc"
	}
	if got := Shrink(long, 100, fails); string(got) != "abc" {
		t.Errorf("got %s", got)
	}
	for _, limit := range []int{0, 4} {
		runs = 0
		if short := Shrink(long, limit, fails); runs != limit || !fails(short) {
			t.Errorf("limit %d: got %s after %d runs", limit, short, runs)
		}
	}
}
