package main

import (
	"os"
	"path/filepath"
	"testing"
)

func TestSnapshotToStandardOutput(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	a, _ := newMember(t, dir, "a")
	a.start(t)
	awaitResult(t, 0, a.command("put", "key", "value"), "OK")
	file := filepath.Join(dir, "backup.db")
	for _, format := range []string{"-o=text", "-o=json"} {
		r := expect(t, 0, a.command("snapshot", "save", "-", format))
		must(t)(nil, os.WriteFile(file, []byte(r.out), 0o600))
		expect(t, 0, []string{"snapshot", "status", file, "-o=json"}, `"total_key":1`)
	}
	expect(t, exitUsage, a.command("snapshot", "save", "--all", "-"), "a new directory")
	expect(t, exitUsage, a.command("snapshot", "save", ""), "is empty")

	for path, want := range map[string]string{"": "is empty", "-": "pipe", os.DevNull: "pipe"} {
		expect(t, exitUsage, []string{"snapshot", "status", path}, want)
		expect(t, exitUsage, []string{"snapshot", "restore", path, "--dry-run"}, want)
		expect(t, exitUsage, a.command("cluster", "create", "c", "--from-snapshot="+path), want)
	}
}
