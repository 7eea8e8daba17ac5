package logical_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/feature/logical"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/ops/clusterops"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/replica/archive"
)

// rejects expects a request to the root, or to the given port, to fail with a code and a text.
func (f *fleet) rejects(
	port int, want codes.Code, text string, try func(context.Context, *client.Client) error,
) {
	f.t.Helper()
	f.with(port, func(ctx context.Context, c *client.Client) error {
		err := try(ctx, c)
		if err == nil {
			f.t.Fatalf("the request succeeded, want %q", text)
		}
		if code(err) != want || !strings.Contains(err.Error(), text) {
			return fmt.Errorf("want %v and %q, got %w", want, text, err)
		}
		return nil
	})
}

// creation returns one attempt to create a cluster.
func creation(req *clusterspb.ClusterCreateRequest) func(context.Context, *client.Client) error {
	return func(ctx context.Context, root *client.Client) error {
		_, err := root.ClusterCreate(ctx, req, nil, nil)
		return err
	}
}

func TestClustersAreSeparate(t *testing.T) {
	f := startFleet(t, 3)
	small := f.request("b")
	small.Settings.QuotaBytes = 1 << 20
	a, b := f.create(f.request("a")), f.create(small)
	first := f.put(a, "k", "in a")
	f.expect(b, "k", "")
	f.expect(clientPort, "k", "")

	// Neither a compaction nor a full quota in b affects a.
	f.put(a, "k", "again")
	for range 5 {
		f.put(b, "k", "in b")
	}
	f.with(b, func(ctx context.Context, c *client.Client) error {
		_, err := c.Compact(ctx, f.put(b, "k", "in b"))
		return err
	})
	f.rejects(b, codes.ResourceExhausted, "space exceeded",
		func(ctx context.Context, c *client.Client) error {
			_, err := c.Put(ctx, &pb.PutRequest{Key: []byte("big"), Value: make([]byte, 1<<20)})
			return err
		})
	if c := f.await("b", clusterspb.StateDegraded); !strings.Contains(c.Problems[0], "NOSPACE") {
		t.Errorf("problems of b: %q", c.Problems)
	}
	f.put(a, "big", strings.Repeat("x", 1<<20))
	f.with(a, func(ctx context.Context, c *client.Client) error {
		_, err := c.Range(ctx, &pb.RangeRequest{Key: []byte("k"), Revision: first})
		return err
	})

	f.rejects(a, codes.FailedPrecondition, "managed by its root",
		func(ctx context.Context, c *client.Client) error {
			_, err := c.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{"http://x:1"}})
			return err
		})
	f.rejects(a, codes.Unimplemented, "", func(ctx context.Context, c *client.Client) error {
		_, err := c.ClusterDelete(ctx, &clusterspb.ClusterDeleteRequest{Name: "b"})
		return err
	})
	f.rejects(clientPort, codes.FailedPrecondition, "kvorum cluster drain m2",
		func(ctx context.Context, c *client.Client) error {
			_, err := c.MemberRemove(ctx, f.nodes[2].ID())
			return err
		})
}

func TestUpdateAppliesWithoutARestart(t *testing.T) {
	f := startFleet(t, 1)
	req := f.request("a")
	req.Settings.QuotaBytes = 1 << 20
	a := f.create(req)
	update := func(quota, seconds *int64) func(context.Context, *client.Client) error {
		return func(ctx context.Context, root *client.Client) error {
			_, err := root.ClusterUpdate(ctx, &clusterspb.ClusterUpdateRequest{
				Name: "a", QuotaBytes: quota, CompactionSeconds: seconds,
			})
			return err
		}
	}
	f.with(clientPort, update(new(int64(64<<20)), nil))
	first := f.put(a, "big", strings.Repeat("x", 1<<20))
	f.put(a, "k", "v")
	f.rejects(clientPort, codes.FailedPrecondition, "higher quota", update(new(int64(1<<20)), nil))
	f.rejects(clientPort, codes.InvalidArgument, "too small", update(new(int64(5)), nil))

	f.with(clientPort, update(nil, new(int64(1))))
	f.with(a, func(ctx context.Context, c *client.Client) error {
		_, err := c.Range(ctx, &pb.RangeRequest{Key: []byte("k"), Revision: first})
		if code(err) != codes.OutOfRange {
			return fmt.Errorf("revision %d has not been compacted: %v", first, err)
		}
		return nil
	})
	if m := f.await("a", clusterspb.StateHealthy).Members[0]; m.QuotaBytes != 64<<20 {
		t.Errorf("the quota is %d after a change of the retention", m.QuotaBytes)
	}
}

