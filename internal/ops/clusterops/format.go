package clusterops

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/ops/errhint"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// Error adds the name of a command to its error, and a remedy if the endpoint is not a root.
func Error(command string, err error) error {
	switch s := status.Convert(errhint.Status(err)); s.Code() {
	case codes.Unimplemented:
		return fmt.Errorf("%s: this endpoint does not manage logical clusters: set --endpoints "+
			"to the client port of the root, and upgrade it if it lacks this command", command)
	case codes.InvalidArgument:
		if !strings.HasPrefix(s.Message(), "etcdserver: ") {
			return usage.Errorf("%s: %s", command, s.Message())
		}
	}
	return fmt.Errorf("%s: %w", command, err)
}

// Sound reports whether a cluster serves clients and has no problem.
func Sound(c *clusterspb.LogicalCluster) bool {
	return c.State == clusterspb.StateHealthy || c.State == clusterspb.StateMoving
}

// leaderOf returns the leader in the highest term, or nil.
func leaderOf(c *clusterspb.LogicalCluster) (leader *clusterspb.LogicalMember) {
	for _, m := range c.Members {
		if m.Role == "leader" && m.Term >= leader.GetTerm() {
			leader = m
		}
	}
	return leader
}

func id(n uint64) string { return strconv.FormatUint(n, 16) }

func keptUntil(c *clusterspb.LogicalCluster) time.Time {
	if c.State != clusterspb.StateDeleted {
		return time.Time{}
	}
	return time.Unix(c.KeepUntilUnix, 0).UTC()
}

func state(c *clusterspb.LogicalCluster) string {
	if until := keptUntil(c); !until.IsZero() {
		return c.State + ", kept at least until " + until.Format(time.RFC3339)
	}
	return c.State
}

// Table lists clusters.
func Table(clusters []*clusterspb.LogicalCluster) (t terminal.Table) {
	t.Add("NAME", "ID", "PORT", "STATE", "MACHINES", "LEADER", "REVISION", "DB SIZE")
	for _, c := range clusters {
		leader, revision, size := "-", "-", "-"
		if m := leaderOf(c); m != nil {
			leader, revision, size = m.Machine, fmt.Sprint(m.Revision), terminal.Size(m.SizeBytes)
		}
		t.Add(c.Settings.Name, id(c.Id), fmt.Sprint(c.Settings.Port), state(c),
			strings.Join(c.Machines, ","), leader, revision, size)
	}
	return t
}

// Details describes one cluster, except for its members.
func Details(c *clusterspb.LogicalCluster) []string {
	lines := []string{fmt.Sprintf("logical cluster %s (%x): %s", c.Settings.Name, c.Id, state(c))}
	add := func(label string, values ...string) {
		if text := strings.Join(values, ","); text != "" {
			lines = append(lines, label+": "+text)
		}
	}
	add("endpoints", c.Endpoints...)
	add("server names", c.Settings.ServerNames...)
	for _, name := range c.Settings.ClientNames {
		add("client name", terminal.Quote([]byte(name)))
	}
	add("machines", c.Machines...)
	if seconds := c.Settings.CompactionSeconds; seconds > 0 {
		add("auto-compaction retention", (time.Duration(seconds) * time.Second).String())
	}
	if c.Settings.Autopilot {
		add("autopilot", "compacts the history near the quota")
	}
	if c.Open {
		add("access", "open to any client that can connect")
	}
	add("archive", c.Archive)
	for _, problem := range c.Problems {
		add("problem", textutil.OneLine(problem))
	}
	for _, f := range health.Attached(c).Findings {
		add(string(f.Severity)+" "+string(f.Code),
			textutil.OneLine(f.Message)+"; "+progname.AdaptRemedy(f.Remedy))
	}
	return lines
}

// MemberTable lists the members of a cluster. It is empty if there are none.
func MemberTable(c *clusterspb.LogicalCluster) (t terminal.Table) {
	if len(c.Members) > 0 {
		t.Add("MACHINE", "ID", "ROLE", "TERM", "APPLIED", "REVISION", "DB SIZE", "QUOTA")
	}
	for _, m := range c.Members {
		if m.Id == 0 {
			t.Add(m.Machine, "-", m.Role, "-", "-", "-", "-", "-")
			continue
		}
		quota := "-"
		if m.QuotaBytes > 0 {
			quota = terminal.Size(m.QuotaBytes)
		}
		t.Add(m.Machine, id(m.Id), m.Role, fmt.Sprint(m.Term), fmt.Sprint(m.AppliedIndex),
			fmt.Sprint(m.Revision), terminal.Size(m.SizeBytes), quota)
	}
	return t
}

// MachineTable lists machines.
func MachineTable(machines []*clusterspb.ClusterMachine) (t terminal.Table) {
	t.Add("NAME", "ZONE", "ROOT ROLE", "PLACEMENT", "CLUSTERS", "LEADERS", "MEMORY LEFT",
		"DISK LEFT", "FILES LEFT", "PROBLEMS")
	for _, m := range machines {
		role, placement := "voter", "available"
		if m.Learner {
			role = "learner"
		}
		if m.Drained {
			placement = "drained"
		}
		c := cmp.Or(m.Capacity, new(clusterspb.MachineCapacity))
		t.Add(m.Name, cmp.Or(m.Zone, "-"), role, placement, fmt.Sprint(m.Members),
			fmt.Sprint(m.Leaders), amount(c.MemoryBytes, terminal.Size),
			amount(c.DiskBytes, terminal.Size),
			amount(c.Files, func(n int64) string { return fmt.Sprint(n) }),
			strings.Join(m.Problems, "; "))
	}
	return t
}

func amount(left *int64, format func(int64) string) string {
	if left == nil {
		return "-"
	}
	return format(*left)
}

// maxNamed limits the clusters that Summary names for each state.
const maxNamed = 5

// Summary describes logical clusters in one line. It returns "" if there are none.
func Summary(stores []health.Store) string {
	names := make(map[string][]string)
	for _, s := range stores {
		c := new(clusterspb.LogicalCluster)
		s.Describe(c)
		names[c.State] = append(names[c.State], s.Name)
	}
	var parts []string
	for _, state := range slices.Sorted(maps.Keys(names)) {
		part, named := fmt.Sprint(len(names[state]), " ", state), names[state]
		if len(named) > maxNamed {
			named = append(named[:maxNamed], "...")
		}
		if state != clusterspb.StateHealthy {
			part += " (" + strings.Join(named, ", ") + ")"
		}
		parts = append(parts, part)
	}
	if len(parts) == 0 {
		return ""
	}
	return "logical clusters: " + strings.Join(parts,
		", ") + progname.Adapt("; see \"kvorum cluster list\"")
}
