package datadir

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// renameFS fails renames once its budget is used up, and renames out of the directory mount.
type renameFS struct {
	vfs.FS
	budget int
	mount  string
}

func (f *renameFS) Rename(from, to string) error {
	if f.mount != "" && strings.HasPrefix(from, f.mount) != strings.HasPrefix(to, f.mount) {
		return syscall.EXDEV
	}
	if f.budget--; f.budget < 0 {
		return syscall.EIO
	}
	return f.FS.Rename(from, to)
}

// memberFiles returns a file system with a complete member in the directory data.
func memberFiles(t *testing.T, walDir string) vfs.FS {
	t.Helper()
	fs := vfs.NewMem()
	d, err := Open(fs, "data")
	if err != nil {
		t.Fatal(err)
	}
	id := Identity{Cluster: 1, Member: 2, Complete: true, LogDir: walDir}
	if _, err := d.Claim(id, false); err != nil {
		t.Fatal(err)
	}
	log, err := raftlog.Create(raftlog.Options{
		FS: fs, Dir: d.LogPath(), Identity: raftlog.Identity{Cluster: 1, Member: 2},
		SegmentSizeBytes: 4096,
	}, raftlog.Snapshot{})
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(log.Close(), d.Close(), disk.MakeDir(fs, "data/state/db-000001"))
	for _, file := range []string{"state/CURRENT", "state/db-000001/1.sst", bootstrapFile} {
		err = errors.Join(err, disk.Replace(fs, "data/"+file, strings.NewReader("text")))
	}
	if _, verify := Verify(fs, "data", walDir); err != nil || verify != nil {
		t.Fatal(err, verify)
	}
	return fs
}

// TestKeepSurvivesInterruptions stops Keep after each rename. The old member must never be able
// to start, and a second call must keep every byte.
func TestKeepSurvivesInterruptions(t *testing.T) {
	for _, walDir := range []string{"", "wal"} {
		for renames, done := 1, false; !done; renames++ {
			fs := &renameFS{FS: memberFiles(t, walDir), budget: renames, mount: walDir}
			size := treeBytes(fs, "data", 9) + treeBytes(fs, "wal", 9)
			if walDir != "" {
				size += int64(len("/log/.autopilot/new")) // in the identity
			}
			_, err := Keep(fs, "data", walDir, "new")
			if done = err == nil; !done {
				if _, err := Verify(fs, "data", walDir); !errors.Is(err, ErrDamaged) {
					t.Fatalf("after %d renames: %v, want ErrDamaged", renames, err)
				}
				fs.budget = 100
				_, err = Keep(fs, "data", walDir, "new")
			}
			kept, listErr := ListKept(fs, "data", walDir)
			if err != nil || listErr != nil || len(kept) != 1 || kept[0].SizeBytes != size {
				t.Fatalf("after %d renames: %v, %v, %+v, want %d bytes", renames, err, listErr,
					kept, size)
			}
			fs.budget = 100
			d, err := Open(fs, "data")
			if err == nil {
				_, err = d.Claim(Identity{Cluster: 1, Member: 3, LogDir: walDir}, true)
				err = errors.Join(err, d.Reset())
			}
			if kept, _ = ListKept(fs, "data", walDir); err != nil || kept[0].SizeBytes != size {
				t.Fatalf("a new member's start: %v, %+v", err, kept)
			}
		}
	}
}

func TestCheckUsableRejectsALockedDirectory(t *testing.T) {
	fs := memberFiles(t, "")
	if err := CheckUsable(fs, "data", ""); err != nil {
		t.Fatal(err)
	}
	d, err := Open(fs, "data")
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if err := CheckUsable(fs, "data", ""); !errors.Is(err, ErrInUse) {
		t.Errorf("got %v, want ErrInUse", err)
	}
}

// TestKeepAfterRecovery replaces a member whose directory holds the files of earlier recoveries.
func TestKeepAfterRecovery(t *testing.T) {
	fs := memberFiles(t, "")
	remains := map[string]bool{
		RecoveryCopyPrefix + "1": true, RecoveryCopyPrefix + "2" + tempSuffix: false,
		RecoveryScratch: false, RecoveryScratch + tempSuffix: false, ArchiveScratch: true,
	}
	for name := range remains {
		if err := errors.Join(disk.MakeDir(fs, "data/"+name),
			disk.Replace(fs, "data/"+name+"/file", strings.NewReader("text"))); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := Keep(fs, "data", "", "new"); err != nil {
		t.Fatal(err)
	}
	d, err := Open(fs, "data")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(d.RemoveRecoveryLeftovers(), d.Close()); err != nil {
		t.Fatal(err)
	}
	for name, want := range remains {
		if got := !absent(fs, "data/"+name); got != want {
			t.Errorf("%s exists: %v, want %v", name, got, want)
		}
	}
}

// TestKeptIdentityNamesTheKeptLog checks that kept files can be inspected and recovered after the
// --wal-dir has been reused.
func TestKeptIdentityNamesTheKeptLog(t *testing.T) {
	for _, mount := range []string{"", "wal"} {
		fs := &renameFS{FS: memberFiles(t, "wal"), budget: 100, mount: mount}
		kept, err := Keep(fs, "data", "wal", "old")
		if err != nil {
			t.Fatal(err)
		}
		id, err := ReadIdentity(fs, kept)
		if exists, _ := raftlog.Exists(fs, id.LogPath(fs, kept)); err != nil || !exists {
			t.Errorf("mount %q: no log in %s (%v)", mount, id.LogPath(fs, kept), err)
		}
	}
}

func TestPreflightFindsAnUnmountedLog(t *testing.T) {
	fs := memberFiles(t, "wal")
	_, err := Preflight(fs, "data", "wal")
	if err = errors.Join(err, fs.RemoveAll("wal/log")); err != nil {
		t.Fatal(err)
	}
	if _, err := Preflight(fs, "data", "wal"); !errors.Is(err, ErrDamaged) {
		t.Errorf("got %v, want ErrDamaged", err)
	}
}