// TestRateLimitsAreSeparate checks that clusters share the machine's scheduler, but no flow.
func TestRateLimitsAreSeparate(t *testing.T) {
	f := newFleet(t, 1)
	f.tune = func(_ int, cfg *node.Config) { cfg.Server.Fairness.DefaultLimit = 5 }
	f.startAll()
	a, b := f.create(f.request("a")), f.create(f.request("b"))
	f.put(a, "big", strings.Repeat("x", 1<<20)) // exhausts the limit for a minute
	put := func(ctx context.Context, c *client.Client) error {
		_, err := c.Put(ctx, &pb.PutRequest{Key: []byte("k")})
		return err
	}
	f.with(b, put)
	f.with(clientPort, put)
	f.rejects(a, codes.ResourceExhausted, "too many requests", put)
}

func TestRejectedCreationLeavesNothing(t *testing.T) {
	f := startFleet(t, 3)
	taken, err := net.Listen("tcp", f.address(3, firstPort))
	f.must(err)
	defer taken.Close()
	port := uint32(f.create(f.request("a")))
	type request = clusterspb.ClusterCreateRequest
	for _, c := range []struct {
		change func(*request)
		code   codes.Code
		text   string
	}{
		{func(r *request) { r.Settings = nil }, codes.InvalidArgument, "invalid name"},
		{func(r *request) { r.Settings.Name = "../b" }, codes.InvalidArgument, "invalid name"},
		{func(r *request) { r.Settings.Name = "a" }, codes.AlreadyExists, "already exists"},
		{func(r *request) { r.Settings.Port = port }, codes.AlreadyExists, "belongs to"},
		{func(r *request) { r.Settings.Port = firstPort }, codes.FailedPrecondition, "m3 cannot"},
		{func(r *request) { r.Settings.Port = 1 << 16 }, codes.InvalidArgument, "invalid port"},
		{func(r *request) { r.Replicas = 5 }, codes.FailedPrecondition, "too few machines"},
		{func(r *request) { r.Machines = []string{"m9"} }, codes.InvalidArgument, "not a member"},
		{func(r *request) { r.Machines = []string{"m1", "m1"} }, codes.InvalidArgument, "twice"},
		{
			func(r *request) { r.Settings.ClientNames = []string{"b"} },
			codes.FailedPrecondition, "requires client certificates",
		},
		{func(r *request) { r.SnapshotBytes = 100 }, codes.InvalidArgument, "the snapshot"},
		{func(r *request) { r.SnapshotBytes = -1 }, codes.InvalidArgument, "out of range"},
		{
			func(r *request) { r.Restore = &clusterspb.ClusterRestorePoint{Cluster: "a"} },
			codes.FailedPrecondition, "no continuous backup",
		},
	} {
		req := f.request("b")
		c.change(req)
		f.rejects(clientPort, c.code, c.text, func(ctx context.Context, root *client.Client) error {
			_, err := root.ClusterCreate(ctx, req, bytes.NewReader(make([]byte, 100)), nil)
			return err
		})
	}
	for i := 1; i <= 3; i++ {
		left, _ := filepath.Glob(filepath.Join(f.dataDir(i), "clusters", "b*"))
		temp, _ := filepath.Glob(filepath.Join(f.dataDir(i), "clusters", ".tmp", "*"))
		if len(left)+len(temp) > 0 {
			t.Errorf("left behind: %v %v", left, temp)
		}
	}
}

