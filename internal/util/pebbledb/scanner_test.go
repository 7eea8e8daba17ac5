package pebbledb

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
)

// scanAll returns the values that a Scanner finds for every step-th key, by position.
func (f *tableFixture) scanAll(step int) map[int]string {
	bounds := Bounds{Lower: f.keys[0], Upper: []byte("z")}
	scanner := f.ListTables(bounds, 2).Scan(bounds)
	defer scanner.Close()
	found := map[int]string{}
	for i := 0; i < tableKeys; i += step {
		key, value := scanner.SeekGE(f.keys[i])
		if bytes.Equal(key, f.keys[i]) {
			found[i] = string(value)
		}
	}
	return found
}

// TestScannerReturnsNoStaleValue writes keys again after their deletion, as the disk index does
// after a crash.
func TestScannerReturnsNoStaleValue(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		f := newTableFixture(t)
		model := map[int]string{}
		for step := range 30 {
			from := random.IntN(tableKeys - 1)
			to := from + 1 + random.IntN(tableKeys-1-from)
			isFlushed := false
			switch random.IntN(6) {
			case 0:
				f.must(f.DeleteRange(f.keys[from], f.keys[to]))
				f.must(f.FlushDeletions())
				for i := from; i < to; i++ {
					delete(model, i)
				}
			case 1:
				snapshot := f.NewSnapshot() // it keeps deleted keys beside their deletion
				t.Cleanup(func() { f.must(snapshot.Close()) })
			case 2:
				f.must(f.Compact(t.Context(), f.keys[from], f.keys[to]))
			case 3:
				f.must(f.Flush())
				isFlushed = true
			default:
				for i := from; i < to; i++ {
					if model[i] == "" {
						model[i] = fmt.Sprintf("%d %s", step, valueOf(f.keys[i]))
						f.must(f.Set(f.keys[i], []byte(model[i])))
					}
				}
			}
			stride := 1 + random.IntN(1<<random.IntN(8))
			found := f.scanAll(stride)
			for i := 0; i < tableKeys; i += stride {
				if found[i] != model[i] && (found[i] != "" || isFlushed) {
					t.Fatalf("seed %d, step %d, key %d: got %q, want %q", seed, step, i, found[i],
						model[i])
				}
			}
		}
	}
}

func TestScannerStopsAtAFailedRead(t *testing.T) {
	f := newTableFixture(t)
	f.writeTable(0, tableKeys/2, 1)
	f.writeTable(tableKeys/2, tableKeys, 1)
	f.reads.Store(0)
	if found := f.scanAll(1); len(found) != tableKeys {
		t.Fatalf("found %d of %d keys", len(found), tableKeys)
	}
	for failing := range f.reads.Load() {
		f.reads.Store(0)
		f.failFrom.Store(failing + 1)
		found := f.scanAll(1)
		for i := range len(found) {
			if found[i] != valueOf(f.keys[i]) {
				t.Fatalf("read %d fails: got %q for key %d", failing, found[i], i)
			}
		}
	}
}
