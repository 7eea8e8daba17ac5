package mvcc

import (
	"errors"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/util/assert"
)

// expectBroken fails the test unless f breaks an assertion whose message contains want.
func expectBroken(t *testing.T, want string, f func()) {
	t.Helper()
	defer func() {
		t.Helper()
		err, _ := recover().(error)
		if !errors.Is(err, assert.ErrBroken) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want a failed assertion about %q", err, want)
		}
	}()
	f()
}

func TestWriterAssertsItsInvariants(t *testing.T) {
	key := []byte("k")
	for want, mistake := range map[string]func(*Writer){
		"the logical size follows the index": func(w *Writer) { w.s.view.Meta.Bytes++ },
		"follows revision 1":                 func(w *Writer) { w.BumpRevision(-1) },
		"the uncommitted value": func(w *Writer) {
			w.Put(key, nil, 0)
			w.s.view.Cache.MarkCommitted()
			w.s.DropValueCache()
			w.Put(key, nil, 0)
		},
		"needs no filter": func(w *Writer) {
			_ = w.Each(&pb.RangeRequest{Key: key, MinModRevision: 1}, nil)
		},
	} {
		s := openState(t, openDB(t), Options{})
		w := s.Begin(s.db.NewBatch())
		expectBroken(t, want, func() {
			mistake(w)
			_ = w.Commit()
		})
	}
}

// stateDuring returns a State whose work on the disk index has reached a condition.
func stateDuring(t *testing.T, reached func(*State) bool) *State {
	s := openState(t, openDB(t), Options{IndexBytes: 64 << 10})
	for keys := 0; !reached(s); {
		worked, err := s.Spill()
		must(t, err)
		if !worked {
			putKeys(t, s, keys, keys+10)
			keys += 10
		}
	}
	return s
}

func isFrozen(s *State) bool  { return s.view.Frozen != nil }
func isMerging(s *State) bool { return len(s.work.merges) > 0 }

func TestSpillAssertsItsInvariants(t *testing.T) {
	s := stateDuring(t, isFrozen)
	expectBroken(t, "no layer is frozen", func() { _ = s.freezeLocked(s.Revision()) })
	expectBroken(t, "only while the index is in memory", func() { s.view.CompactKey("k", 1) })
	expectBroken(t, "the layers are empty", func() { _, _, _ = s.view.Build(nil, 1) })
	s.view.Frozen.Layer = index.NewLayer()
	expectBroken(t, "a layer's run adds 0 keys", func() { spillAll(t, s) })

	s = stateDuring(t, isMerging)
	s.work.merges[0].first++
	expectBroken(t, "the inputs of a merge", func() { spillAll(t, s) })

	early, late := &keyrun.Run{First: 1, Last: 5}, &keyrun.Run{First: 5, Last: 9}
	expectBroken(t, "is after revision 5", func() {
		checkDisk(index.Disk{Horizon: 9, Runs: []*keyrun.Run{early, late}})
	})
	expectBroken(t, "freed up to 1, within its end 0", func() { checkDisk(index.Disk{Freed: 1}) })
}

func TestPruneAssertsItsInvariants(t *testing.T) {
	list := []removedChange{{main: 3}, {main: 5}}
	expectBroken(t, "was compacted at 4", func() { checkRemoval(list, 4, 0) })
	expectBroken(t, "the horizon 4", func() { checkRemoval(list, 5, 4) })
	slices.Reverse(list)
	expectBroken(t, "ascend", func() { checkRemoval(list, 5, 0) })
}

// TestMergeOfAWrongRunIsCorruption checks that the inputs stay, and that no assertion fails.
func TestMergeOfAWrongRunIsCorruption(t *testing.T) {
	s := stateDuring(t, isMerging)
	before := s.view.Disk.Runs
	s.work.merges[0].inputs[0].Weight++
	var err error
	for worked := true; worked && err == nil; {
		worked, err = s.Spill()
	}
	if !errors.Is(err, ErrCorruptIndex) || !slices.Equal(s.view.Disk.Runs, before) {
		t.Errorf("got %v, and %d of %d runs", err, len(s.view.Disk.Runs), len(before))
	}
}