func TestDeletedDataIsKeptAndNeverRevived(t *testing.T) {
	f := startFleet(t, 3)
	req := f.request("a")
	port := f.create(req)
	f.put(port, "k", "old")
	old := fmt.Sprintf("%x", f.await("a", clusterspb.StateHealthy).Id)
	f.delete(&clusterspb.ClusterDeleteRequest{Name: "a"})
	f.await("a", clusterspb.StateDeleted)

	f.create(req)
	f.expect(port, "k", "")
	f.rejects(clientPort, codes.InvalidArgument, "specify the ID",
		func(ctx context.Context, root *client.Client) error {
			again := &clusterspb.ClusterDeleteRequest{Name: "a", KeepSeconds: 1}
			_, err := root.ClusterDelete(ctx, again)
			return err
		})
	f.rejects(clientPort, codes.FailedPrecondition, "in use again",
		func(ctx context.Context, root *client.Client) error {
			_, err := root.ClusterUndelete(ctx, &clusterspb.ClusterUndeleteRequest{Name: old})
			return err
		})
	second := fmt.Sprintf("%x", f.await("a", clusterspb.StateHealthy).Id)
	f.delete(&clusterspb.ClusterDeleteRequest{Name: second, KeepSeconds: 1})
	for i := 1; i <= 3; i++ {
		f.awaitDirs(i, "a", 1)
	}
	f.undelete(old)
	f.expect(port, "k", "old")

	// The clients of a deleted cluster must not reach another tenant.
	f.delete(&clusterspb.ClusterDeleteRequest{Name: old})
	req.Settings.Name = "b"
	f.rejects(clientPort, codes.AlreadyExists, "--release-names", creation(req))
	f.delete(&clusterspb.ClusterDeleteRequest{Name: second, ReleaseNames: true})
	f.rejects(clientPort, codes.AlreadyExists, old+" --release-names", creation(req))
	f.delete(&clusterspb.ClusterDeleteRequest{Name: old, ReleaseNames: true})
	f.create(req)
}

func TestRestoredCatalogDeletesNothing(t *testing.T) {
	f := startFleet(t, 3)
	revived := f.create(f.request("revived"))
	f.put(revived, "k", "v")
	// The backup says that the time to keep the cluster has ended. A machine is down, so that the
	// data is not erased before the deletion is undone.
	f.stop(3)
	f.delete(&clusterspb.ClusterDeleteRequest{Name: "revived", KeepSeconds: 1})
	f.stopAll()
	f.saveRoot("-backup")
	f.start(1, 2)
	f.with(clientPort, func(ctx context.Context, root *client.Client) error {
		_, _ = root.ClusterUndelete(ctx, &clusterspb.ClusterUndeleteRequest{Name: "revived"})
		resp, err := root.ClusterList(ctx, new(clusterspb.ClusterListRequest))
		if err == nil && len(resp.Clusters) == 0 {
			err = errors.New("still deleted")
		}
		return err
	})
	f.start(3)
	f.awaitReady(1, 2, 3)
	later := f.create(f.request("later"))
	f.put(later, "k", "v")

	for i, label := range []string{"-backup", ""} {
		f.stopAll()
		f.replaceRoot(label)
		f.startAll()
		f.expect(revived, "k", "v")
		f.expect(later, "k", "v")
		// A new machine learns of both clusters, so the catalog has them again.
		f.start(4 + i)
		f.expect(revived, "k", "v", 4+i)
		f.expect(later, "k", "v", 4+i)
	}
}

func TestClustersRestartWithoutTheRoot(t *testing.T) {
	f := startFleet(t, 3)
	f.start(4, 5)
	f.awaitReady(4, 5)
	port := f.create(f.request("a", "m1", "m4", "m5"))
	f.put(port, "k", "before")
	f.stopAll()
	f.start(4, 5)
	f.expect(port, "k", "before", 4)
	f.put(port, "k", "after", 5)
	if c := f.await("a", clusterspb.StateDegraded); len(c.Members) != 2 {
		t.Errorf("status without a quorum of the root: %v", c)
	}
}

