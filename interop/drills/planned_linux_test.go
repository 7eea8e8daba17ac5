package drills

import (
	"fmt"
	"os"
	"slices"

	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/interop/harness"
)

// previousRelease is the release from which rollingUpgrade starts.
const previousRelease = "0.3.0"

// maintenance follows maintenance.md.
func maintenance(d *drill) {
	d.install()
	d.startClients()
	for _, s := range d.stores {
		d.run(d.at(s, "compact", fmt.Sprint(s.revision))...)
		d.run(d.at(s, "defrag")...)
		d.run(d.at(s, "hashkv")...)
	}
	if d.voters > 1 {
		d.admin("leader", "transfer", "--any")
	}
}

// rollingRestart follows upgrades.md#rolling-restart.
func rollingRestart(d *drill) {
	d.install()
	d.startClients()
	d.restartEach(func(*harness.Member) {})
}

// restartEach restarts one machine at a time, and changes it while it is stopped.
func (d *drill) restartEach(change func(*harness.Member)) {
	for _, m := range d.Members {
		downtime := !d.stopIfSafe(m)
		if downtime {
			d.stopClients()
			d.stop(m)
		}
		change(m)
		if d.start(m); downtime {
			d.awaitWritable()
			d.startClients()
		}
	}
}

// stopIfSafe stops a machine as soon as the manual allows, and checks that every store still has a
// quorum. It returns false if the installation cannot spare the machine.
func (d *drill) stopIfSafe(m *harness.Member) bool {
	if !d.canStop(m) {
		return false
	}
	d.stop(m)
	d.awaitClients("after it was reported safe to stop " + m.Name)
	return true
}

func (d *drill) canStop(m *harness.Member) bool {
	switch {
	case d.oldManual:
		d.awaitHealthy()
		return d.redundant()
	case d.redundant():
		d.admin("status", "--can-stop="+m.Name, "--wait")
		return true
	}
	_, err := d.try(d.at(d.root, "status", "--can-stop="+m.Name)...)
	return err == nil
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
	d.admin("snapshot", "save", d.path("before-upgrade.db"))
	hold := append(slices.Clone(d.Env), "KVORUM_HOLD_UPGRADE=true")
	d.restartEach(func(m *harness.Member) { m.Program[0], m.Env = d.binary, hold })
	d.restartEach(func(m *harness.Member) { m.Program[0] = previous })
	d.restartEach(func(m *harness.Member) { m.Program[0], m.Env = d.binary, d.Env })
}

// rotateCertificates follows tls.md#certificate-rotation for a new CA.
func rotateCertificates(d *drill) {
	d.install()
	read := func(path string) []byte {
		data, err := os.ReadFile(path)
		d.must(err)
		return data
	}
	d.CA.Issue("former-root", "root")
	trusted, next := d.CA.File, certtest.NewAuthority(d.T, d.Dir, "next-ca")
	certtest.Replace(d.T, trusted, slices.Concat(read(trusted), read(next.File)))
	nextCA := read(next.File)
	d.CA, next.File = next, trusted
	d.issueClientCertificates()
	for _, s := range d.stores {
		s.client = d.connect(s.admin, d.endpoints(s)...)
	}
	d.startClients()
	next.Issue("member", "member", "127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.4")
	certtest.Replace(d.T, trusted, nextCA)
	d.checkAccess() // new connections use the new files without a restart
	for _, s := range d.stores {
		d.checkRejected("former-root", s)
	}
	d.restartEach(func(*harness.Member) {})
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
	d.admin("witness", "replace", d.path("witness"))
	d.restartEach(func(*harness.Member) {})
}

// undeleteTenant follows logical-clusters.md#delete-a-cluster.
func undeleteTenant(d *drill) {
	d.install()
	for _, s := range d.tenants() {
		d.admin("cluster", "delete", s.name)
		d.admin("cluster", "undelete", s.name)
	}
}
