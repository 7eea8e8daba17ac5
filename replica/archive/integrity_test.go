package archive

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// advance moves the fake clock of a synctest bubble.
func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// proposeEachSecond proposes one entry per second.
func proposeEachSecond(m *member, entries int) {
	for range entries {
		m.propose("a")
		advance(time.Second)
	}
}

func mustRestoreAll(t *testing.T, r *Recorder, store Store, m *member) {
	t.Helper()
	got, _, err := restore(t, store, Point{})
	if s := r.Status(); err != nil || len(got.state) != len(m.entries) || s.Problem != "" {
		t.Errorf("restored %d of %d: %v; status %+v", len(got.state), len(m.entries), err, s)
	}
}

// faulty is a store with a hook that runs before each request, and can fail it.
type faulty struct {
	*memory
	before func(op, name string) error
}

func (f faulty) Create(ctx context.Context, name string, data []byte) error {
	if err := f.before("write", name); err != nil {
		return err
	}
	return f.memory.Create(ctx, name, data)
}

func (f faulty) Put(ctx context.Context, name string, data []byte) error {
	if err := f.before("write", name); err != nil {
		return err
	}
	return f.memory.Put(ctx, name, data)
}

func (f faulty) Read(ctx context.Context, name string) ([]byte, error) {
	if err := f.before("read", name); err != nil {
		return nil, err
	}
	return f.memory.Read(ctx, name)
}

func (f faulty) Remove(ctx context.Context, name string) error {
	if err := f.before("remove", name); err != nil {
		return err
	}
	return f.memory.Remove(ctx, name)
}

// TestDeletedObjectsAreRepaired deletes each kind of object. The status reports the loss until
// a new base snapshot can be written.
func TestDeletedObjectsAreRepaired(t *testing.T) {
	const thirdLog = logPrefix + "00000000000000000003"
	for _, kind := range []string{basePrefix, partPrefix, manifestName, thirdLog} {
		synctest.Test(t, func(t *testing.T) {
			var full atomic.Bool
			store, m := newMemory(), &member{first: 1}
			m.propose("a")
			r, end := recorded(t, signed(faulty{store, func(op, name string) error {
				if full.Load() && op == "write" && strings.Contains(name, basePrefix) {
					return errFull
				}
				return nil
			}}, m, "disk"))
			defer end()
			advance(time.Second)
			proposeEachSecond(m, 5)
			advance(endInterval)
			full.Store(true)
			store.mu.Lock()
			maps.DeleteFunc(store.objects, func(name string, _ []byte) bool {
				return strings.Contains(name, kind)
			})
			store.mu.Unlock()
			advance(2 * endInterval)
			if s := r.Status(); s.Base.Index != 0 || !strings.Contains(s.Problem, "is missing") {
				t.Errorf("without %s: %+v", kind, s)
			}
			full.Store(false)
			advance(2 * time.Minute)
			mustRestoreAll(t, r, store, m)
			if c, err := Load(t.Context(), store); err != nil || len(c.Missing()) > 0 {
				t.Errorf("without %s, after the repair: %v, %v", kind, c.Missing(), err)
			}
		})
	}
}

// TestOrdinaryEventsKeepTheRun checks that the recorder neither falls behind nor starts over.
func TestOrdinaryEventsKeepTheRun(t *testing.T) {
	var endReads, partWrites atomic.Int32
	events := map[string]func(s *memory, op, name string) error{
		"expired claim": func(s *memory, _, name string) error {
			if strings.Contains(name, logPrefix) {
				return s.Remove(context.Background(), runName(1)+claimName)
			}
			return nil
		},
		"stray files": func(s *memory, _, _ string) error {
			return s.Put(context.Background(), runName(2)+".DS_Store", nil)
		},
		"503": func(_ *memory, op, name string) error {
			if op == "read" && strings.HasSuffix(name, endName) && endReads.Add(1)%4 == 0 ||
				op == "write" && strings.Contains(name, partPrefix) && partWrites.Add(1)%3 != 0 {
				return errStoreDown
			}
			return nil
		},
		"slow deletes": func(_ *memory, op, _ string) error {
			if op == "remove" {
				<-time.After(5 * time.Second)
			}
			return nil
		},
	}
	for event, hook := range events {
		synctest.Test(t, func(t *testing.T) {
			store, m := newMemory(), &member{first: 1}
			m.propose("a")
			r, end := recorded(t, signed(faulty{store, func(op, name string) error {
				return hook(store, op, name)
			}}, m, "disk"))
			defer end()
			advance(time.Second)
			proposeEachSecond(m, 2*mergeCount)
			advance(5 * time.Second)
			got, _, err := restore(t, store, Point{})
			if err != nil || len(got.state) != len(m.entries) || r.Status().Base.Index != 1 {
				t.Errorf("%s: restored %d: %v; %+v", event, len(got.state), err, r.Status())
			}
			if c, err := Load(t.Context(), store); err != nil || c.lastRun() != 1 {
				t.Errorf("%s: %d runs, %v", event, c.lastRun(), err)
			}
			mustVerify(t, store)
		})
	}
}

func TestUnconditionalStoreIsProbedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var writes atomic.Int32
		store, m := newMemory(), &member{first: 1}
		store.unconditional = true
		m.propose("a")
		r, end := recorded(t, signed(faulty{store, func(op, _ string) error {
			if op == "write" {
				writes.Add(1)
			}
			return nil
		}}, m, "disk"))
		defer end()
		advance(10 * time.Minute)
		if s := r.Status(); writes.Load() != 2 || !strings.Contains(s.Problem, "conditional") {
			t.Errorf("%d writes; %+v", writes.Load(), s)
		}
	})
}

