package main

import (
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// TestUninstalledWithdrawals leaves out the steps that follow a revocation or a rotation.
func TestUninstalledWithdrawals(t *testing.T) {
	testrun.RequireFull(t)
	if runInSubprocess(t) {
		return
	}
	installKvorum(t)
	d := &credentialDrill{exampleCluster: startExampleCluster(t, true)}
	const check = "KVORUM_ADMIN_DIR=prod kvorum check production"
	fails := func(command, text string) {
		t.Helper()
		d.await("if " + command + ` >report 2>&1; then exit 1; fi
			cat report
			grep -q '` + text + `' report`)
		if t.Failed() {
			t.FailNow()
		}
	}
	d.mustRun("a", `kvorum init prod --client app && cp prod/clients/app.* .
		kvorum user add app --no-password && kvorum user grant-role app root
		timeout 120 kvorum watch greeting --rev 1 --cert app.crt --key app.key >watched 2>&1 &
		echo $! >watch.pid`)
	defer d.run("a", `kill "$(cat watch.pid)"`)
	d.await("grep hello watched && " + check)

	d.mustRun("a", "kvorum init prod --remove app")
	fails(check, "accepts revoked certificates")
	d.install("a")
	d.await(check)
	d.await("cat watched && grep -q 'cannot resume the watch: .*was revoked' watched")

	d.mustRun("a", "kvorum init prod --rotate-archive-key")
	fails(check, "encrypts new backups for a retired archive key")
	d.install(exampleHosts...)
	fails("kvorum check production", "archive-key require a restart") // without the directory
	d.stop("a")
	d.start("a")
	fails("kvorum check production", "differ in --archive-key")
	for _, host := range exampleHosts[1:] {
		d.stop(host)
		d.start(host)
	}
	d.await(check)

	// The machine of a has the revocation only from its peers.
	d.mustRun("a", "cp -r prod/c outdated")
	d.mustRun("a", "kvorum init prod --remove c c=10.0.0.3:2379")
	d.install("c")
	fails("kvorum init --check-install outdated /etc/kvorum "+
		"/var/lib/kvorum/data/fixtures/revocations.json", "peer.crt is revoked")
	d.mustRun("c", "cp outdated/peer.* /etc/kvorum")
	fails("kvorum status --can-stop c", "peer.crt are revoked")
}
