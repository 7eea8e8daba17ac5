package drills

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
)

const (
	bumpRevision = "--bump-revision=1000000000"
	reviveAccess = "--revive-revoked-access"
	// pointMargin is twice the documented accuracy of a point in time.
	pointMargin = 500 * time.Millisecond
	// bootInterval is the longest election timeout.
	bootInterval = 2 * time.Second
)

// restoreSnapshot follows recovery/restore-snapshot.md after a total loss.
func restoreSnapshot(d *drill) {
	d.install()
	backup := d.path("backup")
	d.backUpUnderLoad(func() {
		d.admin("snapshot", "save", "--all", backup)
		d.run("snapshot", "status", backup)
	})
	if d.has(archive) {
		d.awaitArchive()
	}
	if d.lose(d.Members...); d.has(archive) { // without a bump, it would repeat archived revisions
		d.restoreByMistake("snapshot", "restore", backup, "--fence", "--archive="+d.path("archive"),
			"--bump-revision=0")
	}
	d.importSnapshot(backup)
}

// restoreRoot follows the same section with a snapshot file, or
// recovery/kubernetes.md#restore-only-the-root. The tenants keep their later writes.
func restoreRoot(d *drill) {
	d.install()
	restore := func() { d.importSnapshot(d.path("root.db")) }
	if d.has(pods | archive) {
		d.awaitArchive()
		point := fmt.Sprint("--rev=", d.put(d.root, loadPrefix+"before", ""))
		d.awaitArchive()
		restore = func() { d.restoreAll("restore", "--from="+d.path("archive"), "--fence", point) }
	} else {
		d.saveRoot(d.path("root.db"))
	}
	d.replicateWrites()
	d.put(d.root, "after-backup", "")
	d.root.writes = nil
	if d.setAside(d.Members); d.has(pods) {
		d.boot(d.Members...)
		d.Members[0].AwaitLog("this member's data was set aside")
	}
	if restore(); d.has(archive) {
		d.awaitWritable()
		d.verifyArchive() // the root's fence must not end the tenants' backups
	}
}

// initialSnapshot rebuilds a lost cluster with --initial-snapshot.
func initialSnapshot(d *drill) {
	d.install()
	d.backUpUnderLoad(func() { d.saveRoot(d.path("initial.db")) })
	d.lose(d.Members...)
	for _, m := range d.voting() {
		m.Flags = append(m.Flags, "--initial-snapshot="+d.path("initial.db"))
	}
	d.start(d.voting()...)
	d.start(d.Members[d.voters:]...)
}

// followChanges follows change-data-capture.md for changes that only the archive still has.
func followChanges(d *drill) {
	d.install()
	d.awaitArchive()
	from := d.put(d.root, loadPrefix+"before", "")
	d.writeToAll()
	d.awaitArchive()
	d.admin("compact", fmt.Sprint(d.root.revision))
	ctx, cancel := context.WithCancel(d.Ctx)
	defer cancel()
	go func() {
		for wait.For(ctx, restartInterval) {
			_, err := harness.Run(d.Command(ctx, append([]string{d.binary}, d.at(d.root, "changes",
				"--to="+d.path("changes"), fmt.Sprint("--rev=", from),
				"--archive="+d.path("archive"))...)...))
			d.transcript.Println("the feed has ended:", err)
		}
	}()
	d.writeToAll()
	d.await("the feed has every write", func(context.Context) error {
		feed, err := os.ReadFile(d.path("changes"))
		for _, w := range d.root.writes {
			if !bytes.Contains(feed, fmt.Appendf(nil, `"put","revision":%d,`, w.Revision)) {
				return fmt.Errorf("it lacks revision %d", w.Revision)
			}
		}
		return err
	})
	cancel()
	d.admin("del", "--prefix", "kvorum/changes/")
	d.UntilTrue("the feed's lease has expired", func() bool {
		return len(d.contents(d.root)) <= len(d.root.contents)
	})
}

// saveRoot saves a snapshot file, which lacks the data of any tenants.
func (d *drill) saveRoot(file string) { d.admin("snapshot", "save", "--root-only", file) }

func (d *drill) importSnapshot(backup string) {
	command := []string{"snapshot", "restore", backup, "--fence"}
	if d.has(archive) {
		command = append(command, "--archive="+d.path("archive"))
	} else if d.restores > 0 && !d.has(pods) { // only each member's disk shows the last restore
		command = append(command, fmt.Sprintf("--bump-revision=%d000000000", d.restores+1))
	}
	d.restoreAll(command...)
}

// vacate prepares machines that still have their data for a restore of all stores.
func (d *drill) vacate() {
	if d.has(pods) { // the restore goes to new volumes or directories
		d.lose(d.Members...)
	} else {
		d.setAside(d.Members, "--all")
	}
}

