package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// TestRestoreOnlyTheRoot makes an operator's mistakes on the way. The tenant must survive them all.
func TestRestoreOnlyTheRoot(t *testing.T) {
	testrun.RequireFull(t)
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	a, peer := newMember(t, dir, "a")
	a.start(t)
	shop, file := createTenant(t, a, "shop"), filepath.Join(dir, "root.db")
	expect(t, 0, a.command("put", "k", "saved"))
	expect(t, 0, a.command("snapshot", "save", file, "--root-only"))
	expect(t, 0, a.command("put", "k", "mistake"))
	expect(t, 0, shop.command("put", "later", "kept"))
	setAside := []string{"set-aside", filepath.Join(dir, "a")}
	restore := []string{
		"snapshot", "restore", file, a.args[1], a.args[2], "--initial-cluster=a=" + peer,
		"--bump-revision=100",
	}
	expect(t, exitUsage, setAside, "stop the member")
	expect(t, exitUsage, []string{"set-aside", dir}, "--data-dir")
	expect(t, exitUsage, []string{"set-aside", ""}, "is empty")
	expect(t, exitUsage, []string{"set-aside", filepath.Join(dir, "a", "member", "snap", "kvorum")},
		"is not a data directory")
	expect(t, exitUsage, restore, "kvorum set-aside")
	expect(t, 0, append(setAside, "--at-restart"), "1 logical cluster stays")
	a.halt()
	expect(t, exitUsage, append(setAside, "--wal-dir="+dir), "omit --wal-dir")

	a.run(t) // it must not bootstrap an empty root
	for !strings.Contains(a.log.String(), "data was set aside") ||
		!strings.Contains(a.log.String(), "ready to serve") { // only the tenant
		if len(a.result) > 0 || strings.Contains(a.log.String(), "found no cluster") {
			t.Fatalf("the member did not wait:\n%s", a.log)
		}
		wait.For(t.Context(), 10*time.Millisecond)
	}
	expect(t, exitUsage, append(setAside, "--all"), "stop the member")
	a.halt()
	expect(t, 0, setAside, "Nothing was moved")
	expect(t, 0, restore, "shop: not restored")

	expect(t, 0, append(setAside, "--at-restart")) // must not apply to the next restore
	expect(t, 0, setAside, "Moved")
	expect(t, 0, restore)
	a.run(t)
	awaitResult(t, 0, a.command("get", "k"), "saved")
	eventually(t, shop.command("get", "later"), "kept")
	a.halt()
	if _, err := os.Stat(filepath.Join(dir, "a", "clusters", "UNCONFIRMED")); err == nil {
		t.Error("the tenant would wait for the root after every restart")
	}
	expect(t, 0, append(setAside, "--all", "--dry-run"),
		"shop: this machine gives up its copy, at revision", "shop: this may be the newest copy")
	config := filepath.Join(dir, "kvorum.yaml")
	expect(t, exitUsage, append(setAside, "--config-file="+config), "kvorum.yaml")
	must(t)(nil, os.WriteFile(config, []byte("name: a\n"), 0o600))
	expect(t, 0, append(setAside, "--config-file="+config, "--dry-run"), "(root): this may be")
	expect(t, 0, append(setAside, "--all"), "Moved")
	expect(t, 0, append(restore, "--bump-revision=4000000000"), "shop: set aside with --all")
	a.run(t)
	awaitResult(t, 0, a.command("get", "k"), "saved")
	a.halt()
	expect(t, 0, setAside, "Moved")
	expect(t, 0, append(restore, "--bump-revision=1000000000", "--dry-run"),
		"reached revision 4000000002", "--bump-revision 5000000000")
	withPeer := []string{
		"snapshot", "restore", file, a.args[1], a.args[2], "--dry-run",
		"--initial-cluster=a=" + peer + ",b=http://10.0.0.2:2380",
	}
	expect(t, exitUsage, withPeer, "every member with --bump-revision 5000000000")
	r := expect(t, 0, append(restore, "--bump-revision=5000000000"))
	if strings.Contains(r.errOut, "reached revision") {
		t.Error("with the suggested bump:", r)
	}
}
