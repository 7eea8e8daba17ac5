package drills

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/interop/harness"
)

// moveTenants follows logical-clusters.md#move-a-cluster, at first away from a failed machine.
func moveTenants(d *drill) {
	d.install()
	all, failed := d.Members, d.Members[1]
	move := func(s *store, to []*harness.Member) {
		var names []string
		for _, m := range to {
			names = append(names, m.Name)
		}
		d.awaitCommand(d.at(d.root, "cluster", "move", s.name, "--to="+strings.Join(names, ","))...)
	}
	if d.world != nil {
		d.machine(failed).PowerOff() // its connections stay open
		delete(d.enabled, failed)
		d.Kill(failed)
	} else {
		d.crash(failed)
	}
	d.setMembers(d.Others(failed)...)
	for i, s := range d.tenants() {
		move(s, d.Others(failed)[i:])
	}
	d.awaitWritable()
	d.setMembers(all...)
	d.start(failed)
	d.awaitHealthy()
	d.startClients()
	for _, s := range d.tenants() {
		move(s, d.Members[d.learners:])
	}
}

// undeleteTenant follows logical-clusters.md#delete-a-cluster.
func undeleteTenant(d *drill) {
	d.install()
	for _, s := range d.tenants() {
		d.admin("cluster", "delete", s.name)
		d.admin("cluster", "undelete", s.name)
	}
}

// restoreInPlace follows logical-clusters.md#back-up-and-restore with "kvorum cluster restore".
func restoreInPlace(d *drill) {
	d.install()
	point := d.archivePoint()
	d.keepRoot()
	for _, s := range d.tenants() {
		d.admin("cluster", "restore", s.name, point)
	}
}

// keepRoot accepts the changes of backUpUnderLoad to the root, which is not restored.
func (d *drill) keepRoot() {
	d.admin("user", "add", "reader", "--no-password")
	d.admin("user", "grant-role", "reader", "readers")
	d.root.contents = d.contents(d.root)
}

// purgeTenant creates and deletes a cluster, whose data must then disappear from every machine.
func purgeTenant(d *drill) {
	d.install()
	d.startClients()
	d.createTenant(&store{name: "trial", port: harness.Port(d.T), admin: "root"})
	d.admin("cluster", "delete", "trial", "--keep=2s")
	d.await("the deleted data is gone", func(context.Context) error {
		for _, m := range d.Members {
			dirs, _ := filepath.Glob(filepath.Join(m.Dir, datadir.ClustersDir, "trial-*", "[0-9]"))
			if len(dirs) > 0 {
				return fmt.Errorf("%s exists", dirs[0])
			}
		}
		return nil
	})
}
