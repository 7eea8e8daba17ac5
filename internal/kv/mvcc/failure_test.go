package mvcc

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// TestFailedSalvageKeepsValues checks that Salvage does not take the keys that a failed scan has
// not reached for lost.
func TestFailedSalvageKeepsValues(t *testing.T) {
	db := openDB(t)
	b := db.NewBatch()
	defer b.Close()
	malformed := Revision{Main: 2}
	intact := Revision{Main: 3}
	r := record.Record{Key: []byte("key"), Value: []byte("value"), Create: 2, Version: 1}
	// The summary hides the malformed record from the first scan.
	summary := record.AppendSummarized(nil, malformed, r)
	summary = record.AppendSummarized(summary, intact, r)
	want := record.Append(nil, intact.Main, r)
	must(t, record.Create(b))
	must(t, b.Set(record.SummaryKey(intact), summary))
	must(t, b.Set(record.AppendKey(nil, malformed), []byte{0xff}))
	must(t, b.Set(record.AppendKey(nil, intact), want))
	must(t, b.Commit())

	if _, err := Salvage(db, nil, []byte("filler")); !errors.Is(err, ErrMalformed) {
		t.Fatalf("Salvage returned %v, want ErrMalformed", err)
	}
	got, closer, err := record.Get(db.Reader, intact)
	must(t, err)
	defer closer.Close()
	if string(got) != string(want) {
		t.Errorf("the intact record is %q, want %q", got, want)
	}
}

// TestUnreadableSummaryIsNotMalformed checks that pruning does not report a read error as
// corruption.
func TestUnreadableSummaryIsNotMalformed(t *testing.T) {
	var failing atomic.Bool
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if failing.Load() && op.Kind == errorfs.OpFileReadAt {
			return errorfs.ErrInjected
		}
		return nil
	}))
	db, err := pebbledb.Open("db", &pebble.Options{FS: fs, DisableWAL: true, Logger: quiet{t}}, nil)
	must(t, err)
	defer db.Close()
	b := db.NewBatch()
	defer b.Close()
	must(t, b.Set(record.SummaryKey(Revision{Main: 2}), nil))
	must(t, b.Commit())
	must(t, db.Flush())
	it, err := db.NewIter(record.SummariesFrom(Revision{}))
	must(t, err)
	defer it.Close()

	failing.Store(true)
	defer failing.Store(false)
	p := summaryPruner{summaries: it}
	_, err = p.pruneOne([]removedChange{{main: 2}})
	if !errors.Is(err, errorfs.ErrInjected) || errors.Is(err, ErrMalformed) {
		t.Errorf("got %v, want only the read error", err)
	}
}

// TestUnreadableValueFailsCommit checks that a Writer cannot commit after it has failed to read a
// value, even if its caller ignores the error.
func TestUnreadableValueFailsCommit(t *testing.T) {
	key := []byte("key")
	for name, read := range map[string]func(*Writer) error{
		"Get": func(w *Writer) error {
			_, err := w.Get(key)
			return err
		},
		"DeleteRange": func(w *Writer) error {
			_, _, err := w.DeleteRange(key, nil, true)
			return err
		},
	} {
		db := openDB(t)
		write(t, openState(t, db, Options{}), func(w *Writer) {
			w.Put(key, make([]byte, index.MaxCachedBytes+1), 0)
		})
		s := openState(t, db, Options{})
		must(t, db.Delete(record.AppendKey(nil, Revision{Main: s.Revision()})))

		b := db.NewBatch()
		w := s.Begin(b)
		readErr := read(w)
		commitErr := w.Commit()
		must(t, b.Close())
		if readErr == nil || !errors.Is(commitErr, readErr) {
			t.Errorf("%s returned %v, and Commit returned %v", name, readErr, commitErr)
		}
	}
}

// openReadOnlyDB returns an empty database that rejects every batch.
func openReadOnlyDB(t *testing.T) pebbledb.DB {
	fs := vfs.NewMem()
	db, err := pebbledb.Open("db", &pebble.Options{FS: fs, Logger: quiet{t}}, nil)
	must(t, err)
	must(t, db.Close())
	db, err = pebbledb.Open("db", &pebble.Options{FS: fs, ReadOnly: true, Logger: quiet{t}}, nil)
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })
	return db
}

func TestFailedDeletionIsNotSkipped(t *testing.T) {
	s := &State{db: openReadOnlyDB(t)}
	s.removal.list = []removedChange{{main: 2}}
	if err := s.deleteRemoved(1); !errors.Is(err, pebble.ErrReadOnly) {
		t.Fatalf("got %v, want the error of the batch", err)
	}
	if len(s.removal.list) != 1 {
		t.Error("a retry would skip the revision")
	}
}

func TestUnwrittenSummaryStaysBuffered(t *testing.T) {
	s := &State{db: openReadOnlyDB(t)}
	if err := s.bufferSummary(Revision{Main: 2}, nil, 1); !errors.Is(err, pebble.ErrReadOnly) {
		t.Fatalf("got %v, want the error of the batch", err)
	}
	if err := s.summaryBuffer.write(); !errors.Is(err, pebble.ErrReadOnly) {
		t.Errorf("got %v, want another attempt to write the summary", err)
	}
}
