package store

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// newCompacted returns a store whose tables hold megabytes of revisions that were just compacted.
func newCompacted(t *testing.T) *Store {
	opts := testOptions(vfs.NewMem())
	opts.Deterministic = false
	s := mustCreate(t, opts)
	for i := range 8 {
		var puts []any
		for range 500 {
			var value strings.Builder
			for range 40 {
				value.WriteString(rand.Text())
			}
			puts = append(puts, put("k", value.String()))
		}
		mustApply(t, s, append(puts, put(fmt.Sprint("kept", i), "v"))...)
	}
	mustFlush(t, s)
	mustApply(t, s, compact(s.Revision()))
	return s
}

func wantReclaimed(t *testing.T, s *Store) {
	t.Helper()
	g := s.acquire()
	defer s.release(g)
	n, size := records(t, s), pebbledb.Unwrap(g.db).Metrics().Total().TablesSize
	if n != 9 || size > 64<<10 {
		t.Errorf("%d records in tables of %d bytes", n, size)
	}
}

func TestReclaim(t *testing.T) {
	s := newCompacted(t)
	defer mustClose(t, s)
	if err := s.Reclaim(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantReclaimed(t, s)
}

func TestQuietStoreFreesItsDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCompacted(t)
		defer mustClose(t, s)
		time.Sleep(2 * reclaimDelay)
		wantReclaimed(t, s)
	})
}

func TestReclaimOutlivesItsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCompacted(t)
		defer mustClose(t, s)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := s.Reclaim(ctx); err == nil {
			t.Fatal("reported success before the work was done")
		}
		time.Sleep(reclaimDelay / 2)
		wantReclaimed(t, s)
	})
}

// filesWith returns the files of the store that contain a text.
func filesWith(t *testing.T, s *Store, text string) (paths []string) {
	databases, _ := s.opts.databases()
	for _, db := range databases {
		names, _ := s.opts.FS.List(s.opts.join(db))
		for _, name := range names {
			path := s.opts.FS.PathJoin(s.opts.join(db), name)
			if strings.HasSuffix(name, ".sst") && fileContains(t, s.opts.FS, path, text) {
				paths = append(paths, path)
			}
		}
	}
	return paths
}

// fileContains returns false if a background compaction has deleted the file since it was listed.
func fileContains(t *testing.T, fs vfs.FS, path, text string) bool {
	f, err := fs.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return false
	}
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	content, err := io.ReadAll(f)
	if err != nil {
		t.Fatal(err)
	}
	return bytes.Contains(content, []byte(text))
}

// TestReclaimErasesDespiteLongReads opens each kind of read at each step of erasing a secret.
// Reclaim must not succeed while a file has the secret, and must succeed once the read has ended.
func TestReclaimErasesDespiteLongReads(t *testing.T) {
	testrun.RequireE2E(t)
	const secret = "Zq8xK2vN7pL4wR9tY3mB6cF1hJ5gD0sA"
	reads := map[string]func(*testing.T, *Store) io.Closer{
		"snapshot": func(t *testing.T, s *Store) io.Closer {
			view, err := s.View()
			if err != nil {
				t.Fatal(err)
			}
			return view
		},
		"iterator": func(t *testing.T, s *Store) io.Closer {
			it, err := s.current.db.NewIter(pebbledb.Bounds{})
			if err != nil {
				t.Fatal(err)
			}
			return it
		},
		"replaced database": func(t *testing.T, s *Store) io.Closer {
			view, err := s.View()
			if err != nil {
				t.Fatal(err)
			}
			transfer(t, s, s)
			return view
		},
	}
	for name, open := range reads {
		for variant := range 12 {
			openAt, diskIndex, repeats := variant%3, variant/3%2 == 1, variant/6 == 1
			synctest.Test(t, func(t *testing.T) {
				opts := testOptions(vfs.NewMem())
				opts.Deterministic = false
				if diskIndex {
					opts.IndexBytes = 8 << 10
				}
				s := mustCreate(t, opts)
				defer mustClose(t, s)
				mustApply(t, s, put("secret", secret))
				for i := range 200 { // so few deletions do not make Pebble rewrite a table
					mustApply(t, s, put(fmt.Sprint("key", i), rand.Text()))
				}
				var read io.Closer
				for step, request := range []any{del("secret"), compact(s.Revision() + 2), nil} {
					time.Sleep(time.Second)
					mustFlush(t, s)
					synctest.Wait()
					if step == 0 && filesWith(t, s, secret) == nil {
						t.Fatal("the test cannot find the secret")
					}
					if step == openAt {
						read = open(t, s)
					}
					if request != nil {
						mustApply(t, s, request, put("other", "v"))
					}
				}
				reclaim := func(timeout time.Duration) error {
					ctx, cancel := context.WithTimeout(t.Context(), timeout)
					defer cancel()
					err := s.Reclaim(ctx)
					if paths := filesWith(t, s, secret); err == nil && paths != nil {
						t.Errorf("%s, variant %d: the secret is still in %s", name, variant, paths)
					}
					return err
				}
				if repeats {
					if err := reclaim(time.Minute); err != nil && !errors.Is(err, ErrReadsOpen) {
						t.Errorf("%s, variant %d: during the read: %v", name, variant, err)
					}
				}
				closed := make(chan error)
				time.AfterFunc(time.Second, func() { closed <- read.Close() })
				if err := errors.Join(reclaim(time.Minute), <-closed); err != nil {
					t.Errorf("%s, variant %d: %v", name, variant, err)
				}
			})
		}
	}
}

func TestReclaimWithNothingToEraseDoesNotWait(t *testing.T) {
	s := sampleStore(t)
	defer mustClose(t, s)
	pruneAndCount(t, s)
	first := s.Reclaim(t.Context())
	view, err := s.View()
	if err != nil {
		t.Fatal(err)
	}
	mustApply(t, s, put("a", "3"))
	if err := errors.Join(first, s.Reclaim(t.Context()), view.Close()); err != nil {
		t.Error(err)
	}
}

// TestReclaimOfAnUnprunedDatabaseIsIncomplete stands for a snapshot that is installed just after
// Reclaim has waited for the pruning of the previous database.
func TestReclaimOfAnUnprunedDatabaseIsIncomplete(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	mustApply(t, s, put("k", "secret"), put("k", "public"))
	g := s.acquire()
	defer s.release(g)
	batch := g.db.NewBatch()
	defer batch.Close()
	w := g.state.Begin(batch) // Apply would prune at once
	if err := errors.Join(w.Compact(3), w.Commit()); err != nil {
		t.Fatal(err)
	}
	if complete, err := s.pruner.reclaimCurrent(t.Context()); complete || err != nil {
		t.Errorf("got %v, %v while the compacted revision still exists", complete, err)
	}
}
