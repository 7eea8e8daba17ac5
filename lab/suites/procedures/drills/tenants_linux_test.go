package drills

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/harness/simos"
)

// moveTenants follows logical-clusters.md#move-a-cluster, at first away from a failed machine.
func moveTenants(d *drill) {
	d.install()
	all, failed := d.Members, d.Members[1]
	if d.world != nil {
		d.machine(failed).PowerOff() // its connections stay open
		delete(d.enabled, failed)
		d.Kill(failed)
	} else {
		d.crash(failed)
	}
	d.setMembers(d.Others(failed)...)
	for _, s := range d.tenants() {
		d.move(s, oneOf(d.Members, d.Members[1:], d.Members[:1])...)
	}
	d.awaitWritable()
	d.setMembers(all...)
	d.start(failed)
	d.awaitHealthy()
	for range all { // a connection that was forwarded to the failed machine breaks at its next use
		d.awaitWritable()
	}
	d.startClients()
	for _, s := range d.tenants() {
		d.move(s, d.Members[d.learners:]...)
	}
}

func (d *drill) move(s *store, to ...*harness.Member) {
	d.awaitCommand(d.at(d.root, "cluster", "move", s.name, "--to="+names(to))...)
}

func names(members []*harness.Member) string {
	var all []string
	for _, m := range members {
		all = append(all, m.Name)
	}
	return strings.Join(all, ",")
}

// shrinkTenants moves the tenants to one machine and back. In the simulation, two of the machines
// that they leave cannot reach each other.
func shrinkTenants(d *drill) {
	d.install()
	d.writeToAll()
	target := d.Leader()
	setLink := func(l simos.Link) {
		if others := d.Others(target); d.world != nil {
			d.world.SetLink(d.machine(others[0]), d.machine(others[1]), l)
		}
	}
	setLink(simos.Link{Cut: true})
	// After a failover, the cut can separate a machine from the root's leader. It then learns of no
	// move until the operator repairs the link.
	began := time.Now()
	defer time.AfterFunc(time.Minute, func() {
		if d.disturbedSince(began) {
			setLink(simos.Link{})
		}
	}).Stop()
	for _, s := range d.tenants() {
		d.move(s, target)
	}
	setLink(simos.Link{})
	for _, s := range d.tenants() {
		d.move(s, d.Members[d.learners:]...)
	}
}

// retireMachine replaces a machine by one with another name while a tenant is deleted. The root may
// then be restored from before all that.
func retireMachine(d *drill) {
	d.install()
	d.writeToAll()
	d.saveRoot(d.path("root.db"))
	d.admin("cluster", "delete", "shop")
	old, added := d.Members[0], d.newMachine()
	d.setMembers(append(d.Others(), added)...)
	d.join(added, old.PeerURL())
	if d.awaitHealthy(); oneOf(false, true) {
		d.lose(old)
	}
	d.setMembers(d.Others(old)...)
	d.admin("cluster", "drain", old.Name)
	d.retire(old)
	d.awaitCommand(d.at(d.root, "member", "remove", old.Name)...)
	d.stop(old)
	if d.awaitHealthy(); oneOf(false, true) {
		d.updateConfiguration()
		d.setAside(d.Members)
		d.importSnapshot(d.path("root.db"))
		d.awaitHealthy()
	}
	d.admin("cluster", "undelete", d.tenants()[0].id)
}

// undeleteTenant follows logical-clusters.md#delete-a-cluster.
func undeleteTenant(d *drill) {
	d.install()
	for _, s := range d.tenants() {
		d.admin("cluster", "delete", s.name)
		d.admin("cluster", "undelete", s.id)
	}
}

// restoreInPlace follows logical-clusters.md#back-up-and-restore with "kvorum cluster restore".
func restoreInPlace(d *drill) {
	d.install()
	point := d.archivePoint()
	d.keepRoot()
	for _, s := range d.tenants() {
		d.admin("cluster", "restore", s.name, point, reviveAccess)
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
