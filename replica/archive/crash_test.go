package archive

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/replica/group"
)

// crashing is a store that loses power at a given mutation, which may or may not take effect. All
// later calls fail. Removed objects reappear unless a later write synced their directory.
type crashing struct {
	*memory
	left    int  // mutations before the crash; negative means never
	made    bool // whether the mutation at the crash takes effect
	removed map[string]map[string][]byte
}

func newCrashing(store *memory, left int, made bool) *crashing {
	return &crashing{store, left, made, map[string]map[string][]byte{}}
}

// change runs the mutation f and simulates the crash when it is due.
func (c *crashing) change(f func() error) error {
	c.mu.Lock()
	last := c.left == 0 && !c.unavailable
	c.left--
	c.mu.Unlock()
	if !last {
		return f()
	}
	if c.made {
		_ = f() // the caller never sees the result
	}
	c.setUnavailable(true)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, objects := range c.removed {
		for name, data := range objects {
			c.objects[name] = data
		}
	}
	return errStoreDown
}

func (c *crashing) written(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.removed, path.Dir(name))
}

func (c *crashing) Create(ctx context.Context, name string, data []byte) error {
	return c.change(func() error {
		err := c.memory.Create(ctx, name, data)
		if err == nil {
			c.written(name)
		}
		return err
	})
}

func (c *crashing) Put(ctx context.Context, name string, data []byte) error {
	return c.change(func() error {
		err := c.memory.Put(ctx, name, data)
		if err == nil {
			c.written(name)
		}
		return err
	})
}

func (c *crashing) Remove(ctx context.Context, name string) error {
	return c.change(func() error {
		c.mu.Lock()
		if data, there := c.objects[name]; there && !c.unavailable {
			in := path.Dir(name)
			if c.removed[in] == nil {
				c.removed[in] = map[string][]byte{}
			}
			c.removed[in][name] = data
		}
		c.mu.Unlock()
		return c.memory.Remove(ctx, name)
	})
}

// writeArchive records some entries, with base snapshots and merged log objects, and returns the
// recorder's last status.
func writeArchive(t *testing.T, store Store, m *member, entries int) Status {
	r, end := recorded(t, Config{
		Store: store, Source: m, Group: "g", BaseLogBytes: 500, Interval: time.Second,
	})
	for range entries {
		m.propose("some data")
		time.Sleep(time.Second)
	}
	synctest.Wait()
	defer end()
	return r.Status()
}

// TestCrashAtEveryChange cuts the power at each mutation of the archive, and again while the next
// recorder starts. Everything reported as archived must be restorable, the archive must verify, and
// recording must catch up afterward.
func TestCrashAtEveryChange(t *testing.T) {
	testrun.RequireE2E(t)
	const entries = mergeCount + 10
	crashes := 0
	for _, made := range []bool{false, true} {
		for at, whole := 0, false; !whole; at++ {
			synctest.Test(t, func(t *testing.T) {
				store, m := newMemory(), &member{first: 1}
				m.propose("") // like a new leader's empty entry
				status := writeArchive(t, newCrashing(store, at, made), m, entries)
				what := fmt.Sprintf("crash at change %d, made %v", at, made)
				whole = !store.unavailable
				store.setUnavailable(false)
				checkArchived(t, store, m, status, what)
				status = writeArchive(t, newCrashing(store, at%7, made), m, 2)
				store.setUnavailable(false)
				checkArchived(t, store, m, status, what+", and again")
				// If the crash left no proof of who wrote the archive, the recorder waits first.
				writeArchive(t, store, m, int(takeoverDelay/time.Second)+5)
				mustVerify(t, store)
				all := m.state(group.Index(len(m.entries)))
				if got, _, err := restore(t, store, Point{}); err != nil ||
					len(got.state) < len(all)-2 || !slices.Equal(got.state, all[:len(got.state)]) {
					t.Fatalf("%s: %d of %d, %v", what, len(got.state), len(all), err)
				}
			})
			crashes++
		}
	}
	if crashes < entries {
		t.Errorf("the power was cut only %d times", crashes)
	}
}

// checkArchived verifies that if status reports a base snapshot, every entry that it reports as
// archived can be restored.
func checkArchived(t *testing.T, store *memory, m *member, status Status, what string) {
	t.Helper()
	got, _, err := restore(t, store, Point{})
	if status.Base.Index == 0 && err != nil {
		return // nothing was reported as restorable
	}
	if err != nil || got.index < status.Archived.Index ||
		!slices.Equal(got.state, m.state(got.index)) {
		t.Fatalf("%s: restored to entry %d, but %d was reported as archived: %v", what, got.index,
			status.Archived.Index, err)
	}
}

