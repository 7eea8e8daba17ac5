package drills

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/lab/harness"
)

// This file has the drills with copies of a data directory, and with a Raft log that is not where
// the directory expects it.

// copyDirectory follows copy-data-directory.md. A copy must not change the Raft log of its
// original, and the original must still be free to move.
func copyDirectory(d *drill) {
	d.install()
	d.replicateWrites()
	m := oneOf(d.Members...)
	d.crash(d.Members...)
	copied := d.newMachine()
	copied.Name, copied.Initial = m.Name, []*harness.Member{copied}
	copied.Flags = []string{"--wal-dir=" + walDir(m)}
	d.copyTree(m.Dir, copied.Dir)
	d.expectExit(copied)
	d.expectRefusal(slices.Concat([]string{"recover", "--rehearsal", "--yes"}, d.args(copied),
		copied.Flags)...)
	d.run("set-aside", copied.Dir, "--wal-dir="+walDir(m))

	former := m.Dir
	m.Dir += ".moved"
	leavesOriginal := oneOf(false, true)
	if leavesOriginal {
		d.copyTree(former, m.Dir)
	} else {
		d.rename(former, m.Dir)
	}
	d.start(d.Members...)
	d.writeToAll()
	if leavesOriginal {
		d.crash(m)
		d.expectExit(m, "--data-dir="+former)
		d.start(m)
	}
}

// expectExit starts a member that must reject its data directory.
func (d *drill) expectExit(m *harness.Member, flags ...string) {
	defer d.holdFaults()()
	d.must(m.Start(flags...))
	d.act("started by mistake", m.Name, m.Command)
	ctx, cancel := context.WithTimeout(d.Ctx, mistakeTime)
	defer cancel()
	if status, err := m.ExitStatus(ctx); err != nil || status != 2 {
		d.T.Fatalf("%s accepts the Raft log of another directory: %s", m.Name, m.LastLine())
	}
}

// rename is "mv", followed by "sync".
func (d *drill) rename(from, to string) {
	defer d.holdFaults()()
	d.must(os.Rename(from, to))
	d.sync(filepath.Dir(to))
}

// copyTree is "cp -a", followed by "sync".
func (d *drill) copyTree(from, to string) {
	defer d.holdFaults()()
	_, err := d.Run("cp", "-a", "--sparse=always", "--no-target-directory", from, to)
	d.must(err)
	d.must(filepath.WalkDir(to, func(path string, _ os.DirEntry, err error) error {
		d.sync(path)
		return err
	}))
	d.sync(filepath.Dir(to))
}

func (d *drill) sync(path string) {
	file, err := os.Open(path)
	d.must(err)
	defer file.Close()
	d.must(file.Sync())
}

// unmountedLog tries a recovery after a power loss, while the disk of the Raft log is not mounted.
func unmountedLog(d *drill) {
	d.install()
	d.replicateWrites()
	m := d.Members[d.voters-1]
	d.crash(d.Members...)
	release := d.holdFaults()
	d.rename(walDir(m), walDir(m)+".disk")
	d.must(os.Mkdir(walDir(m), 0o700))
	out, err := d.execute(slices.Concat([]string{"recover", "--all", "--yes"}, d.args(m))...)
	if err == nil || !strings.Contains(out.Stderr, "mount") {
		d.T.Fatalf("kvorum recover does not point to the mount: %v", out)
	}
	d.must(os.Remove(walDir(m)))
	d.rename(walDir(m)+".disk", walDir(m))
	release()
	d.start(d.Members...)
}

// recoverFromCopy follows recovery/quorum-loss.md with --survivor. The path at which the copy
// expects its Raft log has that of the machine that is recovered.
func recoverFromCopy(d *drill) {
	d.install()
	newer, m := d.Members[1], d.Members[2]
	d.replicateWrites()
	release := d.holdFaults() // the quorum must last
	d.stop(m)
	all := d.Members
	d.Members = d.Others(m)
	d.replicateWrites()
	d.Members = all
	d.crash(d.Members...)
	copied, copiedLog := filepath.Join(disk(m), "copy"), filepath.Join(disk(m), "copy-of-log")
	d.copyTree(newer.Dir, copied)
	d.copyTree(filepath.Join(walDir(newer), "log"), copiedLog)
	d.Wipe(d.Others(m)...)
	d.copyTree(walDir(m), walDir(newer))
	flags := []string{"--survivor=" + copied, "--from=" + newer.Name, "--yes"}
	d.expectRefusal(slices.Concat([]string{"recover", "--dry-run"}, d.args(m), flags)...)
	d.Wipe(newer)
	d.copyTree(copiedLog, filepath.Join(copied, "log")) // a restore leaves an empty directory
	release()
	d.recoverOn(m, flags...)
	d.start(m)
	d.rejoin(m)
}

// recoverSetAside follows recovery/quorum-loss.md#recover-from-an-old-copy. The survivor's data was
// set aside by mistake, and any archive is older.
func recoverSetAside(d *drill) {
	d.install()
	survivor := d.Members[d.voters-1]
	revertArchive := func() {}
	if d.has(archive) {
		d.awaitArchive()
		d.crash(d.Members...)
		revertArchive = d.saveImage(d.path("archive"))
		d.start(d.Members...)
		d.awaitHealthy()
	}
	d.replicateWrites()
	d.crash(d.Members...)
	d.Wipe(d.Others(survivor)...)
	revertArchive()
	d.setAside([]*harness.Member{survivor}, oneOf(nil, []string{"--all"})...)
	d.recoverOn(survivor, "--yes")
	d.start(survivor)
	d.rejoin(survivor)
}
