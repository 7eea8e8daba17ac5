package store

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// batchObserver calls committed after each batch.
type batchObserver struct {
	recorder
	committed func(events int)
}

func (o *batchObserver) Applied(revision int64, events []mvcc.Event, recorded bool) {
	o.recorder.Applied(revision, events, recorded)
	o.committed(len(events))
}

// entriesOf returns a local entry for each request, and the position after the last one.
func entriesOf(t *testing.T, s *Store, reqs ...any) (entries []group.Entry, pos group.Position) {
	pos = s.Position()
	for _, r := range reqs {
		pos.Index++
		entries = append(entries, group.Entry{
			Index: pos.Index, Term: pos.Term, Commands: commands(t, r), Local: true,
		})
	}
	return entries, pos
}

// TestBatchesAreLimitedByWhatTheyWrite applies six small commands in one call.
func TestBatchesAreLimitedByWhatTheyWrite(t *testing.T) {
	const limit, keysPerGroup = 16 << 10, 40 // the keys of one group are more than half the limit
	prefix := func(n int64) string { return fmt.Sprint(n, "/") }
	keep := &pb.PutRequest{Key: []byte("large"), IgnoreValue: true}
	for _, c := range []struct {
		name    string
		command func(n int64) any
		want    []int // the number of changes in each batch
	}{
		{"small puts", func(n int64) any { return put(prefix(n), "v") }, []int{6}},
		{"ranges", func(n int64) any { return txnOf(opRange(prefixRange(prefix(n)))) }, []int{0}},
		{"compactions", func(n int64) any { return compact(n) }, []int{0}},
		{"kept values", func(int64) any { return keep }, []int{3, 3}},
		{"nested kept values", func(int64) any { return txnOf(opTxn(txnOf(opPut(keep)))) },
			[]int{3, 3}},
		{"range deletions", func(n int64) any { return txnOf(opDelete(prefix(n), prefix(n+1))) },
			[]int{80, 80, 80}},
		{"revocations", func(n int64) any { return revoke(n) }, []int{80, 80, 80}},
		{"expiries", func(n int64) any {
			return withExtension(testPosition.Term, new(pb.InternalRaftRequest), lease.ID(n))
		}, []int{80, 80, 80}},
	} {
		t.Run(c.name, func(t *testing.T) {
			run := func(batchBytes int64) (sizes []int, effects string) {
				opts := testOptions(vfs.NewMem())
				opts.batchBytes, opts.LongKeys = batchBytes, 2*keysPerGroup
				s := mustCreate(t, opts)
				defer mustClose(t, s)
				mustApply(t, s, put("large", strings.Repeat("v", limit/3)))
				var reqs []any
				for n := int64(1); n <= 6; n++ {
					var puts []*pb.RequestOp
					for i := range keysPerGroup {
						puts = append(puts, opPut(leased(fmt.Sprint(prefix(n), i), n)))
					}
					mustApply(t, s, grant(n, 60), txnOf(puts...))
					reqs = append(reqs, c.command(n))
				}
				o := &batchObserver{committed: func(events int) { sizes = append(sizes, events) }}
				s.Observe(o)
				entries, pos := entriesOf(t, s, reqs...)
				if err := s.Apply(entries, pos); err != nil {
					t.Fatal(err)
				}
				for _, e := range entries {
					effects += fmt.Sprintln(e.Results[0].(*Result).Response)
				}
				return sizes, fmt.Sprint(effects, showEvents(o.events), dump(t, s))
			}
			sizes, divided := run(limit)
			_, whole := run(defaultBatchBytes)
			if !slices.Equal(sizes, c.want) || divided != whole {
				t.Errorf("got batches of %v changes, want %v; same effects as in one batch: %v",
					sizes, c.want, divided == whole)
			}
		})
	}
}

func TestBatchesShareTheStateOfTheirCall(t *testing.T) {
	opts := testOptions(vfs.NewMem())
	value := strings.Repeat("v", 1000)
	opts.batchBytes, opts.ResponseBytes = 1, 3*mvcc.ResponseBytes(len(value))/2
	s := mustCreate(t, opts)
	defer mustClose(t, s)
	mustApply(t, s, put("a", value), put("b", value))
	swap := func(key string) any { return &pb.PutRequest{Key: []byte(key), PrevKv: true} }
	entries, pos := entriesOf(t, s, swap("a"), swap("b"), put("c", "third"))
	if applied, err := s.ApplyQuick(entries, pos); !applied || err != nil {
		t.Fatal(applied, err)
	}
	if entries[0].Results[0].(*Result).Omitted || !entries[1].Results[0].(*Result).Omitted {
		t.Error("the budget for responses has space for exactly one")
	}
	if got, _ := get(t, s, "c", 0); got != "third" {
		t.Errorf("the last decoded command has written %q", got)
	}
}

func TestBatchContinuesAfterAConfigurationChange(t *testing.T) {
	opts := testOptions(vfs.NewMem())
	opts.batchBytes = 1
	s := mustCreate(t, opts)
	defer mustClose(t, s)
	var sizes []int
	s.Observe(&batchObserver{committed: func(events int) { sizes = append(sizes, events) }})
	entries, pos := entriesOf(t, s, put("a", ""), put("b", ""), put("c", ""), put("d", ""))
	entries[1].Commands, pos.ConfigIndex = nil, entries[1].Index
	entries[1].Config = &group.ConfigChange{Before: pos.Config, Config: pos.Config}
	if err := s.Apply(entries, pos); err != nil || !slices.Equal(sizes, []int{1, 2}) {
		t.Errorf("got batches of %v changes, and %v", sizes, err)
	}
}

