package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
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

func TestMemberWithoutDataServesNoStaleRead(t *testing.T) {
	members := newFounders(t, t.TempDir(), []string{"a", "b"})
	a, b := members[0], members[1]
	a.run(t)
	stale := []string{"get", "key", "--stale", "--endpoints=" + a.client, "--timeout=1s"}
	awaitResult(t, exitFailure, stale, "has not received the cluster's data")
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
