package store

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

var spaceSeeds = flag.Uint64("space-seeds", testrun.Size[uint64](5, 100),
	"number of seeds for TestJobsOnANearlyFullDisk")

// spaceRun is a store of about 2 MB, half of which is deleted, on a disk of limited size.
type spaceRun struct {
	t     *testing.T
	rng   *rand.Rand
	disk  *simdisk.FS
	opts  Options
	store *Store
	want  string // the result of content
}

// newSpaceRun returns a flushed store. With an index on disk, it has background work.
func newSpaceRun(t *testing.T, seed uint64, indexBytes int64) *spaceRun {
	r := &spaceRun{t: t, rng: rand.New(rand.NewPCG(seed, 2)), disk: simdisk.New(simdisk.Options{})}
	r.opts = Options{
		FS: r.disk, Dir: testDir, MemTableBytes: 1 << 20, BlockCacheBytes: 1 << 20,
		IndexBytes: indexBytes, IndexBuildBytes: indexBytes,
		Fatal: func(err error) {
			t.Errorf("the member has stopped: %v", err)
			r.disk.SetLimit(0)
		},
	}
	r.store = mustCreate(t, r.opts)
	t.Cleanup(func() { _ = r.store.Close() })
	var deletions []any
	for range 20 {
		var puts []any
		for i := range 100 {
			key := make([]byte, 1000) // the index repeats it, and it does not compress
			for j := range key {
				key[j] = byte(r.rng.Uint32())
			}
			puts = append(puts, put(string(key), "v"))
			if i%2 == 0 {
				deletions = append(deletions, del(string(key)))
			}
		}
		mustApply(t, r.store, puts...)
	}
	mustApply(t, r.store, deletions...)
	r.settle()
	return r
}

// settle lets the background work end, and records the content.
func (r *spaceRun) settle() {
	time.Sleep(time.Second)
	mustFlush(r.t, r.store)
	synctest.Wait()
	r.want = r.content()
}

// content returns the current keys and values.
func (r *spaceRun) content() string {
	resp, err := r.store.Range(r.t.Context(), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	if err != nil {
		r.t.Fatal(err)
	}
	var all []byte
	for _, kv := range resp.Kvs {
		all = append(append(all, kv.Key...), kv.Value...)
	}
	return string(all)
}

func (r *spaceRun) usage() vfs.DiskUsage {
	usage, _ := r.disk.GetDiskUsage(testDir) // never fails
	return usage
}

// leaveFree shrinks the disk, and fails the test if a write then leaves less than minBytes.
func (r *spaceRun) leaveFree(freeBytes, minBytes int64) {
	r.disk.SetLimit(int64(r.usage().UsedBytes) + freeBytes)
	r.disk.SetHook(func(op simdisk.Op) error {
		if left := int64(r.usage().AvailBytes); op.Kind.Changes() && left < minBytes {
			r.t.Errorf("a job has left %d of %d free bytes", left, freeBytes)
			r.disk.SetLimit(0)
		}
		return nil
	})
}

// checkUsable checks that the store has kept its content, and still writes.
func (r *spaceRun) checkUsable() {
	r.t.Helper()
	if r.content() != r.want {
		r.t.Error("the content has changed")
	}
	mustApply(r.t, r.store, put("after", "the job"))
	r.settle()
}

func (r *spaceRun) restart() {
	mustClose(r.t, r.store)
	r.store = mustOpen(r.t, r.opts)
}

// spaceJobs prepare a job, and return it. A job returns disk.ErrInsufficient unless it has
// completed.
var spaceJobs = []struct {
	name       string
	indexBytes int64
	prepare    func(r *spaceRun) (job func() error)
}{
	{"defragmentation", 0, prepareDefragmentation},
	{"defragmentation with a disk index", 1 << 20, prepareDefragmentation},
	{"index at the start", 0, func(r *spaceRun) func() error {
		r.opts.IndexBytes, r.opts.IndexBuildBytes = 1<<20, 1<<20
		return func() error {
			r.restart()
			return r.indexResult()
		}
	}},
	{"index of a running member", 0, func(r *spaceRun) func() error {
		return func() error {
			r.store.ResizeIndex(1 << 20)
			return r.indexResult()
		}
	}},
	{"received snapshot", 0, func(r *spaceRun) func() error {
		pos, stream := viewBytes(r.t, r.store)
		return func() error { return r.store.Stage(pos, bytes.NewReader(stream)) }
	}},
}

func prepareDefragmentation(r *spaceRun) func() error {
	mustApply(r.t, r.store, put("last", "v"))
	r.settle()
	return func() error {
		mustApply(r.t, r.store, compact(r.store.Revision()))
		return r.store.Reclaim(r.t.Context())
	}
}

// indexResult waits for two retries of the indexer.
func (r *spaceRun) indexResult() error {
	time.Sleep(2*spaceRetryInterval + time.Second)
	state := r.store.current.state
	if err := state.SpillDenial(); err != nil || state.UsesDiskIndex() {
		return err
	}
	return errors.New("the index is neither on disk nor denied")
}

// TestJobsOnANearlyFullDisk runs each job with Pebble's background work. Whatever the free space,
// the store must keep running and a reserve must remain. A job that was denied must complete once
// there is space.
func TestJobsOnANearlyFullDisk(t *testing.T) {
	testrun.RequireE2E(t)
	const minFreeBytes, ampleBytes = 400 << 10, 12 << 20
	for _, j := range spaceJobs {
		t.Run(j.name, func(t *testing.T) {
			for seed := range *spaceSeeds {
				synctest.Test(t, func(t *testing.T) {
					r := newSpaceRun(t, seed, j.indexBytes)
					job := j.prepare(r)
					freeBytes := minFreeBytes + r.rng.Int64N(minFreeBytes<<(seed%5))
					r.leaveFree(freeBytes, disk.MinReserveBytes/2)
					err := job()
					if err != nil && !disk.IsInsufficient(err) {
						t.Fatalf("seed %d: %v", seed, err)
					}
					t.Logf("seed %d, with %d bytes: %v", seed, freeBytes, err)
					r.checkUsable()
					r.restart()
					r.checkUsable()
					r.leaveFree(ampleBytes, disk.MinReserveBytes/2)
					if err := job(); err != nil {
						t.Errorf("seed %d, with enough space: %v", seed, err)
					}
				})
			}
		})
	}
}

// TestAbandonedMergeFreesItsSpace fills the disk while the merge of a defragmentation is running.
func TestAbandonedMergeFreesItsSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newSpaceRun(t, 0, 0)
		r.opts.IndexBytes, r.opts.IndexBuildBytes, r.opts.Deterministic = 1<<20, 1<<20, true
		r.restart()
		state := r.store.current.state
		mustApply(t, r.store, compact(r.store.Revision()))
		for more := true; more; {
			more, _ = state.Prune(pruneStepSize)
		}
		mustFlush(t, r.store)
		from, to := mvcc.DiskIndexRecords()
		indexBytes := func() int64 {
			sizeBytes, _ := r.store.current.db.DiskBytes(pebbledb.Bounds{Lower: from, Upper: to})
			return sizeBytes
		}
		before := indexBytes()
		var err error
		for step, more := 0, true; more && err == nil; step++ {
			if step == 5 {
				mustFlush(t, r.store)
				r.leaveFree(disk.MinReserveBytes+10<<10, 0)
			}
			more, err = state.Purge(state.CompactRevision())
		}
		if after := indexBytes(); !disk.IsInsufficient(err) || after > before {
			t.Errorf("got %v, and an index of %d bytes instead of %d", err, after, before)
		}
		r.disk.SetLimit(0)
		if err := r.store.Reclaim(context.Background()); err != nil {
			t.Errorf("with enough space: %v", err)
		}
	})
}

