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

func TestSalvage(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	a, _ := newMember(t, dir, "a")
	a.start(t)
	values := map[string]string{}
	for _, key := range []string{"lost", "before", "lost", "after"} {
		var value strings.Builder
		for value.Len() < 64<<10 { // a block of its own, which does not compress
			value.WriteString(rand.Text())
		}
		values[key] = value.String()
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
	corruptFiles(t, data, "log/*.log", "a value in the log")
	expect(t, 1, []string{"inspect", data}, "--salvage")
	expect(t, 1, a.recoverWith("--yes"), "pass --salvage")
	expect(t, 0, a.recoverWith("--salvage", "--yes"), "The Raft log is corrupt")
	a.start(t)
	expect(t, 0, a.command("get", "last"), "the last value")
	expect(t, 0, a.command("put", "later", "1"))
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
