package snapshotfile

import (
	"io"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/internal/storage/hostbackup"
)

func TestDecisionOnAnExistingFile(t *testing.T) {
	next := position{cluster: 1, revision: 10, index: 20}
	for name, c := range map[string]struct {
		old  position
		err  error
		want fate
	}{
		"the same state":            {next, nil, replaced},
		"an earlier state":          {position{1, 9, 19}, nil, replaced},
		"from before a restore":     {position{1, 9, 900}, nil, replaced},
		"from before a migration":   {position{0, 9, 19}, nil, replaced},
		"a later revision":          {position{1, 11, 19}, nil, keptNewer},
		"later users or leases":     {position{1, 10, 21}, nil, keptNewer},
		"a later revision of etcd":  {position{0, 11, 21}, nil, keptNewer},
		"another cluster":           {position{2, 9, 19}, nil, keptOtherCluster},
		"another format":            {position{}, etcdsnap.ErrNotSnapshot, replaced},
		"a truncated snapshot":      {position{}, etcdsnap.ErrDamaged, replaced},
		"a truncated backup":        {position{}, hostbackup.ErrCorrupt, replaced},
		"a file that was moved":     {position{}, os.ErrNotExist, replaced},
		"the file of another owner": {position{}, os.ErrPermission, keptUnreadable},
	} {
		if got := decideFate(c.old, c.err, next); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// TestSaveKeepsLaterWrites saves a cluster that bootstraps again and again, with the same ID.
// The backup from before the first loss must outlast the limit on kept files.
func TestSaveKeepsLaterWrites(t *testing.T) {
	dir := t.TempDir()
	for _, step := range []struct {
		keys int64
		kept string
	}{
		{2000, ""}, {3000, ""}, {0, "FILE.kept-0"}, {0, ""},
		{50, ""}, {1, "FILE.kept-0-2"}, {60, ""}, {2, "FILE.kept-0-3"},
		{40, ""}, {1, "FILE.kept-0-4"}, {30, ""}, {2, "FILE.kept-0-2"},
	} {
		saved, err := Save(streamOf(testSnapshot(t, step.keys), io.EOF),
			filepath.Join(dir, "FILE"), func(string, ...any) {})
		if err != nil {
			t.Fatal(err)
		}
		kept := ""
		if saved.Kept != nil {
			kept = filepath.Base(saved.Kept.File)
		}
		if kept != step.kept {
			t.Errorf("with %d keys: kept %q, want %q", step.keys, kept, step.kept)
		}
	}
	files, _ := filepath.Glob(filepath.Join(dir, "*"))
	revisions := make(map[string]int64)
	for _, file := range files {
		p, err := readPosition(file)
		if err != nil {
			t.Fatal(err)
		}
		revisions[filepath.Base(file)] = p.revision
	}
	want := map[string]int64{
		"FILE": 3, "FILE.kept-0": 3001, "FILE.kept-0-2": 31, "FILE.kept-0-3": 61,
	}
	if !maps.Equal(revisions, want) {
		t.Errorf("the revisions are %v, want %v", revisions, want)
	}
}