func TestMoveKeepsWatchesAndLeases(t *testing.T) {
	testrun.RequireFull(t)
	f := startFleet(t, 3)
	f.start(4, 5, 6)
	f.awaitReady(4, 5, 6)
	port := f.create(f.request("a", "m1", "m2", "m3"))
	var lease int64
	f.with(port, func(ctx context.Context, c *client.Client) error {
		resp, err := c.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 600})
		lease = resp.GetID()
		return err
	})
	first := f.put(port, "k", "0", 6) // forwarded
	c := f.client(nil, port, 1)
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	watched := make(chan error, 1)
	created, create := context.WithCancel(ctx)
	go func() {
		next := first
		done := errors.New("done")
		err := c.Watch(ctx, client.Watch{
			Request:       &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: first},
			AnswerTimeout: patience,
			Created:       func(*pb.ResponseHeader) error { create(); return nil },
			Tell: func(resp *pb.WatchResponse) error {
				for _, e := range resp.Events {
					if e.Kv.ModRevision != next {
						return fmt.Errorf("revision %d, want %d", e.Kv.ModRevision, next)
					}
					if next++; string(e.Kv.Value) == "last" {
						return done
					}
				}
				return nil
			},
		})
		if create(); errors.Is(err, done) {
			err = nil
		}
		watched <- err
	}()

	<-created.Done()
	f.move("a", "m4", "m5", "m6")
	f.eventually(func(context.Context) error {
		f.put(port, "k", "during", 1)
		if dirs := slices.Concat(f.memberDirs(1, "a"), f.memberDirs(2, "a"),
			f.memberDirs(3, "a")); len(dirs) > 0 {
			return fmt.Errorf("not yet deleted: %v", dirs)
		}
		return nil
	})
	if moved := f.await("a", clusterspb.StateHealthy); len(moved.Members) != 3 {
		t.Errorf("after the move: %v", moved)
	}
	f.with(port, func(ctx context.Context, c *client.Client) error {
		_, err := c.Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: []byte("last"), Lease: lease})
		return err
	}, 1)
	f.must(<-watched)
}

func TestDrainOfAMachineThatIsDown(t *testing.T) {
	f := startFleet(t, 3)
	port := f.create(f.request("a"))
	f.put(port, "k", "v")
	drain := func(ctx context.Context, root *client.Client) error {
		_, err := root.ClusterDrain(ctx, &clusterspb.ClusterDrainRequest{Machine: "m3"})
		return err
	}
	f.rejects(clientPort, codes.FailedPrecondition, "m3 would be drained", drain)
	f.start(4)
	f.awaitReady(4)
	f.stop(3)
	f.with(clientPort, drain)
	if c := f.await("a", clusterspb.StateHealthy); slices.Contains(c.Machines, "m3") {
		t.Errorf("after the drain: %v", c)
	}
	f.start(3)
	f.awaitDirs(3, "a", 0)
	f.expect(port, "k", "v", 3)
}

// TestMachineMissesAMove covers a member whose peers have all left while it was down.
func TestMachineMissesAMove(t *testing.T) {
	testrun.RequireFull(t)
	f := startFleet(t, 3)
	f.start(4)
	f.awaitReady(4)
	port := f.create(f.request("a", "m1", "m2", "m3"))
	f.put(port, "k", "v")
	f.stop(3)
	f.move("a", "m4")
	f.awaitDirs(1, "a", 0)
	f.awaitDirs(2, "a", 0)
	f.start(3)
	f.awaitReady(3)
	f.stop(4)
	clusters, backup := filepath.Join(f.dataDir(4), "clusters"), filepath.Join(f.dir, "backup")
	f.must(os.CopyFS(backup, os.DirFS(clusters)))
	f.start(4)
	f.move("a", "m3")
	f.awaitDirs(4, "a", 0)
	f.expect(port, "k", "v", 3)

	// An old copy of the only member elects itself. It must stop, and keep its files.
	f.put(port, "k", "moved", 3)
	f.stop(4)
	f.must(errors.Join(os.RemoveAll(clusters), os.Rename(backup, clusters)))
	f.start(4)
	f.awaitDirs(4, "a", 0)
	f.expect(port, "k", "moved", 4)
	if kept, _ := filepath.Glob(filepath.Join(clusters, "a-*", "former-*")); len(kept) != 1 {
		t.Errorf("kept directories: %v", kept)
	}
}

