package main

import (
	"path/filepath"
	"testing"
)

// TestRestoreTwice restores an archive again, although the first result has served clients without
// continuing that archive.
func TestRestoreTwice(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	place, file := filepath.Join(dir, "archive"), filepath.Join(dir, "backup.db")
	old, _ := newMember(t, dir, "old", "--archive="+place)
	old.start(t)
	awaitArchived(t, place, 1)
	expect(t, 0, old.command("snapshot", "save", file))
	old.halt()
	a, peer := newMember(t, dir, "a")
	restoreWith := func(members string) []string {
		return []string{
			"restore", "--from=" + place, a.args[1], a.args[2], "--initial-cluster=" + members,
		}
	}
	expect(t, 0, restoreWith("a="+peer), "bumped to 1000000001")
	a.start(t)
	awaitResult(t, 0, a.command("put", "key", "value"), "OK")
	a.halt()
	expect(t, 0, []string{"set-aside", filepath.Join(dir, "a")})
	expect(t, exitUsage, restoreWith("a="+peer+",b=http://10.0.0.2:2380"), "revisions twice")
	expect(t, 0, restoreWith("a="+peer), "bumped to 2000000001")

	unmounted := []string{
		"snapshot", "restore", file, "--dry-run", "--fence", "--archive=" + t.TempDir(),
	}
	expect(t, exitUsage, unmounted, "no backup to fence")
	expect(t, 0, append(unmounted, "--allow-unfenced"), "no backup to fence")
}
