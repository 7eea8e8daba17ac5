package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// eventually repeats a command until it succeeds with output that contains text.
func eventually(t *testing.T, args []string, text string) {
	t.Helper()
	for {
		r := runLine(t, "", args...)
		if r.status == 0 && strings.Contains(r.out, text) {
			return
		}
		if !wait.For(t.Context(), 20*time.Millisecond) {
			t.Fatal(r)
		}
	}
}

// createTenant creates a logical cluster whose key "owner" holds its name.
func createTenant(t *testing.T, root *served, name string, flags ...string) *served {
	t.Helper()
	tenant := &served{client: freeAddress(t)}
	_, port, _ := strings.Cut(tenant.client, ":")
	expect(t, 0, append(root.command("cluster", "create", name, "--port="+port), flags...))
	expect(t, 0, tenant.command("put", "owner", name))
	return tenant
}

// TestRestoreAllStores loses the only machine of a root with logical clusters, and restores it in
// each way.
func TestRestoreAllStores(t *testing.T) {
	testrun.RequireFull(t)
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	place, set := filepath.Join(dir, "archive"), filepath.Join(dir, "set")
	a, peer := newMember(t, dir, "a", "--archive="+place)
	a.start(t)
	awaitArchived(t, place, 1)
	expect(t, 0, a.command("put", "k", "early"))
	expect(t, 0, a.command("put", "k", "late"))
	shop := createTenant(t, a, "shop", "--quota=8MiB")
	secure := func(s *served) {
		expect(t, 0, s.command("user", "add", "root:secret"))
		expect(t, 0, s.command("user", "grant-role", "root", "root"))
		expect(t, 0, s.command("auth", "enable"))
	}
	const login = "--user=root:secret"
	secure(shop)
	expect(t, exitDenied, a.command("snapshot", "save", "--all", set+"-open"), "restricts access")
	expect(t, 1, []string{"snapshot", "status", set + "-open"}, "shop-")
	secure(a) // like the creation, it leaves the root at revision 3
	expect(t, 1, a.command("snapshot", "save", set+".db", login), "saved", "1 logical cluster")
	expect(t, 1, a.command("snapshot", "save", "-", login), "1 logical cluster")
	expect(t, 0, a.command("snapshot", "save", set+".db", login, "--root-only"))
	expect(t, 0, a.command("snapshot", "save", "--all", set, login))
	expect(t, 0, []string{"snapshot", "status", set}, "shop-")
	expect(t, 0, shop.command("put", "last", "1", login))
	parts, _ := filepath.Glob(filepath.Join(place, "clusters", "shop-*"))
	awaitArchived(t, parts[0], 3)
	dryRun := []string{"restore", "--from", place, "--dry-run", "--all"}
	eventually(t, append(dryRun, "--rev=3"), "authentication on")
	expect(t, 0, append(dryRun, "--rev=2"), "latest users and roles are kept",
		"shop: created after")
	expect(t, 0, append(dryRun, "--rev=2", "--revive-revoked-access"), "authentication off")

	rebuild := func(args ...string) {
		t.Helper()
		a.halt()
		if err := os.RemoveAll(filepath.Join(dir, "a")); err != nil {
			t.Fatal(err)
		}
		expect(t, 0, append(args, a.args[1], a.args[2], "--initial-cluster=a="+peer),
			"restored 1 logical cluster")
		a.start(t)
		eventually(t, shop.command("get", "owner", login), "shop")
		expect(t, exitDenied, shop.command("get", "owner"))
		expect(t, exitDenied, a.command("get", "k"))
		expect(t, 0, a.command("cluster", "status", "shop", "-o=json", login), "8388608")
	}
	rebuild("snapshot", "restore", set, "--mark-compacted", "--rehearsal")
	if n := strings.Count(a.log.String(), "restored as a rehearsal"); n != 2 {
		t.Errorf("%d stores of the rehearsal ignore the archive:\n%s", n, a.log)
	}
	awaitResult(t, 0, a.command("status", login), "warning rehearsal")
	a.halt()
	expect(t, 0, a.recoverWith("--from=a", "--fence", "--yes"), "This is a rehearsal")
	a.start(t)
	rebuild("restore", "--from", place, "--all", "--fence", "--rev=3", "--yes")
	if r := runLine(t, "", a.command("status", login)...); strings.Contains(r.errOut, "rehearsal") {
		t.Errorf("the status after a real restore is %v", r)
	}
	awaitArchived(t, place, restoreplan.RevisionBump+3)
	awaitArchived(t, parts[0], restoreplan.RevisionBump+3)
	a.halt()
	expect(t, 0, append(dryRun, "--rev=2", "--name=a",
		"--initial-cluster=a=http://h:1,b=http://i:1"), "2000000002")
	expect(t, 0, []string{"archive", "status", place}, "shop-")
	expect(t, 0, []string{"archive", "verify", place, "--all"})
	ends, _ := filepath.Glob(filepath.Join(parts[0], "run-*", "end*"))
	must(t)(nil, os.WriteFile(ends[len(ends)-1], []byte("corrupt"), 0o600))
	expect(t, 1, []string{"archive", "verify", place}, "shop-")
	expect(t, 0, []string{"archive", "verify", place, "--all=false"})
	if err := os.RemoveAll(parts[0]); err != nil {
		t.Fatal(err)
	}
	expect(t, 1, []string{"archive", "verify", place, "--all"}, "shop-")
	expect(t, 1, dryRun, "shop cannot be restored")
}

