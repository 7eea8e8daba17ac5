package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

const asRoot, asBob = "--user=root:secret", "--user=bob:b"

// addBob adds an administrator to a cluster that has authentication enabled.
func addBob(t *testing.T, s *served) {
	t.Helper()
	expect(t, 0, s.command("user", "add", "bob:b", asRoot))
	expect(t, 0, s.command("user", "grant-role", "bob", "root", asRoot))
}

// startShop starts a root and a logical cluster, both with the users root and bob.
func startShop(t *testing.T, dir string, flags ...string) (root, shop *served, peer string) {
	t.Helper()
	root, peer = newMember(t, dir, "a", flags...)
	root.start(t)
	shop = createTenant(t, root, "shop")
	for _, s := range []*served{shop, root} {
		expect(t, 0, s.command("user", "add", "root:secret"))
		expect(t, 0, s.command("user", "grant-role", "root", "root"))
		expect(t, 0, s.command("auth", "enable"))
		addBob(t, s)
	}
	return root, shop, peer
}

func TestRepeatedRestoreUndoesARevival(t *testing.T) {
	testrun.RequireFull(t)
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	root, shop, peer := startShop(t, dir)
	set := filepath.Join(dir, "set")
	expect(t, 0, root.command("snapshot", "save", "--all", set, asRoot))
	expect(t, 0, shop.command("user", "delete", "bob", asRoot))
	expect(t, 0, root.command("user", "delete", "bob", asRoot))
	restore := func(status int, output string, flags ...string) {
		t.Helper()
		root.halt()
		expect(t, 0, []string{"set-aside", filepath.Join(dir, "a"), "--all"})
		expect(t, 0, append([]string{
			"snapshot", "restore", set, root.args[1], root.args[2], "--initial-cluster=a=" + peer,
		}, flags...), output)
		root.start(t)
		eventually(t, shop.command("get", "owner", asRoot), "shop")
		expect(t, status, shop.command("get", "owner", asBob))
		expect(t, status, root.command("user", "list", asBob))
	}
	restore(0, "the restore undoes", "--revive-revoked-access")
	restore(exitDenied, "shop keeps its latest users")
}

func TestCreateFromSnapshotKeepsTheLatestUsers(t *testing.T) {
	testrun.RequireFull(t)
	if runInSubprocess(t) {
		return
	}
	for _, hasArchive := range []bool{false, true} {
		dir := t.TempDir()
		var flags []string
		if hasArchive {
			flags = []string{"--archive=" + filepath.Join(dir, "archive")}
		}
		root, shop, _ := startShop(t, dir, flags...)
		file := filepath.Join(dir, "shop.db")
		expect(t, 0, root.command("snapshot", "save", "--cluster=shop", file, asRoot))
		expect(t, 0, shop.command("user", "delete", "bob", asRoot))
		_, port, _ := strings.Cut(shop.client, ":")
		recreate := func(status int, flags ...string) {
			t.Helper()
			expect(t, 0, root.command("cluster", "delete", "shop", asRoot))
			expect(t, 0, append(root.command("cluster", "create", "shop", "--port="+port,
				"--from-snapshot="+file, asRoot), flags...))
			expect(t, 0, shop.command("get", "owner", asRoot), "shop")
			expect(t, status, shop.command("get", "owner", asBob))
		}
		recreate(exitDenied)
		recreate(0, "--revive-revoked-access")
		recreate(exitDenied)
		root.halt()
	}
}
