package member

import (
	"errors"
	"math/rand/v2"
	"path"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/health"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/verify/sim/simdisk"
)

// suspend restarts members without the file that names their databases.
func (c *trial) suspend(members ...int) {
	for _, i := range members {
		m := c.members[i]
		mustSucceed(c.t)(nil, m.Close())
		mustSucceed(c.t)(nil, m.cfg.FS.Remove(path.Join(m.dir.StatePath(), "CURRENT")))
		mustSucceed(c.t)(datadir.Verify(m.cfg.FS, m.cfg.DataDir, "")) // or it would be replaced
		c.members[i] = c.reopen(m)
	}
}

// TestLastDatabaseLags runs without autopilot. The only member with a database lacks an
// entry at first. A scrub has also found corruption outside its data.
func TestLastDatabaseLags(t *testing.T) {
	t.Parallel()
	c := startTrial(t, 1, func(cfg *Config) { cfg.ElectionTicks = 5 })
	mustSucceed(t)(nil, c.members[0].Close())
	waitFor(t, "a write", func() bool { return c.write(c.members[1], 1) == nil })
	c.suspend(1, 2)
	c.members[0] = c.reopen(c.members[0])
	c.members[0].failReads("MANIFEST")
	if err := c.members[0].Integrity.Scrub(t.Context()); !errors.Is(err, store.ErrDamaged) {
		t.Fatalf("the scrub returned %v", err)
	}
	waitFor(t, "a read", func() bool { return c.read(c.members[0], 1) == nil })
	waitFor(t, "a repair", func() bool {
		_, err := c.members[1].Integrity.Repair(t.Context())
		return err == nil && c.read(c.members[1], 1) == nil
	})
}

// TestRepairWithoutLeader runs without autopilot. The only member with a database never
// campaigns, so there is no leader until another has repaired itself.
func TestRepairWithoutLeader(t *testing.T) {
	t.Parallel()
	c := startTrial(t, 1, func(cfg *Config) { cfg.ElectionTicks = 5 })
	mustSucceed(t)(nil, c.members[1].Close())
	waitFor(t, "a write", func() bool { return c.write(c.members[0], 1) == nil })
	mustSucceed(t)(nil, c.members[2].Close())
	mustSucceed(t)(nil, c.members[0].Close())
	c.suspend(1)
	c.members[0].cfg.ElectionTicks = 1 << 20
	c.members[0] = c.reopen(c.members[0])
	waitFor(t, "a repair", func() bool { return c.members[1].store.Failure() == nil })
}

// TestFullBacklogStartsRepair runs without autopilot. The leader keeps its role, but could not
// commit without a repair.
func TestFullBacklogStartsRepair(t *testing.T) {
	t.Parallel()
	c := startTrial(t, 1, func(cfg *Config) { cfg.Limits.LogCatchUpBytes = 64 << 10 })
	c.suspend(1, 2)
	for range 200 {
		waitFor(t, "a write", func() bool { return c.write(c.members[0], 1) == nil })
	}
}

// TestLastCopyWithUnreadableLog follows a member from the scrub that finds a bad segment, through
// a crash, to the salvage of the writes that only its later segments have.
func TestLastCopyWithUnreadableLog(t *testing.T) {
	t.Parallel()
	c := &trial{
		live: live{t: t}, rng: rand.New(rand.NewPCG(1, 2)),
		values: map[string]string{}, unknown: map[string][]string{},
	}
	fs := simdisk.New(simdisk.Options{})
	m := c.bootstrap(func(cfg *Config) { cfg.FS = fs })[0]
	for i := range 100 {
		if waitFor(t, "a write", func() bool { return c.write(m, 1) == nil }); i == 90 {
			mustSucceed(t)(nil, m.store.Flush())
		}
	}
	first := path.Join(m.dir.LogPath(), "0000000000000001.")
	m.failReads(first)
	_ = m.Integrity.Scrub(t.Context())
	if o := m.Integrity.Observe(); len(o) != 1 || o[0].Code != health.LogCorrupt ||
		strings.Contains(o[0].Detail, "empty data directory") {
		t.Errorf("the member reports %v", o)
	}
	_, err := m.Integrity.Repair(t.Context())
	if err == nil || !strings.Contains(err.Error(), "snapshot save") {
		t.Errorf("the repair returned %v", err)
	}

	crashed := &liveMember{Server: m.Server, cfg: m.cfg}
	crashed.cfg.FS = fs.Crash(c.rng, simdisk.KeepAll)
	crashed.failReads(first)
	mustSucceed(t)(restore.Survivor{
		DataDir: m.cfg.DataDir, PeerURLs: m.cfg.InitialCluster[m.cfg.Name],
		Store: store.Options{FS: crashed.cfg.FS},
	}.Recover(t.Context(), &restore.Job{
		Plan:   &restore.Plan{Stores: []*restore.Store{{Action: restore.Restore}}},
		Source: restore.Salvage{Directory: restore.Directory{Path: m.cfg.DataDir}},
	}))
	crashed.cfg.FS.(*simdisk.FS).SetHook(nil)
	m = c.reopen(crashed)
	waitFor(t, "a read", func() bool { return c.read(m, 1) == nil })
}
