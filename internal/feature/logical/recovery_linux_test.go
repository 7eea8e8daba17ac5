package logical_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc/codes"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/feature/logical"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// recoverOn recovers the only logical cluster on a stopped machine, for its root or for another.
func (f *fleet) recoverOn(i int, forThisRoot bool) {
	root, err1 := datadir.ReadIdentity(vfs.Default, f.dataDir(i))
	entries, err2 := logical.StoredEntries(vfs.Default, f.dataDir(i))
	if f.must(errors.Join(err1, err2)); !forThisRoot {
		root.Member++
	}
	e := entries[0]
	f.must(e.Recreate(f.t.Context(), &restore.Job{
		Plan: &restoreplan.Plan{Stores: []*restoreplan.Store{{Name: e.Name,
			Action: restoreplan.Restore}}},
		Source: restore.Directory{Path: f.memberDirs(i, e.Name)[0]},
	}, f.config(i).Server, root.Member, filepath.Join(f.dataDir(i), datadir.ClustersDir)))
}

func TestForeignRecoveryWaitsForAMachineThatIsDown(t *testing.T) {
	f := startFleet(t, 3)
	port := f.create(f.request("a"))
	f.stop(3)
	f.recoverOn(3, false)
	f.put(port, "k", "v")
	f.stopAll()
	f.start(1, 3)
	f.shows(func() { f.start(2) }, health.CopyFailing)
	f.await("a", clusterspb.StateHealthy)
	f.expect(port, "k", "v", 3)
}

func TestRecoveryOutlastsARestoreOfTheRoot(t *testing.T) {
	f := startFleet(t, 3)
	port := f.create(f.request("a"))
	f.stopAll()
	f.saveRoot("-backup")
	f.recoverOn(3, true)
	f.startAll()
	f.eventually(func(context.Context) error {
		if old, _ := filepath.Glob(filepath.Join(f.dir, "*/clusters/*/former-*")); len(old) < 3 {
			return errors.New("old copies are still in use")
		}
		return nil
	})
	f.await("a", clusterspb.StateHealthy)
	f.put(port, "k", "v")
	f.stopAll()
	f.replaceRoot("-backup")
	f.must(os.RemoveAll(filepath.Join(f.dataDir(1), datadir.ClustersDir)))
	f.startAll()
	f.await("a", clusterspb.StateHealthy)
	f.expect(port, "k", "v", 1)
}

func TestRecoveryKeepsAnUpdateThatItsMachineMissed(t *testing.T) {
	f := startFleet(t, 3)
	f.awaitLevel()
	f.create(f.request("a", "m3"))
	f.stop(3)
	f.with(clientPort, func(ctx context.Context, root *client.Client) error {
		_, err := root.ClusterUpdate(ctx,
			&clusterspb.ClusterUpdateRequest{Name: "a", CompactionSeconds: new(int64(3600))})
		return err
	})
	f.recoverOn(3, true)
	f.start(3)
	if c := f.await("a", clusterspb.StateHealthy); c.Settings.CompactionSeconds != 3600 {
		t.Errorf("the settings are %v", c.Settings)
	}
}

// TestAnotherRootDoesNotChangeASharedCluster gives m3 a root of its own, and then returns it.
func TestAnotherRootDoesNotChangeASharedCluster(t *testing.T) {
	f := startFleet(t, 3)
	f.awaitLevel()
	req := f.request("a")
	req.Settings.CompactionSeconds = 3600
	f.create(req)
	f.stopAll()
	f.saveRoot("-backup")
	f.tune = func(_ int, cfg *node.Config) { cfg.Server.ForceNewCluster = true }
	f.start(3)
	f.rejects(clientPort, codes.FailedPrecondition, "may belong to another root",
		func(ctx context.Context, root *client.Client) error {
			_, err := root.ClusterUpdate(ctx,
				&clusterspb.ClusterUpdateRequest{Name: "a", CompactionSeconds: new(int64(1))})
			return err
		})
	f.update(&clusterspb.ClusterUpdateRequest{Name: "a", CompactionSeconds: new(int64(7200))})
	f.stopAll()
	f.replaceRoot("-backup")
	f.tune = nil
	f.startAll()
	f.with(clientPort, func(ctx context.Context, root *client.Client) error {
		list, err := root.ClusterList(ctx, new(clusterspb.ClusterListRequest))
		if err == nil && list.Clusters[0].Settings.CompactionSeconds != 3600 {
			err = errors.New("the other root's retention applies")
		}
		return err
	}, 3)
}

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
	f.recoverOn(1, true)
	f.start(1)
	f.await("a", clusterspb.StateHealthy)
	f.expect(port, "k", "v", 2)
}

