package installers

import (
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/storage/datadir"
)

// installer performs an installer's operations. Each method returns when the members are ready.
type installer interface {
	// install creates a cluster on all machines, which have no data.
	install(image string)
	// join adds a machine without data to the cluster.
	join(m *machine, image string)
	// restart restarts a member, possibly with another image.
	restart(m *machine, image string)
	// reset removes a member from the cluster and deletes its data.
	reset(m *machine)
	// restore creates a cluster from the snapshot on all machines, which have no data.
	restore()
}

// runLifecycle takes a cluster from its installation with etcd through the migration to a new
// installation with Kvorum. After each step, every member must have every acknowledged write.
func (c *site) runLifecycle(in installer, etcdImage string) {
	first, last := c.machines[0], c.machines[2]
	began := time.Now()
	step := func(name string, do func()) {
		c.T.Logf("%4.1f s: %s", time.Since(began).Seconds(), name)
		do()
		c.write()
	}
	step("install etcd", func() { in.install(etcdImage) })
	step("try Kvorum on one member", func() { in.restart(last, kvorumImage) })
	step("roll that member back", func() { in.restart(last, etcdImage) })
	for _, m := range slices.Backward(c.machines) {
		step("upgrade "+m.name, func() { in.restart(m, kvorumImage) })
	}
	step("wait for the cutover", c.awaitCutover)
	step("restart a member", func() { in.restart(first, kvorumImage) })
	step("reset a member", func() { in.reset(last) })
	step("join it again", func() { in.join(last, kvorumImage) })
	saved := c.keys
	step("back up", last.saveSnapshot)
	step("restore", func() {
		c.wipe()
		c.machines = c.machines[:2] // a third member would have to wait 5 s before it can join
		c.keys = saved
		in.restore()
		c.check()
	})
	step("install Kvorum", func() {
		c.wipe()
		c.keys = 0
		in.install(kvorumImage)
	})
	step("restart a new member", func() { in.restart(c.machines[1], kvorumImage) })
}

// awaitCutover waits until the placeholder files have replaced etcd's files on all machines.
func (c *site) awaitCutover() {
	c.T.Helper()
	c.Until("the cutover", func(context.Context) (err error) {
		for _, m := range c.running() {
			_, missing := os.Stat(m.path(c.dataDir + "/member/wal/" + datadir.GuardWAL))
			err = errors.Join(err, missing)
		}
		return err
	})
}

// wipe kills the members and removes member/, as the installers' restore scripts do.
func (c *site) wipe() {
	c.kill()
	for _, m := range c.machines {
		m.remove(c.dataDir + "/member")
	}
}

// isEmpty reports whether the machine's data directory has no entries.
func (m *machine) isEmpty() bool {
	entries, err := os.ReadDir(m.path(m.site.dataDir))
	must(m.t, err)
	return len(entries) == 0
}

// withImage returns the machine's last container with another image.
func (m *machine) withImage(image string) container {
	c := m.member
	c.image = image
	return c
}
