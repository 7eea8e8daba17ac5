package rolling

import (
	"path/filepath"
	"testing"

	"github.com/kvorum/kvorum/lab/harness"
)

// TestRestoredFromDifferentSnapshots restores each member from its own snapshot, and then follows
// the remedy of the member that stops.
func TestRestoredFromDifferentSnapshots(t *testing.T) {
	c := startEtcd(t, setup{version: "3.7", size: 2})
	older, newer := c.Members[0], c.Members[1]
	file := func(m *harness.Member) string { return filepath.Join(c.Dir, m.Name+".db") }
	for _, m := range c.Members {
		ok(m.Etcd().Put(c.Ctx, m.Name, ""))(t)
		for _, each := range c.Members { // either one may serve the snapshot
			ok(each.Etcd().Get(c.Ctx, m.Name))(t)
		}
		ok(c.Kvorum("snapshot", "save", file(m)))(t)
	}
	restore := func(m, from *harness.Member) {
		c.Wipe(m)
		command := []string{harness.Program(t, "etcdutl"), "snapshot", "restore", file(from)}
		ok(c.Run(append(command, m.IdentityArgs()...)...))(t)
		c.start(m, "kvorum")
	}
	c.stop(older)
	c.stop(newer)
	restore(newer, newer)
	restore(older, older)
	older.AwaitExit()
	older.AwaitLog("must be restored from the same snapshot file")
	restore(older, newer)
	c.AwaitServing(older, newer)
	if ok(older.Etcd().Get(c.Ctx, newer.Name))(t).Count != 1 {
		t.Error("the key of the newer snapshot is missing")
	}
}
