package membertest

import (
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// ReadFiles returns the content of all files below dir.
func ReadFiles(t *testing.T, fs vfs.FS, dir string, into map[string][]byte) map[string][]byte {
	t.Helper()
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		path := fs.PathJoin(dir, name)
		info, err := fs.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if info.IsDir() {
			ReadFiles(t, fs, path, into)
			continue
		}
		f, err := fs.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		content, err := io.ReadAll(f)
		if err != nil {
			t.Fatal(err)
		}
		_ = f.Close()
		into[path] = content
	}
	return into
}

// DiskOf returns an in-memory disk with the files that ReadFiles has returned.
func DiskOf(t *testing.T, content map[string][]byte) *vfs.MemFS {
	t.Helper()
	fs := vfs.NewMem()
	for path, b := range content {
		if err := fs.MkdirAll(fs.PathDir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		WriteFile(t, fs, path, string(b))
	}
	return fs
}

// WriteFile creates a file.
func WriteFile(t *testing.T, fs vfs.FS, path, text string) {
	t.Helper()
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Write([]byte(text)); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
}

// Crashes collects two crash images before each write operation: one without any unsynced data and
// one with all of it.
type Crashes struct {
	Mem *vfs.MemFS
	// Images are the crash images, and Before the operations that they precede. Both may be read
	// after Stop.
	Images []vfs.FS
	Before []string

	mu        sync.Mutex
	isStopped bool
}

// Stop ends the collection.
func (c *Crashes) Stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isStopped = true
}

// MaybeError implements errorfs.Injector, and injects no error.
func (c *Crashes) MaybeError(op errorfs.Op) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.isStopped && op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
		all := vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))}
		c.Images = append(c.Images, c.Mem.CrashClone(vfs.CrashCloneCfg{}), c.Mem.CrashClone(all))
		name := fmt.Sprint("operation ", op.Kind, " on ", op.Path)
		c.Before = append(c.Before, name, name)
	}
	return nil
}

func (c *Crashes) String() string { return "crashes" }
