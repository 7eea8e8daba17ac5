package datadir

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestForget checks that Forget clears the directory of a removed member and no other.
func TestForget(t *testing.T) {
	for _, removed := range []bool{true, false} {
		fs := vfs.NewMem()
		put(t, fs, "w/log/", "d/state/", "d/lost+found/")
		d, err := Open(fs, "d")
		if err != nil {
			t.Fatal(err)
		}
		id := Identity{Cluster: 1, Member: 2, Complete: true, Removed: removed, LogDir: "w"}
		if err := d.Write(id); err != nil {
			t.Fatal(err)
		}
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
		put(t, fs, "w/log/0001.log", "d/state/CURRENT", "d/BOOTSTRAP")
		if Removed(fs, "d") != removed {
			t.Fatalf("removed is not %v", removed)
		}
		if err := Forget(fs, "d", 9); err == nil {
			t.Error("deleted the data of another cluster")
		}
		err = Forget(fs, "d", 1)
		left, _ := fs.List("w/log")
		if removed != (err == nil) || removed != (len(left) == 0) || Started(fs, "d") == removed {
			t.Errorf("removed %v: %v, left %q", removed, err, left)
		}
		if !removed {
			continue
		}
		if d, err = Open(fs, "d"); err != nil {
			t.Fatal(err)
		}
		if _, err := d.Claim(Identity{Cluster: 1, Member: 3}, false); err != nil {
			t.Error(err)
		}
		if names, _ := fs.List("d"); len(names) != 4 { // IDENTITY, LOCK, state, lost+found
			t.Errorf("left %q", names)
		}
		_ = d.Close()
	}
}

func TestForgetSurvivesPowerLoss(t *testing.T) {
	fs := vfs.NewCrashableMem()
	createFile(t, fs, "w/log/0001.log")
	createFile(t, fs, "d/state/CURRENT")
	id := Identity{Cluster: 1, Member: 2, Complete: true, Removed: true, LogDir: "w"}
	if err := flat(fs, "d").Write(id); err != nil {
		t.Fatal(err)
	}
	if err := Forget(fs, "d", 1); err != nil {
		t.Fatal(err)
	}
	if _, err := Verify(fs.CrashClone(vfs.CrashCloneCfg{}), "d", "w"); err != nil {
		t.Error(err)
	}
}