// keyed imitates an encrypting store by prefixing each object with the key.
type keyed struct {
	*memory
	key string
}

func (k keyed) head() []byte { return []byte(agePrefix + k.key) }

func (k keyed) Create(ctx context.Context, name string, data []byte) error {
	return k.memory.Create(ctx, name, slices.Concat(k.head(), data))
}

func (k keyed) Put(ctx context.Context, name string, data []byte) error {
	return k.memory.Put(ctx, name, slices.Concat(k.head(), data))
}

func (k keyed) Read(ctx context.Context, name string) ([]byte, error) {
	data, err := k.memory.Read(ctx, name)
	if data = bytes.TrimPrefix(data, k.head()); bytes.HasPrefix(data, []byte(agePrefix)) {
		return nil, ErrKey
	}
	return data, err
}

func (keyed) PublicKeys() []string    { return nil }
func (keyed) UnencryptedReads() int64 { return 0 }

func (k keyed) Current(ctx context.Context, name string) (bool, error) {
	data, err := k.memory.Read(ctx, name)
	return bytes.HasPrefix(data, k.head()), err
}

func TestKeyChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		plain, m := newMemory(), &member{first: 1}
		stores := []Store{plain, keyed{plain, "1"}, keyed{plain, "2"}}
		for _, store := range stores {
			m.propose("a")
			r, end := recorded(t, signed(store, m, "disk"))
			advance(5 * time.Second)
			mustRestoreAll(t, r, store, m)
			end()
		}
		for i, store := range stores {
			if got, _, err := restore(t, store, Point{Label: uint64(i + 1)}); err != nil ||
				len(got.state) != i+1 {
				t.Errorf("with key %d: %d entries, %v", i, len(got.state), err)
			}
		}
		if _, _, err := restore(t, stores[1], Point{}); !errors.Is(err, ErrKey) {
			t.Errorf("the newest state with the previous key: %v", err)
		}
		for _, cfg := range []Config{signed(plain, m, "disk"), signed(stores[1], m, "other")} {
			r, end := recorded(t, cfg)
			advance(2 * time.Minute)
			if s := r.Status(); !strings.Contains(s.Problem, "another --archive") {
				t.Errorf("without the key: %+v", s)
			}
			end()
		}
	})
}

// TestSurvivorBehindTheArchive covers a survivor whose log is shorter than the archive, and
// one whose log has already grown past it.
func TestSurvivorBehindTheArchive(t *testing.T) {
	for _, later := range []int{0, 10} {
		synctest.Test(t, func(t *testing.T) {
			store, m := newMemory(), &member{first: 1}
			m.propose("a")
			_, end := recorded(t, signed(store, m, "disk1", "disk2"))
			proposeEachSecond(m, 5)
			end()
			survivor := &member{first: 1, boot: 1, label: 2, entries: slices.Clone(m.entries[:2])}
			for range later {
				survivor.propose("b")
			}
			r, end := recorded(t, signed(store, survivor, "disk2"))
			defer end()
			advance(2 * time.Minute)
			if s := r.Status(); !strings.Contains(s.Problem, "ahead") || s.Base.Index == 0 {
				t.Errorf("with %d later entries: %+v", later, s)
			}
		})
	}
}

// noLinks is a file system without hard links.
type noLinks struct{ fileSystem }

func (noLinks) Link(string, string) error { return errors.ErrUnsupported }

func TestSharedDirectoryWithoutLinks(t *testing.T) {
	for mode, want := range map[fs.FileMode]fs.FileMode{
		0o755: 0o600, 0o770: 0o660, 0o777: 0o660, 0o777 | fs.ModeSticky: 0o600,
	} {
		dir := t.TempDir()
		d, err := OpenDirectory(dir, true)
		if err := errors.Join(err, os.Chmod(dir, mode)); err != nil {
			t.Fatal(err)
		}
		d.disk = noLinks{d.disk}
		if err := d.Create(t.Context(), "run/a", []byte("a")); err != nil {
			t.Fatal(err)
		}
		if err := d.Create(t.Context(), "run/a", nil); !errors.Is(err, ErrExists) {
			t.Errorf("second Create: %v", err)
		}
		info, err := os.Stat(filepath.Join(dir, "run", "a"))
		if err != nil || info.Size() != 1 || d.sharing().hasOwner && info.Mode() != want {
			t.Errorf("in a directory with mode %v: %+v, %v", mode, info, err)
		}
	}
}

// TestPrivateArchiveStaysPrivate continues an archive in a world-writable directory.
func TestPrivateArchiveStaysPrivate(t *testing.T) {
	for firstRun, want := range map[fs.FileMode]fs.FileMode{0o700: 0o600, 0o770: 0o666} {
		dir := t.TempDir()
		d, err := OpenDirectory(dir, true)
		if err := errors.Join(err, os.Chmod(dir, 0o777)); err != nil {
			t.Fatal(err)
		}
		check := func(run uint32, want fs.FileMode) {
			claim := runName(run) + claimName
			if err := d.Create(t.Context(), claim, []byte(agePrefix)); err != nil {
				t.Fatal(err)
			}
			info, err := os.Stat(d.at(claim))
			if err != nil || d.sharing().hasOwner && info.Mode() != want {
				t.Errorf("%s, with a first run of mode %v: %+v, %v", claim, firstRun, info, err)
			}
		}
		check(1, 0o666)
		if err := os.Chmod(d.at(runName(1)), firstRun); err != nil {
			t.Fatal(err)
		}
		check(2, want)
	}
}
