package main

import (
	"bytes"
	"crypto/rand"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// corruptFiles flips a bit in each matching file of a data directory: in the given text, or in
// the first byte if that is empty.
func corruptFiles(t *testing.T, dataDir, pattern, text string) {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join(dataDir, pattern))
	found := false
	for _, path := range paths {
		b, err := os.ReadFile(path)
		if at := bytes.Index(b, []byte(text)); err == nil && at >= 0 {
			b[at] ^= 1
			found, err = true, os.WriteFile(path, b, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if !found {
		t.Fatalf("none of %v contains %q", paths, text)
	}
}

// blockValue returns a value that has a block of its own, and does not compress.
func blockValue() string {
	var value strings.Builder
	for value.Len() < 64<<10 {
		value.WriteString(rand.Text())
	}
	return value.String()
}

func TestSalvage(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	a, _ := newMember(t, dir, "a")
	a.start(t)
	a.halt()
	expect(t, 0, a.recoverWith("--from=a", "--yes")) // the log no longer begins at the bootstrap
	a.start(t)
	values := map[string]string{}
	for _, key := range []string{"lost", "before", "lost", "after"} {
		values[key] = blockValue()
		expect(t, 0, a.command("put", key, values[key]))
	}
	a.halt()
	data := filepath.Join(dir, "a")
	corruptFiles(t, data, "state/db-*/*.sst", values["lost"][1000:1012])

	expect(t, 1, []string{"inspect", data}, "--salvage")
	expect(t, 1, a.recoverWith("--yes"), "pass --salvage")
	expect(t, 0, a.recoverWith("--salvage", "--dry-run"), "LOST", `"lost"`)
	expect(t, 0, a.recoverWith("--salvage", "--yes", "-o=json"), `\"lost\"`)
	expect(t, 0, []string{"inspect", data}, "No corruption found")
	a.start(t)
	expect(t, 0, a.command("get", "before"), values["before"])
	expect(t, 0, a.command("get", "after"), values["after"])

	expect(t, 0, a.command("put", "logged", "a value in the log"))
	expect(t, 0, a.command("put", "last", "the last value"))
	a.halt()
	corruptFiles(t, data, "log/*.seg", "a value in the log")
	expect(t, 1, []string{"inspect", data}, "--salvage")
	expect(t, 1, a.recoverWith("--yes"), "pass --salvage")
	expect(t, 0, a.recoverWith("--salvage", "--yes"), "No current value is lost")
	a.start(t)
	expect(t, 0, a.command("get", "last"), "the last value")
	expect(t, 0, a.command("put", "later", "1"))
}

// TestSalvageWithMissingFiles also covers what a crash leaves while a salvage replaces the log.
func TestSalvageWithMissingFiles(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	a, _ := newMember(t, dir, "a")
	a.start(t)
	expect(t, 0, a.command("put", "key", "value"))
	lose := func(names string) {
		a.halt()
		for name := range strings.FieldsSeq(names) {
			must(t)(nil, os.RemoveAll(filepath.Join(dir, "a", name)))
		}
	}
	for _, c := range []struct{ lost, problem, plan string }{
		{"state", "database is missing", "No current value is lost"},
		{"IDENTITY", "IDENTITY file", "No current value is lost"},
		{"log state/CURRENT", "is missing", "MAY BE LOST"},
	} {
		lose(c.lost)
		expect(t, exitUsage, a.recoverWith("--salvage"), "pass --yes") // it must repair nothing
		expect(t, 1, a.recoverWith("--yes"), "pass --salvage")
		expect(t, 0, a.recoverWith("--salvage", "--yes"), c.problem, c.plan)
		a.start(t)
		expect(t, 0, a.command("get", "key"), "value")
	}
	lose("state") // the log now begins at a recovery
	expect(t, 1, a.recoverWith("--salvage", "--yes"), "requires the whole Raft log")
}

func TestSalvageFromAWholeRaftLog(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	a, _ := newMember(t, dir, "a")
	a.start(t)
	expect(t, 0, a.command("put", "key", "value"))
	a.halt()
	corruptFiles(t, filepath.Join(dir, "a"), "state/db-*/*.sst", "") // one block has all records
	expect(t, 0, a.recoverWith("--salvage", "--yes"), "No current value is lost")
	a.start(t)
	expect(t, 0, a.command("get", "key"), "value")
}

func TestSalvageOfRootAndLogicalCluster(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	a, _ := newMember(t, dir, "a")
	a.start(t)
	shop, value := createTenant(t, a, "shop", "--machines=a"), blockValue()
	for _, store := range []*served{a, shop} {
		awaitResult(t, 0, store.command("put", "hit", value), "OK")
		expect(t, 0, store.command("put", "spared", "a later value"))
	}
	a.halt()
	for _, pattern := range []string{"state/db-*/*.sst", "clusters/*/*/state/db-*/*.sst"} {
		corruptFiles(t, filepath.Join(dir, "a"), pattern, value[1000:1012])
	}
	identities, _ := filepath.Glob(filepath.Join(dir, "a", "clusters/*/*/IDENTITY"))
	must(t)(nil, os.Remove(identities[0]))
	expect(t, 0, a.recoverWith("--all", "--salvage", "--dry-run"), "shop is salvaged")
	expect(t, 0, a.recoverWith("--all", "--salvage", "--yes"), "No current value is lost")
	a.start(t)
	expect(t, 0, a.command("get", "hit"), value) // from the Raft log
	awaitResult(t, 0, shop.command("get", "spared"), "a later value")
}

func TestMemberRepair(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	a, _, c := startThree(t, dir, func(string) []string { return []string{stableLeader} })
	expect(t, 0, c.command("put", "key", "value"))
	expect(t, 0, a.command("member", "repair", "c"), "nothing was changed")
	c.halt()
	corruptFiles(t, filepath.Join(dir, "c"), "state/db-*/MANIFEST-*", "")
	c.run(t)
	expect(t, 0, []string{"put", "key", "newer", "--endpoints=" + c.client + "," + a.client})
	awaitOutput(t, "member c is repaired", a.command("member", "repair", "c")...)
	expect(t, 0, c.command("get", "key"), "newer")
}
