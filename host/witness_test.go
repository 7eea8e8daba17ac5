package host_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/witness"
)

// machine is the witness provider of a member that has its own root directory.
type machine struct {
	witness.Provider
	root string
}

func (m machine) Create(ctx context.Context, cluster uint64, id host.MemberID, at string) error {
	return m.Provider.Create(ctx, cluster, id, m.root+at)
}

func (m machine) Delete(ctx context.Context, cluster uint64, id host.MemberID, at string) error {
	return m.Provider.Delete(ctx, cluster, id, m.root+at)
}

func (m machine) Open(cluster uint64, id host.MemberID, at, or string) replica.WitnessStore {
	return struct{ replica.WitnessStore }{m.Provider.Open(cluster, id, m.root+at, m.root+or)}
}

func (g *group) awaitWitness(name string, is func(host.WitnessStatus) bool) {
	g.t.Helper()
	for ctx := within(g.t); ; {
		status, _ := g.members[name].Witness()
		if is(status) {
			return
		}
		if !wait.For(ctx, 10*time.Millisecond) {
			g.t.Fatalf("%s reports %+v", name, status)
		}
	}
}

// witnessDir returns a temporary directory in a synctest bubble. Close does not wait for a
// witness's file operations, so the directory is removed only once they have returned.
func witnessDir(t *testing.T) string {
	dir := t.TempDir()
	t.Cleanup(synctest.Wait)
	return dir
}

// TestWitness runs two members that mount the witness's directory at different paths.
func TestWitness(t *testing.T) { withFakeClock(t, testWitness) }

func testWitness(t *testing.T, g *group) {
	share, rootA, rootB := witnessDir(t), witnessDir(t), witnessDir(t)
	if err := errors.Join(os.Symlink(share, filepath.Join(rootA, "nas-a")),
		os.Symlink(share, filepath.Join(rootB, "nas-b"))); err != nil || os.PathSeparator != '/' {
		t.Skipf("SKIPPED: the test requires symbolic links and Unix paths: %v", err)
	}
	tick := 20 * time.Millisecond
	a := g.start("a", host.Config{
		Bootstrap: true, TickInterval: tick, Witness: "/nas-a",
		WitnessProvider: machine{root: rootA},
	})
	configB := host.Config{
		Join: []string{"a:1"}, TickInterval: tick, Witness: "/nas-b",
		WitnessProvider: machine{root: rootB},
	}
	g.start("b", configB)
	atRest := func(s host.WitnessStatus) bool { return s.State == "healthy" && !s.Engaged }
	g.awaitWitness("a", atRest)
	g.awaitWitness("b", atRest)

	err := a.ReplaceWitness(within(t), "/not-mounted")
	if !errors.Is(err, host.ErrWitnessRejected) ||
		!strings.Contains(err.Error(), "member b cannot") {
		t.Errorf("with a directory that only one member has: %v", err)
	}
	if left, _ := os.ReadDir(filepath.Join(rootA, "not-mounted")); len(left) > 0 {
		t.Errorf("the rejected change left %v", left)
	}

	// If the leader has engaged the witness, b cannot take over without a transfer.
	if err := a.TransferLeadership(within(t), "b"); err != nil {
		t.Fatal(err)
	}
	_ = a.Close()
	g.awaitWitness("b", func(s host.WitnessStatus) bool { return s.SingleCopy })
	if _, err := g.members["b"].Propose(within(t), []byte("7")); err != nil {
		t.Fatal(err)
	}
	_ = g.members["b"].Close()
	b := g.start("b", configB)
	if got := g.read("b"); got != 7 {
		t.Errorf("after a restart without the other member: %d, want 7", got)
	}
	if err := b.Remove(within(t), "a"); err != nil {
		t.Fatal(err)
	}
	g.awaitWitness("b", func(s host.WitnessStatus) bool { return s.State == "suspended" })

	configB.Join = []string{"b:1"}
	g.start("c", configB)
	g.awaitWitness("b", func(s host.WitnessStatus) bool {
		if s.State == "pending" {
			t.Fatal("the group has two voters, but no witness")
		}
		return atRest(s)
	})
}

func TestWitnessIsFencedByForceNewCluster(t *testing.T) { withFakeClock(t, testWitnessIsFenced) }

func testWitnessIsFenced(t *testing.T, g *group) {
	config := host.Config{
		TickInterval: 20 * time.Millisecond, Witness: witnessDir(t),
		WitnessProvider: witness.Provider{},
	}
	first, joining, forced := config, config, config
	first.Bootstrap, joining.Join, forced.ForceNewCluster = true, []string{"a:1"}, true
	a, b := g.start("a", first), g.start("b", joining)
	for _, name := range []string{"a", "b"} {
		g.awaitWitness(name, func(s host.WitnessStatus) bool { return s.State == "healthy" })
	}
	_, _ = a.Close(), b.Close()
	g.start("b", forced)
	_ = g.members["b"].Close()
	forced.State, forced.Logger = g.state("a"), g.logger("a")
	if second, err := host.Open(g.network.Config("a", forced)); err == nil {
		_ = second.Close()
		t.Error("both members forced a new group")
	} else if !strings.Contains(err.Error(), "already been recovered") {
		t.Error(err)
	}
	versions, _ := filepath.Glob(filepath.Join(config.Witness, "*", "*", "record"))
	for _, path := range versions {
		if record, _ := os.ReadFile(path); strings.Contains(string(record), `"invalid":true`) {
			return
		}
	}
	t.Errorf("none of %v is fenced", versions)
}
