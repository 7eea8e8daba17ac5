package drills

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
)

// wrongSideKey is written on the side of a conflict that is given up.
const wrongSideKey = "on-the-wrong-side"

// quorumLoss follows recovery/quorum-loss.md. The last voter survives, and so does any learner.
func quorumLoss(d *drill) {
	d.install()
	lost, survivor := d.Members[:d.voters-1], d.Members[d.voters-1]
	d.replicateWrites()
	if d.voters == 2 { // the witness does not vote for a member that has missed a write
		d.stop(survivor)
		d.put(d.root, loadPrefix+"on-one-disk", "")
	}
	if d.lose(lost...); d.has(pods) {
		d.recoverPod(survivor, "--all")
		d.awaitReady(d.Members...)
		return
	}
	d.stop(survivor)
	d.recoverOn(survivor, "--dry-run")
	d.recoverOn(survivor, "--yes")
	clear(d.enabled) // a learner exits when it finds that it was left out
	d.start(survivor)
	d.rejoin(survivor)
}

// outage cuts the power of all machines, and starts one of them alone. That machine must serve what
// it served before its last write (invariant R39).
func outage(d *drill) {
	d.install()
	d.stopClients()
	survivor := d.Members[d.voters-1]
	release := d.holdFaults()
	served := fmt.Sprint(loadPrefix, "served-", rand.Uint64())
	for _, s := range d.stores {
		d.put(s, served, "")
		d.checkWrites(s, survivor)
		d.put(s, loadPrefix+"unconfirmed", "")
		d.checkWrites(s, survivor)
	}
	d.crash(d.Members...)
	release()
	d.boot(survivor)
	for _, s := range d.stores {
		list := d.at(s, "get", loadPrefix+"served", "--prefix", "--keys-only", "--stale")
		keys := d.awaitCommand(append(list, "--endpoints="+d.endpoint(s, survivor))...)
		if !strings.Contains(keys, served) {
			d.T.Fatalf("%s serves %s without a key that it has served", survivor.Name, s.name)
		}
	}
	d.boot(d.Others(survivor)...)
	d.awaitReady(d.Members...)
}

// rejoin adds all other machines to one that was recovered.
func (d *drill) rejoin(survivor *harness.Member) {
	for _, m := range d.Others(survivor) {
		d.setAside([]*harness.Member{m})
		if d.world != nil && oneOf(false, false, true) && survivor.Pause() == nil { // it is busy
			time.AfterFunc(rand.N(6*time.Second), func() { _ = survivor.Resume() })
		}
		d.join(m, oneOf(survivor.ClientURL(), survivor.PeerURL()))
	}
}

// oneOf varies a procedure. In the simulation, the seed decides.
func oneOf[T any](choices ...T) T { return choices[rand.N(len(choices))] }

// salvage follows recovery/repair-database.md#salvage-the-last-copy. Either the database or the
// Raft log is damaged, and the other one has every write.
func salvage(d *drill) {
	d.install()
	survivor := d.Members[d.voters-1]
	d.replicateWrites()
	release := d.holdFaults() // only a graceful stop flushes the database
	d.lose(d.Others(survivor)...)
	d.stop(survivor)
	release()
	id, err := datadir.ReadIdentity(vfs.Default, survivor.Dir)
	d.must(err)
	files := id.LogPath(vfs.Default, survivor.Dir) + "/[0-9]*"
	if !d.has(migrated) { // otherwise the log lacks etcd's writes
		files = oneOf(files, datadir.StatePath(vfs.Default, survivor.Dir)+"/db-*/*.sst")
	}
	d.transcript.Println("damaging", files)
	if d.corrupt(files); oneOf(false, true) {
		paths, _ := filepath.Glob(files)
		d.must(os.Remove(oneOf(paths...)))
	}
	release = d.holdFaults()
	plan, _ := d.execute(append([]string{"recover", "--salvage", "--dry-run"},
		d.args(survivor)...)...)
	if release(); strings.Contains(plan.Stderr, "to restore the archive") {
		d.run(d.printed(plan.Stderr, "kvorum set-aside")...)
	}
	d.recoverOn(survivor, "--salvage", "--yes")
	d.start(survivor)
	d.rejoin(survivor)
}

