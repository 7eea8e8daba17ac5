package upgrade

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/lab/harness"
)

// acksBetween is the number of writes each client completes between two restarts.
const acksBetween = 50

const levelMetric = "kvorum_feature_level"

// releasedLevels has the releases that support a rolling upgrade, with their highest feature level.
var releasedLevels = map[string]float64{"0.6.0": 4, "0.7.0": 5, lastRelease: 5}

var must = harness.Must

// TestUpgrade upgrades from each supported release to the current source. It upgrades all members
// with --hold-upgrade, rolls them back, and then upgrades them without that flag.
func TestUpgrade(t *testing.T) {
	for release, level := range releasedLevels {
		t.Run(release, func(t *testing.T) {
			upgrade(t, releasedProgram(t, release), harness.Program(t, "kvorum"), level)
		})
	}
}

// TestUnsupportedUpgrade upgrades one member from the last release that is too old. The others must
// keep serving, and the member must be able to roll back.
func TestUnsupportedUpgrade(t *testing.T) {
	old := releasedProgram(t, "0.5.0")
	c := harness.StartCluster(t, harness.Config{Size: 3, Program: []string{old, "serve"}})
	m := c.Members[0]
	c.Stop(m)
	m.Program[0] = harness.Program(t, "kvorum")
	must(t, m.Start())
	m.AwaitLog("upgrade all members to 0.6.0 first")
	c.AwaitServing(c.Members[1:]...)
	replace(m, old)
}

// releasedProgram returns the binary of a release. With -short, it skips the test unless that is
// the last release, because only consecutive releases must run together, and each takes a build.
func releasedProgram(t *testing.T, name string) string {
	if testing.Short() && name != lastRelease {
		t.Skipf("release %s runs only without -short", name)
	}
	return harness.Release(t, name)
}

// upgrade moves a cluster from the binary old to the binary now and back. Corruption checks compare
// the members' states every second.
func upgrade(t *testing.T, old, now string, oldLevel float64) {
	c := harness.StartCluster(t, harness.Config{
		Size: 3, Program: []string{old, "serve"},
		Flags: []string{"--corrupt-check-time=1s", "--compact-hash-check-time=1s"},
	})
	first, w, load := c.Members[0], startWatcher(c), startWriters(c)
	awaitWrites := func() { must(t, load.AwaitEach(c.Ctx, c.Poll.Timeout, acksBetween)) }
	c.AwaitMetric(levelMetric, oldLevel)
	hold := []string{"--hold-upgrade"}
	for _, step := range []struct {
		member  int
		program string
		flags   []string
	}{
		{0, now, nil}, {1, now, nil}, {2, now, hold}, // one member holds the whole cluster
		{1, old, nil}, {2, old, nil}, {0, old, nil},
		{2, now, nil}, {0, now, nil}, {1, now, nil},
	} {
		awaitWrites()
		level, err := first.Metric(c.Ctx, levelMetric)
		must(t, err)
		if level > oldLevel {
			t.Fatalf("the feature level rose to %v before the last step", level)
		}
		replace(c.Members[step.member], step.program, step.flags...)
		w.compact(c)
	}
	awaitNewestVersion(first)
	c.AwaitMetric(levelMetric, level.Max)
	awaitWrites()
	if oldLevel < level.Max {
		expectRejected(first, old)
	} else { // without a new level, a rollback remains possible
		replace(first, old)
		awaitWrites()
	}
	replace(first, now)
	awaitWrites()
	must(t, load.Verify("", c.Members...))
	must(t, load.Err())
	expectNoAlarms(c)
	w.finish(c)
	expectOneHistory(first)
}

// replace restarts a member with another binary, as described in docs/operations/upgrades.md.
func replace(m *harness.Member, program string, flags ...string) {
	c := m.Cluster
	c.Stop(m)
	c.T.Logf("starting %s with %s", m.Name, filepath.Base(program))
	m.Program[0] = program
	must(c.T, m.Start(flags...))
	m.AwaitReady()
}

// expectRejected checks that a binary older than the feature level refuses the data directory.
func expectRejected(m *harness.Member, program string) {
	m.Cluster.Stop(m)
	m.Program[0] = program
	if status := m.RunToExit(); status == 0 || !strings.Contains(m.LogTail(), "newer version") {
		m.Cluster.T.Fatalf("an older binary exited with status %d", status)
	}
}

// awaitNewestVersion waits for the highest cluster version that a member's binary supports: its own
// version with patch level 0.
func awaitNewestVersion(m *harness.Member) {
	m.Cluster.Until("the cluster version rises", func(ctx context.Context) error {
		var v struct{ EtcdServer, EtcdCluster string }
		err := m.GetJSON(ctx, "/version", &v)
		if n := strings.Split(v.EtcdServer, "."); len(n) != 3 ||
			v.EtcdCluster != n[0]+"."+n[1]+".0" {
			return errors.Join(err, fmt.Errorf("got %+v", v))
		}
		return err
	})
}

func expectNoAlarms(c *harness.Cluster) {
	ctx, cancel := context.WithTimeout(c.Ctx, c.Poll.Timeout)
	defer cancel()
	for _, m := range c.Members {
		if alarms, err := m.Etcd().AlarmList(ctx); err != nil || len(alarms.Alarms) > 0 {
			c.T.Errorf("%s has alarms %v, %v", m.Name, alarms, err)
		}
	}
}

// expectOneHistory checks that the upgraded members have identified their common history, which
// protects them from members of any other.
func expectOneHistory(m *harness.Member) {
	out, err := m.Cluster.Run(m.Program[0], "conflict", "-o=json", "--timeout=1m",
		"--endpoints="+m.Client)
	var result struct{ Sides []memberops.Side }
	if err = errors.Join(err, json.Unmarshal([]byte(out.Stdout), &result)); err != nil ||
		len(result.Sides) != 1 || result.Sides[0].ID == "" {
		m.Cluster.T.Errorf("kvorum conflict: %v\n%s", err, out.Stdout)
	}
}
