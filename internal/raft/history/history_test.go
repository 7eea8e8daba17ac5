package history

import (
	"bytes"
	"encoding/json"
	"errors"
	"log/slog"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// of returns a history whose epochs are given as term, first index, last index and ID.
func of(committed group.Index, epochs ...[4]uint64) History {
	h := History{Committed: committed}
	for _, e := range epochs {
		h.Epochs = append(h.Epochs,
			Epoch{group.Term(e[0]), group.Index(e[1]), group.Index(e[2]), e[3]})
	}
	return h
}

type e = [4]uint64

func TestComparisonOfHistories(t *testing.T) {
	for name, c := range map[string]struct {
		a, b               History
		conflict, contains bool // contains: a has b's committed entries
		shared             group.Index
	}{
		"no data": {a: of(9, e{2, 2, 9, 7}), contains: true},
		"lagging": {
			a: of(20, e{2, 2, 9, 7}, e{3, 10, 20, 8}), b: of(5, e{2, 2, 5, 7}),
			contains: true, shared: 5,
		},
		"ahead": {a: of(5, e{2, 2, 5, 7}), b: of(20, e{2, 2, 9, 7}, e{3, 10, 20, 8}), shared: 5},
		"uncommitted entries of a deposed leader": {
			a: of(20, e{2, 2, 9, 7}, e{4, 10, 20, 8}), b: of(9, e{2, 2, 12, 7}, e{3, 13, 30, 9}),
			contains: true, shared: 9,
		},
		"elected without a committed entry": {
			a: of(10, e{2, 2, 9, 7}, e{4, 10, 10, 8}), b: of(10, e{2, 2, 10, 7}),
			conflict: true, shared: 9,
		},
		"an entry that was committed in a later term than its own": {
			a: of(11, e{2, 2, 10, 7}, e{4, 11, 11, 8}), b: of(9, e{2, 2, 9, 7}, e{3, 10, 10, 9}),
			contains: true, shared: 9,
		},
		"the same, with more uncommitted entries of an earlier term": {
			a: of(11, e{2, 2, 9, 7}, e{3, 10, 10, 8}, e{6, 11, 11, 4}),
			b: of(9, e{2, 2, 12, 7}, e{5, 13, 13, 9}), contains: true, shared: 9,
		},
		"two leaders in one term": {
			a: of(9, e{2, 2, 9, 7}, e{3, 10, 10, 8}), b: of(9, e{2, 2, 9, 7}, e{3, 10, 10, 9}),
			conflict: true, shared: 9,
		},
		"separate installations": {
			a: of(9, e{2, 2, 9, 7}), b: of(9, e{2, 2, 9, 8}), conflict: true,
		},
		"separate installations with other first terms": {
			a: of(900, e{2, 2, 900, 7}), b: of(3, e{3, 2, 3, 8}), conflict: true,
		},
		"older releases, same entries": {a: of(9, e{2, 2, 9, 0}), b: of(5, e{2, 2, 5, 0})},
		"one older release":            {a: of(9, e{2, 2, 9, 0}), b: of(5, e{2, 2, 5, 7})},
		"older releases, diverged": {
			a: of(9, e{2, 2, 4, 0}, e{3, 5, 9, 0}), b: of(7, e{2, 2, 7, 0}), conflict: true,
		},
		"the entries in between are forgotten": {
			a:      of(900, e{2, 2, 9, 7}, e{40, 800, 900, 8}),
			b:      of(50, e{2, 2, 9, 7}, e{5, 10, 50, 9}),
			shared: 9,
		},
	} {
		if c.a.Conflicts(c.b) != c.conflict || c.b.Conflicts(c.a) != c.conflict ||
			c.a.Contains(c.b) != c.contains || c.a.Shared(c.b) != c.shared {
			t.Errorf("%s: conflict %t and %t, contains %t, shared %d", name, c.a.Conflicts(c.b),
				c.b.Conflicts(c.a), c.a.Contains(c.b), c.a.Shared(c.b))
		}
	}
}

func TestSummaries(t *testing.T) {
	for name, c := range map[string]struct {
		h          History
		hasEntries bool
		id         uint64
	}{
		"no data":                   {},
		"initial state":             {h: of(1, e{1, 1, 1, 0})},
		"entries of older releases": {h: of(1, e{1, 1, 2, 0}), hasEntries: true},
		"one entry of a leader":     {h: of(2, e{2, 2, 2, 7}), hasEntries: true, id: 7},
		"the last ID is uncommitted": {
			h: of(4, e{2, 2, 3, 7}, e{3, 4, 4, 0}, e{4, 5, 5, 8}), hasEntries: true, id: 7,
		},
	} {
		if c.h.HasEntries() != c.hasEntries || c.h.ID() != c.id {
			t.Errorf("%s: has entries %t, ID %d", name, c.h.HasEntries(), c.h.ID())
		}
	}
}

func TestPointOrder(t *testing.T) {
	ascending := []Point{{}, {2, 8}, {2, 9}, {3, 5}}
	for i, p := range ascending {
		for j, q := range ascending {
			if p.Before(q) != (i < j) {
				t.Errorf("%v before %v: %t", p, q, p.Before(q))
			}
		}
	}
}

func TestEncoding(t *testing.T) {
	want := of(9, e{2, 2, 9, 7})
	var got History
	if text, err := json.Marshal(want); err != nil || json.Unmarshal(text, &got) != nil ||
		!reflect.DeepEqual(got, want) {
		t.Errorf("decoded %+v from %s, %v", got, text, err)
	}
	for name, b := range map[string][]byte{
		"empty":          nil,
		"only a version": appendChecksum([]byte{version}),
		"future version": appendChecksum([]byte{version + 1, 0, 0, 0}),
		"repeated term":  of(9, e{2, 2, 9, 7}, e{2, 10, 11, 8}).Encode(),
		"repeated index": of(9, e{2, 2, 9, 7}, e{3, 9, 11, 8}).Encode(),
		"reversed range": of(1, e{2, 9, 2, 7}).Encode(),
	} {
		if !isMalformed(b) {
			t.Errorf("%s: accepted", name)
		}
	}
}

func entries(term, first, last uint64) (out []*raftpb.Entry) {
	for i := first; i <= last; i++ {
		out = append(out, &raftpb.Entry{Term: new(term), Index: new(i)})
	}
	return out
}

// TestLeaderMustHaveCommittedEntries screens a leader that has not committed its own entry yet.
func TestLeaderMustHaveCommittedEntries(t *testing.T) {
	for term, accept := range map[group.Term]bool{2: false, 3: false, 4: true} {
		tracker := NewTracker(Config{
			History: of(10, e{2, 2, 10, 7}), Now: time.Now, Logger: slog.New(slog.DiscardHandler),
		})
		m := &raftpb.Message{Type: raftpb.MsgApp.Enum(), Term: new(uint64(3))}
		NewTracker(Config{History: of(9, e{2, 2, 9, 7}, e{3, 10, 10, 8})}).Stamp(1, m)
		// In term 4, the sender is a deposed leader, which Raft rejects by itself.
		if got, _ := tracker.Screen(2, m, term); got != accept ||
			(len(tracker.Conflicts()) == 0) != accept {
			t.Errorf("in term %d: accepted %t, conflicts %v", term, got, tracker.Conflicts())
		}
	}
}

// ReadStopped is that of package historyfile, which imports this one; see file_test.go.
var ReadStopped func(fs vfs.FS, logDir string) (History, error)

func TestRecover(t *testing.T) {
	fs := vfs.NewMem()
	log, err := raftlog.Create(raftlog.Options{FS: fs, Dir: "log", SegmentSizeBytes: 4096},
		raftlog.Snapshot{Index: 15, Term: 3})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if err := log.Append(raftlog.Batch{
		Entries:   append(entries(3, 16, 20), entries(5, 21, 30)...),
		HardState: &raftpb.HardState{Term: new(uint64(5)), Commit: new(uint64(18))},
	}); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		saved *History
		want  History
	}{
		"older release": {nil, of(16, e{3, 15, 20, 0}, e{5, 21, 30, 0})},
		"saved earlier": {
			new(of(11, e{2, 2, 9, 7}, e{3, 10, 25, 8})),
			of(18, e{2, 2, 9, 7}, e{3, 10, 20, 8}, e{5, 21, 30, 0}),
		},
		"saved later": {
			new(of(50, e{3, 10, 20, 8}, e{5, 21, 40, 9}, e{6, 41, 50, 4})),
			of(30, e{3, 10, 20, 8}, e{5, 21, 30, 9}),
		},
		"uncommitted before a snapshot": {
			new(of(4, e{2, 2, 90, 7})), of(18, e{2, 2, 4, 7}, e{3, 15, 20, 0}, e{5, 21, 30, 0}),
		},
		"an older release has run since": {
			&History{Epochs: []Epoch{{3, 10, 25, 8}}, Committed: 11, Boot: 7},
			of(16, e{3, 10, 20, 8}, e{5, 21, 30, 0}),
		},
		"of another log": {
			new(of(90, e{2, 2, 90, 7})), of(16, e{3, 15, 20, 0}, e{5, 21, 30, 0}),
		},
	} {
		c.want.Boot = log.Boot()
		if got, err := Recover(log, 16, c.saved); err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %v, %v; want %v", name, got.Epochs, err, c.want.Epochs)
		}
	}
	stale := of(11, e{2, 2, 9, 7}, e{3, 10, 11, 8}) // as a killed member leaves it
	if err := disk.Replace(fs, "log/"+File, bytes.NewReader(stale.Encode())); err != nil {
		t.Fatal(err)
	}
	want := of(18, e{2, 2, 9, 7}, e{3, 10, 20, 8}, e{5, 21, 30, 0})
	if got, err := ReadStopped(fs, "log"); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("a stopped member has %v up to %d, %v", got.Epochs, got.Committed, err)
	}
}

