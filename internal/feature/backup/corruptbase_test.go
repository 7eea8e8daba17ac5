package backup

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/replica/archive"
)

// TestRestoreWithCorruptBaseSnapshot checks that a restore falls back to an earlier base snapshot
// and reports it, and fails if there is none.
func TestRestoreWithCorruptBaseSnapshot(t *testing.T) {
	dir := t.TempDir()
	to, err := archive.OpenDirectory(dir, false)
	if err != nil {
		t.Fatal(err)
	}
	fs := vfs.NewMem()
	s := openArchived(t, fs, to)
	if err := archiverOf(s).Wait(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	first := archiverOf(s).Status().Base
	writeAtOnce(t, s, 1)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = openArchived(t, fs, to)
	// Write until a new base snapshot is taken.
	for archiverOf(s).Status().Base.Index <= first.Index {
		s.MustPut(t, "more", "1")
	}
	s.MustPut(t, "last", "1")
	if err := archiverOf(s).Wait(t.Context(), s.Local.Engine.Status().Applied); err != nil {
		t.Fatal(err)
	}
	revision, keys := s.Store.Revision(), s.Store.Keys()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	parts, err := filepath.Glob(filepath.Join(dir, "run-*", "base-*", "part-000001"))
	if err != nil || len(parts) != 2 {
		t.Fatalf("%q, %v", parts, err)
	}
	for left := 1; left >= 0; left-- {
		damaged := []byte("longer than a head, and nothing else")
		if err := os.WriteFile(parts[left], damaged, 0o600); err != nil {
			t.Fatal(err)
		}
		cfg := membertest.SoleConfig(vfs.NewMem())
		result, err := membertest.RestoreArchive(t.Context(), cfg, to, archive.Point{}, false)
		if left == 0 {
			if err == nil {
				t.Errorf("restored %+v without a valid base snapshot", result)
			}
			continue
		}
		if err != nil || result.Revision != revision || result.Contents.Keys != keys ||
			len(result.Passed) != 1 {
			t.Errorf("restored %+v, want revision %d with %d keys: %v", result, revision, keys, err)
		}
		changed := changesSince(t, to, revision)
		if !slices.Equal(changed, []string{"last", "passed"}) {
			t.Errorf("the changes from revision %d on: %q", revision, changed)
		}
		if restored, err := membertest.Open(cfg, attachBackup); err != nil {
			t.Error(err)
		} else if err := restored.Close(); err != nil {
			t.Error(err)
		}
	}
}

// changesSince returns the keys changed in an archive since a revision, and "passed" for each base
// snapshot that was skipped.
func changesSince(t *testing.T, from archive.Store, revision int64) (keys []string) {
	t.Helper()
	c, err := archive.Load(t.Context(), from)
	if err != nil {
		t.Fatal(err)
	}
	past := restore.History{Archive: from, Catalog: c, FS: vfs.NewMem(), Dir: "past"}
	past.OnSkipped = func(string) { keys = append(keys, "passed") }
	if _, err := past.Changes(t.Context(), revision, nil, func(events []*mvccpb.Event) error {
		for _, e := range events {
			keys = append(keys, string(e.Kv.Key))
		}
		return nil
	}); err != nil {
		t.Error(err)
	}
	return keys
}
