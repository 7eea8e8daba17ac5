package store

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

var storageSeeds = flag.Uint64("storage-seeds", testrun.Size[uint64](3, 32),
	"number of seeds for TestProductionStorage")

// TestProductionStorage runs the store as a member does, with Pebble's compactions and all
// background work, which the simulator disables. Each seed draws the settings, the sizes, and
// crashes, flipped bits and read errors. Every read must match a model or return ErrDamaged, and a
// scrub must find whatever corruption anything else finds. The seed does not determine the timing
// of the background work.
func TestProductionStorage(t *testing.T) {
	testrun.RequireE2E(t)
	reached := map[string]int{}
	for seed := range *storageSeeds {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			r := newStorageRun(t, seed, reached)
			defer func() { _, _ = r.store.Close(), r.peer.Close() }()
			reached["seeds"]++
			if seed%16 == 15 {
				r.loadBulk()
			}
			for range 200 {
				r.step()
			}
			r.checkSmallIndex()
		})
	}
	t.Log(reached)
	for _, what := range []string{
		"compactions", "summaries or disk index", "failed reads", "failed opens", "failed applies",
		"repairs", "salvages", "large scans",
	} {
		if reached[what] == 0 && reached["seeds"] >= 32 {
			t.Errorf("no seed had %s", what)
		}
	}
}

// valueSizes lies on both sides of the limits of the value cache, of compression, of a block, of
// the SSTable buffer, of a snapshot's chunk, and of a memtable.
var valueSizes = []int{
	0, 1, 100, command.MinCompressedBytes, 4 << 10, 4<<10 + 1, blockBytes + 1, tableWriteBytes + 1,
	128 << 10, 128<<10 + 1, chunkBytes + 1, 1 << 20,
}

// versions is the model: all changes of each key, in order. A deletion has version 0.
type versions map[string][]*mvccpb.KeyValue

func (v versions) at(key string, revision int64) *mvccpb.KeyValue {
	for _, kv := range slices.Backward(v[key]) {
		if kv.ModRevision <= revision && kv.Version > 0 {
			return kv
		} else if kv.ModRevision <= revision {
			break
		}
	}
	return nil
}

func (v versions) rangeOf(from, to string, revision int64) (all []*mvccpb.KeyValue) {
	for key := range v {
		if from <= key && key < to && v.at(key, revision) != nil {
			all = append(all, v.at(key, revision))
		}
	}
	slices.SortFunc(all, func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Key, b.Key) })
	return all
}

type storageRun struct {
	t       *testing.T
	rng     *rand.Rand
	noise   *rand.ChaCha8
	reached map[string]int

	model               versions
	revision, compacted int64
	log                 []group.Entry // from index 2 on
	keys, sizes         int           // the numbers of keys and of valueSizes in use

	disk       *simdisk.FS
	unreadable atomic.Pointer[string] // a file whose reads fail
	corrupted  bool                   // since the last repair
	store      *Store
	peer       *Store // has no faults, and no background work
}

func newStorageRun(t *testing.T, seed uint64, reached map[string]int) *storageRun {
	r := &storageRun{
		t: t, rng: rand.New(rand.NewPCG(seed, 1)), noise: rand.NewChaCha8([32]byte{}),
		reached: reached, model: versions{}, revision: 1, disk: simdisk.New(simdisk.Options{}),
	}
	r.keys, r.sizes = oneOf(r.rng, 10, 100, 2000), oneOf(r.rng, 3, 7, 7, len(valueSizes))
	r.peer = mustCreate(t, Options{FS: vfs.NewMem(), Dir: testDir, Deterministic: true})
	r.store = mustCreate(t, r.options())
	r.must(r.store.CopyMetadata())
	if seed%4 != 2 {
		r.apply(commands(t, upgradeTo(r.store, level.Max)))
	}
	return r
}

func oneOf[T any](rng *rand.Rand, of ...T) T { return of[rng.IntN(len(of))] }

func (r *storageRun) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatalf("after entry %d: %v", len(r.log)+1, err)
	}
}

