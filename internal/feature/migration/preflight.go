package migration

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/feature/migration/etcdapply"
	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/raft/sizing"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

const (
	// snapshotDiskFactor is the size of Kvorum's database relative to etcd's. A snapshot from the
	// leader temporarily needs a second one.
	snapshotDiskFactor = 1.3
	// budgetPercent is the share of a memory limit that --memory-budget=auto uses.
	budgetPercent = 90
)

// Fact is an observed value. If Unknown is not nil, it gives the reason why there is none.
type Fact[T any] struct {
	Value   T
	Unknown error
}

// Facts describes a cluster and the member that is about to start as Kvorum.
type Facts struct {
	// Starting is set if the member's etcd has stopped, and Kvorum is starting in its place.
	Starting bool
	// Members may omit the member that is about to start.
	Members     Fact[[]CheckedMember]
	Alarms      Fact[[]string]
	Downgrading Fact[bool]
	// Data is nil if all data can be migrated, and otherwise the error of etcddir's checks.
	Data   error
	Disk   Fact[Disk]
	Memory Fact[Memory]
}

// CheckedMember describes a member of the cluster.
type CheckedMember struct {
	Name string
	// Self is set for the member that is about to start as Kvorum.
	Self, Learner bool
	// Runs is one of memberspb.RunsEtcd, RunsKvorum and RunsUnknown.
	Runs string
	// Version is etcd's release. ClusterVersion is empty if the member did not report it.
	Version, ClusterVersion string
	// Unhealthy is the reason why the member cannot serve requests, or nil.
	Unhealthy Fact[error]
}

// Disk holds the size of etcd's database, and the free space for the member's data directory.
type Disk struct{ DatabaseBytes, FreeBytes int64 }

// Memory holds the member's memory limit and the flags that must fit it.
type Memory struct {
	// BudgetBytes is --memory-budget, and not positive unless that is a size.
	LimitBytes, BudgetBytes int64
	MaxRequestBytes         int
}

// Check evaluates all checks.
func (facts Facts) Check() Findings {
	c := &checker{Facts: facts}
	for _, check := range []struct {
		name    string
		unknown error
		run     func()
	}{
		{"health", facts.Members.Unknown, c.health},
		{"versions", facts.Members.Unknown, c.versions},
		{"alarms", facts.Alarms.Unknown, c.alarms},
		{"downgrade", facts.Downgrading.Unknown, c.downgrade},
		{"data", nil, c.data},
		{"disk", facts.Disk.Unknown, c.disk},
		{"memory", facts.Memory.Unknown, c.memory},
	} {
		if c.name = check.name; check.unknown != nil {
			c.add(Unchecked, "%v", check.unknown)
		} else {
			check.run()
		}
	}
	return c.findings
}

// otherEtcd returns the other members that run etcd.
func (facts Facts) otherEtcd() []CheckedMember {
	return slices.DeleteFunc(slices.Clone(facts.Members.Value), func(m CheckedMember) bool {
		return m.Self || m.Runs != memberspb.RunsEtcd
	})
}

// checker collects the findings. name is the current check.
type checker struct {
	Facts
	name     string
	findings Findings
}

func (c *checker) add(r Verdict, format string, args ...any) {
	c.findings.Add(c.name, r, format, args...)
}

// hasFinding reports whether the current check has added a finding.
func (c *checker) hasFinding() bool {
	return slices.ContainsFunc(c.findings, func(f Finding) bool { return f.Check == c.name })
}

// ifRolling returns the result for a problem that stops a starting member only next to etcd.
func (c *checker) ifRolling() Verdict {
	if len(c.otherEtcd()) > 0 {
		return Failed
	}
	return c.beforeStart()
}

// beforeStart returns the result for a problem that is a reason not to stop etcd. Once etcd has
// stopped, a refusal would only keep one more member down.
func (c *checker) beforeStart() Verdict {
	if c.Starting {
		return Warning
	}
	return Failed
}

func (c *checker) health() {
	voters := 0
	for _, m := range c.Members.Value {
		if !m.Learner {
			voters++
		}
		if err := m.Unhealthy.Unknown; err != nil {
			c.add(Unchecked, "member %s: %v", m.Name, err)
		} else if err := m.Unhealthy.Value; err != nil {
			c.add(c.beforeStart(), "member %s is unhealthy: %v: repair or remove it first, "+
				"because a rolling migration stops one more member", m.Name, err)
		}
	}
	switch {
	case c.hasFinding():
	case voters < 3:
		c.add(Warning, "healthy, but with %s the cluster is unavailable while a member restarts; "+
			"a single member cuts over at once, unless it has --hold-upgrade",
			textutil.Pluralize(voters, "voter"))
	default:
		c.add(OK, "%s respond and have a leader",
			textutil.Pluralize(len(c.Members.Value), "member"))
	}
}