// recoverDuringJoin loses the quorum while a machine with a new disk receives its first snapshots.
func recoverDuringJoin(d *drill) {
	d.ballastBytes = 3 * transferBytesPerSecond
	d.install()
	joiner, survivor := d.Members[0], d.Members[2]
	d.replicateWrites()
	release := d.holdFaults()
	d.lose(joiner)
	d.boot(joiner)
	joiner.AwaitLog("joining an existing cluster")
	wait.For(d.Ctx, rand.N(6*time.Second))
	d.crash(d.Others(joiner)...)
	d.Wipe(d.Others(joiner, survivor)...)
	delete(d.enabled, joiner)
	d.recoverOn(survivor, "--from="+survivor.Name, "--yes")
	release()
	d.start(survivor)
	d.UntilTrue(joiner.Name+" has noticed the recovery", func() bool {
		d.supervise()
		return !joiner.Running() || strings.Contains(joiner.Logged(), "re-created without")
	})
	d.rejoin(survivor)
}

// oldMembersReturn follows recovery/quorum-loss.md#old-members-after-a-recovery.
func oldMembersReturn(d *drill) {
	d.install()
	survivor := d.Members[d.voters-1]
	d.replicateWrites()
	d.crash(d.Members...)
	d.recoverOn(survivor, "--from="+survivor.Name, "--yes")
	d.start(survivor)
	d.writeToAll()
	for _, m := range d.Others(survivor) {
		d.runByMistake(m)
	}
	d.rejoin(survivor)
}

// secondRecovery follows recovery/quorum-loss.md#old-members-after-a-recovery after a second
// machine was recovered by mistake.
func secondRecovery(d *drill) {
	d.install()
	mistaken, kept := d.Members[1], d.Members[2]
	d.replicateWrites()
	d.crash(d.Members...)
	d.recoverOn(kept, "--yes")
	d.recoverOn(mistaken, "--yes")
	d.start(kept)
	d.writeToAll()
	if oneOf(false, true) {
		d.setAside([]*harness.Member{mistaken})
		d.runByMistake(mistaken, "--join="+d.Members[0].ClientURL()) // that machine is down
	}
	d.rejoin(kept)
}

// writeToAll adds acknowledged writes to every store.
func (d *drill) writeToAll() {
	d.awaitWritable()
	d.startClients()
	d.stopClients()
}

// replicateWrites writes to every store, and waits until every machine has the writes.
func (d *drill) replicateWrites() {
	d.startClients()
	d.stopClients()
	for _, s := range d.stores {
		for _, m := range d.Members {
			d.checkWrites(s, m)
		}
	}
}

// recoverOn runs "kvorum recover" with a member's own settings.
func (d *drill) recoverOn(m *harness.Member, flags ...string) {
	flags = append(flags, "--all", "--fence")
	d.run(slices.Concat([]string{"recover"}, d.args(m), m.Flags, flags)...)
}

// recoverPod follows recovery/kubernetes.md#loss-of-quorum. The kubelet has already restarted the
// pods that have lost their volumes.
func (d *drill) recoverPod(survivor *harness.Member, flags ...string) {
	for _, m := range append([]*harness.Member{survivor}, d.Others(survivor)...) {
		if !m.Running() {
			d.boot(m)
		}
		d.await(m.Name+" is live", func(ctx context.Context) error {
			_, err := m.Get(ctx, "/livez")
			return err
		})
	}
	release := d.holdFaults() // unlike in a pod, a restart changes the process ID
	command := append([]string{"recover", fmt.Sprint("--pid=", survivor.PID())}, flags...)
	d.awaitCommand(append(command, "--dry-run")...) // logical clusters may still be starting
	plan := d.run(append(command, "--fence", "--at-restart", "--yes")...)
	release()
	d.stop(survivor)
	began := time.Now()
	d.boot(survivor)
	failed := false
	d.await("the recovery has ended", func(context.Context) (err error) {
		_, err = d.try(append(d.at(d.root, "get", ownerKey),
			"--endpoints="+survivor.ClientURL())...)
		log, _ := os.ReadFile(survivor.Log)
		if failed = err != nil && bytes.Contains(log, []byte("requested recovery failed")); failed {
			return nil
		}
		return err
	})
	// If a peer was starting its logical clusters, the plan has changed, and needs a new request.
	if failed && (d.disturbedSince(began) || strings.Contains(plan, "cluster does not run")) {
		defer d.holdFaults()()
		if _, err := d.try(d.at(d.root, "get", ownerKey)...); err != nil {
			d.recoverPod(survivor, flags...)
		}
	}
	d.awaitRoot(d.Members...)
}