// TestRecoverShortLogs reads a log without entries, and one whose last epoch has a single entry.
func TestRecoverShortLogs(t *testing.T) {
	for _, want := range []History{{}, of(0, e{2, 1, 1, 0})} {
		fs := vfs.NewMem()
		log, err := raftlog.Create(raftlog.Options{FS: fs, Dir: "log", SegmentSizeBytes: 4096},
			raftlog.Snapshot{})
		if err != nil {
			t.Fatal(err)
		}
		batch := raftlog.Batch{Entries: entries(2, 1, uint64(len(want.Epochs)))}
		err = errors.Join(log.Append(batch),
			disk.Replace(fs, "log/"+File, bytes.NewReader(History{}.Encode())))
		running, err1 := Recover(log, 0, nil)
		stopped, err2 := ReadStopped(fs, "log")
		if err := errors.Join(err, err1, err2, log.Close()); err != nil ||
			!slices.Equal(running.Epochs, want.Epochs) ||
			!slices.Equal(stopped.Epochs, want.Epochs) {
			t.Errorf("got %v and %v, %v; want %v", running.Epochs, stopped.Epochs, err, want.Epochs)
		}
	}
}

// TestReadStoppedAfterSnapshot checks which entries a snapshot record in the log replaces.
func TestReadStoppedAfterSnapshot(t *testing.T) {
	for name, c := range map[string]struct {
		snapshot raftlog.Snapshot
		want     History
	}{
		"of a later term": {raftlog.Snapshot{Index: 30, Term: 5}, of(0, e{5, 30, 30, 0})},
		"beyond the log":  {raftlog.Snapshot{Index: 30, Term: 3}, of(0, e{3, 30, 30, 0})},
		"at the log's end": {
			raftlog.Snapshot{Index: 20, Term: 3}, of(0, e{2, 15, 17, 0}, e{3, 18, 20, 0}),
		},
	} {
		fs := vfs.NewMem()
		log, err := raftlog.Create(raftlog.Options{FS: fs, Dir: "log", SegmentSizeBytes: 4096},
			raftlog.Snapshot{Index: 15, Term: 2})
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(
			log.Append(raftlog.Batch{Entries: append(entries(2, 16, 17), entries(3, 18, 20)...)}),
			log.Append(raftlog.Batch{Snapshot: &c.snapshot}), log.Close(),
			disk.Replace(fs, "log/"+File, bytes.NewReader(History{}.Encode())),
		); err != nil {
			t.Fatal(err)
		}
		got, err := ReadStopped(fs, "log")
		if err != nil || !reflect.DeepEqual(got.Epochs, c.want.Epochs) {
			t.Errorf("%s: got %v, %v; want %v", name, got.Epochs, err, c.want.Epochs)
		}
	}
}

