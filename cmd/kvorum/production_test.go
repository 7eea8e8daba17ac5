package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// TestCheckProduction undoes items of the checklist in the cluster from "kvorum init".
func TestCheckProduction(t *testing.T) {
	testrun.RequireFull(t)
	if runInSubprocess(t) {
		return
	}
	installKvorum(t)
	c := startExampleCluster(t, true)
	fails := func(codes string) {
		t.Helper()
		// On a busy machine, a member's report can be too late for one run.
		c.await(`kvorum status
			if kvorum check production >report 2>&1; then exit 1; fi
			cat report
			for code in ` + codes + `; do grep -q " $code: " report; done`)
	}
	c.await("kvorum check production")

	// Both faults are those of a member whose status is healthy.
	c.mustRun("b", `cp /etc/kvorum/kvorum.yaml saved.yaml
		echo 'archive: /mnt/not-mounted' >>/etc/kvorum/kvorum.yaml
		systemctl restart kvorum`)
	fails("backup_failing")
	c.mustRun("b", `echo 'max-leases: 1234' >>/etc/kvorum/kvorum.yaml`) // awaits a restart
	fails("security_setting_ignored backup_failing")
	c.mustRun("b", `grep 'a test failed: .* is empty on this member' report
		cp saved.yaml /etc/kvorum/kvorum.yaml
		systemctl restart kvorum`)
	c.await("kvorum check production")

	// A member joins with its certificate, because its file has an outdated password.
	c.mustRun("c", `kvorum user passwd root --new-password changed
		systemctl stop kvorum
		kvorum set-aside /var/lib/kvorum/data`)
	c.await("kvorum member remove c") // rejected until the disconnection is noticed
	fails("too_few_members")
	c.mustRun("c", `printf '%s\n' 'join: https://10.0.0.1:2380' 'auto-compaction-retention: 0' \
			>>/etc/kvorum/kvorum.yaml
		cat /etc/kvorum/ca.crt >>/etc/kvorum/peer-ca.crt
		systemctl start kvorum`)
	fails("peer_ca_shared compaction_disabled settings_differ")
}

func TestCheckProductionWithDefaults(t *testing.T) {
	s := newServe(t, t.TempDir())
	exposed := func(address string) string {
		return "http://" + strings.Replace(address, "127.0.0.1", "0.0.0.0", 1)
	}
	s.args = append(s.args, "--memory-budget=off", "--listen-client-urls="+exposed(s.client),
		"--advertise-client-urls=http://"+s.client, "--listen-peer-urls="+exposed(s.peer),
		"--initial-advertise-peer-urls=http://"+s.peer)
	s.start(t)
	at, port := " --timeout=1m --endpoints="+s.client, freeBase(t)
	expect := func(status int, line string) result {
		t.Helper()
		r := runLine(t, "\n", strings.Fields(line)...)
		if r.status != status {
			t.Fatalf("%s: %v", line, r)
		}
		return r
	}
	expect(0, fmt.Sprint("cluster create shop --replicas=1 --port=", port, at))
	expect(0, "status --wait"+at)
	r := expect(exitFailure, "check production -o json"+at)
	for code := range strings.FieldsSeq(`auth_disabled client_port_open peer_port_open
		logical_cluster_open too_few_members backup_missing
		compaction_disabled memory_budget_missing autopilot_disabled`) {
		if !strings.Contains(r.out, `"`+code+`","severity":"error"`) {
			t.Errorf("no error %s in %v", code, r)
		}
	}
	expect(exitUsage, fmt.Sprint("check production --endpoints=127.0.0.1:", port))
	expect(exitUsage, "user add root"+at) // with an empty line as the password
}
