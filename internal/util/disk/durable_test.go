package disk_test

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/internal/util/disk"
)

func read(t *testing.T, fs *simdisk.FS, path string) string {
	t.Helper()
	f, err := fs.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b, err := io.ReadAll(f)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// TestReplace simulates a power loss before each disk operation. The file must be entirely old or
// entirely new, and new once Replace has returned.
func TestReplace(t *testing.T) {
	errCut := errors.New("power loss")
	for at := 0; ; at++ {
		fs := simdisk.New(simdisk.Options{})
		if err := disk.Replace(fs, "file", strings.NewReader("old")); err != nil {
			t.Fatal(err)
		}
		ops := 0
		fs.SetHook(func(simdisk.Op) error {
			if ops++; ops > at {
				return errCut
			}
			return nil
		})
		err := disk.Replace(fs, "file", strings.NewReader("new and longer"))
		fs.SetHook(nil)
		for seed := range uint64(30) {
			rng := rand.New(rand.NewPCG(seed, uint64(at)))
			got := read(t, fs.Crash(rng, simdisk.DrawLoss(rng)), "file")
			if got != "new and longer" && (err == nil || got != "old") {
				t.Fatalf("%q after %d operations; Replace returned %v", got, at, err)
			}
		}
		if err == nil {
			if at < 5 {
				t.Errorf("done with %d operations", at)
			}
			return
		}
		if !errors.Is(err, errCut) {
			t.Fatal(fmt.Errorf("operation %d: %w", at, err))
		}
	}
}

// TestMakeDirWithUnsyncableParent checks that an existing directory is accepted if its parent
// cannot be synced.
func TestMakeDirWithUnsyncableParent(t *testing.T) {
	for cause, harmless := range map[error]bool{
		syscall.EACCES: true, syscall.EINVAL: true, syscall.EROFS: true, syscall.EIO: false,
	} {
		fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpOpenDir {
				return cause
			}
			return nil
		}))
		if err := disk.MakeDir(fs, "data"); !errors.Is(err, cause) {
			t.Errorf("new directory, with %v: %v", cause, err)
		}
		if err := disk.MakeDir(fs, "data"); (err == nil) != harmless {
			t.Errorf("existing directory, with %v: %v", cause, err)
		}
	}
}

// TestExistingDirectoriesAreSynced covers directories left unsynced by mkdir -p or by a killed
// process.
func TestExistingDirectoriesAreSynced(t *testing.T) {
	for _, path := range []string{"/var/lib/one", "/var/lib/one/new/"} {
		fs := vfs.NewCrashableMem()
		err := errors.Join(fs.MkdirAll("/var/lib/one", 0o700), disk.MakeDir(fs, path))
		if _, lost := fs.CrashClone(vfs.CrashCloneCfg{}).List(path); err != nil || lost != nil {
			t.Errorf("%s: %v; after a power cut: %v", path, err, lost)
		}
	}
}

// TestPebbleMarkersAreOrdered checks that all earlier changes are durable before a marker is
// created or removed.
func TestPebbleMarkersAreOrdered(t *testing.T) {
	mem := vfs.NewCrashableMem()
	fs := disk.ForPebble(mem)
	create := func(name string) error {
		f, err := fs.Create(name, vfs.WriteCategoryUnspecified)
		if err != nil {
			return err
		}
		return f.Close()
	}
	for _, step := range []struct {
		do         func(string) error
		name, kept string
	}{
		{create, "marker.1", ""}, {create, "list", ""}, {create, "marker.2", "list marker.1"},
		{fs.Remove, "marker.1", "list marker.1 marker.2"},
	} {
		err := step.do(step.name)
		names, _ := mem.CrashClone(vfs.CrashCloneCfg{}).List("/")
		if slices.Sort(names); err != nil || strings.Join(names, " ") != step.kept {
			t.Errorf("at %s a power cut leaves %q, want %q: %v", step.name, names, step.kept, err)
		}
	}
}
