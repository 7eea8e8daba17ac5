package drills

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/load"
)

// This file has the mistakes that must cost no data. Package operator has those that may.

// mistakeTime is how long the operator takes to notice a mistake.
const mistakeTime = 7 * time.Second

// runByMistake runs a member for a while, which may exit, but must not serve outdated data.
func (d *drill) runByMistake(m *harness.Member, flags ...string) {
	defer d.holdFaults()() // a machine without peers cannot notice
	defer d.watchReads(m)()
	d.must(m.Start(flags...))
	d.act("started by mistake", m.Name, m.Command)
	ctx, cancel := context.WithTimeout(d.Ctx, mistakeTime)
	defer cancel()
	_, _ = m.ExitStatus(ctx)
	d.stop(m)
}

// expectRefusal runs a command that would do harm.
func (d *drill) expectRefusal(args ...string) {
	defer d.holdFaults()()
	if out, err := d.try(args...); err == nil {
		d.T.Fatalf("kvorum %s succeeds:\n%s", args[0], out)
	}
}

// wrongMachine runs the commands of a recovery next to a healthy cluster.
func wrongMachine(d *drill) {
	d.install()
	d.replicateWrites()
	m := oneOf(d.Members...)
	recovery := slices.Concat([]string{"recover", "--fence", "--yes"}, d.args(m), m.Flags)
	d.expectRefusal(recovery...)
	d.expectRefusal("set-aside", m.Dir)
	d.expectRefusal(slices.Concat([]string{"serve"}, d.args(m), m.Flags)...)
	if !d.stopIfSafe(m) {
		return
	}
	d.writeToAll()
	d.expectRefusal(recovery...)
	defer d.holdFaults()()
	mount := d.saveImage(disk(m))
	d.Wipe(m)
	if d.expectRefusal(recovery...); !d.has(autopilot) && !isLearner(m) {
		d.runByMistake(m)
	}
	mount()
	d.start(m)
}

// wrongSettings gives the settings of a member to a machine that is not in the member list.
func wrongSettings(d *drill) {
	d.install()
	d.replicateWrites()
	d.startClients()
	m := d.newMachine()
	m.Initial = append(d.voting(), m)
	d.runByMistake(m, "--initial-cluster-state=existing")
	m.Name, m.Initial = d.Members[0].Name, append(d.voting()[1:], m)
	d.runByMistake(m, "--initial-cluster-state=existing")
	d.runByMistake(m, "--join="+d.Members[0].PeerURL())
}

// oldDisk starts a machine from an image that was taken while it alone had the tenants.
func oldDisk(d *drill) {
	d.install()
	m := d.Members[0]
	for _, s := range d.tenants() {
		d.move(s, m)
	}
	d.awaitHealthy()
	d.stop(m)
	revert := d.saveImage(disk(m))
	d.start(m)
	for _, s := range d.tenants() {
		d.move(s, oneOf(d.Others(m), d.voting())...)
	}
	d.awaitHealthy()
	d.replicateWrites()
	d.stopIfSafe(m)
	revert()
	d.runByMistake(m)
	d.setAside([]*harness.Member{m}, "--all")
	d.replace(m)
	for _, s := range d.tenants() {
		d.move(s, d.Members[d.learners:]...)
	}
}

// twoRoots recovers a machine while the others are only switched off. Both sides then change the
// tenants, and the operator keeps the larger one.
func twoRoots(d *drill) {
	d.install()
	all, mistaken := d.Members, d.Members[2]
	d.replicateWrites()
	d.crash(all...)
	d.recoverOn(mistaken, "--yes")
	d.start(mistaken)
	d.admin(oneOf([]string{"cluster", "delete", d.tenants()[0].id, "--keep=1s"},
		[]string{"cluster", "update", "blog", "--auto-compaction-retention=1s"})...)
	wait.For(d.Ctx, mistakeTime)
	d.stop(mistaken)
	d.start(d.Others(mistaken)...)
	d.writeToAll()
	if oneOf(false, true) {
		d.admin("cluster", "update", "shop", "--quota=1GiB")
		d.admin("cluster", "update", "shop", "--quota="+d.tenantQuota)
	}
	d.setAside([]*harness.Member{mistaken})
	d.runByMistake(mistaken, "--join="+d.newMachine().ClientURL())
	defer d.watchReads(mistaken)()
	d.replace(mistaken)
}

// mixedBackups restores one member from an older snapshot than the others.
func mixedBackups(d *drill) {
	d.install()
	d.saveRoot(d.path("older.db"))
	d.writeToAll()
	d.saveRoot(d.path("newer.db"))
	d.lose(d.Members...)
	d.restores++
	wrong := d.Members[0]
	restore := func(m *harness.Member, file string) {
		d.run("snapshot", "restore", d.path(file), "--name="+m.Name,
			"--data-dir="+m.Dir, "--initial-cluster="+harness.InitialCluster(d.voting()...),
			fmt.Sprint("--initial-cluster-token=restored-", d.restores))
	}
	for _, m := range d.voting()[1:] {
		restore(m, "newer.db")
	}
	restore(wrong, "older.db")
	d.start(d.voting()[1:]...)
	d.runByMistake(wrong)
	d.setAside([]*harness.Member{wrong})
	restore(wrong, "newer.db")
	d.start(append([]*harness.Member{wrong}, d.Members[d.voters:]...)...)
}