// TestOldDiskConsultsItsPeers starts a machine from an old disk while the root has no quorum.
func TestOldDiskConsultsItsPeers(t *testing.T) {
	testrun.RequireFull(t)
	f := startFleet(t, 1)
	f.start(2, 3)
	f.awaitReady(2, 3)
	moved, updated := f.create(f.request("a", "m3")), f.create(f.request("b", "m3"))
	f.put(updated, "k", "v")
	f.stop(3)
	backup := filepath.Join(f.dir, "backup")
	f.must(os.CopyFS(backup, os.DirFS(f.dataDir(3))))
	f.start(3)
	f.update(&clusterspb.ClusterUpdateRequest{Name: "b", CompactionSeconds: new(int64(3600))})
	f.move("a", "m2")
	f.eventually(func(context.Context) error {
		entries, err := logical.StoredEntries(vfs.Default, f.dataDir(2))
		for _, e := range entries {
			if e.Name == "a" && (e.Machines[0] != "m2" || e.MovingFrom != nil) {
				return errors.New("the move has not finished")
			}
		}
		return err
	})
	f.put(moved, "k", "moved", 2)
	f.stop(1, 3)
	f.must(errors.Join(os.RemoveAll(f.dataDir(3)), os.Rename(backup, f.dataDir(3))))
	f.start(3)
	f.expect(updated, "k", "v", 3)
	f.with(moved, func(ctx context.Context, c *client.Client) error {
		resp, err := c.Range(ctx, &pb.RangeRequest{Key: []byte("k")})
		if err == nil && resp.Count == 0 {
			err = errors.New("the old copy serves clients")
		}
		return err
	}, 3)
}

func TestOnlyCopyIsNotGivenUp(t *testing.T) {
	testrun.RequireFull(t)
	f := startFleet(t, 3)
	f.start(4)
	f.awaitReady(4)
	f.create(f.request("a", "m4"))
	f.create(f.request("b", "m4"))
	f.delete(&clusterspb.ClusterDeleteRequest{Name: "b"})
	// A file in the place of its directory keeps the new member from starting.
	entries, _ := filepath.Glob(filepath.Join(f.dataDir(4), "clusters", "a-*.json"))
	blocked := filepath.Join(f.dataDir(1), "clusters",
		strings.TrimSuffix(filepath.Base(entries[0]), ".json"))
	f.must(os.MkdirAll(filepath.Dir(blocked), 0o700))
	f.must(os.WriteFile(blocked, nil, 0o600))
	f.move("a", "m1")
	id := f.nodes[4].ID()
	remove := func(ctx context.Context, root *client.Client) error {
		_, err := root.MemberRemove(ctx, id)
		return err
	}
	f.rejects(clientPort, codes.FailedPrecondition, "kvorum cluster drain m4", remove)

	f.stop(4)
	down := f.await("a", clusterspb.StateUnavailable)
	root := f.client(nil, clientPort, 1)
	defer root.Close()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	f.with(clientPort, func(ctx context.Context, root *client.Client) error {
		_, err := root.ClusterDrain(ctx, &clusterspb.ClusterDrainRequest{Machine: "m4"})
		return err
	}, 1)
	waiter := clusterops.Waiter{Client: root, Timeout: 2 * time.Second, Out: io.Discard}
	if _, err := waiter.Available(ctx, down); !strings.Contains(fmt.Sprint(err), "no leader") {
		t.Errorf("the wait after an undelete: %v", err)
	}
	if err := waiter.Drain(ctx, "m4"); !strings.Contains(fmt.Sprint(err), "a has no leader") {
		t.Errorf("the drain of m4: %v", err)
	}
	f.with(clientPort, func(ctx context.Context, root *client.Client) error {
		_, err := root.ClusterDrain(ctx, &clusterspb.ClusterDrainRequest{Machine: "m4", Undo: true})
		return err
	})
	f.rejects(clientPort, codes.FailedPrecondition, "may need the data of member m4", remove)
	f.rejects(clientPort, codes.FailedPrecondition, "a has no leader",
		func(ctx context.Context, root *client.Client) error {
			_, err := root.ClusterMove(ctx,
				&clusterspb.ClusterMoveRequest{Name: "a", Machines: []string{"m2"}})
			return err
		})

	f.delete(&clusterspb.ClusterDeleteRequest{Name: "a"})
	f.rejects(clientPort, codes.FailedPrecondition, "deleted logical cluster b", remove)
	f.delete(&clusterspb.ClusterDeleteRequest{Name: "b", KeepSeconds: 1})
	// The entry of a lists m1, but the move never finished.
	f.rejects(clientPort, codes.FailedPrecondition, "deleted logical cluster a", remove)
	f.delete(&clusterspb.ClusterDeleteRequest{Name: "a", KeepSeconds: 1})
	f.with(clientPort, remove)
	f.rejects(clientPort, codes.FailedPrecondition, "have been removed (m4)",
		func(ctx context.Context, root *client.Client) error {
			_, err := root.ClusterUndelete(ctx, &clusterspb.ClusterUndeleteRequest{Name: "b"})
			return err
		})
}

