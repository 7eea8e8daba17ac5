package main

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// newFounders configures members that have each other in --initial-cluster.
func newFounders(t *testing.T, dir string, names []string, flags ...string) (all []*served) {
	t.Helper()
	var initial []string
	for _, name := range names {
		m, peer := newMember(t, dir, name, flags...)
		all, initial = append(all, m), append(initial, name+"="+peer)
	}
	for _, m := range all {
		m.args = append(m.args, "--initial-cluster="+strings.Join(initial, ","))
	}
	return all
}

// TestOldCopyResumesWithoutAQuorum restores the disk of a member that nothing can replace, because
// the quorum needs it.
func TestOldCopyResumesWithoutAQuorum(t *testing.T) {
	testrun.RequireFull(t)
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	members := newFounders(t, dir, []string{"a", "b"}, "--autopilot")
	a, b, dirA := members[0], members[1], filepath.Join(dir, "a")
	startFounders(t, a, b)
	awaitResult(t, 0, a.command("put", "key", "old"), "OK")
	a.halt()
	must(t)(nil, os.CopyFS(dirA+".backup", os.DirFS(dirA)))
	a.start(t)
	awaitResult(t, 0, b.command("put", "key", "new"), "OK")
	b.halt()
	a.halt()
	must(t)(nil, os.RemoveAll(dirA))
	must(t)(nil, os.Rename(dirA+".backup", dirA))
	a.run(t)
	b.run(t)
	a.log.await(t, "startup plan", "no quorum without it")
	awaitResult(t, 0, a.command("get", "key"), "new")
}

// TestLeftoversDoNotBlockAJoin keeps a learner of the old cluster running, which still lists the
// joining member and polls its address.
func TestLeftoversDoNotBlockAJoin(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	members := newFounders(t, dir, []string{"a", "b"}, "--autopilot")
	a, b := members[0], members[1]
	startFounders(t, a, b)
	learner, oldPeer := newMember(t, dir, "learner", "--autopilot", "--learner", "--join="+a.client)
	learner.start(t)
	a.halt()
	b.halt()
	must(t)(nil, os.RemoveAll(filepath.Join(dir, "b")))
	restored, newPeer := newMember(t, dir, "restored")
	b.args = append(b.args, "--join="+oldPeer+","+newPeer)
	b.run(t)
	b.log.await(t, "waiting to be replaced")
	restored.start(t)
	awaitResult(t, 0, restored.command("put", "key", "restored"), "OK")
	awaitResult(t, 0, b.command("get", "key"), "restored")
}

// TestFirstMemberOfAGrownCluster wipes a member whose flags name no peers, without autopilot.
func TestFirstMemberOfAGrownCluster(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("elsewhere, a starved peer can miss the time in which the member listens")
	}
	testrun.RequireFull(t)
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	a, _ := newMember(t, dir, "a")
	a.start(t)
	b, _ := newMember(t, dir, "b", "--join="+a.client)
	b.start(t)
	awaitVoters(t, a.client, 2)
	a.halt()
	must(t)(nil, os.RemoveAll(filepath.Join(dir, "a")))
	expect(t, exitUsage, a.args, "whose other members are running")
	a.args = append(a.args, "--initial-cluster-token=another")
	a.start(t)
}

// TestJoinIsRetried starts a member while its cluster is down, and then while it has no quorum.
func TestJoinIsRetried(t *testing.T) {
	testrun.RequireFull(t)
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	members := newFounders(t, dir, []string{"a", "b"})
	a, b := members[0], members[1]
	startFounders(t, a, b)
	a.halt()
	b.halt()
	c, _ := newMember(t, dir, "c", "--join="+a.peerURL())
	c.run(t)
	c.log.await(t, "waiting to join a cluster")
	a.run(t)
	c.log.await(t, "failed to join the cluster; retrying")
	b.run(t)
	awaitVoters(t, a.client, 3)
}

func (s *served) peerURL() string { return strings.TrimPrefix(s.args[4], "--listen-peer-urls=") }

func TestMemberWithoutDataServesNoStaleRead(t *testing.T) {
	members := newFounders(t, t.TempDir(), []string{"a", "b"})
	a, b := members[0], members[1]
	a.run(t)
	stale := []string{"get", "key", "--stale", "--endpoints=" + a.client, "--timeout=1s"}
	awaitResult(t, exitUnavailable, stale, "has not received the cluster's data")
	b.start(t)
	awaitResult(t, 0, a.command("put", "key", "value"), "OK")
	b.halt()
	a.halt()
	a.run(t)
	awaitResult(t, 0, stale, "value")
}

// TestMissingAddress checks the exit status, on which systemd bases its restarts.
func TestMissingAddress(t *testing.T) {
	a, _ := newMember(t, t.TempDir(), "a")
	unassigned := append(a.args, "--listen-metrics-urls=http://192.0.2.1:2381")
	expect(t, exitUsage, unassigned, "cannot listen on")
	a.start(t)
	a.halt()
	expect(t, exitFailure, unassigned, "once this machine has that address")
}
