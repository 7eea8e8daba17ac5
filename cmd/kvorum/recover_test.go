package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/cli/servecmd"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// stableLeader overrides the election timeout of newMember, so that a slow fsync or a short stall
// does not change the leader.
const stableLeader = "--election-timeout=1200"

// startThree starts the members a, b and c. flags returns the extra flags of each.
func startThree(t *testing.T, dir string, flags func(name string) []string) (a, b, c *served) {
	a, _ = newMember(t, dir, "a", flags("a")...)
	a.start(t)
	b, _ = newMember(t, dir, "b", append(flags("b"), "--join="+a.client)...)
	b.start(t)
	awaitVoters(t, a.client, 2)
	c, _ = newMember(t, dir, "c", append(flags("c"), "--join="+a.client)...)
	c.start(t)
	awaitVoters(t, a.client, 3)
	return a, b, c
}

func (s *served) halt() {
	s.stop()
	<-s.result
}

// expect runs a command, and checks its exit status and that its output contains the texts.
func expect(t *testing.T, status int, args []string, texts ...string) result {
	t.Helper()
	r := runLine(t, "", args...)
	if r.status != status || slices.ContainsFunc(texts, func(text string) bool {
		return !strings.Contains(r.out+r.errOut, text)
	}) {
		t.Fatalf("%q: want status %d and %q, got\n%v", args, status, texts, r)
	}
	return r
}

func (s *served) recoverWith(more ...string) []string {
	return slices.Concat([]string{"recover"}, s.args[1:], more)
}

func (s *served) command(args ...string) []string {
	return append(args, "--endpoints="+s.client, "--timeout=1m")
}

// TestRecover loses two of three members, one of which has missed a write, and recovers from each
// kind of source.
func TestRecover(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	place := filepath.Join(dir, "archive")
	a, b, c := startThree(t, dir, func(string) []string {
		// The check for a quorum fails during an election.
		return []string{"--archive=" + place, stableLeader}
	})
	expect(t, 0, c.command("put", "first", "1"))
	expect(t, exitUsage, c.recoverWith("--yes"), "stop this member")
	c.halt()
	expect(t, 0, b.command("put", "second", "2"))
	expect(t, 1, c.recoverWith("--yes", "--from=c"), "has a quorum")
	awaitArchived(t, place, 3)
	a.halt()
	expect(t, 1, c.recoverWith("--yes"), "2 of 3 voting members have their data")
	expect(t, 1, c.recoverWith("--yes", "--from=b"), `run "kvorum recover" there`)
	b.halt()
	expect(t, 0, c.recoverWith("--dry-run", "--from=c"), "archive has NEWER data", "only a and b")
	expect(t, exitUsage, c.recoverWith(), "with the data of archive", "pass --yes")
	if kept, _ := filepath.Glob(filepath.Join(dir, "c", "before-*")); len(kept) > 0 {
		t.Fatalf("a recovery that was not confirmed created %v", kept)
	}

	revision := int64(3)
	for _, from := range []string{"archive", filepath.Join(dir, "b"), "c"} {
		r := expect(t, 0, c.recoverWith("--yes", "-o=json", "--from="+from,
			"--survivor="+filepath.Join(dir, "b")))
		var done servecmd.RecoverResult
		if err := json.Unmarshal([]byte(r.out), &done); err != nil {
			t.Fatal(err)
		}
		if done.Keys != 2 || done.NewRevision < revision+restoreplan.RevisionBump {
			t.Fatalf("from %s, after revision %d: %v", from, revision, r)
		}
		revision = done.NewRevision
		expect(t, 0, []string{"inspect", done.Kept}, "No corruption found")
	}

	c.start(t)
	expect(t, 0, c.command("get", "second"), "2")
	expect(t, 0, c.command("put", "third", "3"))
	expect(t, 0, c.command("get", "third", "-o=json"), fmt.Sprintf(`"mod_revision":%d`, revision+1))
	expect(t, 1, c.command("watch", "first", "--rev=2"), "compacted")

	// A former member is rejected until it has an empty directory.
	awaitResult(t, 1, a.recoverWith("--all", "--dry-run"), "Procedure: join")
	awaitResult(t, 1, c.recoverWith("--all", "--dry-run"), "needs no recovery")
	a.run(t)
	if status := <-a.result; status == 0 || !strings.Contains(a.log.String(), "re-created") {
		t.Fatalf("a former member exited with status %d:\n%s", status, a.log)
	}
	if err := os.RemoveAll(filepath.Join(dir, "a")); err != nil {
		t.Fatal(err)
	}
	a.args = append(a.args, "--join="+c.client)
	a.start(t)
	awaitVoters(t, a.client, 2)
	expect(t, 0, a.command("get", "third"), "3")

	if !testrun.IsFull() {
		return // the recovered cluster takes over the archive only after 30 seconds
	}
	awaitArchived(t, place, revision+1)
	expect(t, 0, []string{"archive", "verify", place}, "no problems found")

	// After the loss of all directories, the archive remains.
	a.halt()
	c.halt()
	d, _ := newMember(t, dir, "d", "--archive="+place, "--wal-dir="+filepath.Join(dir, "wal"))
	expect(t, 0, d.recoverWith("--yes"), "Recovered 3 keys")
	d.start(t)
	expect(t, 0, d.command("get", "third"), "3")
}

