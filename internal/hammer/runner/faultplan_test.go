package runner

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// testFaults adds kinds like those of a Lab.
var testFaults = slices.Concat(ProcessFaults, []FaultKind{
	{Name: "delay", Group: "network", Undo: "mend"}, {Name: "loss", Group: "network", Undo: "mend"},
	{Name: "cut", Group: "network", Undo: "mend"}, {Name: "power", Group: "disk", Undo: "start"},
})

// fakeCluster is a FaultTarget that records the actions applied to it.
type fakeCluster struct {
	down      map[string]bool
	supported []string // supported actions; nil means all
	did       []string
	fails     error // returned when a fault is injected
}

func (p *fakeCluster) Members() (names, endpoints []string, err error) {
	return []string{"a", "b", "c"}, []string{"a:1", "b:1", "c:1"}, nil
}

func leads(endpoint string) bool { return endpoint == "b:1" }

func (p *fakeCluster) Can(action string) error {
	if p.supported != nil && !slices.Contains(p.supported, action) {
		return errors.New("no root")
	}
	return nil
}

func (p *fakeCluster) Act(action string, members []string) (string, error) {
	p.did = append(p.did, fmt.Sprint(action, members))
	breaks := !slices.Contains([]string{"start", "resume", "thaw", "mend"}, action)
	if breaks && p.fails != nil {
		return "", p.fails
	}
	for _, m := range members {
		if p.down[m] == breaks {
			return "", fmt.Errorf("%s %s", action, m)
		}
		p.down[m] = breaks
	}
	return "", nil
}

func run(t *testing.T, list string, seed uint64, c *fakeCluster) (injected []Fault) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		plan, err := NewPlan(testFaults, list, 10*time.Second, seed)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if injected, err = plan.Run(ctx, c, leads); err != nil {
			t.Error(err)
		}
	})
	return injected
}

// TestPlanRevertsAllFaults checks that every fault is reverted, even when the load ends, and that
// the same seed injects the same faults.
func TestPlanRevertsAllFaults(t *testing.T) {
	first, again := &fakeCluster{down: map[string]bool{}}, &fakeCluster{down: map[string]bool{}}
	injected := run(t, AnyFault, 7, first)
	run(t, AnyFault, 7, again)
	seen := make(map[string]bool)
	for _, f := range injected {
		seen[f.Kind] = true
		if f.Error != "" || !f.Ended.After(f.Began) || f.Kind == "leader" && f.Members[0] != "b" {
			t.Errorf("%+v", f)
		}
	}
	if len(injected) != 360 {
		t.Errorf("there were %d faults in an hour, want one every 10 s", len(injected))
	}
	if len(seen) != len(testFaults) {
		t.Errorf("only these kinds were injected: %v", seen)
	}
	for m, down := range first.down {
		if down {
			t.Errorf("%s was left with a fault", m)
		}
	}
	if !slices.Equal(first.did, again.did) {
		t.Errorf("the same seed produced %q and %q", first.did, again.did)
	}
}

func TestFailedFaultsAreReported(t *testing.T) {
	c := &fakeCluster{down: map[string]bool{"a": true, "b": true, "c": true}, fails: errors.New("no")}
	plan, err := NewPlan(testFaults, " Pause ", time.Second, 1)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		injected, err := plan.Run(ctx, c, leads)
		if len(injected) == 0 || injected[0].Error != "no" ||
			!strings.Contains(injected[0].String(), "no") {
			t.Errorf("%+v, %v", injected, err)
		}
	})
	for _, bad := range []string{"", "kill,fire"} {
		if _, err := NewPlan(testFaults, bad, time.Second, 1); err == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
	if _, err := NewPlan(testFaults, "kill", time.Millisecond, 1); err == nil {
		t.Error("an interval of 1ms was accepted")
	}
}

// TestUnsupportedFaultsAreSkipped checks that unsupported faults are dropped and reported with a
// reason.
func TestUnsupportedFaultsAreSkipped(t *testing.T) {
	plan, err := NewPlan(testFaults, "kill,network", time.Second, 1)
	if err != nil {
		t.Fatal(err)
	}
	c := &fakeCluster{supported: []string{"kill", "cut"}}
	fit, notes, err := plan.For(c)
	want := []string{"delay, loss: no root"}
	if err != nil || !slices.Equal(notes, want) || !fit.Uses("kill") || !fit.Uses("cut") ||
		fit.Uses("delay") {
		t.Errorf("%+v, %q, %v", fit, notes, err)
	}
	c.supported = []string{"pause"}
	if _, _, err := plan.For(c); err == nil || !strings.Contains(err.Error(), "kill, delay") {
		t.Errorf("a plan without any fault: %v", err)
	}
}

// TestInjectionErrorTakesPrecedence checks that a failed injection is reported instead of the
// failed recovery that it caused.
func TestInjectionErrorTakesPrecedence(t *testing.T) {
	plan, err := NewPlan(testFaults, "power", time.Second, 1)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		tool, away := errors.New("the disk is not back"), errors.New("away")
		injected, err := plan.Run(t.Context(), stuck{&fakeCluster{}, tool, away}, leads)
		if !errors.Is(err, tool) || errors.Is(err, away) || len(injected) != 1 ||
			!strings.Contains(injected[0].Error, "away") {
			t.Errorf("%+v, %v", injected, err)
		}
	})
}

// stuck is a cluster in which both injection and recovery fail.
type stuck struct {
	*fakeCluster
	breaks, starts error
}

func (s stuck) Act(action string, _ []string) (string, error) {
	if action == "start" {
		return "", s.starts
	}
	return "", s.breaks
}
