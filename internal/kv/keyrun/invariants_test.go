package keyrun

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

func TestMain(m *testing.M) {
	assert.Enable()
	os.Exit(m.Run())
}

func create(key string, main int64) Change {
	return Change{Key: []byte(key), Main: main, Create: main, Version: 1}
}

func TestBrokenInvariantsAreReported(t *testing.T) {
	db := openDB(t)
	run := write(t, db, NewWriter(1, &list{create("a", 5)}, 0, 100))
	writeAll := func(changes ...Change) func() {
		return func() { write(t, db, NewWriter(2, new(list(changes)), 0, 100)) }
	}
	iterator := func(selected Pages) *Iterator {
		it := new(Iterator)
		it.Reset(run, db.Reader, selected)
		return it
	}
	short := create("a", 1)
	short.HasValue = true
	short.ValueBytes = 3
	for want, breakIt := range map[string]func(){
		`can follow key "b"`:      writeAll(create("b", 1), create("a", 2)),
		`can follow key "a"`:      writeAll(create("a", 1), create("a", 2)),
		`"a" at revision 0`:       writeAll(create("a", 0)),
		"has Replaces true":       writeAll(create("a", 2), create("a", 1)),
		"has 3 bytes, not 0":      writeAll(short),
		"follows revision 5":      func() { Merge(db.Reader, []*Run{run, run}) },
		"is the hash of":          func() { iterator(Pages{}).Find("a", Hash("b")) },
		"a count reads all pages": func() { iterator(Pages{Since: 9}).WeightBefore("a") },
		"a backward search":       func() { iterator(Pages{Leased: true}).KeyBefore("a") },
		"no step after its last one": func() {
			w := NewWriter(3, &list{}, 0, 100)
			write(t, db, w)
			write(t, db, w)
		},
	} {
		t.Run(want, func(t *testing.T) {
			defer func() {
				err, _ := recover().(error)
				if !errors.Is(err, assert.ErrBroken) || !strings.Contains(err.Error(), want) {
					t.Errorf("got %v", err)
				}
			}()
			breakIt()
		})
	}
}

// runWithPage returns a run of one page, in which the given changes have replaced the written one.
func runWithPage(t *testing.T, db pebbledb.DB, changes ...Change) *Run {
	run := write(t, db, NewWriter(1, &list{create("z", 1)}, 0, 100))
	var page blockWriter
	for _, c := range changes {
		page.add(c.Key, c.appendBody(nil, c.flagsAs(true)))
	}
	must(t, db.Set(appendRecordKey(nil, run.ID, 0, pageRecord), page.data))
	return run
}

func TestMergeReportsAnUnorderedRunAsMalformed(t *testing.T) {
	db := openDB(t)
	run := runWithPage(t, db, create("b", 1), create("a", 1))
	b := db.NewBatch()
	defer b.Close()
	_, err := NewWriter(2, Merge(db.Reader, []*Run{run}), 0, 100).Step(b, 1000)
	if !errors.Is(err, ErrMalformed) {
		t.Errorf("got %v, want ErrMalformed", err)
	}
}

func TestIteratorStaysInvalidAfterAnError(t *testing.T) {
	db := openDB(t)
	truncated := create("a", 1)
	truncated.HasValue = true
	truncated.ValueBytes = 3
	var it Iterator
	it.Reset(runWithPage(t, db, truncated, create("b", 1)), db.Reader, Pages{})
	it.Seek("", Newest)
	if c := it.Change(); c != nil {
		t.Fatalf("decoded %v from a truncated change", c)
	}
	it.Next()
	if it.Valid() || !errors.Is(it.Err(), ErrMalformed) {
		t.Errorf("Valid returned %t with the error %v", it.Valid(), it.Err())
	}
}

// A crash keeps the batches of some of the steps.
func TestRunOpensOnlyAfterItsLastStep(t *testing.T) {
	db := openDB(t)
	w := NewWriter(1, &list{create("a", 1), create("b", 1), create("c", 1), create("d", 1)}, 0, 1)
	for {
		b := db.NewBatch()
		run, err := w.Step(b, 1)
		must(t, err, b.Commit(), b.Close())
		_, err = Open(db.Reader, w.ID())
		if run != nil {
			must(t, err)
			return
		}
		if !errors.Is(err, ErrMissing) {
			t.Fatalf("opening an unfinished run returned %v", err)
		}
	}
}