func TestLostOrCorruptMemberIsReplaced(t *testing.T) {
	f := startFleet(t, 3)
	a, b := f.create(f.request("a")), f.create(f.request("b"))
	f.put(a, "k", "in a")
	f.put(b, "k", "in b")

	f.stop(1)
	corrupt := f.memberDirs(1, "a")[0]
	f.must(os.WriteFile(filepath.Join(corrupt, "IDENTITY"), []byte("corrupt"), 0o600))
	entries, _ := filepath.Glob(filepath.Join(f.dataDir(1), "clusters", "b-*.json"))
	f.must(os.WriteFile(entries[0], []byte("{}"), 0o600))
	f.start(1)
	f.awaitDirs(1, "a", 2) // the corrupt one is kept
	f.await("a", clusterspb.StateHealthy)
	f.await("b", clusterspb.StateHealthy)

	// A majority without data must not start an empty cluster.
	f.stopAll()
	aside := filepath.Join(f.dir, "aside")
	f.must(os.Rename(filepath.Join(f.dataDir(2), "clusters"), aside))
	f.must(os.RemoveAll(filepath.Join(f.dataDir(3), "clusters")))
	f.startAll()
	f.await("a", clusterspb.StateUnavailable)
	if dirs := slices.Concat(f.memberDirs(2, "a"), f.memberDirs(3, "a")); len(dirs) > 0 {
		t.Fatalf("bootstrapped again: %v", dirs)
	}
	f.stop(2)
	f.must(os.RemoveAll(filepath.Join(f.dataDir(2), "clusters")))
	f.must(os.Rename(aside, filepath.Join(f.dataDir(2), "clusters")))
	f.start(2)
	f.await("a", clusterspb.StateHealthy)
	f.expect(a, "k", "in a", 3)
	f.expect(b, "k", "in b", 3)
}

func TestImportAndRestore(t *testing.T) {
	testrun.RequireFull(t)
	f := newFleet(t, 3)
	store, err := archive.OpenDirectory(filepath.Join(f.dir, "archive"), true)
	f.must(err)
	f.tune = func(_ int, cfg *node.Config) {
		cfg.Server.Archive = &archive.Config{Store: store}
		cfg.Server.Tuning.ArchiveTryInterval = -1
	}
	f.startAll()
	a := f.create(f.request("a"))
	f.with(clientPort, func(ctx context.Context, root *client.Client) error {
		resp, err := root.ClusterList(ctx, &clusterspb.ClusterListRequest{Name: "a"})
		if err != nil {
			return err
		}
		own, err := archive.OpenDirectory(resp.Clusters[0].Archive, false)
		if err != nil {
			return err
		}
		if oldest, err := archive.Oldest(ctx, own); err != nil || oldest.Index == 0 {
			return errors.Join(errors.New("no base snapshot yet"), err)
		}
		return nil
	})
	first := f.put(a, "k", "first")
	second := f.put(a, "k", "second")

	file := f.snapshot(a)
	b := f.create(f.request("b", "m2", "m3"), file...) // not on the machine that imports it
	f.expect(b, "k", "second")
	if next := f.put(b, "k", "third"); next <= second || next > second+100 {
		t.Errorf("revision %d after the import of revision %d", next, second)
	}

	restore := func(name, from string, revision int64, machines ...string) (port int) {
		req := f.request(name, machines...)
		req.Restore = &clusterspb.ClusterRestorePoint{Cluster: from, Revision: uint64(revision)}
		return f.create(req)
	}
	c := restore("c", "a", first, "m2")
	f.expect(c, "k", "first")
	f.expect(a, "k", "second")
	used := f.put(c, "k", "in c")
	if again := f.put(restore("d", "a", first, "m1"), "k", "in d"); again <= used {
		t.Errorf("a second restore uses revision %d, and the first has used %d", again, used)
	}

	// Each move replaces all disks, and the backup must continue without a gap.
	f.move("c", "m3")
	f.awaitDirs(2, "c", 0)
	f.put(c, "k", "moved")
	f.move("c", "m1")
	f.awaitDirs(3, "c", 0)
	e := restore("e", "c", used, "m2")
	f.expect(e, "k", "in c")
	f.expect(restore("f", "c", used+1, "m2"), "k", "moved")
}