// TestStartOnADiskThatAJobHasFilled leaves no byte free after a crash.
func TestStartOnADiskThatAJobHasFilled(t *testing.T) {
	for _, path := range []string{"db-000001/000999.sst", "db-000002/received-000001"} {
		fs := simdisk.New(simdisk.Options{})
		s := mustCreate(t, testOptions(fs))
		mustApply(t, s, put("key", "value"))
		mustFlush(t, s)
		want := dump(t, s)
		mustClose(t, s)
		path = s.opts.join(path)
		if err := fs.MkdirAll(fs.PathDir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		writeFile(t, fs, path, []byte(strings.Repeat("x", 100<<10)))
		usage, _ := fs.GetDiskUsage(testDir)
		fs.SetLimit(int64(usage.UsedBytes))
		s = mustOpen(t, testOptions(fs))
		if dump(t, s) != want {
			t.Errorf("after %s: the content has changed", path)
		}
		mustClose(t, s)
	}
}

func TestOvertakenSnapshotIsRemoved(t *testing.T) {
	for _, by := range []string{"a start", "a defragmentation"} {
		sender, s := sampleStore(t), sampleStore(t)
		mustApply(t, sender, put("later", "v"))
		pos, stream := viewBytes(t, sender)
		if err := s.Stage(pos, bytes.NewReader(stream)); err != nil {
			t.Fatal(err)
		}
		for _, want := range []int{2, 1} {
			mustFlush(t, s)
			pruneAndCount(t, s)
			if by == "a start" {
				mustClose(t, s)
				s = mustOpen(t, s.opts)
			} else if err := s.Reclaim(t.Context()); err != nil {
				t.Fatal(err)
			}
			if names, _ := s.opts.databases(); len(names) != want {
				t.Errorf("after %s at index %d: %s", by, s.Position().Index, fmt.Sprint(names))
			}
			mustApply(t, s, put("later", "v"))
		}
		mustClose(t, sender)
		mustClose(t, s)
	}
}
