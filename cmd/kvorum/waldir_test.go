package main

import (
	"os"
	"path/filepath"
	"testing"
)

// TestProceduresWithWALDir follows the manual on a member whose configuration file has wal-dir.
func TestProceduresWithWALDir(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	wal := "--wal-dir=" + in("wal")
	must(t)(nil, os.WriteFile(in("a.yaml"),
		[]byte("data-dir: "+in("a")+"\nwal-dir: "+in("wal")+"\n"), 0o600))
	setAside := []string{"set-aside", in("a"), "--config-file=" + in("a.yaml")}
	a, peer := newMember(t, dir, "a", wal)
	a.start(t)
	expect(t, 0, a.command("put", "k", "saved"))
	expect(t, 0, a.command("snapshot", "save", in("a.db")))
	a.halt()

	// A copy can be examined, but changes the Raft log only if it has its own.
	must(t)(nil, os.CopyFS(in("copy"), os.DirFS(in("a"))))
	copied, _ := newMember(t, dir, "copy")
	expect(t, 0, []string{"inspect", in("copy")})
	expect(t, exitUsage, append(copied.args, wal), "is the log of "+in("a"))
	expect(t, 1, copied.recoverWith("--yes", "--rehearsal", wal), "is the log of "+in("a"))
	expect(t, 0, []string{"set-aside", in("copy"), wal, "--dry-run"}, "stays in place")
	must(t)(nil, os.CopyFS(in("copy/log"), os.DirFS(in("wal/log"))))
	expect(t, 0, copied.recoverWith("--yes", "--rehearsal"), "Recovered 1 key")

	must(t)(nil, os.Rename(in("wal"), in("disk")))
	expect(t, 1, a.recoverWith("--yes"), "mount the disk")
	must(t)(nil, os.Rename(in("disk"), in("wal")))

	// A restore works with and without --wal-dir, and can be repeated.
	restore := []string{
		"snapshot", "restore", in("a.db"), a.args[1], a.args[2], "--initial-cluster=a=" + peer,
	}
	expect(t, exitUsage, append(restore, wal), "kvorum set-aside "+in("a"))
	for _, flags := range [][]string{{wal}, nil, nil} {
		expect(t, 0, setAside, "Moved")
		expect(t, 0, append(restore, flags...))
	}
	a.start(t)
	expect(t, 0, a.command("put", "later", "kept"))
	a.halt()

	// The log outlives its data directory.
	must(t)(nil, os.RemoveAll(in("a")))
	expect(t, 1, append(restore, wal), "kvorum set-aside")
	expect(t, 0, setAside, "only the Raft log", "Keep it")
	expect(t, 0, append(restore, wal))

	// The log follows data that was set aside while the log's disk was not mounted.
	a.start(t)
	expect(t, 0, a.command("put", "last", "kept"))
	a.halt()
	must(t)(nil, os.Rename(in("wal"), in("disk")))
	expect(t, 0, setAside, "mount it")
	must(t)(nil, os.Rename(in("disk"), in("wal")))
	expect(t, 0, setAside, "Keep it")
	expect(t, 0, a.recoverWith("--yes", wal), "Recovered 2 keys")
}

// TestRecoverFromDataThatWasSetAside has no other copy of the root or of the tenant.
func TestRecoverFromDataThatWasSetAside(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	a, _ := newMember(t, dir, "a")
	a.start(t)
	shop := createTenant(t, a, "shop")
	expect(t, 0, a.command("put", "k", "of the root"))
	expect(t, 0, shop.command("put", "k", "of the tenant"))
	a.halt()
	expect(t, 0, []string{"set-aside", filepath.Join(dir, "a"), "--all"}, "Keep it")
	expect(t, 0, a.recoverWith("--all", "--dry-run"), "with the data of set-aside-")
	expect(t, 0, a.recoverWith("--all", "--yes"), "Recovered 1 logical cluster")
	a.run(t)
	awaitResult(t, 0, a.command("get", "k"), "of the root")
	eventually(t, shop.command("get", "k"), "of the tenant")
}

// A later member has served clients, so the old copy is not what a disaster script is looking for.
func TestRecoverPassesOverASupersededCopy(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	data, backup := filepath.Join(dir, "a"), filepath.Join(dir, "a.db")
	a, peer := newMember(t, dir, "a")
	a.start(t)
	expect(t, 0, a.command("put", "k", "january"))
	expect(t, 0, a.command("snapshot", "save", backup))
	a.halt()
	expect(t, 0, []string{"set-aside", data})
	expect(t, 0, []string{
		"snapshot", "restore", backup, a.args[1], a.args[2], "--initial-cluster=a=" + peer,
	})
	a.start(t)
	expect(t, 0, a.command("put", "k", "june"))
	a.halt()
	visible, err := filepath.Glob(filepath.Join(data, "[^.]*"))
	must(t)(nil, err)
	for _, path := range visible {
		must(t)(nil, os.RemoveAll(path))
	}
	expect(t, 1, a.recoverWith("--yes"), "a later member has served clients", "--from set-aside-")
	kept, err := filepath.Glob(filepath.Join(data, ".autopilot", "set-aside-*"))
	must(t)(nil, err)
	expect(t, 0, a.recoverWith("--yes", "--from", filepath.Base(kept[0])), "Recovered 1 key")
}
