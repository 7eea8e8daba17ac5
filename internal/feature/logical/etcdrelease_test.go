package logical

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
)

// TestLogicalClusterDropsAnImportedRelease covers a tenant, which cannot set --strict-auth.
func TestLogicalClusterDropsAnImportedRelease(t *testing.T) {
	root := membertest.SoleConfig(vfs.NewMem()).WithDefaults()
	root.EtcdVersion = "3.5.21"
	s := membertest.OpenReady(t, root, migration.Attach)
	pinned, _ := s.Store.ClusterVersion()
	tenant := newResources(&root, new(roster)).memberConfig(&Entry{Name: "tenant"}, "tenant")
	for _, cfg := range []member.Config{root, tenant} {
		m := migration.New(&member.Assembly{Server: s.Server, Config: cfg, Store: s.Store})
		want := !cfg.SharesMachine
		if m.Keeps(pinned) != want || m.Unguarded().Basic != want {
			t.Errorf("%s: keeps the version: %t, %+v", cfg.DataDir, m.Keeps(pinned), m.Unguarded())
		}
	}
}
