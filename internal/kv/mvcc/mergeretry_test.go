package mvcc

import (
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// TestGetIsRetriedAfterAMerge deletes the runs while a read of one key searches them. That read has
// no snapshot. Without its retry, the member would report an intact database as corrupt.
func TestGetIsRetriedAfterAMerge(t *testing.T) {
	var atNextFileRead func()
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && atNextFileRead != nil {
			interrupt := atNextFileRead
			atNextFileRead = nil
			interrupt()
		}
		return nil
	}))
	// Without compactions and statistics, only this goroutine reads files.
	db, err := pebbledb.Open("db", &pebble.Options{
		FS: fs, DisableWAL: true, Logger: quiet{t},
		DisableAutomaticCompactions: true, DisableTableStats: true,
	}, nil)
	must(t, err)
	defer db.Close()
	b := db.NewBatch()
	must(t, record.Create(b), b.Commit(), b.Close())

	s := openState(t, db, Options{IndexBytes: 64 << 10})
	job := startFirstMerge(t, s)
	var output *keyrun.Run
	for output == nil {
		output, err = s.stepMerge(job)
		must(t, err)
	}
	must(t, db.Flush())
	// The read in progress still sees the runs. Without sections in memory, a second one follows.
	s.ResizeIndex(1)
	atNextFileRead = func() { must(t, s.finishMerge(job, output)) }

	got, err := s.Range(t.Context(), &pb.RangeRequest{Key: numberedKey(0)})
	must(t, err)
	if len(got.KVs) != 1 || string(got.KVs[0].Value) != "0" {
		t.Errorf("got %v, want the value 0", got.KVs)
	}
	if s.mergingRuns > 0 {
		t.Error("the merge did not finish during the read")
	}
}
