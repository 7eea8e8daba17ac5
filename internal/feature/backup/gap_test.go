package backup

import (
	"testing"

	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/replica/archive"
)

func TestWorkingArchiveGetsNoGapOnAShortDisk(t *testing.T) {
	t.Parallel()
	const diskBytes, valueBytes = 12 << 20, 128 << 10
	to := newOutageStore(t)
	// The writes of one interval are more than the disk can hold.
	configure := func(cfg *member.Config) { cfg.Archive = &archive.Config{Store: to} }
	c := membertest.NewSmallCluster(membertest.NewCluster(t, attachBackup), configure, diskBytes)
	m := c.Members[0]
	membertest.WaitFor(t, "a base snapshot", func() bool {
		return archiverOf(m).Status().Base.Index != 0
	})
	for range diskBytes / valueBytes {
		c.AwaitPut(m, "key", valueBytes)
		c.Compact(m)
	}
	revision := uint64(m.Local.Revision())
	membertest.WaitFor(t, "the last upload", func() bool {
		return archiverOf(m).Status().Latest().Label >= revision
	})
	if catalog, err := archive.Load(t.Context(), to); err != nil || len(catalog.Histories) != 1 {
		t.Errorf("the archive has a gap, or cannot be read: %v", err)
	}
}