// TestReturningClusterYieldsItsPort restores a root that does not list a cluster, and reuses the
// port before the cluster's machine returns.
func TestReturningClusterYieldsItsPort(t *testing.T) {
	f := startFleet(t, 1)
	f.awaitLevel()
	f.stopAll()
	f.saveRoot("-backup")
	f.startAll()
	port := f.create(f.request("old"))
	f.put(port, "k", "old")
	f.stopAll()
	f.replaceRoot("-backup")
	clusters, away := filepath.Join(f.dataDir(1), datadir.ClustersDir), filepath.Join(f.dir, "away")
	f.must(os.Rename(clusters, away))
	f.startAll()
	f.ports--
	f.put(f.create(f.request("new")), "k", "new")
	f.stopAll()
	f.must(os.RemoveAll(filepath.Join(away, ".tmp")))
	f.must(os.CopyFS(clusters, os.DirFS(away)))
	f.startAll()
	f.shows(func() {
		f.await("new", clusterspb.StateHealthy)
		f.expect(port, "k", "new")
		f.delete(&clusterspb.ClusterDeleteRequest{Name: "new"})
		f.undelete("old")
	}, health.Displaced)
	f.expect(port, "k", "old")
}

func TestRestoresDoNotOpenAccess(t *testing.T) {
	f := startFleet(t, 1)
	f.awaitLevel()
	file := f.snapshot(f.create(f.request("a")))
	req := f.request("b")
	req.RootPassword, req.Restore = "new", &clusterspb.ClusterRestorePoint{Cluster: "a"}
	create := func(want string) {
		f.with(clientPort, func(ctx context.Context, root *client.Client) error {
			_, err := root.ClusterCreate(ctx, req, bytes.NewReader(file[:req.SnapshotBytes]), nil)
			if err == nil {
				t.Fatalf("the cluster was created; want %q", want)
			} else if !strings.Contains(err.Error(), want) { // the machine may still be starting
				return err
			}
			return nil
		})
	}
	create("enable authentication in the root")

	f.restartWith(1, func(_ int, cfg *node.Config) { cfg.ForbidOpenClusters = true })()
	req.RootPassword, req.Restore, req.SnapshotBytes = "", nil, int64(len(file))
	create("--forbid-open-clusters")
}

// TestRestoreWithAMachineDown also reaches a point from before an earlier restore by name.
func TestRestoreWithAMachineDown(t *testing.T) {
	testrun.RequireFull(t)
	f := startArchivedFleet(t)
	f.awaitLevel()
	port := f.create(f.request("a"))
	revision := f.put(port, "k", "first")
	f.delete(&clusterspb.ClusterDeleteRequest{Name: "a"}) // completes the archive
	f.await("a", clusterspb.StateDeleted)
	f.undelete("a")
	restore := creation(&clusterspb.ClusterCreateRequest{
		Settings: new(clusterspb.ClusterSettings),
		Restore: &clusterspb.ClusterRestorePoint{
			Cluster: "a", Revision: uint64(revision), InPlace: true,
		},
	})
	f.with(clientPort, restore)
	f.put(port, "k", "second")
	f.stop(3)
	f.with(clientPort, restore)
	f.expect(port, "k", "first")
	f.start(3)
	if c := f.await("a", clusterspb.StateHealthy); len(c.Members) != 3 {
		t.Errorf("the members are %v", c.Members)
	}
}

func TestDrainsOutlastARestoreOfTheRoot(t *testing.T) {
	f := startFleet(t, 3)
	f.awaitLevel()
	drain := func(machine string, undo bool) {
		f.with(clientPort, func(ctx context.Context, root *client.Client) error {
			_, err := root.ClusterDrain(ctx,
				&clusterspb.ClusterDrainRequest{Machine: machine, Undo: undo})
			return err
		})
	}
	file := func(i int) string {
		return filepath.Join(f.dataDir(i), datadir.ClustersDir, "DRAINED")
	}
	expect := func(drained string) {
		for _, i := range f.running() {
			f.with(clientPort, func(ctx context.Context, root *client.Client) error {
				list, err := root.ClusterList(ctx, new(clusterspb.ClusterListRequest))
				saved, _ := os.ReadFile(file(i)) // an empty one does not match
				for _, m := range list.GetMachines() {
					if want := m.Name == drained; m.Drained != want ||
						bytes.Contains(saved, []byte(m.Name)) != want {
						return fmt.Errorf("m%d lists %v, and has saved %s", i, m, saved)
					}
				}
				return err
			}, i)
		}
	}
	drain("m1", false)
	f.stopAll()
	f.saveRoot("-backup")
	f.startAll()
	drain("m1", true)
	drain("m2", false)
	expect("m2")
	f.stopAll()
	f.replaceRoot("-backup")
	// Meanwhile, m3 has been in another root.
	f.must(os.WriteFile(file(3), []byte(`{"version":99,"machines":["m1","m2"]}`), 0o600))
	f.startAll()
	expect("m2")
}
