package drills

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/harness/simrun"
)

// previousRelease is the release from which rollingUpgrade starts.
const previousRelease = "0.8.0"

// maintenance follows maintenance.md.
func maintenance(d *drill) {
	d.install()
	d.startClients()
	for _, s := range d.stores {
		d.run(d.at(s, "compact", fmt.Sprint(s.revision))...)
		d.run(d.at(s, "defrag")...)
		d.run(d.at(s, "hashkv")...)
		d.run(d.at(s, "quota", "set", "--prefix=public/", "--max-keys=100")...)
	}
	for _, s := range d.tenants() {
		d.admin("cluster", "update", s.name, "--quota=1GiB")
		d.awaitCommand(d.at(d.root, "cluster", "status", s.name)...) // a restore test may have failed
		d.admin("cluster", "update", s.name, "--quota="+d.tenantQuota)
	}
	d.admin("status", "--bundle="+d.path("bundle.json"))
	d.checkSettings(d.Members[0])
	for _, s := range d.tenants() {
		d.admin("alarm", "disarm", "--cluster="+s.name)
		d.admin("compact", fmt.Sprint(d.put(s, loadPrefix+"probe", "")), "--cluster="+s.name)
		d.admin("snapshot", "save", d.path(s.name+".db"), "--cluster="+s.name)
		d.admin("cluster", "metrics", s.name)
	}
	if d.voters > 1 {
		d.admin("leader", "transfer", "--any")
	}
}

// checkSettings follows production-checklist.md, and checks a file before its installation.
func (d *drill) checkSettings(m *harness.Member) {
	if d.has(secured) {
		d.run(d.at(&store{admin: "reader"}, "status")...)
	}
	if !d.has(secured | archive) {
		d.expectRefusal(d.at(d.root, "check", "production")...)
	}
	if d.has(secured) || d.has(pods) {
		return
	}
	var file []byte
	for _, flag := range d.args(m) {
		file = fmt.Appendln(file, strings.Replace(flag[len("--"):], "=", ": ", 1))
	}
	d.must(os.WriteFile(d.path("new.yaml"), file, 0o600))
	d.run("check", "config", d.path("new.yaml"))
	d.must(os.WriteFile(d.path("new.yaml"), bytes.ReplaceAll(file, []byte("http:"),
		[]byte("https:")), 0o600))
	d.expectRefusal("check", "config", d.path("new.yaml"))
}

// rollingRestart follows upgrades.md#rolling-restart.
func rollingRestart(d *drill) {
	d.install()
	slow := d.world != nil && len(d.faults.armed) == 0 && oneOf(false, true)
	if slow { // unlike a fault, that excuses no failed request
		for _, m := range d.Members {
			defer simrun.DelaySyncs(300 * time.Millisecond)(simrun.Target{Machine: d.machine(m)})()
		}
	}
	d.startClients()
	d.restartEach(func(*harness.Member) {})
	if !d.has(logical) && !slow {
		d.expectHealthy() // the root is whole as soon as its members are ready
	}
}

// restartEach restarts one machine at a time, and changes it while it is stopped.
func (d *drill) restartEach(change func(*harness.Member)) {
	for _, m := range d.Members {
		d.restart(m, change)
	}
}

func (d *drill) restart(m *harness.Member, change func(*harness.Member)) {
	downtime := d.stopForMaintenance(m)
	change(m)
	if d.start(m); downtime {
		d.awaitWritable()
		d.startClients()
	}
}

// stopForMaintenance is like stopIfSafe, but accepts downtime, before which it stops the clients.
func (d *drill) stopForMaintenance(m *harness.Member) (downtime bool) {
	if d.stopIfSafe(m) {
		return false
	}
	d.stopClients()
	d.stop(m)
	return true
}

// stopIfSafe stops a machine as soon as the manual allows. It returns false if the installation
// cannot spare the machine.
func (d *drill) stopIfSafe(m *harness.Member) bool {
	if !d.canStop(m) {
		return false
	}
	d.stop(m)
	d.checkStop(m)
	return true
}