// TestTrimKeepsTheCommittedEpoch commits the first epoch that would otherwise be dropped.
func TestTrimKeepsTheCommittedEpoch(t *testing.T) {
	for committed := group.Index(keptOldest); committed <= keptOldest+2; committed++ {
		h := History{Committed: committed}
		for i := uint64(1); i <= MaxEpochs+1; i++ {
			h.add(Point{group.Term(i), group.Index(i)})
		}
		dropped := group.Term(keptOldest + 1)
		if committed == keptOldest+1 {
			dropped++
		}
		h.trim()
		if _, found := h.find(dropped); found || h.LastCommitted().Index != committed {
			t.Errorf("committed %d: kept %v", committed, h.Epochs[:keptOldest+2])
		}
	}
}

// TestLengthIsLimited checks that an installation stays identified after any number of elections.
func TestLengthIsLimited(t *testing.T) {
	var saved []byte
	tracker := NewTracker(Config{Save: func(b []byte) { saved = b }})
	var early History
	for term := uint64(2); term < 3*MaxEpochs; term++ {
		first := uint64(tracker.History().Last().Index) + 1
		tracker.Appended(entries(term, first, first+rand.Uint64N(3)), group.Term(term))
		if tracker.Committed(group.Index(first)); term == 2 {
			early = tracker.History()
		}
	}
	h, err := Decode(saved)
	if err != nil || len(h.Epochs) != MaxEpochs || !h.Contains(early) {
		t.Errorf("%d epochs, %v; contains the first: %t", len(h.Epochs), err, h.Contains(early))
	}
	if early.Epochs[0].ID++; !h.Conflicts(early) {
		t.Error("another installation is not recognized")
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(of(20, e{2, 2, 9, 7}, e{3, 10, 20, 1 << 63}).Encode())
	f.Add(History{}.Encode())
	f.Add(of(21, e{2, 2, 20, 7}).Encode())
	f.Add(of(2, e{3, 2, 9, 7}, e{2, 10, 20, 8}).Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) > 4 { // otherwise the checksum would reject nearly every input
			b = appendChecksum(b[: len(b)-4 : len(b)-4])
		}
		h, err := Decode(b)
		if err != nil {
			if !errors.Is(err, group.ErrMalformed) {
				t.Fatal(err)
			}
			return
		}
		if again, err := Decode(h.Encode()); err != nil || !reflect.DeepEqual(again, h) ||
			h.Conflicts(h) || h.Committed > h.Last().Index {
			t.Fatalf("%+v became %+v, %v", h, again, err)
		}
		if b[len(b)/2] ^= 1; !isMalformed(b) {
			t.Fatal("a flipped bit was accepted")
		}
	})
}

func isMalformed(b []byte) bool {
	_, err := Decode(b)
	return errors.Is(err, group.ErrMalformed)
}
