package statuscmd

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// maxObstacles limits the stores that the text output of --can-stop lists.
const maxObstacles = 5

// stopDecision is the output of "kvorum status --can-stop".
type stopDecision struct {
	Member    string            `json:"member"`
	CanStop   bool              `json:"can_stop"`
	Obstacles []health.Obstacle `json:"obstacles"`
	// FilesUnchecked is set if the member's release cannot check its data directory.
	FilesUnchecked bool `json:"files_unchecked,omitempty"`
	// StartUnchecked is set if that release cannot run its startup checks in advance.
	StartUnchecked bool `json:"start_unchecked,omitempty"`
	// ConfigMissing is set if the member's configuration file no longer exists.
	ConfigMissing bool `json:"config_missing,omitempty"`
}

// decideStop finds a member by name or ID, and decides whether it can stop.
func decideStop(r *memberops.Assessment, c memberops.Checker) (stopDecision, error) {
	facts, name := r.Facts, c.Stop
	d := stopDecision{Member: name, Obstacles: []health.Obstacle{}}
	var names []string
	found, current := false, false
	for _, m := range facts.Root.Members {
		if m.Logical {
			return d, usage.Errorf("--can-stop must check every store of a machine, but the " +
				"endpoint belongs to a logical cluster: set --endpoints to the root")
		}
		names, current = append(names, cmp.Or(m.Name, m.ID)), current || m.Confirmed
		if m.Is(name) {
			found, d.Obstacles = true, append(d.Obstacles, health.CanStop(facts, m)...)
			d.FilesUnchecked = m.Running && m.Disk == ""
			d.ConfigMissing = m.ConfigMissing
		}
	}
	if !found && current {
		return d, usage.Errorf("--can-stop %q: no such member: specify one of %s", name,
			strings.Join(names, ", "))
	} else if !found {
		d.Obstacles = append(d.Obstacles, health.Obstacle{
			Reason: "no member has a current member list", Findings: facts.Root.Findings(),
		})
	}
	for _, o := range d.Obstacles {
		o.Findings.AddClientFlags(c.Flags)
	}
	d.CanStop = len(d.Obstacles) == 0
	d.StartUnchecked = d.CanStop && !r.Preflighted
	return d, nil
}

func (d stopDecision) print(out io.Writer) {
	if d.CanStop {
		fmt.Fprintf(out, "%s can stop: every store keeps its quorum\n", d.Member)
		switch {
		case d.FilesUnchecked:
			fmt.Fprintln(out, "note: its release cannot check that its data directory is in place")
		case d.StartUnchecked:
			fmt.Fprintln(out, "note: its release cannot run the startup checks in advance")
		case d.ConfigMissing:
			fmt.Fprintln(out, "note: its configuration file no longer exists; unless the start "+
				"script generates that file, restore it before you stop the member")
		}
		return
	}
	fmt.Fprintf(out, "%s cannot stop safely\n", d.Member)
	var causes health.Findings
	for i, o := range d.Obstacles {
		if causes = append(causes, o.Findings...); i < maxObstacles {
			fmt.Fprintf(out, "  %s\n", o)
		}
	}
	if more := len(d.Obstacles) - maxObstacles; more > 0 {
		fmt.Fprintf(out, "  and %s; -o json lists all\n",
			textutil.Pluralize(more, "more logical cluster"))
	}
	PrintFindings(out, causes)
}
