package member_test

import (
	"errors"
	"path"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
)

// suspend restarts members without the file that names their databases.
func suspend(c *membertest.Trial, members ...int) {
	for _, i := range members {
		m := c.Members[i]
		membertest.MustSucceed(c.T)(nil, m.Close())
		membertest.MustSucceed(c.T)(nil,
			m.Config.FS.Remove(path.Join(m.Dir.StatePath(), "CURRENT")))
		// A member whose files do not pass this check would be replaced.
		membertest.MustSucceed(c.T)(datadir.Verify(m.Config.FS, m.Config.DataDir, ""))
		c.Members[i] = c.Reopen(m)
	}
}

// TestLastDatabaseLags runs without autopilot. The only member with a database lacks an
// entry at first. A scrub has also found corruption outside its data.
func TestLastDatabaseLags(t *testing.T) {
	t.Parallel()
	c := membertest.StartTrial(t, 1, func(cfg *member.Config) { cfg.ElectionTicks = 5 })
	membertest.MustSucceed(t)(nil, c.Members[0].Close())
	membertest.WaitFor(t, "a write", func() bool { return c.Write(c.Members[1], 1) == nil })
	suspend(c, 1, 2)
	c.Members[0] = c.Reopen(c.Members[0])
	c.Members[0].FailReads("MANIFEST")
	if err := c.Members[0].Integrity.Scrub(t.Context()); !errors.Is(err, store.ErrDamaged) {
		t.Fatalf("the scrub returned %v", err)
	}
	membertest.WaitFor(t, "a read", func() bool { return c.Read(c.Members[0], 1) == nil })
	membertest.WaitFor(t, "a repair", func() bool {
		_, err := c.Members[1].Integrity.Repair(t.Context())
		return err == nil && c.Read(c.Members[1], 1) == nil
	})
}

// TestRepairWithoutLeader runs without autopilot. The only member with a database never
// campaigns, so there is no leader until another has repaired itself.
func TestRepairWithoutLeader(t *testing.T) {
	t.Parallel()
	c := membertest.StartTrial(t, 1, func(cfg *member.Config) { cfg.ElectionTicks = 5 })
	membertest.MustSucceed(t)(nil, c.Members[1].Close())
	membertest.WaitFor(t, "a write", func() bool { return c.Write(c.Members[0], 1) == nil })
	membertest.MustSucceed(t)(nil, c.Members[2].Close())
	membertest.MustSucceed(t)(nil, c.Members[0].Close())
	suspend(c, 1)
	c.Members[0].Config.ElectionTicks = 1 << 20
	c.Members[0] = c.Reopen(c.Members[0])
	membertest.WaitFor(t, "a repair", func() bool { return c.Members[1].Store.Failure() == nil })
}

// TestFullBacklogStartsRepair runs without autopilot. The leader keeps its role, but could not
// commit without a repair.
func TestFullBacklogStartsRepair(t *testing.T) {
	t.Parallel()
	c := membertest.StartTrial(t, 1, func(cfg *member.Config) {
		cfg.Limits.LogCatchUpBytes = 64 << 10
	})
	suspend(c, 1, 2)
	for range 200 {
		membertest.WaitFor(t, "a write", func() bool { return c.Write(c.Members[0], 1) == nil })
	}
}

// TestLastCopyWithUnreadableLog follows a member from the scrub that finds a bad segment, through
// a crash, to the salvage of the writes that only its later segments have.
func TestLastCopyWithUnreadableLog(t *testing.T) {
	t.Parallel()
	c := membertest.NewTrial(t, 1)
	fs := simdisk.New(simdisk.Options{})
	m := c.Bootstrap(func(cfg *member.Config) { cfg.FS = fs })[0]
	for i := range 100 {
		if membertest.WaitFor(t, "a write", func() bool { return c.Write(m, 1) == nil }); i == 90 {
			membertest.MustSucceed(t)(nil, m.Store.Flush())
		}
	}
	first := path.Join(m.Dir.LogPath(), "0000000000000001.")
	m.FailReads(first)
	_ = m.Integrity.Scrub(t.Context())
	if o := m.Integrity.Observe(); len(o) != 1 || o[0].Code != health.LogCorrupt ||
		strings.Contains(o[0].Detail, "empty data directory") {
		t.Errorf("the member reports %v", o)
	}
	_, err := m.Integrity.Repair(t.Context())
	if err == nil || !strings.Contains(err.Error(), "snapshot save") {
		t.Errorf("the repair returned %v", err)
	}

	crashed := &membertest.Member{Assembly: m.Assembly, Config: m.Config}
	crashed.Config.FS = fs.Crash(c.Rand, simdisk.KeepAll)
	crashed.FailReads(first)
	membertest.MustSucceed(t)(restore.Survivor{
		DataDir: m.Config.DataDir, PeerURLs: m.Config.InitialCluster[m.Config.Name],
		Store: store.Options{FS: crashed.Config.FS},
	}.Recover(t.Context(), &restore.Job{
		Plan:   &restoreplan.Plan{Stores: []*restoreplan.Store{{Action: restoreplan.Restore}}},
		Source: restore.Salvage{Directory: restore.Directory{Path: m.Config.DataDir}},
	}))
	crashed.Config.FS.(*simdisk.FS).SetHook(nil)
	m = c.Reopen(crashed)
	membertest.WaitFor(t, "a read", func() bool { return c.Read(m, 1) == nil })
}