// options draws new settings for each start.
func (r *storageRun) options() Options {
	r.disk.SetHook(func(op simdisk.Op) error {
		path := r.unreadable.Load()
		if op.Kind == simdisk.OpRead && path != nil && op.Path == *path {
			return simdisk.ErrInput
		}
		return nil
	})
	return Options{
		FS: descriptorFS{r.disk}, Dir: testDir, Now: time.Now, SlowApply: time.Hour,
		Sleep:           func(d time.Duration) { <-time.After(min(d, time.Millisecond)) },
		MemTableBytes:   oneOf[uint64](r.rng, 64<<10, 256<<10, 4<<20),
		BlockCacheBytes: oneOf[int64](r.rng, 1, 1<<20),
		ValueCacheBytes: oneOf[int64](r.rng, 1, 16<<10, 0),
		LongKeys:        oneOf(r.rng, 1, 0),
		IndexBuildBytes: oneOf[int64](r.rng, 0, 0, 1, 64<<10),
		IndexBytes:      oneOf[int64](r.rng, 0, 8000, 64<<10),
		SummaryBytes:    oneOf[int64](r.rng, 4<<10, 64<<10, 0),
		OnDamage:        func() {},
		OnCorruptOpen:   func(error, group.Configuration) error { return nil },
	}
}

// descriptorFS enables the SSTable buffer, which only files with a descriptor get.
type descriptorFS struct{ vfs.FS }

func (fs descriptorFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	return descriptorFile{f}, err
}

type descriptorFile struct{ vfs.File }

func (descriptorFile) Fd() uintptr { return 1 << 30 }

func (r *storageRun) step() {
	switch n := r.rng.IntN(100); {
	case n < 50:
		r.write()
	case n < 75:
		r.read(r.key(), r.key()+"\x00")
	case n < 80:
		r.compareHistory()
	case n < 84 && r.revision > r.compacted:
		r.compacted += 1 + r.rng.Int64N(r.revision-r.compacted)
		r.apply(commands(r.t, compact(r.compacted)))
	case n < 90:
		r.must(r.store.Flush())
	case n < 94:
		r.crash(r.options)
	case n < 97:
		r.corrupt()
	case r.corrupted:
		r.checkSalvage()
		r.repair()
	default:
		r.must(r.store.Scrub(nil))
		transfer(r.t, r.store, r.peer)
	}
}

// key returns a key. Some fill most of a page of the disk index.
func (r *storageRun) key() string {
	n := r.rng.IntN(r.keys)
	if n%50 == 7 {
		return fmt.Sprintf("k%04d%s", n, strings.Repeat("\x00", 1100))
	}
	return fmt.Sprintf("k%04d", n)
}

func (r *storageRun) oldRevision() int64 {
	first := max(r.compacted, 1)
	return first + r.rng.Int64N(r.revision-first+1)
}

func (r *storageRun) put(key string, value []byte) *pb.PutRequest {
	r.revision++
	kv := &mvccpb.KeyValue{
		Key: []byte(key), Value: value, CreateRevision: r.revision, ModRevision: r.revision,
		Version: 1,
	}
	if old := r.model.at(key, r.revision); old != nil {
		kv.CreateRevision, kv.Version = old.CreateRevision, old.Version+1
	}
	r.model[key] = append(r.model[key], kv)
	return &pb.PutRequest{Key: kv.Key, Value: value}
}

func (r *storageRun) write() {
	var requests []any
	for n, size := oneOf(r.rng, 1, 5, 100), 0; n > 0 && size < 128<<10; n-- {
		key := r.key()
		switch old, kind := r.model.at(key, r.revision), r.rng.IntN(20); {
		case kind == 0 && old != nil:
			end := oneOf(r.rng, key+"\x00", key[:4]+"~")
			r.revision++
			for _, kv := range r.model.rangeOf(key, end, r.revision) {
				deleted := string(kv.Key)
				r.model[deleted] = append(r.model[deleted],
					&mvccpb.KeyValue{ModRevision: r.revision})
			}
			requests = append(requests, &pb.DeleteRangeRequest{Key: old.Key, RangeEnd: []byte(end)})
		case kind < 4 && old != nil: // Apply has to read the value
			r.put(key, old.Value)
			requests = append(requests, &pb.PutRequest{Key: old.Key, IgnoreValue: true})
		default:
			value := make([]byte, valueSizes[r.rng.IntN(1+r.rng.IntN(r.sizes))])
			_, _ = r.noise.Read(value[:len(value)/oneOf(r.rng, 1, 4)])
			requests, size = append(requests, r.put(key, value)), size+len(value)
		}
	}
	encoded := commands(r.t, requests...)
	for i, c := range encoded {
		if len(c) >= command.MinCompressedBytes &&
			r.peer.FeatureLevel() >= level.Compression {
			encoded[i] = command.Compress(c)
		}
	}
	r.apply(encoded)
}

