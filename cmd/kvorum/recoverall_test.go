package main

import (
	"path/filepath"
	"sync"
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// TestRecoveryOfAPartitionedMachineIsGivenUp recovers a machine although the others have a quorum.
func TestRecoveryOfAPartitionedMachineIsGivenUp(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	a, b, c := startThree(t, dir, func(string) []string { return nil })
	shop := createTenant(t, a, "shop", "--machines=a,b,c")
	solo := createTenant(t, a, "solo", "--machines=a")
	eventually(t, c.command("cluster", "status", "solo"), "healthy")
	for _, m := range []*served{c, b, a} {
		m.halt()
	}
	expect(t, 1, c.recoverWith("--all", "--yes"), "Recovered 1", "no copy was found")
	c.start(t)
	eventually(t, shop.command("put", "owner", "mistake"), "OK")
	expect(t, 0, c.command("cluster", "delete", "solo", "--keep=1s"))
	c.halt()
	var starting sync.WaitGroup
	starting.Go(func() { a.start(t) })
	b.start(t)
	starting.Wait()
	eventually(t, shop.command("put", "owner", "production"), "OK")

	expect(t, 0, []string{"set-aside", filepath.Join(dir, "c")})
	eventually(t, a.command("member", "remove", "c"), "")
	c.start(t)
	awaitVoters(t, a.client, 3)
	eventually(t, a.command("cluster", "status", "shop"), "healthy")
	expect(t, 0, shop.command("get", "owner"), "production")
	eventually(t, c.command("cluster", "status", "solo"), "healthy")
	expect(t, 0, solo.command("get", "owner"), "solo")
}

// TestRecoverFollowsTheNewerCatalog recovers a machine that has missed the replacement of one
// logical cluster. Another one is deleted, and is recovered later, while the root's only member is
// stopped.
func TestRecoverFollowsTheNewerCatalog(t *testing.T) {
	testrun.RequireFull(t)
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	place := filepath.Join(dir, "archive")
	a, b, c := startThree(t, dir, func(string) []string { return []string{"--archive=" + place} })
	createTenant(t, a, "shop", "--machines=c,a,b")
	blog := createTenant(t, a, "blog", "--machines=c,a,b")
	expect(t, 0, a.command("cluster", "delete", "blog"))
	c.halt()
	expect(t, 0, a.command("cluster", "delete", "shop"))
	shop := createTenant(t, a, "shop", "--machines=a")
	expect(t, 0, shop.command("put", "owner", "successor"))
	expect(t, 0, a.command("put", "k", "v"))
	awaitArchived(t, place, 2)
	eventually(t, []string{"archive", "status", place, "--all"}, "revision 3")
	a.halt()
	b.halt()

	expect(t, 0, c.recoverWith("--all", "--yes"), "newer list of logical clusters")
	expect(t, 1, c.recoverWith("--all", "--yes"), "start-members")
	c.start(t)
	eventually(t, shop.command("get", "owner"), "successor")

	expect(t, exitUnavailable, append(c.command("cluster", "undelete", "blog"), "--timeout=5s"),
		"recover --all")
	c.halt()
	expect(t, 0, c.recoverWith("--all", "--yes"), "Recovered 1 logical cluster")
	c.start(t)
	eventually(t, blog.command("get", "owner"), "blog")
}

// TestRepeatedRecoveryLeavesOtherMachinesAlone covers a root that no longer has their addresses.
func TestRepeatedRecoveryLeavesOtherMachinesAlone(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	place := filepath.Join(dir, "archive")
	a, b, c := startThree(t, dir, func(string) []string { return []string{"--archive=" + place} })
	createTenant(t, a, "shop", "--machines=b")
	eventually(t, []string{"archive", "status", place, "--all"}, "revision 2")
	a.halt()
	c.halt()
	eventually(t, c.recoverWith("--all", "--yes", "--from=c"), "a quorum of this logical cluster")
	expect(t, 1, c.recoverWith("--all", "--yes"), "may still have a copy")
	b.halt()
	expect(t, 0, c.recoverWith("--cluster=shop", "--from=archive", "--yes"), "Recovered 1")
}
