package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

// countDerived returns the number of summaries and of records of the disk index.
func countDerived(t *testing.T, s *Store) (n int) {
	t.Helper()
	it, err := s.current.db.NewIter(pebbledb.Bounds{Upper: []byte("l")})
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		n++
	}
	return n
}

// putLargeValues writes 64 incompressible values of 32 KiB.
func putLargeValues(t *testing.T, s *Store) {
	random := rand.NewChaCha8([32]byte{})
	for i := range 64 {
		value := make([]byte, 32<<10)
		_, _ = random.Read(value)
		mustApply(t, s, put(fmt.Sprint("key", i), string(value)))
	}
}

// TestSummariesWaitForTheFeatureLevel also checks that existing data is then summarized in the
// background, and that members with different summaries have the same hashes.
func TestSummariesWaitForTheFeatureLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stores [2]*Store
		for i, summaryBytes := range []int64{128 << 10, 1 << 30} {
			opts := testOptions(vfs.NewMem())
			opts.Deterministic, opts.SummaryBytes = false, summaryBytes
			s := mustCreate(t, opts)
			defer mustClose(t, s)
			mustApply(t, s, upgradeTo(s, level.Summaries-1))
			putLargeValues(t, s)
			time.Sleep(time.Second)
			if countDerived(t, s) != 0 {
				t.Fatal("summaries were written below their feature level")
			}
			mustApply(t, s, upgradeTo(s, level.Summaries))
			stores[i] = s
		}
		time.Sleep(time.Second)
		a, b := stores[0], stores[1]
		if n, none := countDerived(t, a), countDerived(t, b); n != 16 || none != 0 {
			t.Errorf("got %d and %d summaries, want 16 and 0", n, none)
		}
		hashA, errA := a.HashAt(t.Context(), 0, 0)
		hashB, errB := b.HashAt(t.Context(), 0, 0)
		if err := errors.Join(errA, errB); err != nil || hashA != hashB || a.Hash() != b.Hash() {
			t.Errorf("the hashes differ: %v", err)
		}
	})
}

func TestSnapshotIncludesSummaries(t *testing.T) {
	from, opts := mustCreate(t, testOptions(vfs.NewMem())), testOptions(vfs.NewMem())
	defer mustClose(t, from)
	mustApply(t, from, upgradeTo(from, level.Summaries))
	putLargeValues(t, from)
	to := mustCreate(t, opts)
	transfer(t, from, to)
	mustClose(t, to)
	opts.verify = true
	to = mustOpen(t, opts)
	defer mustClose(t, to)
	if n := countDerived(t, to); n == 0 || dump(t, to) != dump(t, from) {
		t.Errorf("the receiver has %d summaries, or different data", n)
	}
}

// storeWithHistory returns a store with 5,000 keys at revision 2, which revision 3 deletes.
func storeWithHistory(t *testing.T, opts Options) *Store {
	s, txn := mustCreate(t, opts), new(pb.TxnRequest)
	for i := range 5000 {
		txn.Success = append(txn.Success, &pb.RequestOp{
			Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: fmt.Append(nil, i)}},
		})
	}
	mustApply(t, s, upgradeTo(s, level.Summaries), txn)
	mustApply(t, s, &pb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	mustApply(t, s, put("k", "v"))
	return s
}

// TestDeletedKeysOnDiskAreAccounted covers decisions that otherwise follow the keys in memory.
func TestDeletedKeysOnDiskAreAccounted(t *testing.T) {
	opts := testOptions(vfs.NewMem())
	opts.IndexBytes = 64 << 10
	s := storeWithHistory(t, opts)
	defer mustClose(t, s)
	req := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: 2}
	ctx := budget.NewContext(t.Context(), budget.New(100<<10).NewReservation(1))
	if _, err := s.Range(ctx, req); !errors.Is(err, budget.ErrTooLarge) {
		t.Errorf("a list of keys that exceeds the budget returned %v", err)
	}
	txn := &pb.TxnRequest{
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: req}}},
	}
	if !s.isLong(s.current, []group.Entry{{Commands: commands(t, txn)}}) {
		t.Error("a transaction would block all reads while it scans the disk index")
	}
}

func TestFullDiskDuringOpenIsFatal(t *testing.T) {
	opts := testOptions(vfs.NewMem())
	s := storeWithHistory(t, opts)
	mustFlush(t, s)
	mustClose(t, s)
	var failures atomic.Int32
	var fatal atomic.Bool
	opts.FS = errorfs.Wrap(opts.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileWrite && strings.HasSuffix(op.Path, ".sst") &&
			failures.Add(1) < 3 { // Pebble retries, and must succeed so that Open returns
			return syscall.ENOSPC
		}
		return nil
	}))
	opts.Fatal = func(err error) { fatal.Store(errors.Is(err, syscall.ENOSPC)) }
	opts.IndexBytes, opts.IndexBuildBytes, opts.MemTableBytes = 16<<10, 1, 64<<10
	if _, err := Open(opts); err == nil || !fatal.Load() {
		t.Errorf("Open returned %v; Fatal was called: %t", err, fatal.Load())
	}
}