// backUpUnderLoad takes a backup while clients write, and then makes changes that a restore must
// undo. The oracle requires the writes that were acknowledged before the backup began.
func (d *drill) backUpUnderLoad(backUp func()) {
	d.startClients()
	before := make(map[*store]int)
	for _, s := range d.stores {
		before[s] = len(s.writes) + len(s.load.Acked())
	}
	backUp()
	d.stopClients()
	for _, s := range d.stores {
		s.writes = s.writes[:before[s]]
		d.run(d.at(s, "user", "delete", "reader")...)
		d.put(s, "after-backup", "")
	}
	d.undoesAccess = true
}

// restoreAll runs a restore command on the empty voters, and starts the cluster. Of pods, only the
// first is restored: see recovery/kubernetes.md#restore-a-backup.
func (d *drill) restoreAll(command ...string) {
	d.restores++
	command = append(command, "--yes", fmt.Sprint(reviveAccess, "=", d.undoesAccess))
	restored, token := d.voting(), fmt.Sprint("restored-", d.restores)
	if d.has(pods) {
		restored, token = restored[:1], "kvorum"
	}
	for _, m := range restored {
		walFlags := d.walDirFlags(m)
		if walFlags != nil && oneOf(false, true) {
			walFlags = nil // the member then moves the log when it starts
		}
		d.run(slices.Concat(command, walFlags, []string{
			"--name=" + m.Name, "--data-dir=" + m.Dir, "--initial-cluster-token=" + token,
			"--initial-cluster=" + harness.InitialCluster(restored...),
		})...)
	}
	d.stop(restored...) // a pod can be restored while it waits
	d.boot(slices.DeleteFunc(d.voting(), (*harness.Member).Running)...)
	d.awaitReady(d.voting()...)
	d.start(d.Members[d.voters:]...)
	if d.has(secured) {
		d.checkRejected("stranger", d.root) // even before the cluster is healthy
	}
}

// restoreArchive follows recovery/total-loss.md. No client writes, so the newest changes of each
// store are those that do not raise the revision.
func restoreArchive(d *drill) {
	d.install()
	d.verifyArchive()
	d.lose(d.Members...)
	d.restoreFromArchive()
}

// pointInTime follows recovery/point-in-time.md.
func pointInTime(d *drill) {
	d.install()
	point := d.archivePoint()
	d.run("archive", "list", d.path("archive"))
	d.vacate()
	d.restoreFromArchive(point)
}

func (d *drill) restoreFromArchive(point ...string) {
	command := []string{"restore", "--from=" + d.path("archive"), "--all", "--fence"}
	if oneOf(false, true) {
		d.restoreByMistake(append(command, "--at=2001-01-01T00:00:00Z")...)
		d.restoreByMistake("restore", "--from="+d.path("archive"), "--rev=999999999")
	}
	d.restoreAll(append(command, point...)...)
}

// restoreByMistake runs a restore that must fail, and leave nothing in the way of the next one.
func (d *drill) restoreByMistake(command ...string) {
	m := d.Members[0]
	_, err := d.try(append(command, "--yes", "--name="+m.Name, "--data-dir="+m.Dir,
		"--initial-cluster="+harness.InitialCluster(m))...)
	if err == nil {
		d.T.Fatalf("kvorum accepts %q", command)
	}
}

// archivePoint returns the flag for a time after which the archive has unwanted changes.
func (d *drill) archivePoint() (flag string) {
	d.awaitArchive()
	d.backUpUnderLoad(func() {
		began := time.Now()
		wait.For(d.Ctx, pointMargin)
		point := time.Now()
		d.awaitArchiveState(func(a memberspb.Archive) bool { return a.To.After(point) })
		if d.disturbedSince(began) { // a restart gives its own time to unarchived writes
			wait.For(d.Ctx, pointMargin)
			point = time.Now()
		}
		flag = "--at=" + point.UTC().Format(time.RFC3339Nano)
		wait.For(d.Ctx, pointMargin)
	})
	d.verifyArchive()
	return flag
}

// verifyArchive follows backup-and-restore.md#verify-backups.
func (d *drill) verifyArchive() {
	d.awaitArchive()
	d.run("archive", "status", d.path("archive"), "--all")
	d.run("archive", "verify", d.path("archive"), "--all")
}

// awaitArchive waits until the archive has every change. The clients must be stopped.
func (d *drill) awaitArchive() {
	wait.For(d.Ctx, pointMargin) // the lag has the same accuracy
	d.awaitArchiveState(func(a memberspb.Archive) bool { return a.LagSeconds == 0 })
}

func (d *drill) awaitArchiveState(isCurrent func(memberspb.Archive) bool) {
	for _, s := range d.stores {
		d.await("the archive of "+s.name+" is current", func(ctx context.Context) error {
			var states []memberspb.Archive
			for _, endpoint := range d.endpoints(s) {
				status, err := s.client.Status(ctx, endpoint)
				if err != nil {
					return err
				}
				a, _ := memberspb.ArchiveOf((*pb.StatusResponse)(status))
				if a.Writes && !a.To.IsZero() && isCurrent(a) {
					return nil
				}
				states = append(states, a)
			}
			return fmt.Errorf("the members report %+v", states)
		})
	}
}

