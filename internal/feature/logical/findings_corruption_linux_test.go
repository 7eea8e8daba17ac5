package logical_test

import (
	"context"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/cluster/rpcext"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// startUnreadable starts three machines that scrub often. After a call of fail, reads of the files
// that match the pattern return EIO.
func startUnreadable(t *testing.T) (_ *fleet, fail func(pattern ...string)) {
	var failing atomic.Value
	fail = func(pattern ...string) { failing.Store(filepath.Join(pattern...)) }
	fail()
	disk := errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		matches, _ := filepath.Match(failing.Load().(string), op.Path)
		if matches && (op.Kind == errorfs.OpOpen || op.Kind == errorfs.OpFileReadAt) {
			return syscall.EIO
		}
		return nil
	}))
	return startTuned(t, 3, func(_ int, cfg *node.Config) {
		cfg.Server.FS, cfg.Server.Autopilot = disk, false
		cfg.Server.Tuning.CorruptCheckTime = 200 * time.Millisecond
	}), fail
}

func TestFindingsOfCorruptFiles(t *testing.T) {
	f, fail := startUnreadable(t)
	f.put(clientPort, "k", "v")
	f.expect(clientPort, "k", "v", 2)
	f.restartWith(2, f.tune)() // writes a table
	f.awaitCanStop(1)
	fail(datadir.LogPath(vfs.Default, f.dataDir(2)), "*")
	f.shows(func() { fail() }, health.LogCorrupt)

	database := filepath.Join(f.dataDir(2), "state", "db-000001")
	fail(database, "MANIFEST-*")
	f.shows(func() {
		if f.obstacles(t.Context(), 1) == nil {
			t.Error("one of the two intact members can stop")
		}
		f.expect(clientPort, "k", "v", 2)
		f.restartWith(2, f.tune)() // it cannot open its database
	}, health.DatabaseCorrupt)
	f.shows(func() {
		f.expect(clientPort, "k", "v", 2, 1)
		f.with(clientPort, func(ctx context.Context, c *client.Client) error {
			_, err := c.Defragment(metadata.AppendToOutgoingContext(ctx, rpcext.RepairKey,
				fmt.Sprintf("%x", f.nodes[2].ID())))
			return err
		})
	}, health.DatabaseUnreadable)
	f.expect(clientPort, "k", "v", 2)
}

func TestTenantRepairsItsDatabase(t *testing.T) {
	f, fail := startUnreadable(t)
	port := f.create(f.request("a"))
	f.put(port, "k", "v")
	f.expect(port, "k", "v", 2)
	state := filepath.Join(f.memberDirs(2, "a")[0], "state")
	fail(state, "db-000001", "MANIFEST-*")
	f.eventually(func(context.Context) error {
		_, err := vfs.Default.Stat(filepath.Join(state, "corrupt-db-000001"))
		return err
	})
	f.expect(port, "k", "v", 2)
}

func TestCorruptCopyOfADeletedClusterIsRebuilt(t *testing.T) {
	testrun.RequireFull(t)
	f, fail := startUnreadable(t)
	f.awaitLevel()
	port, sole := f.createDeleted("a"), f.createDeleted("b", "m1")
	f.restartWith(1, f.tune)() // its members may still be closing
	f.restartWith(2, f.tune)()
	for i, pattern := range []string{"state/*/*.sst", "log/*"} {
		fail(f.memberDirs(i+1, "a")[0], pattern)
		f.awaitDirs(i+1, "a", 2) // the corrupt one is kept
		f.awaitCanStop(3)
	}
	fail(f.memberDirs(1, "b")[0], "state/*/*.sst")
	f.shows(func() { fail(); f.undelete("b") }, health.DeletedCopyMissing)
	f.expect(sole, "k", "v")
	f.awaitDirs(3, "a", 1)
	f.undelete("a")
	f.stop(3)
	f.expect(port, "k", "v")
}
