package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/storage/datadir"
)

// TestArchiveAndRestore follows an operator's workflow: it runs a member with an archive, runs the
// archive commands, restores a new member, and finally corrupts the archive.
func TestArchiveAndRestore(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	place := filepath.Join(dir, "archive")
	s := newServe(t, filepath.Join(dir, "data"))
	s.args = append(s.args, "--archive="+place)
	s.start(t)
	awaitArchived(t, place, 1) // the first base snapshot
	s.stop()
	<-s.result
	s.start(t)
	for _, value := range []string{"1", "2"} {
		if r := runLine(t, "", "put", "--endpoints", s.client, "greeting", value); r.status != 0 {
			t.Fatal(r)
		}
	}
	if r := runLine(t, "", "status", "--endpoints", s.client); r.status != 0 ||
		!strings.Contains(r.out, "\narchive: ") {
		t.Error(r)
	}
	awaitArchived(t, place, 3) // shutdown waits only briefly for the archive
	s.stop()
	<-s.result

	to := awaitArchived(t, place, 3)
	for want, args := range map[string][]string{
		"restorable to ":    {"status", place},
		"BASE SNAPSHOTS":    {"list", place},
		"no problems found": {"verify", place},
		"removed 0 objects": {"prune", place},
		"would remove 0":    {"prune", place, "--dry-run"},
		`"to_revision":3`:   {"list", place, "-o", "json"},
		`[]`:                {"verify", place, "-o", "json"},
		`"dry_run":false`:   {"prune", place, "-o", "json"},
	} {
		if r := runLine(t, "", append([]string{"archive"}, args...)...); r.status != 0 ||
			!strings.Contains(r.out, want) {
			t.Errorf("%q, want %q: %v", args, want, r)
		}
	}
	restoreFrom(t, place, dir, to)
	corruptArchive(t, place)
}

// awaitArchived waits until the latest restorable point has the given revision, and returns its
// time.
func awaitArchived(t *testing.T, place string, revision int64) time.Time {
	t.Helper()
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	for ; ; <-ticker.C {
		var status struct {
			Restorable bool
			Revision   int64
			To         time.Time
		}
		r := runLine(t, "", "archive", "status", place, "-o", "json")
		err := json.Unmarshal([]byte(r.out), &status)
		if err == nil && r.status == 0 && status.Restorable && status.Revision >= revision {
			if status.Revision > revision {
				t.Fatalf("want revision %d: %v", revision, r)
			}
			return status.To
		}
	}
}

func restoreFrom(t *testing.T, place, dir string, to time.Time) {
	t.Helper()
	for i, c := range []struct {
		want   string
		status int
		args   []string
	}{
		{"restored 1 key", 0, nil},
		{"revision 2\n", 0, []string{"--rev=2", "--keep-revisions"}},
		{"1000000003", 0, []string{"--at", to.Format(time.RFC3339Nano), "-o", "json"}},
		{"for the other members, add --at", 0, []string{
			"--name=a", "--initial-cluster=a=http://h:1,b=http://i:1",
		}},
		{"revision 3", 1, []string{"--rev=99"}},
		{"the archive begins at", 1, []string{"--at=2001-01-01"}},
		{"expected a time such as", 2, []string{"--at=yesterday"}},
		{"--at is empty", 2, []string{"--at="}},
		{"kvorum snapshot restore archive_test.go", 2, []string{"--from=archive_test.go"}},
		{"mutually exclusive", 2, []string{"--at=2026-12-20T14:03:07Z", "--rev=2"}},
	} {
		args := append([]string{
			"restore", "--from", place, "--data-dir",
			filepath.Join(dir, "new", string(rune('a'+i))),
		}, c.args...)
		if r := runLine(t, "", args...); r.status != c.status ||
			!strings.Contains(r.out+r.errOut, c.want) {
			t.Errorf("%q, want %q: %v", c.args, c.want, r)
		}
	}
	again := []string{"restore", "--from", place, "--data-dir", filepath.Join(dir, "new", "a")}
	if r := runLine(t, "", again...); r.status != 2 || !strings.Contains(r.errOut, "not empty") {
		t.Errorf("into the same directory: %v", r)
	}
	s := newServe(t, filepath.Join(dir, "new", "a"))
	s.start(t)
	if r := runLine(t, "", "get", "--endpoints", s.client, "greeting"); !strings.Contains(r.out,
		"2") {
		t.Errorf("restored: %v", r)
	}
}

// corruptArchive flips a bit in the last log object and then deletes that object, and checks that
// the commands report both.
func corruptArchive(t *testing.T, place string) {
	t.Helper()
	logs, err := filepath.Glob(filepath.Join(place, "run-*", "log-*"))
	if err != nil || len(logs) == 0 {
		t.Fatal(logs, err)
	}
	last := logs[len(logs)-1]
	b, err := os.ReadFile(last)
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)/2] ^= 1
	if err := os.WriteFile(last, b, 0o600); err != nil {
		t.Fatal(err)
	}
	if r := runLine(t, "", "archive", "verify", place); r.status != 1 ||
		!strings.Contains(r.out, filepath.Base(last)) {
		t.Errorf("verify of a corrupt archive: %v", r)
	}
	to := filepath.Join(t.TempDir(), "none")
	r := runLine(t, "", "restore", "--from", place, "--data-dir", to)
	for _, want := range []string{
		filepath.Base(last), "the state at revision ", "kvorum archive verify " + place,
	} {
		if r.status != 1 || !strings.Contains(r.errOut, want) {
			t.Errorf("restore from a corrupt archive: %v, want %q", r, want)
		}
	}
	if left, err := filepath.Glob(to + "*/state/*"); err != nil || len(left) > 0 ||
		datadir.CheckNoImport(vfs.Default, to) == nil {
		t.Errorf("the failed restore left %q, %v", left, err)
	}
	if err := os.Remove(last); err != nil {
		t.Fatal(err)
	}
	for _, output := range []string{"text", "json"} {
		if r := runLine(t, "", "archive", "status", place, "-o", output); r.status != 1 ||
			!strings.Contains(r.out, "the log is missing from entry") ||
			!strings.Contains(r.out, "evision") {
			t.Errorf("without its last log: %v", r)
		}
	}
}