// restoreKeys follows undo.md after a compaction. A rehearsal of the restore must agree with it.
func restoreKeys(d *drill) {
	d.install()
	d.awaitArchive()
	point := time.Now()
	d.awaitArchiveState(func(a memberspb.Archive) bool { return a.To.After(point) })
	wait.For(d.Ctx, pointMargin)
	for _, s := range d.stores {
		d.put(s, ownerKey, "mistake")
	}
	d.verifyArchive()
	for _, s := range d.stores {
		var mistake struct{ Revision int64 }
		d.must(json.Unmarshal([]byte(d.run(d.at(s, "get", ownerKey, "-o", "json")...)), &mistake))
		d.run(d.at(s, "compact", fmt.Sprint(mistake.Revision))...)
	}
	d.startClients()
	at := point.UTC().Format(time.RFC3339Nano)
	for _, s := range d.stores {
		d.run(d.at(s, "undo", ownerKey, "--to="+at, "--yes")...)
		from := d.path("archive")
		if s != d.root {
			from = filepath.Join(from, "clusters", s.name+"-"+s.id)
		}
		scratch := d.newMachine()
		d.run("restore", "--from="+from, "--at="+at, "--data-dir="+scratch.Dir, "--rehearsal")
		flags := d.serveScratch(scratch, s)
		want := d.run(append([]string{"get", ownerKey}, flags...)...)
		if got := d.run(d.at(s, "get", ownerKey)...); got != want {
			d.must(fmt.Errorf("the undo has written %q, but the rehearsal has %q", got, want))
		}
		d.stop(scratch)
	}
}

// serveScratch starts a member on a restored copy of s, and returns the flags of its clients.
func (d *drill) serveScratch(m *harness.Member, s *store) (flags []string) {
	m.Command = []string{
		d.binary, "serve", "--data-dir=" + m.Dir,
		"--listen-client-urls=http://" + m.Client, "--listen-peer-urls=http://" + m.Peer,
	}
	d.bootGuest(m)
	flags = []string{"--endpoints=" + m.Client}
	if d.has(secured) && s.admin == "root" {
		flags = append(flags, "--user=root:"+rootPassword)
	}
	d.awaitCommand(append([]string{"status", "--wait", "--root-only"}, flags...)...)
	return flags
}

// restoreTenant follows logical-clusters.md#back-up-and-restore, with the archive if there is one.
func restoreTenant(d *drill) {
	d.install()
	var point string
	if d.has(archive) {
		point = d.archivePoint()
	} else {
		d.backUpUnderLoad(d.saveEachStore)
	}
	d.keepRoot()
	for _, s := range d.tenants() {
		if d.admin("cluster", "delete", s.name); d.has(archive) {
			d.createTenant(s, "--from-archive="+s.name, point, reviveAccess)
		} else {
			d.createTenant(s, "--from-snapshot="+d.path(s.name+".db"), reviveAccess)
		}
	}
}

func (d *drill) saveEachStore() {
	for _, s := range d.stores {
		d.run(d.at(s, "get", ownerKey)...)
		d.run(d.at(s, "snapshot", "save", "--root-only", d.path(s.name+".db"))...)
		d.run("snapshot", "status", d.path(s.name+".db"))
	}
}

// machineImages copies one stopped machine at a time, as a hypervisor's cold backup does, and
// follows recovery/total-loss.md#restore-machine-images.
func machineImages(d *drill) {
	d.install()
	var reverts []func()
	for _, m := range d.Members {
		if d.voters > 1 && !isLearner(m) && d.Leader() != m {
			d.admin("leader", "transfer", m.Name) // each image is then from another term
		}
		release := d.holdFaults() // only an image after a clean stop shows that others are older
		d.stopForMaintenance(m)
		reverts = append(reverts, d.saveImage(disk(m)))
		release()
		d.start(m)
		d.awaitHealthy()
	}
	// With an archive, the manual prefers that, so the drill only boots the images.
	raisesRevisions := !d.has(archive)
	for i := 0; raisesRevisions && i < 5; i++ { // more than the drill writes after the boot
		for _, s := range d.stores {
			d.put(s, "after-images", "")
		}
	}
	d.crash(d.Members...)
	for _, revert := range reverts {
		revert()
	}
	// The oldest images have a quorum before the newest one boots. If a fault delayed that one
	// further, the procedure would be that of history-conflict.
	release := d.holdFaults()
	for _, m := range d.Members {
		d.boot(m)
		wait.For(d.Ctx, bootInterval)
	}
	d.awaitWritable()
	if release(); d.voters == 2 {
		d.awaitCommand(d.at(d.root, "witness", "replace", d.path("witness"))...)
	}
	if d.has(archive) {
		d.acceptArchiveAhead()
	}
	if raisesRevisions {
		d.awaitHealthy()
		d.admin("snapshot", "save", "--all", d.path("images"))
		d.vacate()
		d.importSnapshot(d.path("images"))
	}
}

// acceptArchiveAhead follows recovery/point-in-time.md#the-archive-is-ahead-of-the-cluster, because
// the archive is newer than the images.
func (d *drill) acceptArchiveAhead() {
	d.awaitArchive()
	d.stop(d.Members...)
	d.start(d.Members...)
	d.verifyArchive()
}
