package record

import (
	"bytes"
	"errors"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// unevenHistory returns a database with gaps and large transactions, and its Pebble keys.
func unevenHistory(t *testing.T) (pebbledb.DB, [][]byte) {
	t.Helper()
	db, err := pebbledb.Open("db", &pebble.Options{FS: vfs.NewMem(), DisableWAL: true}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	rng := rand.New(rand.NewPCG(1, 2))
	var keys [][]byte
	var rev Revision
	for i := range 5000 {
		switch {
		case i > 1000 && i < 4000: // one transaction
			rev.Sub++
		case rng.IntN(300) == 0:
			rev = Revision{Main: rev.Main + rng.Int64N(1<<40) + 1}
		default:
			rev = Revision{Main: rev.Main + 1}
		}
		key := AppendKey(nil, rev)
		keys = append(keys, key)
		if err := db.Set(key, Append(nil, rev.Main, Record{Key: key, Version: 1})); err != nil {
			t.Fatal(err)
		}
	}
	return db, keys
}

// TestBatchesEndAtTheFirstError checks that visit receives all records before a failure, in order
// and in batches of a limited size, and none after it.
func TestBatchesEndAtTheFirstError(t *testing.T) {
	const copies = 100 // the output of the large transaction then exceeds MaxBatchBytes
	db, keys := unevenHistory(t)
	all, failure := Span{To: math.MaxInt64}, errors.New("failure")
	for _, readers := range []int{0, 1, 4} {
		for _, failAt := range []int{0, 500, 3900, 4999, len(keys)} {
			read := func(span Span, out *Batch) error {
				return Each(db.Reader, span.Bounds(), func(_ Revision, r Record) error {
					if failAt < len(keys) && bytes.Equal(r.Key, keys[failAt]) {
						return failure
					}
					out.Bytes = append(out.Bytes, bytes.Repeat(r.Key, copies)...)
					return out.EndRecord()
				})
			}
			visited := 0
			err := InBatches(db.Reader, all, readers, read, func(b []byte) error {
				if len(b) > MaxBatchBytes+copies*KeyBytes {
					return errors.New("the batch is too large")
				}
				for ; len(b) > 0; b = b[copies*KeyBytes:] {
					if !bytes.HasPrefix(b, keys[visited]) {
						return errors.New("a record is out of order")
					}
					visited++
				}
				return nil
			})
			var want error
			if failAt < len(keys) {
				want = failure
			}
			if !errors.Is(err, want) || visited != failAt {
				t.Errorf("%d readers, failure at %d: %d records, %v", readers, failAt, visited, err)
			}
		}
	}
}

func TestBatchesEndWhenVisitFails(t *testing.T) {
	db, _ := unevenHistory(t)
	meta := db.NewBatch()
	if err := errors.Join(new(Meta).Write(meta), meta.Commit(), meta.Close()); err != nil {
		t.Fatal(err)
	}
	failure, calls := errors.New("failure"), 0
	encode := func(b []byte, c Change) []byte { return append(b, c.KV.Key...) }
	err := EncodeChanges(db.Reader, Values, 4, encode, func([]byte) error {
		calls++
		return failure
	})
	if !errors.Is(err, failure) || calls != 1 {
		t.Errorf("%v after %d calls", err, calls)
	}
}