// snapshot returns a snapshot file with all writes to a cluster.
func (f *fleet) snapshot(port int) (file []byte) {
	f.with(port, func(ctx context.Context, c *client.Client) error {
		if _, err := c.Range(ctx, &pb.RangeRequest{Key: []byte("k")}); err != nil {
			return err
		}
		stream, err := c.Snapshot(ctx)
		if err != nil {
			return err
		}
		defer stream.Close()
		for file = nil; ; {
			part, err := stream.Next()
			if file = append(file, part.GetBlob()...); err == io.EOF {
				return nil
			} else if err != nil {
				return err
			}
		}
	}, 1)
	return file
}

// TestImportSurvivesARestart restarts a machine that could not write to clusters/ from the moment
// that the catalog had the entry.
func TestImportSurvivesARestart(t *testing.T) {
	var armed, failing atomic.Bool
	disk := errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if armed.Load() && strings.Contains(op.Path, "/clusters/") &&
			(failing.Load() || strings.HasSuffix(op.Path, ".json")) {
			failing.Store(true)
			return syscall.EROFS
		}
		return nil
	}))
	f := startTuned(t, 1, func(_ int, cfg *node.Config) { cfg.Server.FS = disk })
	f.awaitLevel()
	f.put(clientPort, "k", "v")
	file, req, root := f.snapshot(clientPort), f.request("a"), f.client(nil, clientPort, 1)
	defer root.Close()
	req.SnapshotBytes = int64(len(file))
	armed.Store(true)
	ctx, cancel := context.WithCancel(t.Context())
	var request sync.WaitGroup
	request.Go(func() { _, _ = root.ClusterCreate(ctx, req, bytes.NewReader(file), nil) })
	f.await("a", clusterspb.StateCreating)
	cancel()
	request.Wait()
	f.stop(1)
	armed.Store(false)
	f.start(1)
	f.expect(int(req.Settings.Port), "k", "v")
}

// startArchivedFleet starts three machines whose archives are written only on demand.
func startArchivedFleet(t *testing.T) *fleet {
	f := newFleet(t, 3)
	store, err := archive.OpenDirectory(filepath.Join(f.dir, "archive"), true)
	f.must(err)
	f.tune = func(_ int, cfg *node.Config) {
		cfg.Server.Archive = &archive.Config{Store: store, Interval: time.Hour}
		cfg.Server.Tuning.ArchiveTryInterval = -1
	}
	f.startAll()
	return f
}

func TestRestoreAfterDeletionHasEveryWrite(t *testing.T) {
	testrun.RequireFull(t)
	f := startArchivedFleet(t)
	req := f.request("a")
	port := f.create(req)
	old := f.await("a", clusterspb.StateHealthy)
	first := f.put(port, "k", "first")
	f.delete(&clusterspb.ClusterDeleteRequest{Name: "a"})
	req.Settings.Name, req.Restore = "b", &clusterspb.ClusterRestorePoint{Cluster: "a"}
	f.expect(f.create(req), "k", "first")
	f.delete(&clusterspb.ClusterDeleteRequest{Name: "b", ReleaseNames: true})

	// The archive loses the last write, and no machine has seen the deletion since its start.
	behind := filepath.Join(f.dir, "behind")
	f.must(os.CopyFS(behind, os.DirFS(old.Archive)))
	f.undelete("a")
	f.put(port, "k", "second")
	f.delete(&clusterspb.ClusterDeleteRequest{Name: "a"})
	f.stopAll()
	f.must(errors.Join(os.RemoveAll(old.Archive), os.Rename(behind, old.Archive)))
	f.startAll()
	req.Settings.Name = "a"
	f.rejects(clientPort, codes.FailedPrecondition, fmt.Sprint("--rev ", first), creation(req))
	req.Restore.Revision = uint64(first)
	f.expect(f.create(req), "k", "first")

	req.Settings = f.request("c").Settings
	f.rejects(clientPort, codes.InvalidArgument, fmt.Sprintf("%x", old.Id), creation(req))
}