// loadBulk writes enough revisions for a parallel rebuild, for several tables and for several
// rounds of pruning, and enough data for a large range and for several tables in a snapshot.
func (r *storageRun) loadBulk() {
	for batch := range 34 {
		large := make([]byte, 1<<20)
		_, _ = r.noise.Read(large)
		requests := []any{r.put(fmt.Sprint("large", batch), large)}
		for i := range 8000 {
			requests = append(requests, r.put(fmt.Sprint("many", i%5000), large[i:i+8]))
		}
		if batch == 0 {
			r.crash(r.roomyOptions)
		}
		r.apply(commands(r.t, requests...))
	}
	r.must(r.store.Flush())
	r.crash(r.roomyOptions)
	r.read("l", "n")
	transfer(r.t, r.peer, r.store)
	r.read("l", "n")
	for _, kv := range r.model.rangeOf("l", "n", r.revision) { // keeps the remaining steps cheap
		delete(r.model, string(kv.Key))
	}
	r.revision++
	r.put("k", nil)
	r.compacted = r.revision
	r.apply(commands(r.t, &pb.DeleteRangeRequest{Key: []byte("l"), RangeEnd: []byte("n")},
		put("k", ""), compact(r.compacted)))
	r.must(r.store.Reclaim(r.t.Context()))
	transfer(r.t, r.store, r.peer)
}

func (r *storageRun) roomyOptions() Options {
	o := r.options()
	o.MemTableBytes, o.IndexBuildBytes, o.IndexBytes = 0, 0, 0
	return o
}

func (r *storageRun) apply(encoded [][]byte) {
	r.log = append(r.log,
		group.Entry{Index: group.Index(len(r.log) + 2), Term: 1, Commands: encoded})
	if r.failed(r.catchUp(r.store), "failed applies") {
		r.repair() // from a peer that is one entry behind
	}
	r.must(r.catchUp(r.peer))
	r.compareTotals(r.store)
}

func (r *storageRun) catchUp(s group.StateMachine) error {
	pos := testPosition
	for _, e := range r.log[s.Position().Index-1:] {
		pos.Index = e.Index
		if err := s.Apply([]group.Entry{e}, pos); err != nil {
			return err
		}
	}
	return nil
}

func (r *storageRun) compareTotals(s *Store) {
	r.t.Helper()
	totals := func(s *Store) string { return fmt.Sprint(s.Revision(), s.Keys(), s.Hash()) }
	if totals(s) != totals(r.peer) || s.SizeBytes() != r.peer.SizeBytes() {
		r.must(fmt.Errorf("got %s and %d bytes, want %s and %d bytes", totals(s), s.SizeBytes(),
			totals(r.peer), r.peer.SizeBytes()))
	}
}

// failed reports whether err is the expected result of corruption.
func (r *storageRun) failed(err error, kind string) bool {
	r.t.Helper()
	// Each injected fault fails a read. Lost records mean that something has ignored that error.
	if !r.corrupted || !errors.Is(err, ErrDamaged) || errors.Is(err, mvcc.ErrLostRecords) {
		r.must(err)
		return false
	}
	r.reached[kind]++
	if !r.store.Damage().Encountered {
		r.must(fmt.Errorf("the store has no record of: %w", err))
	}
	return true
}

func (r *storageRun) read(from, to string) {
	req := &pb.RangeRequest{Key: []byte(from), RangeEnd: []byte(to), Revision: r.revision}
	if from < "l" && r.rng.IntN(2) == 0 {
		req.Revision = r.oldRevision()
	}
	var got []*mvccpb.KeyValue
	ctx := r.t.Context()
	resp, err := r.store.RangeOrSend(ctx, req, func(_ *pb.RangeResponse, s *mvcc.Scan) error {
		r.reached["large scans"]++
		return s.Each(r.t.Context(), func(kv *mvccpb.KeyValue) error {
			kv.Value, got = bytes.Clone(kv.Value), append(got, kv)
			return nil
		})
	})
	if !r.failed(err, "failed reads") &&
		!slices.EqualFunc(append(got, resp.Kvs...), r.model.rangeOf(from, to, req.Revision),
			samePair) {
		r.must(fmt.Errorf("wrong result for %.10q to %.10q at %d", from, to, req.Revision))
	}
}

func samePair(a, b *mvccpb.KeyValue) bool {
	return bytes.Equal(a.GetKey(), b.GetKey()) && bytes.Equal(a.GetValue(), b.GetValue()) &&
		a.GetModRevision() == b.GetModRevision() && a.GetVersion() == b.GetVersion() &&
		a.GetCreateRevision() == b.GetCreateRevision()
}

