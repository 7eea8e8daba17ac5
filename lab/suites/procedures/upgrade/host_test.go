package upgrade

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hostclient"
	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/load"
)

var testHost = flag.Bool("host", false, "also test package host, which compiles it in each release")

const counterDir = "lab/suites/procedures/upgrade/testdata/counter"

// TestHost upgrades a group from each supported release, and checks that the group's history is
// protected afterward.
func TestHost(t *testing.T) {
	if !*testHost {
		t.Skip("only with -host; see make suite NAME=test-upgrade-host")
	}
	repo := harness.Builder(t).Repo
	now := filepath.Join(t.TempDir(), "counter")
	harness.RunIn(t, filepath.Join(repo, counterDir), "go", "build", "-o", now, ".")
	for name := range releasedLevels {
		t.Run(name, func(t *testing.T) {
			source := harness.ReleaseSource(t, name)
			old := filepath.Join(source, "counter", "counter")
			must(t, os.CopyFS(filepath.Dir(old), os.DirFS(filepath.Join(repo, counterDir))))
			harness.RunIn(t, filepath.Dir(old), "go", "build", "-o", old, ".")

			c := harness.NewCluster(t, harness.Config{
				Size: 3, Program: []string{old}, Args: counterArgs,
			})
			startCounters(c.Members...)
			upgradeCounters(c, now)
			expectProtection(c)
		})
	}
}

// counterArgs returns the flags of the counter program, which has one port and keeps its data in a
// subdirectory of m.Dir.
func counterArgs(m *harness.Member) []string {
	entry := "--raft_bootstrap"
	if first := m.Cluster.Members[0]; m != first {
		entry = "--join=" + first.Client
	}
	return []string{"--raft_id", m.Name, "--address", m.Client, "--raft_data_dir", m.Dir, entry}
}

func startCounters(members ...*harness.Member) {
	for _, m := range members {
		must(m.Cluster.T, m.Start())
		m.Cluster.Until(m.Name+" serves metrics", func(ctx context.Context) error {
			_, err := m.Get(ctx, "/metrics")
			return err
		})
	}
}

func stopCounters(members ...*harness.Member) {
	for _, m := range members {
		m.Cluster.Stop(m)
		if status := m.AwaitExit(); status != 0 {
			m.Cluster.T.Fatalf("%s exited with status %d after SIGTERM", m.Name, status)
		}
	}
}

func awaitAtLeast(m *harness.Member, series string, least float64) (got float64) {
	m.Cluster.Until(series+" rises", func(ctx context.Context) (err error) {
		if got, err = m.Metric(ctx, series); err == nil && got < least {
			err = fmt.Errorf("%s reports %v, want at least %v", m.Name, got, least)
		}
		return err
	})
	return got
}

func dial(t testing.TB, addresses ...string) *hostclient.Client {
	c, err := hostclient.Dial(strings.Join(addresses, ","))
	must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// increment returns the new count.
func increment(ctx context.Context, c *hostclient.Client) (int64, error) {
	result, err := c.Propose(ctx, nil)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(string(result), 10, 64)
}

// upgradeCounters restarts one member at a time with program, while a client counts without gaps.
func upgradeCounters(c *harness.Cluster, program string) {
	client := dial(c.T, c.Addresses()...)
	c.UntilTrue("the group has three voters", func() bool {
		resp, _ := hostpb.NewHostClient(client).Members(c.Ctx, &hostpb.MembersRequest{})
		return len(slices.DeleteFunc(resp.GetMembers(), (*hostpb.Member).GetLearner)) == 3
	})
	load := load.Start(c.Ctx, c.T, load.Config{
		Writers: 1, Timeout: c.Poll.Timeout, Drain: true,
		Write: func(ctx context.Context, _, n int) (load.Write, error) {
			count, err := increment(ctx, client)
			if err == nil && count != int64(n+1) {
				err = fmt.Errorf("the count is %d, want %d", count, n+1)
			}
			return load.Write{}, err
		},
	})
	for _, m := range c.Members {
		must(c.T, load.AwaitEach(c.Ctx, c.Poll.Timeout, acksBetween))
		stopCounters(m)
		m.Program[0] = program
		startCounters(m)
	}
	c.AwaitMetric("kvorum_host_feature_level", newestHostLevel(c.T, program))
	must(c.T, load.AwaitEach(c.Ctx, c.Poll.Timeout, acksBetween))
	load.Stop()
	must(c.T, load.Err())
}

// newestHostLevel returns the feature level that a new group of the program reaches.
func newestHostLevel(t testing.TB, program string) float64 {
	c := harness.NewCluster(t, harness.Config{
		Size: 1, Program: []string{program}, Args: counterArgs,
	})
	defer c.Kill(c.Members...)
	startCounters(c.Members...)
	return awaitAtLeast(c.Members[0], "kvorum_host_feature_level", 2)
}

// expectProtection reverts the disk of one member, which then accepts other writes with a second.
// The third must report the conflict and keep its data.
func expectProtection(c *harness.Cluster) {
	reverted, second, third := c.Members[0], c.Members[1], c.Members[2]
	stopCounters(c.Members...)
	must(c.T, os.CopyFS(reverted.Dir+".copy", os.DirFS(reverted.Dir)))
	write := func(commands int, other *harness.Member) (count int64) {
		startCounters(reverted, other)
		ctx, cancel := context.WithTimeout(c.Ctx, c.Poll.Timeout)
		defer cancel()
		for client := dial(c.T, reverted.Client, other.Client); commands > 0; commands-- {
			n, err := increment(ctx, client)
			must(c.T, err)
			count = n
		}
		return count
	}
	acknowledged := write(5, third)
	stopCounters(third, reverted)
	c.Wipe(reverted)
	must(c.T, os.Rename(reverted.Dir+".copy", reverted.Dir))
	write(20, second)
	startCounters(third)
	awaitAtLeast(third, "kvorum_host_history_conflicts", 1)
	stopCounters(third, second, reverted)
	if got := storedCount(third); got > acknowledged || got <= acknowledged-5 {
		// As a follower, it may have stopped before it applied the last writes.
		c.T.Errorf("%s had the count %d, and now has %d", third.Name, acknowledged, got)
	}
}

func storedCount(m *harness.Member) (count int64) {
	_, err := host.Inspect(filepath.Join(m.Dir, m.Name), func(_, value []byte) (err error) {
		count, err = strconv.ParseInt(string(value), 10, 64)
		return err
	})
	must(m.Cluster.T, err)
	return count
}
