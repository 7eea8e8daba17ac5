package core

import "testing"

func TestFallingWatermarksAreReported(t *testing.T) {
	for name, c := range map[string]struct {
		next     watermarks
		isBroken bool
	}{
		"no change":           {watermarks{2, 5, 4}, false},
		"progress":            {watermarks{3, 7, 7}, false},
		"lower term":          {watermarks{1, 5, 4}, true},
		"lower commit index":  {watermarks{2, 4, 4}, true},
		"lower applied index": {watermarks{2, 5, 3}, true},
		"uncommitted apply":   {watermarks{2, 5, 6}, true},
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if reported := recover(); (reported != nil) != c.isBroken {
					t.Errorf("got %v", reported)
				}
			}()
			w := watermarks{2, 5, 4}
			w.advance(Status{Term: c.next.term, Committed: c.next.committed}, c.next.applied)
		})
	}
}
