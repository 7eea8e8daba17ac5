package datadir

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/testutil/faultfs"
	"github.com/kvorum/kvorum/internal/util/disk"
)

func createFile(t *testing.T, fs vfs.FS, path string) {
	t.Helper()
	if err := errors.Join(disk.MakeDir(fs, fs.PathDir(path)),
		disk.Replace(fs, path, strings.NewReader("text"))); err != nil {
		t.Fatal(err)
	}
}

// TestSetAsideSurvivesInterruptions permits one rename per call. All calls together must leave one
// complete data directory, and room for a restore.
func TestSetAsideSurvivesInterruptions(t *testing.T) {
	const tenant = "/clusters/shop-1.json"
	for _, nested := range []bool{false, true} {
		fs, now := &renameFS{FS: memberFiles(t, ""), budget: 100}, time.Unix(0, 0)
		createFile(t, fs, "data"+tenant)
		if nested {
			d, err := Open(fs, "data")
			if err == nil {
				_, err = d.MoveIntoMember(Identity{})
			}
			if err != nil || d.Close() != nil {
				t.Fatal(err)
			}
		}
		for _, all := range []bool{false, true} {
			kept, err := "", errors.New("not started")
			for calls := 0; err != nil && calls < 100; calls++ {
				fs.budget, now = 1, now.Add(time.Second)
				kept, err = SetAside(fs, "data", "", all, now)
			}
			id, damage := Verify(fs, kept, "")
			if err = errors.Join(err, damage, CheckNew(fs, "data")); err != nil || !id.Complete {
				t.Fatalf("nested %t, all %t: %+v, %v", nested, all, id, err)
			}
			if absent(fs, "data"+tenant) != all || absent(fs, kept+tenant) == all {
				t.Errorf("nested %t, all %t: the tenant is in the wrong place", nested, all)
			}
			if again, err := SetAside(fs, "data", "", all, now); again != "" || err != nil {
				t.Errorf("nested %t, all %t: a repetition moved %q: %v", nested, all, again, err)
			}
		}
	}
}

func TestSetAsideRejectsOtherDirectories(t *testing.T) {
	fs := vfs.NewMem()
	createFile(t, fs, "var/log/kern.log")
	if _, err := SetAside(fs, "var", "", true, time.Time{}); !errors.Is(err, ErrForeign) {
		t.Errorf("got %v, want ErrForeign", err)
	}
}

func TestReadErrorOverwritesNothing(t *testing.T) {
	for fault := range faultfs.EachReadFault() {
		fs := vfs.NewMem()
		createFile(t, fs, "d/from")
		createFile(t, fs, "d/to")
		err := Move(fault.On(fs), "d/from", "d/to")
		if names, _ := fs.List("d"); len(names) != 2 || fault.Err() == nil && err != nil {
			t.Errorf("%v: %v, and the files are %q", fault.Err(), err, names)
		}
	}
}

func TestReadErrorOmitsNothingFromACopy(t *testing.T) {
	for fault := range faultfs.EachReadFault() {
		fs := vfs.NewMem()
		createFile(t, fs, "data/log/a")
		createFile(t, fs, "data/state/b")
		err := CopyReadable(fault.On(fs), Identity{Complete: true}, "data", "copy")
		if err == nil && (absent(fs, "copy/log/a") || absent(fs, "copy/state/b")) ||
			fault.Err() == nil && err != nil {
			t.Errorf("%v: %v, and the files are\n%s", fault.Err(), err, fs)
		}
	}
}

func TestCheckNewSuggestsSetAsideOnlyForAMember(t *testing.T) {
	fs := vfs.NewMem()
	createFile(t, fs, "other/notes")
	id := Identity{Cluster: 1, Member: 1, Name: "a", Complete: true}
	if err := Make(fs, "data", func(d *Dir) error { return d.Write(id) }); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		"data": `stop the member and run "kvorum set-aside data"`, "other": "move this one away",
	} {
		if err := CheckNew(fs, path); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", path, err, want)
		}
	}
}
