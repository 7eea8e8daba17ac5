package member_test

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/testutil/membertest"
)

func TestRestoreOfALogicalClusterLeavesMemoryForTheOtherMembers(t *testing.T) {
	cfg := membertest.SoleConfig(vfs.NewMem())
	cfg.MemoryBudgetBytes, cfg.SharesMachine = 80<<20, true
	opts := cfg.RestoreOptions()
	taken := opts.IndexBytes + opts.IndexBuildBytes
	if usable := cfg.MemoryLimits().UsableBytes; taken <= 0 || taken > usable/4 {
		t.Errorf("the restore may take %d of %d bytes", taken, usable)
	}
}
