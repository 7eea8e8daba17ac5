package member_test

import (
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
)

func TestShortDiskGetsTheFreeSegmentsOfTheLog(t *testing.T) {
	t.Parallel()
	keepLittle := func(cfg *member.Config) {
		cfg.Limits.LogKeepBytes, cfg.Limits.LogFlushBytes = 1, 1
	}
	c := membertest.NewSmallCluster(membertest.NewCluster(t), keepLittle, 64<<20)
	m, disk := c.Members[0], c.Disks[0]
	hasFreeSegment := func() bool {
		names, _ := disk.List(disk.PathJoin(m.Config.DataDir, "log"))
		return strings.Contains(strings.Join(names, " "), ".free")
	}
	membertest.WaitFor(t, "a free segment", func() bool {
		c.AwaitPut(m, "key", 32<<10)
		return hasFreeSegment()
	})
	disk.Fill(t, 1<<20)
	membertest.WaitFor(t, "its removal", func() bool {
		m.Disk.Wrote()
		return !hasFreeSegment()
	})
}

func TestWriteThatWaitsForSpaceIsReportedAsAFullDisk(t *testing.T) {
	t.Parallel()
	c := membertest.NewSmallCluster(membertest.NewCluster(t), func(*member.Config) {}, 64<<20)
	m := c.Members[0]
	// A write does not wait while the member is still starting.
	membertest.WaitFor(t, "a write waits", func() bool { return m.Disk.AwaitSpace(syscall.ENOSPC) })
	observed := m.Monitor.Inspector.Describe().Observed
	if !slices.ContainsFunc(observed, func(o health.Observation) bool {
		return o.Code == health.DiskFull && o.Severity == health.Error
	}) {
		t.Errorf("got %v", observed)
	}
}