// TestMachineStopsDuringARestore stops the machine that has the only copy of the restored data.
func TestMachineStopsDuringARestore(t *testing.T) {
	testrun.RequireFull(t)
	f, disk := startArchivedFleet(t), newFaultyDisk()
	archived := f.tune
	f.restartWith(3, func(i int, cfg *node.Config) {
		if archived(i, cfg); i == 3 {
			cfg.Server.FS = disk
		}
	})()
	f.awaitLevel()
	port := f.create(f.request("a", "m2"))
	first := f.put(port, "k", "first")
	f.delete(&clusterspb.ClusterDeleteRequest{Name: "a"}) // completes the archive
	f.await("a", clusterspb.StateDeleted)
	f.undelete("a")
	restore := creation(&clusterspb.ClusterCreateRequest{
		Settings: new(clusterspb.ClusterSettings), Machines: []string{"m3"},
		Restore: &clusterspb.ClusterRestorePoint{
			Cluster: "a", Revision: uint64(first), InPlace: true,
		},
	})
	resume := disk.stall(t, "/1/")
	root := f.client(nil, clientPort, 1)
	defer root.Close()
	result := make(chan error, 1)
	go func() { result <- restore(t.Context(), root) }()
	f.awaitDirs(3, "a", 1)
	f.rejects(clientPort, codes.AlreadyExists, "already being restored", restore)
	f.put(port, "k", "during")
	f.stop(1)
	if resume(); <-result == nil {
		t.Fatal("the restore was not interrupted")
	}
	f.awaitDirs(3, "a", 0)
	f.expect(port, "k", "during")
	f.with(clientPort, restore)
	f.expect(port, "k", "first")
}

func TestRestoreReportsAnUnknownEnd(t *testing.T) {
	f := startArchivedFleet(t)
	req := f.request("a", "m3")
	revision := f.put(f.create(req), "k", "v")
	f.delete(&clusterspb.ClusterDeleteRequest{Name: "a"}) // completes the archive
	f.await("a", clusterspb.StateDeleted)
	f.undelete("a")
	f.stop(3)

	req = f.request("b", "m1")
	req.Restore = &clusterspb.ClusterRestorePoint{Cluster: "a"}
	remedy := fmt.Sprint("--rev ", revision)
	f.rejects(clientPort, codes.FailedPrecondition, remedy, creation(req))
	f.delete(&clusterspb.ClusterDeleteRequest{Name: "a"})
	f.rejects(clientPort, codes.FailedPrecondition, remedy, creation(req))
	req.Restore.Revision = uint64(revision)
	f.expect(f.create(req), "k", "v")
}

// TestMachinesShareAnAddress covers "kvorum up", where only one member can open a cluster's port.
func TestMachinesShareAnAddress(t *testing.T) {
	f := newFleet(t, 3)
	f.tune = func(i int, cfg *node.Config) {
		cfg.Clients[0].Host = f.address(1, clientPort+10*(i-1))
	}
	f.startAll()
	req := f.request("a")
	f.with(clientPort, func(ctx context.Context, root *client.Client) error {
		_, err := root.ClusterCreate(ctx, req, nil, nil)
		if code(err) == codes.AlreadyExists {
			return nil
		}
		return err
	}, 1)
	for i := 1; i <= 3; i++ {
		f.stop(i)
		f.put(int(req.Settings.Port), "k", "v", 1)
		f.start(i)
		f.awaitReady(i)
	}
}
