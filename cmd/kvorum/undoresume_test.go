package main

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

func TestUndoThatDoesNotFitSavesItsValues(t *testing.T) {
	s, other := startServed(t, "http", "--quota-backend-bytes=100000"), startServed(t, "http")
	plans, at := t.TempDir(), "--endpoints="+s.client
	for i := range 6 {
		mustRun(t, []string{at}, fmt.Sprint("put c/", i, " ", strings.Repeat("v", 10_000)))
	}
	expectOutput(t, s, "subtree rename c/ d/ --max-txn-ops=2", exitFailure, "nothing was written")
	undo := printedCommand(t, runLine(t, "", "del", "--prefix", "c/", at), "--plan-dir="+plans,
		"--max-txn-ops=1")
	expect(t, exitFailure, append(undo, "--dry-run"), "+ c/5", "do not compact the history")
	rejected := expect(t, exitFailure, undo, "nothing was written", "raise --quota-backend-bytes")
	resume := printedCommand(t, rejected)
	if info, err := os.Stat(resume[2]); err != nil ||
		(runtime.GOOS != "windows" && info.Mode().Perm() != 0o600) {
		t.Errorf("the plan is not private: %v, %v", info, err)
	}
	expectOutput(t, s, "alarm list", 0, "^[^N]*(No |$)")
	mustRun(t, []string{at}, "compact 8")
	expect(t, exitFailure, undo, "has been compacted", "is unfinished", resume[2])
	expect(t, exitFailure, other.command("subtree", "resume", resume[2], "--yes"),
		"belongs to another cluster")
	expect(t, exitUsage, resume, "+ c/5", "pass --yes") // the undo has never been confirmed
	finished := expect(t, 0, append(resume, "--yes"), "6 created", "in 6 transactions")
	if left, err := os.ReadDir(plans); err != nil || len(left) > 0 {
		t.Errorf("left %v, %v", left, err)
	}
	expect(t, exitFailure, resume, "a plan is deleted when it has been finished")
	expect(t, 0, printedCommand(t, finished, "--yes"), "6 deleted")
}

// TestPlanKeepsTheValueOfASkippedKey lets an application recreate a key after the compaction.
func TestPlanKeepsTheValueOfASkippedKey(t *testing.T) {
	s := startServed(t, "http", "--quota-backend-bytes=100000")
	plans, at := t.TempDir(), "--endpoints="+s.client
	for i := range 6 {
		mustRun(t, []string{at}, fmt.Sprint("put c/", i, " ", strings.Repeat("v", 10_000)))
	}
	undo := printedCommand(t, runLine(t, "", "del", "--prefix", "c/", at), "--plan-dir="+plans)
	resume := append(printedCommand(t, expect(t, exitFailure, undo)), "--yes")
	mustRun(t, []string{at}, "put c/3 default", "compact 9")
	expect(t, exitFailure, resume, "5 created", "--overwrite", "may need an archive")
	if again := expect(t, exitFailure, resume); strings.Contains(fmt.Sprint(again), "To undo") {
		t.Errorf("a run without changes has printed an undo: %v", again)
	}
	expect(t, 0, append(resume, "--overwrite"), "0 created, 1 updated")
	expectOutput(t, s, "get c/3", 0, "^v{1000}")
	if left, err := os.ReadDir(plans); err != nil || len(left) > 0 {
		t.Errorf("left %v, %v", left, err)
	}
}

func TestDryRunPredictsRejectionsForAnyUser(t *testing.T) {
	s := startServed(t, "http", "--bcrypt-cost=4")
	at := []string{"--endpoints=" + s.client}
	mustRun(t, at, "put a/2 two", "put r/1 one", "del a/2", "del r/1")
	addUsers(t, at, "--new-user-password=pw")
	mustRun(t, append(at, "--user=root:rootpw"), "role grant-permission ra read r/ --prefix",
		"quota set --prefix a --max-keys 1")
	const alice = " --user=alice:pw --to 3 --dry-run"
	expectOutput(t, s, "undo r/"+alice, exitDenied, `(?s)\+ r/1.*permission denied`)
	// Alice may not read the quota, so its prefix and its usage stay hidden.
	expectOutput(t, s, "undo a/2"+alice, exitFailure, "written: the write would exceed the quota")
	expectOutput(t, s, "undo a/"+alice, 0, "1 to create, 0 to update, 1 to delete")
}

func TestUndoReturnsSeveralArgumentsToOneMoment(t *testing.T) {
	s := startServed(t, "http")
	mustRun(t, []string{"--endpoints=" + s.client}, "put s/a 1", "put p/a 1", "put k 1", "put k2 1",
		"put s/a 2", "put p/a 2", "put k 2", "put k2 2", "put s/new 2")
	expectOutput(t, s, "undo s/ typo/ --to 5 --yes", exitFailure, "no key matches typo/")
	const args = "undo s/a s/ p/ k p/ k "
	expectOutput(t, s, args+"--revert 6-8 --dry-run", 0, "0 to create, 3 to update, 0 to delete")
	reviewed := runLine(t, "", s.command(strings.Fields(args+"--to 5 --dry-run")...)...)
	expect(t, 0, printedCommand(t, reviewed), "3 updated, 1 deleted", "in one transaction",
		"kvorum undo k p/ s/ --revert 11 --end")
	expectOutput(t, s, "get --prefix", 0, "^k\t1\nk2\t2\np/a\t1\ns/a\t1\n$")
}

func TestPlanIsSavedWithoutAHomeDirectory(t *testing.T) {
	s := startServed(t, "http")
	mustRun(t, []string{"--endpoints=" + s.client}, "put a/1 v", "put a/2 v", "del --prefix a/")
	file := filepath.Join(t.TempDir(), "file")
	must(t)(nil, os.WriteFile(file, nil, 0o600))
	t.Setenv("XDG_STATE_HOME", file)
	undo := s.command("undo", "a/", "--to=3", "--yes", "--max-txn-ops=1")
	expect(t, exitFailure, append(undo, "--plan-dir="+file), "nothing was written")
	expect(t, 0, undo, "2 created", filepath.Join(os.TempDir(), "kvorum-undo-"))
}

// TestSnapshotKeepsTheHistory follows the advice to save a snapshot before a compaction.
func TestSnapshotKeepsTheHistory(t *testing.T) {
	s, dir := startServed(t, "http"), t.TempDir()
	file, restored := filepath.Join(dir, "history.db"), filepath.Join(dir, "old")
	mustRun(t, []string{"--endpoints=" + s.client}, "put /shop/a good", "del /shop/a",
		"snapshot save "+file, "compact 3")
	expect(t, 0, []string{
		"snapshot", "restore", file, "--data-dir", restored, "--rehearsal", "--bump-revision", "0",
	})
	old := newServe(t, restored)
	old.start(t)
	expectOutput(t, old, "subtree export /shop/ --at 2", 0, "good")
}