// memoryLog is a Raft log that starts after the position of a store.
type memoryLog struct {
	core.Log
	after   group.Position
	entries []*raftpb.Entry
}

// add appends an entry, which is empty if there are no commands.
func (l *memoryLog) add(term uint64, origin group.Origin, commands [][]byte) {
	e := &raftpb.Entry{Index: new(uint64(l.after.Index) + uint64(len(l.entries)) + 1), Term: &term}
	if commands != nil {
		e.Data = group.Batch{Origin: origin, Commands: commands}.Encode()
	}
	l.entries = append(l.entries, e)
}

func (*memoryLog) Boot() uint64                  { return 1 }
func (*memoryLog) Snapshot() raftlog.Snapshot    { return raftlog.Snapshot{} }
func (l *memoryLog) Term(uint64) (uint64, error) { return uint64(l.after.Term), nil }

func (l *memoryLog) Entries(from, to, _ uint64) ([]*raftpb.Entry, error) {
	first := uint64(l.after.Index) + 1
	return l.entries[from-first : to-first], nil
}

// TestEachBatchStoresItsOwnPosition restarts a store after each batch of one Apply call. The
// reference is the replica's own applier, with one entry at a time.
func TestEachBatchStoresItsOwnPosition(t *testing.T) {
	log := &memoryLog{after: testPosition}
	write := commands(t, put("k", "v"))
	first := group.Origin{Member: 1, Boot: 1, Seq: 1}
	second := group.Origin{Member: 2, Boot: 3, Seq: 4}
	log.add(1, first, write)
	log.add(1, group.Origin{}, write)                           // imported
	log.add(2, group.Origin{}, nil)                             // a new leader
	log.add(2, second, commands(t, del("")))                    // rejected
	log.add(2, first, write)                                    // a duplicate
	log.add(2, group.Origin{Member: 9, Boot: 1, Seq: 1}, write) // not a member
	log.add(2, group.Origin{Member: 1, Boot: 2, Seq: 1}, write)
	log.add(3, second, write) // a duplicate
	log.add(3, group.Origin{Member: 3, Boot: 1, Seq: 1}, write)

	reference := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, reference)
	want := make(map[group.Index]string)
	for one := range slices.Chunk(log.entries, 1) {
		if err := core.NewReplay(reference).Replay(one); err != nil {
			t.Fatal(err)
		}
		want[reference.Position().Index] = dump(t, reference)
	}

	opts := testOptions(vfs.NewMem())
	opts.batchBytes = 1
	s := mustCreate(t, opts)
	defer mustClose(t, s)
	var images []vfs.FS
	var earlier []group.Position
	s.Observe(&batchObserver{committed: func(int) {
		if err := s.current.db.Flush(); err != nil {
			t.Error(err)
		}
		images, earlier = append(images, cloneFS(t, opts.FS)), append(earlier, s.Position())
	}})
	if err := core.NewReplay(s).Replay(log.entries); err != nil || len(images) != 4 {
		t.Fatalf("got %d batches and %v, want 4", len(images), err)
	}
	if len(earlier[1].Sessions) != 1 {
		t.Errorf("a published position has changed to %+v", earlier[1])
	}
	for _, image := range images {
		restarted := mustOpen(t, testOptions(image))
		at := restarted.Position().Index
		if got := dump(t, restarted); got != want[at] {
			t.Errorf("at index %d:\n%s\nwant:\n%s", at, got, want[at])
		}
		err := core.NewReplay(restarted).Replay(log.entries)
		if err != nil || dump(t, restarted) != dump(t, reference) {
			t.Errorf("the replay from index %d has another result: %v", at, err)
		}
		mustClose(t, restarted)
	}
}

// TestRepairKeepsTheBatchesOfAFailedApply repairs a store with a copy that is older than the last
// batch. Watchers have received that batch, so the revision must not decrease.
func TestRepairKeepsTheBatchesOfAFailedApply(t *testing.T) {
	fs := simdisk.New(simdisk.Options{})
	opts := tolerantOptions(fs)
	opts.batchBytes = 1
	s := withVersions(t, opts, level.Summaries)
	defer mustClose(t, s)
	pos, intact := viewBytes(t, s)
	transfer(t, s, s) // empties the caches
	flipIn(t, fs, "b-current")
	log := &memoryLog{after: pos}
	log.add(1, group.Origin{}, commands(t, put("seen", "by watchers")))
	log.add(1, group.Origin{}, commands(t, &pb.PutRequest{Key: []byte("b"), IgnoreValue: true}))
	applier, err := core.NewApplier(1, log, s)
	if err != nil {
		t.Fatal(err)
	}
	if err := applier.Replay(log.entries); !errors.Is(err, core.ErrStateFailed) {
		t.Fatalf("the entry that reads the corrupt value: %v", err)
	}
	err = errors.Join(s.Stage(pos, bytes.NewReader(intact)), applier.Repair(log, pos))
	if err != nil {
		t.Fatal(err)
	}
	if _, found := get(t, s, "seen", 0); !found || applier.Position().Index != pos.Index+1 {
		t.Errorf("the repair has gone back to index %d", applier.Position().Index)
	}
}
