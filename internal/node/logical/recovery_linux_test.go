package logical_test

import (
	"context"
	"crypto/rand"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/node/logical"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
)

// TestRecoveryDuringAJoin covers a learner that has no snapshot yet, and so no lineage to compare.
func TestRecoveryDuringAJoin(t *testing.T) {
	f := newFleet(t, 2)
	f.tune = func(_ int, cfg *node.Config) { cfg.Server.Tuning.SnapshotSendRate = 16 << 10 }
	f.startAll()
	port := f.create(f.request("a", "m1"))
	for _, key := range []string{"x", "y", "z"} {
		ballast := make([]byte, 1<<20)
		rand.Read(ballast)
		f.put(port, key, string(ballast))
	}
	f.put(port, "k", "v")
	f.move("a", "m1", "m2")
	f.eventually(func(context.Context) error {
		if !strings.Contains(f.log.tail(), "sending snapshot") {
			return errors.New("no snapshot is being sent")
		}
		return nil
	})
	f.stop(1)

	f.tune = nil
	entries, err := logical.StoredEntries(vfs.Default, f.dataDir(1))
	f.must(err)
	f.must(entries[0].Recreate(t.Context(), &restore.Job{
		Plan:   &restore.Plan{Stores: []*restore.Store{{Name: "a", Action: restore.Restore}}},
		Source: restore.Directory{Path: f.memberDirs(1, "a")[0]},
	}, f.config(1).Server, filepath.Join(f.dataDir(1), datadir.ClustersDir)))
	f.start(1)
	f.await("a", clusterspb.StateHealthy)
	f.expect(port, "k", "v", 2)
}
