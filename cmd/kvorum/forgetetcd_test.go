package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/member"
)

// etcdDirectory returns a copy of a real etcd data directory.
func etcdDirectory(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	from := filepath.Join("..", "..", "internal", "feature", "migration", "etcddir", "testdata",
		"3.7.3")
	if err := os.CopyFS(dir, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// TestInspectEtcd inspects an etcd data directory and checks that it is not modified.
func TestInspectEtcd(t *testing.T) {
	dir := etcdDirectory(t)
	before := treeSum(t, dir)
	r := runLine(t, "", "inspect", dir)
	for _, want := range []string{
		"(etcd data directory)", "entries 1 to 58", "revision 5", "1 key", "version 3.7.0",
		"No problems found",
	} {
		if r.status != 0 || !strings.Contains(r.out, want) {
			t.Errorf("want %q: %v", want, r)
		}
	}
	if treeSum(t, dir) != before {
		t.Error("the directory has changed")
	}
	fast := filepath.Join(t.TempDir(), "fast")
	if err := os.Rename(filepath.Join(dir, "member", "wal"), fast); err != nil {
		t.Fatal(err)
	}
	if r := runLine(t, "", "inspect", dir); r.status != 1 ||
		!strings.Contains(r.out, "set --wal-dir") {
		t.Errorf("without its log: %v", r)
	}
	if r := runLine(t, "", "inspect", dir, "--wal-dir", fast); r.status != 0 {
		t.Errorf("with the suggested --wal-dir: %v", r)
	}
	db := filepath.Join(dir, "member", "snap", "db")
	if err := os.Truncate(db, 12000); err != nil {
		t.Fatal(err)
	}
	if r := runLine(t, "", "inspect", dir, "--wal-dir", fast, "-o", "json"); r.status != 1 ||
		!strings.Contains(r.out, "corrupt at offset") {
		t.Errorf("with half a database: %v", r)
	}
}

// TestForgetAndRollbackCommands covers the command line; package migration tests the rules.
func TestForgetAndRollbackCommands(t *testing.T) {
	dir := etcdDirectory(t)
	want := func(status int, text string, args ...string) {
		t.Helper()
		r := runLine(t, "", append(args, dir)...)
		if r.status != status || !strings.Contains(r.out+r.errOut, text) {
			t.Errorf("%v: want status %d and %q: %v", args, status, text, r)
		}
	}
	want(2, "has not been migrated", "forget-etcd", "--force")
	want(2, "nothing to roll back", "rollback-to-etcd")
	if err := migration.MigrateDataDir(member.Config{Name: "a", DataDir: dir}); err != nil {
		t.Fatal(err)
	}
	want(2, "is not complete", "forget-etcd", "--force")
	want(0, "kvorum-before-rollback", "rollback-to-etcd")
	want(0, "(etcd data directory)", "inspect")
}