// busyPort interrupts the import of a tenant whose port another program uses on one machine. The
// import must complete once the port is free.
func busyPort(d *drill) {
	d.install()
	s, port := d.tenants()[1], harness.Port(d.T)
	d.run(d.at(s, "snapshot", "save", d.path("copy.db"))...)
	release := d.holdFaults()
	ctx, interrupt := context.WithCancel(d.Ctx)
	defer interrupt()
	create := d.Command(ctx, append([]string{d.binary}, d.at(d.root, "cluster", "create", "copy",
		"--port="+port, "--quota="+d.tenantQuota, "--from-snapshot="+d.path("copy.db"))...)...)
	d.must(create.Start())
	quickly := harness.Poll{Timeout: *patience, Interval: 2 * time.Millisecond}
	d.must(quickly.Until(d.Ctx, "the catalog has the copy", func(ctx context.Context) error {
		for _, m := range d.Members {
			if found, _ := filepath.Glob(m.Dir + "/clusters/copy-*.json"); found != nil {
				return nil
			}
		}
		return os.ErrNotExist
	}))
	d.crash(d.Members...)
	interrupt()
	_ = create.Wait()
	release()
	_, host := hostName(oneOf(d.voting()...))
	other, err := net.Listen("tcp", net.JoinHostPort(host, port))
	d.must(err)
	d.boot(d.Members...)
	wait.For(d.Ctx, oneOf(0, time.Minute))
	d.must(other.Close())
	copied := &store{port: port, admin: s.admin}
	if owner := d.awaitCommand(d.at(copied, "get", ownerKey)...); !strings.Contains(owner, s.name) {
		d.T.Fatalf("the copy has the data of %q", owner)
	}
	d.admin("cluster", "delete", "copy", "--keep=1s")
}

// churnTenants mixes moves and deletions with restarts, lost copies and restores of the root. A
// move does not wait, so the next action interrupts it.
func churnTenants(d *drill) {
	d.install()
	d.writeToAll()
	d.saveRoot(d.path("root.db"))
	deleted := make(map[*store]bool)
	for range 6 {
		s, m := oneOf(d.tenants()...), oneOf(d.Members...)
		switch n := rand.N(8); {
		case n < 4 && deleted[s]:
			d.admin("cluster", "undelete", s.id)
			delete(deleted, s)
		case n < 3:
			d.awaitCommand(d.at(d.root, "cluster", "move", s.name, "--no-wait",
				"--to="+names(d.Others(m)))...)
		case n < 4:
			d.admin("cluster", "delete", s.name)
			deleted[s] = true
		case n < 6:
			d.crash(m)
			d.start(m)
		case n < 7:
			if _, err := d.try(d.at(d.root, "status", "--can-stop="+m.Name)...); err == nil &&
				len(deleted) == 0 {
				d.stop(m)
				d.must(os.RemoveAll(filepath.Join(m.Dir, "clusters")))
				d.start(m)
			}
		default:
			d.setAside(d.Members)
			d.importSnapshot(d.path("root.db"))
		}
		if key := loadPrefix + fmt.Sprint(rand.Uint64()); !deleted[s] {
			s.writes = append(s.writes, load.Write{Key: key, Revision: d.put(s, key, "")})
		}
	}
	for _, s := range d.tenants() {
		if deleted[s] {
			d.admin("cluster", "undelete", s.id)
		}
		d.move(s, d.Members[d.learners:]...)
	}
}

// restoreOlderSnapshot restores a snapshot from before one tenant was restored in place, and
// another was created.
func restoreOlderSnapshot(d *drill) {
	d.install()
	shop, backup := d.tenants()[0], d.path("backup")
	d.admin("snapshot", "save", "--all", backup)
	d.awaitArchive()
	point := fmt.Sprint("--rev=", d.put(shop, "after-backup", ""))
	d.awaitArchive()
	release := d.holdFaults() // a repeated restore would raise the revision again
	d.admin("cluster", "restore", shop.name, point)
	release()
	d.put(shop, "after-restore", "")
	create := []string{"cluster", "create", "late", "--port=" + harness.Port(d.T)}
	if d.has(secured) {
		create = append(create, "--client-name=late")
	}
	d.admin(create...)
	d.awaitHealthy()
	d.awaitCommand("archive", "status", d.path("archive"), "--all")
	d.awaitArchive()
	d.vacate()
	command := []string{"snapshot", "restore", backup, "--fence", "--archive=" + d.path("archive")}
	d.restoreByMistake(append(command, bumpRevision, "--dry-run")...)
	d.restoreAll(command...)
	d.awaitHealthy()
	d.admin(append(create, "--from-archive=late")...)
	d.admin("cluster", "delete", "late")
}

// recoverOldDisk recovers the last machine from a disk that is older than the archive.
func recoverOldDisk(d *drill) {
	d.install()
	m := d.Members[d.voters-1]
	d.stopForMaintenance(m)
	revert := d.saveImage(disk(m))
	d.start(m)
	d.writeToAll()
	d.awaitArchive()
	d.lose(d.Members...)
	revert()
	d.recoverOn(m, "--yes")
	d.start(m)
	d.rejoin(m)
}