func (r *storageRun) compareHistory() {
	revision, scope := r.oldRevision(), oneOf(r.rng, mvcc.HashHistory, mvcc.HashRetained)
	want, err := r.peer.HashAt(r.t.Context(), revision, scope)
	r.must(err)
	got, err := r.store.HashAt(r.t.Context(), revision, scope)
	if !r.failed(err, "failed reads") && got != want {
		r.must(fmt.Errorf("got the hash %+v, want %+v", got, want))
	}
}

// crash cuts the power, and starts the store again.
func (r *storageRun) crash(options func() Options) {
	clean, durable := r.store.Scrub(nil) == nil, r.store.DurableIndex()
	r.reached["compactions"] += int(pebbledb.Unwrap(r.store.current.db).Metrics().Compact.Count)
	if !r.corrupted {
		r.reached["summaries or disk index"] += countDerived(r.t, r.store)
	}
	r.disk = r.disk.Crash(r.rng, simdisk.DrawLoss(r.rng))
	mustClose(r.t, r.store)
	r.store = mustOpen(r.t, options())
	r.store.PruneUrgentlyIf(func() bool { return true })
	err := r.store.Failure()
	if err == nil && clean && r.store.Position().Index < durable {
		r.must(fmt.Errorf("the store has lost the durable entry %d", durable))
	} else if err == nil {
		err = r.catchUp(r.store)
	}
	if clean && err != nil {
		r.must(fmt.Errorf("the scrub has missed: %w", err))
	}
	if r.failed(err, "failed opens") {
		r.repair()
	}
	r.compareTotals(r.store)
}

// corrupt flips a bit in a file, or makes it unreadable.
func (r *storageRun) corrupt() {
	dir := r.store.opts.join(r.store.current.name)
	names, err := r.disk.List(dir)
	r.must(err)
	path := dir + "/" + oneOf(r.rng, names...)
	info, err := r.disk.Stat(path)
	if err != nil || info.Size() == 0 || strings.Contains(path, metadataFile) {
		return
	}
	// A table that is still being written would escape the scrub before a crash.
	if _, live, _ := r.store.liveTables(); strings.HasSuffix(path, ".sst") &&
		!slices.Contains(live, path) {
		return
	}
	r.corrupted = true
	if r.rng.IntN(3) == 0 && r.unreadable.Load() == nil {
		r.unreadable.Store(&path)
	} else {
		_ = r.disk.FlipBit(path, r.rng.Int64N(8*info.Size())) // a compaction may have deleted it
	}
}

func (r *storageRun) repair() {
	pos, stream := viewBytes(r.t, r.peer)
	r.must(r.store.Stage(pos, bytes.NewReader(stream)))
	r.must(r.store.Repair(pos, r.catchUp))
	r.unreadable.Store(nil)
	r.corrupted = false
	r.reached["repairs"]++
	r.must(errors.Join(r.store.Damage().Err, r.store.Scrub(nil)))
}

// checkSalvage checks that a salvage lists every key that it does not bring back as it is.
func (r *storageRun) checkSalvage() {
	r.must(r.store.Flush())
	opts := Options{FS: r.disk.Crash(r.rng, simdisk.KeepAll), Dir: "salvaged", Deterministic: true}
	found, err := Salvage(r.t.Context(), testDir, opts, nil)
	r.must(err)
	opts.verify = true
	s := mustOpen(r.t, opts)
	defer mustClose(r.t, s)
	r.must(found.Finish(r.t.Context(), s))
	r.reached["salvages"]++
	for key := range maps.Keys(r.model) {
		got, err := s.Previous([]byte(key), 0)
		r.must(err)
		want := r.model.at(key, r.revision)
		listed := slices.Contains(found.Doubtful, key) ||
			(got == nil && (found.Uncertain > 0 || slices.Contains(found.Lost, key)))
		if !samePair(got, want) && !listed {
			r.must(fmt.Errorf("salvaged %.10q at revision %d instead of %d, without listing it",
				key, got.GetModRevision(), want.GetModRevision()))
		}
	}
}

// checkSmallIndex opens the database with little memory, as the test of a backup does.
func (r *storageRun) checkSmallIndex() {
	if r.corrupted {
		r.repair()
	}
	r.must(r.store.Flush())
	key, value := r.key(), []byte("last")
	r.crash(func() Options {
		o := r.options()
		o.IndexBytes, o.IndexBuildBytes = 4000, 8000
		return o
	})
	r.apply(commands(r.t, r.put(key, value)))
	r.compareHistory()
}
