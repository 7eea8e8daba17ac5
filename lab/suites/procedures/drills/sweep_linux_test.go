package drills

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/harness/simrun"
)

// This file has the stories of the sweep, and the operator's reaction to its failed call.

// sweptInstallations are ordered by the CPU time of their drills.
var sweptInstallations = []string{
	"1+0", "1+0 archive", "1+0 pods", "2+0", "1+0 logical", "1+0 secured", "1+0 logical archive",
	"3+0", "2+0 pods", "3+0 autopilot", "3+0 logical", "1+0 waldir", "3+0 waldir",
}

// sweptVariants run a procedure with features that change how it uses the disk.
var sweptVariants = map[string][]string{
	"1+0 archive":         {"salvage"},
	"1+0 pods":            {"restore-snapshot"},
	"1+0 logical":         {"rolling-restart", "restore-snapshot", "salvage"},
	"1+0 logical archive": {"restore-archive", "routine"},
	"1+0 waldir":          {"restore-snapshot", "rolling-restart"},
	"2+0 pods":            {"quorum-loss"},
	"3+0 autopilot":       {"new-disks", "repair-database"},
	"3+0 logical":         {"quorum-loss"},
}

// sweptStories returns each simulated procedure on the cheapest installation that has it, and the
// variants.
func sweptStories(t testing.TB) (stories []string) {
	left := slices.DeleteFunc(slices.Clone(procedures), func(p procedure) bool {
		return slices.Contains(realOnly, p.name)
	})
	for _, head := range sweptInstallations {
		i, err := parseInstallation(head)
		harness.Must(t, err)
		for _, name := range sweptVariants[head] {
			stories = append(stories, head+": "+name)
		}
		for _, p := range left {
			if p.applies(i) {
				stories = append(stories, head+": "+p.name)
			}
		}
		left = slices.DeleteFunc(left, func(p procedure) bool { return p.applies(i) })
	}
	for _, p := range left {
		t.Errorf("the sweep has no installation for %s: add one to sweptInstallations", p.name)
	}
	return stories
}

// startCallFault prepares the drill for the failed call of a sweep, if there is one.
func (d *drill) startCallFault() {
	d.faults.call = simrun.StartCallFault(d.world,
		func() bool { return d.faults.holds == 0 }, d.excuseCallFault)
	if d.faults.call == nil {
		return
	}
	go func() {
		<-d.faults.call.Struck
		d.transcript.Println("FAULT", d.faults.call.Call.Name, d.faults.call.Call.Path)
		for d.disturbedSince(time.Now()) && wait.For(d.Ctx, d.Poll.Interval) {
			d.supervise()
			d.restartIfAdvised()
		}
	}()
}

// excuseCallFault allows for one restart and an election.
func (d *drill) excuseCallFault() { d.faults.calmAt = time.Now().Add(3 * restartInterval) }

// restartIfAdvised follows the advice of a logical cluster whose database cannot be reopened.
func (d *drill) restartIfAdvised() {
	for _, m := range d.Members {
		if !d.faults.restarted && m.Running() &&
			strings.Contains(m.Logged(), "restart this machine") {
			d.faults.restarted = true
			d.excuseCallFault()
			d.stop(m)
			d.boot(m)
		}
	}
}

// verifyAfterPowerLoss finds the damage of a failed call that only a new start reveals.
func (d *drill) verifyAfterPowerLoss() {
	defer d.holdFaults()()
	d.transcript.Println("procedure final power loss")
	d.crash(d.Members...)
	d.start(d.Members...)
	d.verify()
}
