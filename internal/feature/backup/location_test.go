package backup

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica/archive"
)

func TestLocationProblems(t *testing.T) {
	first, second := time.Unix(1000, 0), time.Unix(2000, 0)
	seen, empty := location{Location: "/mnt", Began: first}, archive.Origin{Empty: true}
	for name, c := range map[string]struct {
		at          string
		found       archive.Origin
		emptyChecks int
		want        string
	}{
		"the same archive":       {"/mnt", archive.Origin{Began: first}, 0, ""},
		"its first run expired":  {"/mnt", archive.Origin{}, 0, ""},
		"another location":       {"/new", archive.Origin{Began: second}, 0, ""},
		"a new, empty location":  {"/new", empty, 1, ""},
		"a location of its own":  {"/new", empty, maxEmptyChecks + 1, "same --archive"},
		"a missing mount":        {"/mnt", empty, 0, "mounted"},
		"an archive beneath it":  {"/mnt", archive.Origin{Began: second}, 0, "archive accept /mnt"},
		"an accepted substitute": {"/mnt", archive.Origin{Began: second, Accepted: second}, 0, ""},
	} {
		got := seen.problem(c.at, c.found, c.emptyChecks)
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// TestReturnOfDeletedBackups adds base snapshots to an archive that was restarted.
func TestReturnOfDeletedBackups(t *testing.T) {
	first, second := time.Unix(1000, 0), time.Unix(2000, 0)
	dir, err := archive.OpenDirectory(t.TempDir(), true)
	if err != nil {
		t.Fatal(err)
	}
	seen, found := location{Location: dir.String(), Began: first}, archive.Origin{Began: second}
	for i, c := range []struct {
		base   time.Time
		isBack bool
	}{{second, false}, {first.Add(-time.Second), false}, {first, true}} {
		name := fmt.Sprintf("run-00000001/base-%020d-%020d-%s/whole", i+1, 0,
			c.base.UTC().Format("20060102T150405.000Z"))
		if err := dir.Put(t.Context(), name, nil); err != nil {
			t.Fatal(err)
		}
		got := seen.followReturn(t.Context(), dir, found).problem(dir.String(), found, 0)
		if (got == "") != c.isBack {
			t.Errorf("with a base snapshot from %v: got the problem %q", c.base, got)
		}
	}
}

func TestFailedWriteOfTheLocationIsRetried(t *testing.T) {
	dir, err := archive.OpenDirectory(t.TempDir(), true)
	if err != nil {
		t.Fatal(err)
	}
	fs, found := vfs.NewMem(), archive.Origin{Began: time.Unix(1000, 0)}
	a := &Archiver{cfg: Config{Home: "/missing", Scratch: store.Options{FS: fs}}}
	a.cfg.Archive.Store, a.log = dir, slog.New(slog.DiscardHandler)
	seen := a.remember(t.Context(), location{}, found)
	a.cfg.Home = "/"
	a.remember(t.Context(), seen, found)
	if saved := readAnyLocation(fs, "/"); !saved.Began.Equal(found.Began) {
		t.Errorf("the file has %+v", saved)
	}
}