// TestRecoverWithWitness loses the one of two members that has acknowledged a write alone.
func TestRecoverWithWitness(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	share, place := filepath.Join(dir, "witness"), filepath.Join(dir, "archive")
	await := func(s *served, status int, text string) {
		t.Helper()
		for ; t.Context().Err() == nil; wait.For(t.Context(), 10*time.Millisecond) {
			r := runLine(t, "", s.command("witness", "status")...)
			if r.status == status && strings.Contains(r.out+r.errOut, text) {
				return
			}
		}
	}
	// If the member that is stopped had become the leader and engaged the witness, the other member
	// could not take over.
	a, _ := newMember(t, dir, "a", "--witness="+share, "--archive="+place, stableLeader)
	a.start(t)
	b, _ := newMember(t, dir, "b", "--witness="+share, "--join="+a.client, stableLeader)
	b.start(t)
	awaitVoters(t, a.client, 2)
	await(b, 0, "healthy")
	expect(t, 0, b.command("put", "first", "1"))
	b.halt()
	expect(t, 0, a.command("put", "second", "2"))
	awaitArchived(t, place, 3)
	a.halt()
	expect(t, 1, a.recoverWith("--yes"), "engaged by a", "a quorum with the witness")
	expect(t, 0, b.recoverWith("--dry-run"), "engaged by a", "The witness shows that")

	if err := os.Rename(share, share+".unmounted"); err != nil {
		t.Fatal(err)
	}
	d, _ := newMember(t, dir, "d", "--archive="+place)
	expect(t, 1, d.recoverWith("--yes"), "failed to fence", "--allow-unfenced")
	expect(t, 1, b.recoverWith("--yes"), "cannot fence", "--allow-unfenced")
	expect(t, 0, d.recoverWith("--yes", "--allow-unfenced"), "WARNING: failed to fence",
		"kvorum witness add")
	expect(t, 0, b.recoverWith("--dry-run"), "The witness could not be read")
	if err := os.Rename(share+".unmounted", share); err != nil {
		t.Fatal(err)
	}
	expect(t, 0, b.recoverWith("--yes"), "Fenced the witness")

	// The other site must not be recovered too, from its disk or from the archive.
	expect(t, 1, a.recoverWith("--yes", "--from=a"), "earlier recovery of member b",
		"--ignore-fence")
	e, _ := newMember(t, dir, "e", "--archive="+place)
	expect(t, 1, e.recoverWith("--yes"), "already been recovered")
	expect(t, 0, e.recoverWith("--yes", "--ignore-fence"), "Recovered 2 keys", "WARNING")
	expect(t, 0, a.recoverWith("--dry-run", "--ignore-fence"), "shows an earlier recovery")

	// With the flag still set, the member works alone, and gets a new witness with a new peer.
	b.start(t)
	expect(t, 0, b.command("put", "third", "3"))
	c, _ := newMember(t, dir, "c", "--join="+b.client, stableLeader)
	c.start(t)
	await(c, 0, "healthy")
	c.halt()
	expect(t, 0, b.command("put", "fourth", "4"))
}

// TestRecoverWithWaitingMembers follows autopilot's advice after two of three members were wiped.
func TestRecoverWithWaitingMembers(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	a, b, c := startThree(t, dir, func(string) []string { return []string{"--autopilot"} })
	expect(t, 0, c.command("put", "key", "value"))
	for _, s := range []*served{a, b, c} {
		s.halt()
	}
	if err := os.RemoveAll(filepath.Join(dir, "b")); err != nil {
		t.Fatal(err)
	}
	// Instead of --join, which fails without a running member, b lists a member that is down.
	b.args[len(b.args)-1] = fmt.Sprintf("--initial-cluster=b=%s,a=%s", b.peerURL(), a.peerURL())
	b.run(t)
	for !strings.Contains(runLine(t, "", c.recoverWith("--dry-run")...).out, "for autopilot") {
		if len(b.result) > 0 || !wait.For(t.Context(), 10*time.Millisecond) {
			t.Fatalf("b is never reported as waiting:\n%s", b.log)
		}
	}
	expect(t, 0, c.recoverWith("--yes"), "Recovered 1 key")
}

func TestRecoverWithoutData(t *testing.T) {
	s, _ := newMember(t, t.TempDir(), "a")
	expect(t, 1, s.recoverWith("--yes"), "Procedure: restore-backup", "volume is mounted")
	expect(t, 1, s.recoverWith("--yes", "--archive="+t.TempDir()), "cannot determine")
}

// TestLeaderPriority checks that leadership moves to the member with the highest priority, and
// returns to it after a restart.
func TestLeaderPriority(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	a, b, c := startThree(t, t.TempDir(), func(name string) []string {
		return []string{"--leader-priority=" + map[string]string{"a": "0", "b": "1",
			"c": "2"}[name]}
	})
	awaitLeader := func(name string, client string) {
		for !strings.Contains(runLine(t, "", a.command("leader", "-o=json")...).out, client) {
			if !wait.For(t.Context(), 10*time.Millisecond) {
				t.Fatalf("%s never became the leader", name)
			}
		}
	}
	awaitLeader("c", c.client)
	c.halt()
	awaitLeader("b", b.client)
	c.start(t)
	awaitLeader("c", c.client)
}