// checkStop checks that every store has a quorum and a full copy without a machine that was allowed
// to stop.
func (d *drill) checkStop(m *harness.Member) {
	if d.disturbedSince(time.Now()) {
		return
	}
	defer d.holdFaults()()
	if d.root.load != nil {
		d.awaitClients("after it was reported safe to stop " + m.Name)
	}
	ctx, cancel := context.WithTimeout(d.Ctx, *patience)
	defer cancel()
	for _, s := range d.stores {
		d.checkWrites(s, d.Others(m)[0])
		now := d.keysAndLeases(ctx, s)
		for _, item := range s.contents {
			if strings.HasPrefix(item, "key ") && !slices.Contains(now, item) {
				d.T.Fatalf("without %s, %s lacks the %s", m.Name, s.name, item)
			}
		}
	}
}

func (d *drill) canStop(m *harness.Member) bool {
	if d.redundant() {
		d.admin("status", "--can-stop="+m.Name, "--wait")
		return true
	}
	_, err := d.try(d.at(d.root, "status", "--can-stop="+m.Name)...)
	return err == nil
}

// changeSettings follows audit-log.md#enable-the-audit-log, memory.md#set-the-budget,
// autopilot.md#defaults and clustering.md#preferred-leader in one rolling restart.
func changeSettings(d *drill) {
	d.install()
	d.startClients()
	d.features |= autopilot | budget
	preferred := d.Members[d.voters-1]
	preferred.Flags = append(preferred.Flags, "--leader-priority=1")
	d.restartEach(func(m *harness.Member) {
		m.Flags = append(m.Flags, "--audit-log="+d.path(m.Name+".audit"))
	})
	d.UntilTrue(preferred.Name+" leads, and records writes", func() bool {
		records, _ := os.ReadFile(d.path(preferred.Name + ".audit"))
		return strings.Contains(string(records), loadPrefix) && d.Leader() == preferred
	})
}

// rollingUpgrade follows upgrades.md: it upgrades with a held feature level, rolls back, and
// upgrades permanently.
func rollingUpgrade(d *drill) {
	previous := harness.Release(d.T, previousRelease)
	for _, m := range d.Members {
		m.Program[0] = previous
	}
	d.install()
	d.startClients()
	d.saveRoot(d.path("before-upgrade.db"))
	hold := append(slices.Clone(d.Env), "KVORUM_HOLD_UPGRADE=true")
	d.restartEach(func(m *harness.Member) { m.Program[0], m.Env = d.binary, hold })
	d.restartEach(func(m *harness.Member) { m.Program[0] = previous })
	d.restartEach(func(m *harness.Member) { m.Program[0], m.Env = d.binary, d.Env })
}

// enableArchive follows backup-and-restore.md#enable-continuous-backup.
func enableArchive(d *drill) {
	d.install()
	d.startClients()
	d.features |= archive
	d.restartEach(func(*harness.Member) {})
	d.awaitHealthy()
	d.stopClients()
	d.verifyArchive()
}

// replaceWitness follows witness.md#add-replace-or-remove-the-witness after the share was lost.
func replaceWitness(d *drill) {
	d.install()
	d.startClients()
	d.must(os.Rename(d.path("witness"), d.path("lost-witness")))
	d.must(os.MkdirAll(d.path("witness"), 0o700))
	if _, err := d.try(d.at(d.root, "status", "--can-stop="+d.Members[0].Name)...); err == nil {
		d.T.Fatal("a member can stop right after the loss of the witness")
	}
	d.admin("witness", "replace", d.path("witness"))
	d.admin("witness", "remove")
	d.admin("witness", "add", d.path("witness"))
	d.restartEach(func(*harness.Member) {})
}

// routine serves clients for a while, and checks the health as a monitoring system does.
func routine(d *drill) {
	d.install()
	d.startClients()
	for range 8 {
		work := []string{"member", "list"}
		if d.voters > 1 {
			work = []string{"leader", "transfer", "--any"}
		}
		done := d.begin(d.at(d.root, work...)...)
		wait.For(d.Ctx, rand.N(1+rand.N(40*time.Millisecond)))
		d.expectHealthy()
		d.finish(done)
		wait.For(d.Ctx, 2*time.Second)
	}
}

// expectHealthy does not wait. The restore test reports a fault for longer than anything else.
func (d *drill) expectHealthy() {
	if _, err := d.try(d.at(d.root, "status")...); !d.disturbedSince(time.Now().Add(-time.Minute)) {
		d.must(err)
	}
}
