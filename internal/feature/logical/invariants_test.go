package logical

import (
	"fmt"
	"strings"
	"testing"
)

func TestMergeThatBreaksAnInvariantIsDetected(t *testing.T) {
	for want, c := range map[string]struct {
		outcome mergeOutcome
		edit    func(next *Entry)
	}{
		"can read":       {adoptNewer, func(e *Entry) { e.Machines = nil }},
		"replaces":       {adoptNewer, func(e *Entry) { e.Version-- }},
		"is overruled":   {overruleNewer, func(*Entry) {}},
		"keeps the data": {combineBoth, func(e *Entry) { e.Phase = purged }},
		"lists every":    {combineBoth, func(*Entry) {}},
		"does not open":  {combineBoth, func(e *Entry) { e.MovingFrom = letters("a") }},
	} {
		d := diverge(active, "a", func(e *Entry) { e.Machines = letters("b") })
		d.current.ClientNames = letters("x")
		next := new(*d.newer)
		c.edit(next)
		func() {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("got %s, want %q", got, want)
				}
			}()
			_ = checkMerge(d, c.outcome, next)
		}()
	}
}