// TestRecoverAllStores loses two of three machines, recovers as in a pod, and lets one of them
// return with its outdated copies.
func TestRecoverAllStores(t *testing.T) {
	testrun.RequireFull(t)
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	a, b, c := startThree(t, dir, func(string) []string { return []string{stableLeader} })
	rehearseOnCopy(t, b, filepath.Join(dir, "b"))
	eventually(t, c.command("status"), "leader")
	shared := createTenant(t, c, "shared", "--machines=c,a,b")
	own := createTenant(t, c, "own", "--machines=c")
	expect(t, 0, a.command("snapshot", "save", "--all", filepath.Join(dir, "current")), "own-")
	expect(t, 0, c.command("conflict"))
	expect(t, 1, c.recoverWith("--all", "--dry-run"), "Procedure: none")
	a.halt()
	b.halt()
	eventually(t, c.recoverWith("--dry-run"), "pass --all")
	expect(t, exitUnavailable, c.command("snapshot", "save", "--all", filepath.Join(dir, "kept")),
		"--stale")
	expect(t, 0, []string{"snapshot", "status", filepath.Join(dir, "kept")})
	expect(t, 0, c.command("snapshot", "save", "--all", "--stale", filepath.Join(dir, "stale")),
		"root.db may be stale", "shared-")
	expect(t, 0, c.recoverWith("--all", "--yes", "--at-restart"), "Restart the member")
	c.halt()
	if err := os.WriteFile(filepath.Join(dir, "c", "log", "COPY"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	c.start(t)
	eventually(t, shared.command("get", "owner"), "shared")
	eventually(t, own.command("get", "owner", "--rev=2"), "own") // its history is untouched

	expect(t, 0, c.command("conflict", "--keep=c", b.args[2], "--yes"), "--join")
	b.args[len(b.args)-1] = "--join=" + c.client
	b.start(t)
	awaitVoters(t, c.client, 2)
	expect(t, 0, c.command("cluster", "move", "shared", "--to=b"))
	eventually(t, shared.command("put", "k", "v", "-o=json"), "100000000")
	kept, _ := filepath.Glob(filepath.Join(dir, "b", "clusters", "shared-*", "former-*"))
	if len(kept) != 1 {
		t.Errorf("the outdated copy was not kept: %v", kept)
	}
}

// rehearseOnCopy recovers and starts a copy of a member while the original is running.
func rehearseOnCopy(t *testing.T, original *served, dataDir string) {
	t.Helper()
	dir := t.TempDir()
	rehearsal, peer := newMember(t, dir, filepath.Base(dataDir))
	original.halt()
	err := datadir.Copy(vfs.Default, dataDir, "", filepath.Join(dir, filepath.Base(dataDir)))
	if err != nil {
		t.Fatal(err)
	}
	original.start(t)
	expect(t, 0, rehearsal.recoverWith("--rehearsal", "--yes"))
	rehearsal.start(t)
	expect(t, 0, rehearsal.command("member", "list"), peer)
	rehearsal.halt()
}