func (c *checker) versions() {
	var etcd []CheckedMember
	for _, m := range c.Members.Value {
		switch {
		case m.Runs == memberspb.RunsUnknown:
			c.add(Unchecked, "member %s did not report its version", m.Name)
		case m.Runs == memberspb.RunsEtcd:
			etcd = append(etcd, m)
		}
	}
	switch releases := releasesOf(etcd); {
	case checkReleases(c.otherEtcd()) != nil:
		c.add(Failed, "%v", checkReleases(c.otherEtcd()))
	case checkReleases(etcd) != nil:
		c.add(c.beforeStart(), "%v", checkReleases(etcd))
	case len(releases) > 1:
		c.add(Warning, "the members run etcd %s, which may apply some requests differently: "+
			"upgrade them to one release first", strings.Join(releases, ", "))
	case c.hasFinding():
	case len(releases) == 0:
		c.add(OK, "all members run Kvorum already")
	default:
		c.add(OK, "etcd %s", releases[0])
	}
}

// checkReleases returns an error unless Kvorum can be in one cluster with these etcd members.
func checkReleases(etcd []CheckedMember) error {
	minors := make(map[int]bool)
	for _, m := range etcd {
		if err := etcdapply.CheckRelease(m.Version); err != nil {
			return fmt.Errorf("member %s runs %w", m.Name, err)
		}
		if etcdapply.PredatesFollowing(m.ClusterVersion) {
			return fmt.Errorf("the cluster version is %s: upgrade all members to etcd 3.5.8 or "+
				"later first", m.ClusterVersion)
		}
		minors[etcdapply.MinorOf(m.Version)] = true
	}
	if len(minors) > 1 {
		return fmt.Errorf("the members run etcd %s: finish that upgrade first",
			strings.Join(releasesOf(etcd), ", "))
	}
	return nil
}

func releasesOf(etcd []CheckedMember) (releases []string) {
	for _, m := range etcd {
		releases = append(releases, m.Version)
	}
	slices.Sort(releases)
	return slices.Compact(releases)
}

func (c *checker) alarms() {
	if alarms := slices.Compact(slices.Sorted(slices.Values(c.Alarms.Value))); len(alarms) > 0 {
		c.add(c.ifRolling(), `%s: fix the cause, and run "etcdctl alarm disarm"`,
			strings.Join(alarms, "; "))
	} else {
		c.add(OK, "none")
	}
}

func (c *checker) downgrade() {
	if c.Downgrading.Value {
		c.add(c.ifRolling(), `a downgrade is in progress: finish it, or run "etcdctl downgrade `+
			`cancel"`)
	} else {
		c.add(OK, "none in progress")
	}
}

func (c *checker) data() {
	switch {
	case c.Data == nil:
		c.add(OK, "no v2 data and no unknown records")
	case errors.Is(c.Data, etcddir.ErrUnsupported), errors.Is(c.Data, etcddir.ErrDamaged):
		c.add(Failed, "%v", c.Data)
	default:
		c.add(Unchecked, "%v", c.Data)
	}
}

func (c *checker) disk() {
	const remedy = "free disk space, or compact and defragment etcd"
	size, free := c.Disk.Value.DatabaseBytes, c.Disk.Value.FreeBytes
	need := FollowerDiskBytes(size)
	safe := need + int64(snapshotDiskFactor*float64(size))
	have := fmt.Sprintf("%s is free for a database of %s", terminal.Size(free), terminal.Size(size))
	switch {
	case free < ConversionDiskBytes(size, 0):
		c.add(Failed, "%s, but the migration needs %s: %s", have, terminal.Size(need), remedy)
	case free < need:
		c.add(c.ifRolling(), "%s, but a rolling migration needs %s: %s", have, terminal.Size(need),
			remedy)
	case free < safe:
		c.add(Warning, "%s; a member that falls behind needs %s to accept a snapshot", have,
			terminal.Size(safe))
	default:
		c.add(OK, "%s; the migration needs %s", have, terminal.Size(need))
	}
}

func (c *checker) memory() {
	m := c.Memory.Value
	limit, usable := terminal.Size(m.LimitBytes), max(m.LimitBytes/100*budgetPercent, 1)
	if m.BudgetBytes <= m.LimitBytes {
		usable = cmp.Or(max(m.BudgetBytes, 0), usable)
	}
	if err := sizing.Check(usable, m.MaxRequestBytes); err != nil {
		c.add(c.beforeStart(), "the memory limit is %s, and %v", limit, err)
	} else if m.BudgetBytes > m.LimitBytes {
		c.add(c.beforeStart(), "--memory-budget is ignored, because %s exceeds the memory limit "+
			"of %s: lower the budget", terminal.Size(m.BudgetBytes), limit)
	} else {
		c.add(OK, "the member may use %s", limit)
	}
}
