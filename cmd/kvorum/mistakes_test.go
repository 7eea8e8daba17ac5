package main

import (
	"cmp"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// These tests make an operator's mistake, which must not pass as a success.

func TestRehearsalOnTheOriginal(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	members := newFounders(t, t.TempDir(), []string{"a", "b", "c"}, stableLeader)
	startFounders(t, members...)
	a, c := members[0], members[2]
	c.halt()
	expect(t, exitUsage, c.recoverWith("--rehearsal", "--yes"), "at this member's address")

	// Without the member's flags, the command cannot know at which address it will start.
	expect(t, 0, []string{"recover", c.args[2], "--rehearsal", "--yes"})
	c.run(t)
	if status := <-c.result; status != exitUsage ||
		!strings.Contains(c.log.String(), "address of a real member") {
		t.Errorf("exit status %d:\n%s", status, c.log)
	}
	awaitResult(t, 0, a.command("put", "k", "v"), "")
}

func TestRemovalOfTheWrongMember(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	members := newFounders(t, t.TempDir(), []string{"a", "b", "c"}, stableLeader,
		"--strict-reconfig-check=true")
	startFounders(t, members...)
	a := members[0]
	id := awaitVoters(t, a.client, 3)["b"].ID
	expect(t, 0, a.command("move-leader", "a"))
	members[2].halt()
	for _, method := range []string{"remove_server", "demote_voter"} {
		expect(t, 1, []string{"raftadmin", a.client, method, "b"}, "lose its quorum", "--force")
	}
	remove := func(query string) string {
		req, err := http.NewRequest(http.MethodDelete, "http://"+a.rest+"/0x"+id+query, nil)
		must(t)(nil, err)
		resp, err := http.DefaultClient.Do(req)
		must(t)(nil, err)
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		return resp.Status + " " + string(body)
	}
	if got := remove(""); !strings.HasPrefix(got, "409") || !strings.Contains(got, "force=true") {
		t.Errorf("through raftexample's API: %s", got)
	}
	expect(t, 0, a.command("put", "k", "v"))

	// The forced change needs the vote of c, so the command can only time out.
	r := runLine(t, "", "raftadmin", a.client, "demote_voter", "b", "--force", "--timeout=5s")
	if strings.Contains(r.errOut, "lose its quorum") {
		t.Error("with --force:", r)
	}
	members[2].run(t)
	awaitResult(t, 0, a.command("member", "list"), "true") // in the column LEARNER
	if got := remove("?force=true"); !strings.HasPrefix(got, "204") {
		t.Errorf("with force=true: %s", got)
	}
}

// TestLogicalClustersFromTwoPoints restores two members whose root is the same at both points.
func TestLogicalClustersFromTwoPoints(t *testing.T) {
	testrun.RequireFull(t)
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	place, early, late := filepath.Join(dir, "archive"), filepath.Join(dir, "early"),
		filepath.Join(dir, "late")
	source, _ := newMember(t, dir, "a", "--archive="+place)
	source.start(t)
	shop := createTenant(t, source, "shop")
	var part string
	for part == "" {
		awaitResult(t, 0, []string{"archive", "status", place, "--all"}, "shop-")
		parts, _ := filepath.Glob(filepath.Join(place, "clusters", "shop-*"))
		part = cmp.Or(parts...)
	}
	// Each store notes its progress on its own schedule, so the point must follow both notes.
	fromArchive := []string{"restore", "--from=" + place, "--all", "--rehearsal"}
	awaitArchived(t, part, 2)
	awaitResult(t, 0, append(fromArchive, "--dry-run"), "shop")
	at := "--at=" + cmdutil.FormatTime(time.Now())
	expect(t, 0, source.command("snapshot", "save", "--all", early))
	expect(t, 0, shop.command("put", "owner", "ruined"))
	expect(t, 0, source.command("snapshot", "save", "--all", late))
	awaitArchived(t, part, 3)
	awaitResult(t, 0, append(fromArchive, at, "--dry-run"), "shop")
	source.halt()

	for name, restores := range map[string][2][]string{
		"archive":   {append(fromArchive, at), fromArchive},
		"snapshots": {{"snapshot", "restore", early}, {"snapshot", "restore", late}},
	} {
		members := newFounders(t, t.TempDir(), []string{"a", "b"})
		restore := func(m *served, command []string) {
			must(t)(nil, os.RemoveAll(strings.TrimPrefix(m.args[2], "--data-dir=")))
			expect(t, 0, slices.Concat(command, m.args[1:3], m.args[len(m.args)-1:]))
		}
		for i, m := range members {
			restore(m, restores[i])
			m.run(t)
		}
		a, b := members[0], members[1]
		select {
		case <-a.result:
			a, b = b, a
		case <-b.result:
		}
		if !strings.Contains(b.log.String(), "has restored its logical clusters") {
			t.Fatalf("%s:\n%s", name, b.log)
		}
		a.halt()
		for _, m := range members {
			restore(m, restores[0])
		}
		startFounders(t, members...)
		eventually(t, shop.command("get", "owner"), "shop")
		a.halt()
		b.halt()
	}
}

func TestDrainOutlastsARestoreOfSnapshots(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	set := filepath.Join(dir, "set")
	a, peer := newMember(t, dir, "a")
	a.start(t)
	b, _ := newMember(t, dir, "b", "--learner", "--join="+a.client)
	b.start(t)
	createTenant(t, a, "shop", "--machines=a")
	expect(t, 0, a.command("snapshot", "save", "--all", set))
	expect(t, 0, a.command("cluster", "drain", "b"))
	b.halt()
	a.halt()

	restore := []string{"snapshot", "restore", set, a.args[1], "--initial-cluster=a=" + peer}
	expect(t, 0, append(restore, "--data-dir="+t.TempDir()), "drained since the snapshot")
	for _, name := range []string{"a", "b"} {
		expect(t, 0, []string{"set-aside", filepath.Join(dir, name), "--all"})
	}
	expect(t, 0, append(restore, a.args[2]))
	a.start(t)
	b.start(t)
	eventually(t, a.command("cluster", "machines"), "drained")
}