// TestStaleTempFilesAreRemoved checks that old temporary files are removed, while recent and
// unrelated files are kept.
func TestStaleTempFilesAreRemoved(t *testing.T) {
	dir := t.TempDir()
	store, err := OpenDirectory(dir, true)
	if err != nil {
		t.Fatal(err)
	}
	if err := store.Put(t.Context(), "run/a", []byte("a")); err != nil {
		t.Fatal(err)
	}
	old := filepath.Join(dir, "run", tempPrefix+rand.Text())
	fresh := filepath.Join(dir, tempPrefix+rand.Text())
	others := filepath.Join(dir, tempPrefix+"of-a-film")
	for _, path := range []string{old, fresh, others} {
		if err := os.WriteFile(path, []byte("part"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	before := time.Now().Add(-2 * tempMaxAge)
	if err := errors.Join(os.Chtimes(old, before, before),
		os.Chtimes(others, before, before)); err != nil {
		t.Fatal(err)
	}
	if c, err := Load(t.Context(), store); err != nil || c.Objects != 1 {
		t.Errorf("%+v, %v", c, err)
	}
	if _, err := os.Stat(old); err == nil {
		t.Error("the stale temporary file was not removed")
	}
	for _, path := range []string{fresh, others} {
		if _, err := os.Stat(path); err != nil {
			t.Error(err)
		}
	}
	if err := store.Remove(t.Context(), "run/a"); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(dir, "run")); err == nil {
		t.Error("the empty directory was not removed")
	}
}

// TestDirectoryAfterACrash opens a directory in the state left by a crash after each step of
// writing a file.
func TestDirectoryAfterACrash(t *testing.T) {
	part := filepath.Join("in", tempPrefix+"X")
	steps := []func(dir string) error{
		func(dir string) error { return os.Mkdir(filepath.Join(dir, "in"), 0o700) },
		func(dir string) error { return os.WriteFile(filepath.Join(dir, part), nil, 0o600) },
		func(dir string) error { return os.WriteFile(filepath.Join(dir, part), []byte("ne"), 0o600) },
		func(dir string) error { return os.WriteFile(filepath.Join(dir, part), []byte("new"), 0o600) },
		func(dir string) error {
			return os.Link(filepath.Join(dir, part), filepath.Join(dir, "in", "a"))
		},
		func(dir string) error { return os.Remove(filepath.Join(dir, part)) },
	}
	const linked = 5 // steps until the file has its final name
	for n := range len(steps) + 1 {
		dir := t.TempDir()
		for _, step := range steps[:n] {
			if err := step(dir); err != nil {
				t.Fatal(err)
			}
		}
		d, err := OpenDirectory(dir, false)
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		if err := d.List(t.Context(), "", "", func(o Object) error {
			names = append(names, o.Name)
			return nil
		}); err != nil || (len(names) > 0) != (n >= linked) {
			t.Errorf("after %d steps: List = %q, %v", n, names, err)
		}
		if text, err := d.Read(t.Context(), "in/a"); n < linked && !errors.Is(err, ErrNotExist) ||
			n >= linked && string(text) != "new" {
			t.Errorf("after %d steps: Read = %q, %v", n, text, err)
		}
		if err := d.Create(t.Context(), "in/a", []byte("again")); errors.Is(err,
			ErrExists) != (n >= linked) {
			t.Errorf("after %d steps: Create = %v", n, err)
		}
		if err := d.Put(t.Context(), "in/a", []byte("last")); err != nil {
			t.Error(err)
		}
		if text, err := d.Read(t.Context(), "in/a"); string(text) != "last" || err != nil {
			t.Errorf("after %d steps the next file reads %q, %v", n, text, err)
		}
		if err := d.Remove(t.Context(), "in/a"); err != nil {
			t.Error(err)
		}
		left, err := fs.Glob(os.DirFS(dir), "in/*")
		if err != nil || slices.ContainsFunc(left, func(name string) bool {
			return !strings.HasPrefix(path.Base(name), tempPrefix)
		}) {
			t.Errorf("after %d steps %q is left, %v", n, left, err)
		}
	}
}