// giveUp stops a member, and sets its data aside in favor of another member's.
func (d *drill) giveUp(m, kept *harness.Member) {
	d.stop(m)
	command := d.at(d.root, "conflict", "--keep="+kept.Name, "--data-dir="+m.Dir, "--yes")
	d.run(append(command, "--endpoints="+kept.ClientURL())...)
}

// historyConflict follows recovery/history-conflict.md. All machines but the last voter are
// reverted and continue, and the operator keeps the side without a leader.
func historyConflict(d *drill) {
	d.install()
	kept := d.Members[d.voters-1]
	d.crash(d.Members...)
	reverts := []func(){d.saveImage(d.path("witness"))}
	for _, m := range d.Others(kept) {
		reverts = append(reverts, d.saveImage(disk(m)))
	}
	d.start(d.Members...)
	d.awaitHealthy()
	d.replicateWrites()
	d.stop(kept)
	d.crash(d.Members...)
	for _, revert := range reverts {
		revert()
	}
	d.boot(d.Others(kept)...)
	for _, s := range d.stores {
		if s == d.root || d.redundant() {
			d.put(s, wrongSideKey, "")
		}
	}
	if all := d.Members; d.has(archive) && oneOf(false, true) { // the wrong side is backed up
		d.Members = d.Others(kept)
		for range 20 {
			d.awaitWritable()
		}
		d.awaitArchive()
		d.Members = all
	}
	release := d.holdFaults() // after a delay, the reverted witness may elect the other side
	d.boot(kept)
	d.awaitConflict()
	advice, _ := d.try(d.at(d.root, "conflict")...) // it fails during a conflict
	release()
	source := d.printed(advice, "kvorum recover --from "+kept.Name)[1:]

	if d.has(pods) {
		d.setAside(d.Others(kept))
		d.recoverPod(kept, append(source, "--all")...)
		for _, s := range d.tenants() {
			d.awaitConflictOrRecovery(kept, s)
			// A second recovery must be harmless, even while the other pods join the first.
			d.recoverPod(kept, append(source, "--cluster="+s.name)...)
		}
		d.awaitReady(d.Members...)
		return
	}
	d.stop(d.Members...)
	d.recoverOn(kept, append(source, "--yes")...)
	d.start(kept)
	for _, m := range d.Others(kept) {
		d.giveUp(m, kept)
		d.join(m, kept.ClientURL())
	}
}

// awaitConflictOrRecovery waits until the plan of a running machine reports a tenant's conflict. If
// the tenant's other side had no quorum at the time, it was recovered with the root instead.
func (d *drill) awaitConflictOrRecovery(m *harness.Member, s *store) {
	d.await("the plan has the conflict of "+s.name, func(ctx context.Context) error {
		resp, err := s.client.Get(ctx, wrongSideKey, clientv3.WithSerializable())
		if err == nil && resp.Count == 0 && resp.Header.Revision >= restoreplan.RevisionBump {
			return nil
		}
		out, _ := d.execute("recover", fmt.Sprint("--pid=", m.PID()), "--all", "--dry-run")
		if !strings.Contains(out.Stdout, "Procedure: conflict") ||
			!strings.Contains(out.Stderr, s.name) {
			return fmt.Errorf("it prints %v", out)
		}
		return nil
	})
}

func (d *drill) awaitConflict() {
	d.await("kvorum conflict lists two sides", func(context.Context) error {
		out, err := d.try(d.at(d.root, "conflict", "-o=json")...)
		var report struct{ Sides []struct{} }
		if err == nil || json.Unmarshal([]byte(out), &report) != nil || len(report.Sides) != 2 {
			return fmt.Errorf("it prints %q: %v", out, err)
		}
		return nil
	})
	d.expectUnhealthy("a history conflict")
}

func (d *drill) expectUnhealthy(condition string) {
	if out, err := d.try(d.at(d.root, "status")...); err == nil {
		d.T.Fatalf("kvorum status succeeds during %s:\n%s", condition, out)
	}
}
