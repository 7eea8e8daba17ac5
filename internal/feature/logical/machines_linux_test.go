package logical_test

import (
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
	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/ops/clusterops"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// These tests check that logical clusters survive what the root survives.

func (f *fleet) peerURL(i int) string { return "http://" + f.address(i, peerPort) }

// awaitLevel waits until all running machines accept every setting.
func (f *fleet) awaitLevel() {
	for _, i := range f.running() {
		f.with(clientPort, func(ctx context.Context, root *client.Client) error {
			resp, err := root.Status(ctx)
			if err != nil {
				return err
			}
			if features, _ := memberspb.FeaturesOf(resp); features.Level < features.Supported {
				return errors.New("the feature level has not risen")
			}
			return nil
		}, i)
	}
}

// awaitMachines waits until a cluster is healthy on the given machines, which are sorted.
func (f *fleet) awaitMachines(cluster string, want ...string) {
	f.t.Helper()
	f.eventually(func(context.Context) error {
		got := f.await(cluster, clusterspb.StateHealthy).Machines
		if slices.Sort(got); !slices.Equal(got, want) {
			return fmt.Errorf("%s is on %v, want %v", cluster, got, want)
		}
		return nil
	})
}

func TestReplacedMachineHandsOverItsClusters(t *testing.T) {
	testrun.RequireFull(t)
	t.Parallel()
	for _, successor := range []string{"m3", "m4"} {
		t.Run(successor, func(t *testing.T) {
			f := startTuned(t, 3, func(i int, cfg *node.Config) {
				if s := &cfg.Server; i == 4 {
					s.InitialCluster = map[string][]string{successor: s.InitialCluster[s.Name]}
					s.Name, cfg.Entry.Join.Learner = successor, false
				}
			})
			f.awaitLevel()
			all, ports := []string{"m1", "m2", "m3"}, make([]int, 3)
			for i := range ports {
				ports[i] = f.create(f.request(fmt.Sprint("c", i), all[i:]...))
				f.put(ports[i], "k", "v")
			}
			kept := []int{f.createDeleted("d0", all...), f.createDeleted("d1", "m3")}
			old := f.nodes[3]
			f.with(clientPort, func(ctx context.Context, root *client.Client) error {
				_, err := root.MemberReplaceAs(ctx, old.ID(), []string{f.peerURL(4)}, successor)
				return err
			})
			// A file in the place of its directory keeps one cluster from moving.
			blocked := strings.Replace(filepath.Dir(f.memberDirs(3, "c0")[0]), f.dataDir(3),
				f.dataDir(4), 1)
			f.must(os.MkdirAll(filepath.Dir(blocked), 0o700))
			f.must(os.WriteFile(blocked, nil, 0o600))
			f.start(4)
			f.awaitDirs(4, "c2", 1)
			f.with(ports[2], func(ctx context.Context, c *client.Client) error {
				list, err := c.MemberList(ctx, true)
				if m := list.GetMembers(); len(m) != 1 || m[0].PeerURLs[0] != f.peerURL(4) {
					return errors.Join(errors.New("the only copy has not moved"), err)
				}
				return err
			})
			for _, i := range []int{3, 4} {
				f.rejects(clientPort, codes.FailedPrecondition, "logical cluster",
					func(ctx context.Context, root *client.Client) error {
						_, err := root.MemberRemove(ctx, f.nodes[i].ID())
						return err
					})
			}
			f.must(os.Remove(blocked))
			f.eventually(func(context.Context) error {
				f.expect(ports[2], "k", "v", 1)
				if !errors.Is(old.Err(), member.ErrRemoved) {
					return errors.New("the old machine has not been removed")
				}
				return nil
			})
			f.stop(3)
			all[2] = successor
			for i, port := range ports {
				f.awaitMachines(fmt.Sprint("c", i), all[i:]...)
				f.expect(port, "k", "v", 4)
			}
			for i, port := range kept {
				f.awaitDirs(4, fmt.Sprint("d", i), 1)
				f.undelete(fmt.Sprint("d", i))
				f.expect(port, "k", "v", 4)
			}
		})
	}
}

// awaitWitness returns the ID of a witness other than old, once it is healthy on all machines.
func (f *fleet) awaitWitness(port int, old string) (id string) {
	for _, i := range f.running() {
		f.with(port, func(ctx context.Context, c *client.Client) error {
			resp, err := c.Status(ctx)
			if err != nil {
				return err
			}
			w, _ := memberspb.WitnessOf(resp)
			if id = w.ID; id == old || w.State != "healthy" {
				return fmt.Errorf("the witness is %+v", w)
			}
			return nil
		}, i)
	}
	return id
}

func TestPairSurvivesWithTheRootsWitness(t *testing.T) {
	first, second := t.TempDir(), t.TempDir()
	f := startTuned(t, 2, func(_ int, cfg *node.Config) { cfg.Server.Witness = first })
	port := f.create(f.request("a"))
	f.put(port, "k", "before")
	old := f.awaitWitness(port, "")
	send(f, clientPort, (*client.Client).WitnessChange, &memberspb.WitnessChangeRequest{
		Action: memberspb.WitnessChangeRequest_REPLACE, Location: second,
	})
	f.awaitWitness(port, old)
	f.must(os.RemoveAll(first))
	f.awaitCanStop(1)
	f.stop(1)
	f.expect(port, "k", "before")
	f.put(port, "k", "after")
}

func TestNoWitnessIsCreatedInAnEmptyMountPoint(t *testing.T) {
	testrun.RequireFull(t)
	share := t.TempDir()
	f := startTuned(t, 2, func(_ int, cfg *node.Config) { cfg.Server.Witness = share })
	f.awaitWitness(clientPort, "")
	f.must(errors.Join(os.Rename(share, share+".away"), os.Mkdir(share, 0o700)))
	req := f.request("a")
	f.with(clientPort, func(ctx context.Context, root *client.Client) error {
		c, err := root.ClusterCreate(ctx, req, nil, nil)
		if err == nil && !strings.Contains(fmt.Sprint(c.Warnings), "without a witness") {
			t.Errorf("the warnings are %q", c.Warnings)
		}
		return err
	})
	f.must(errors.Join(os.RemoveAll(share), os.Rename(share+".away", share)))
	f.awaitWitness(int(req.Settings.Port), "")
}

// TestNewAddressWithoutALeader moves a machine without which a cluster has no quorum.
func TestNewAddressWithoutALeader(t *testing.T) {
	testrun.RequireFull(t)
	f := startFleet(t, 3)
	port := f.create(f.request("a", "m2", "m3"))
	f.put(port, "k", "v")
	f.restartWith(3, func(_ int, cfg *node.Config) {
		cfg.Peers[0].Host = f.address(9, peerPort)
		cfg.Server.InitialCluster["m3"], cfg.Server.InitialClusterSet = []string{f.peerURL(9)}, true
	})()
	f.with(clientPort, func(ctx context.Context, root *client.Client) error {
		_, err := root.MemberUpdate(ctx, f.nodes[3].ID(), []string{f.peerURL(9)})
		return err
	}, 1)
	f.expect(port, "k", "v")
}

func TestClusterReturnsAfterAFullDisk(t *testing.T) {
	t.Parallel()
	for name, kind := range map[string]errorfs.OpKind{
		".sst write": errorfs.OpFileWrite, "MANIFEST write": errorfs.OpFileWrite,
		"MANIFEST sync": errorfs.OpFileSync,
	} {
		t.Run(name, func(t *testing.T) {
			file := strings.Fields(name)[0]
			disk := new(faultyDisk)
			var isFailing atomic.Bool
			disk.FS = errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if isFailing.Load() && op.Kind == kind &&
					strings.Contains(op.Path, "/clusters/") &&
					strings.Contains(filepath.Base(op.Path), file) {
					disk.full.Store(true) // any earlier, and the write would be rejected
					return syscall.ENOSPC
				}
				return nil
			}))
			f := startTuned(t, 1, func(_ int, cfg *node.Config) { cfg.Server.FS = disk })
			port := f.create(f.request("a"))
			f.put(port, "k", "v")
			isFailing.Store(true)
			f.with(port, func(ctx context.Context, c *client.Client) error {
				ctx, cancel := context.WithTimeout(ctx, time.Second)
				defer cancel()
				_, err := c.Put(ctx, &pb.PutRequest{Key: []byte("big"), Value: noise(1 << 20)})
				if !disk.full.Load() {
					return errors.Join(errors.New("the database has not been flushed"), err)
				}
				return nil
			})
			f.rejects(clientPort, codes.FailedPrecondition, "of disk space left",
				creation(f.request("b")))
			f.await("a", clusterspb.StateUnavailable)
			isFailing.Store(false)
			disk.full.Store(false)
			f.await("a", clusterspb.StateHealthy)
			f.expect(port, "k", "v")
		})
	}
}

func TestAutopilotRebuildsAndSpreadsCopies(t *testing.T) {
	testrun.RequireFull(t)
	zones, after := "-123333", time.Duration(0)
	f := startTuned(t, 1, func(i int, cfg *node.Config) {
		cfg.Server.Autopilot, cfg.Zone, cfg.RebuildAfter = true, zones[i:i+1], after
	})
	f.start(2, 3)
	f.awaitReady(2, 3)
	port := f.create(f.request("a"))
	f.put(port, "k", "v")
	f.createDeleted("kept")
	f.start(4)
	removed := f.nodes[2].ID()
	f.stop(2)
	send(f, clientPort, (*client.Client).MemberRemove, removed)
	f.awaitMachines("a", "m1", "m3", "m4")
	f.awaitDirs(4, "kept", 1)
	// Scripts drain a machine after its removal.
	send(f, clientPort, (*client.Client).ClusterDrain,
		&clusterspb.ClusterDrainRequest{Machine: "m2"})

	zones = "-123323"
	f.start(5)
	f.awaitMachines("a", "m1", "m3", "m5")

	after = 5 * time.Second
	f.restartWith(1, f.tune)()
	f.stop(3)
	f.awaitMachines("a", "m1", "m4", "m5")

	f.update(&clusterspb.ClusterUpdateRequest{Name: "a", Replicas: 1})
	f.awaitMachines("a", "m1")
	f.update(&clusterspb.ClusterUpdateRequest{Name: "a", Replicas: 3})
	f.awaitMachines("a", "m1", "m4", "m5")
	f.expect(port, "k", "v")
}

func TestDrainMovesADeletedCluster(t *testing.T) {
	f := startFleet(t, 1)
	f.start(2)
	f.awaitReady(2)
	port := f.createDeleted("a", "m2")
	drain := func(machine string) {
		send(f, clientPort, (*client.Client).ClusterDrain,
			&clusterspb.ClusterDrainRequest{Machine: machine})
		f.with(clientPort, func(ctx context.Context, root *client.Client) error {
			waiter := clusterops.Waiter{Client: root, Timeout: patience, Out: io.Discard}
			return waiter.Drain(ctx, machine)
		}, 1)
	}
	drain("m2")
	id := f.nodes[2].ID()
	f.stop(2)
	send(f, clientPort, (*client.Client).MemberRemove, id)
	if conn, err := net.Dial("tcp", f.address(1, port)); err == nil {
		t.Errorf("the deleted cluster's port is open (%v)", conn.Close())
	}
	drain("m1") // there is no other machine, which must not fail the drain
	f.undelete("a")
	f.expect(port, "k", "v")
}

// Release 0.3.0 does not move deleted clusters, so its scripts expect none to hold them up.
func TestFailingMoveOfADeletedClusterAllowsTheRemoval(t *testing.T) {
	testrun.RequireFull(t)
	f := startFleet(t, 4)
	f.awaitLevel()
	port := f.createDeleted("a", "m1", "m2", "m3")
	blocked := filepath.Join(f.dataDir(4), "clusters",
		filepath.Base(filepath.Dir(f.memberDirs(1, "a")[0])))
	f.must(os.MkdirAll(filepath.Dir(blocked), 0o700))
	f.must(os.WriteFile(blocked, nil, 0o600))
	send(f, clientPort, (*client.Client).ClusterDrain,
		&clusterspb.ClusterDrainRequest{Machine: "m3"})
	f.with(clientPort, func(ctx context.Context, root *client.Client) error {
		resp, err := root.ClusterList(ctx, &clusterspb.ClusterListRequest{Name: "a"})
		if err == nil && !slices.Contains(resp.Clusters[0].Machines, "m4") {
			err = errors.New("the move has not begun")
		}
		return err
	})
	drain := func(ctx context.Context, root *client.Client) error {
		var out strings.Builder
		err := clusterops.Waiter{Client: root, Timeout: time.Second, Out: &out}.Drain(ctx, "m3")
		if err == nil && !strings.Contains(out.String(), "has not been moved yet") {
			err = fmt.Errorf("no warning in %q", &out)
		}
		return err
	}
	f.with(clientPort, drain)
	f.stop(4)
	f.with(clientPort, drain)
	f.start(4)
	id := f.nodes[3].ID()
	f.stop(3)
	send(f, clientPort, (*client.Client).MemberRemove, id)

	f.must(os.Remove(blocked))
	f.undelete("a")
	f.awaitMachines("a", "m1", "m2", "m4")
	f.expect(port, "k", "v")
}

// createDeleted returns the port of a deleted cluster in which the key k has the value v.
func (f *fleet) createDeleted(cluster string, machines ...string) int {
	port := f.create(f.request(cluster, machines...))
	f.put(port, "k", "v")
	f.delete(&clusterspb.ClusterDeleteRequest{Name: cluster})
	f.await(cluster, clusterspb.StateDeleted)
	return port
}

func (f *fleet) loseClusters(i int) {
	f.stop(i)
	f.must(os.RemoveAll(filepath.Join(f.dataDir(i), "clusters")))
	f.start(i)
	f.awaitReady(i)
}

func TestDeletedClusterSurvivesNewDisks(t *testing.T) {
	testrun.RequireFull(t)
	disk := newFaultyDisk()
	f := startTuned(t, 3, func(i int, cfg *node.Config) {
		if i == 3 {
			cfg.Server.FS = disk
		}
	})
	f.awaitLevel()
	port := f.createDeleted("a")
	f.stop(3) // its member may still be closing
	resume := disk.stall(t, f.memberDirs(3, "a")[0])
	f.start(3)
	f.loseClusters(3)
	f.shows(func() {
		if f.obstacles(t.Context(), 2) == nil {
			t.Error("m2 can stop while m3 has no copy")
		}
		// Only a check that opts in waits for the copy.
		f.eventually(func(ctx context.Context) error {
			plain, _ := f.page(ctx, 3, "/readyz")
			rollout, _ := f.page(ctx, 3, "/readyz?include=deleted_clusters")
			r, err := f.status(ctx)
			if err == nil && (!r.Findings.Healthy() || plain != "ok\n" ||
				!strings.Contains(rollout, "[-]deleted_clusters")) {
				err = fmt.Errorf("findings %v; probes %q and %q", r.Findings, plain, rollout)
			}
			return err
		})
		resume()
	}, health.CatchingUp)
	for _, i := range []int{2, 1} {
		f.awaitCanStop(i)
		f.loseClusters(i)
	}
	f.undelete("a")
	f.expect(port, "k", "v")
}

func TestLostCopyOfADeletedClusterIsAWarning(t *testing.T) {
	f := startFleet(t, 1)
	f.awaitLevel()
	f.createDeleted("a")
	f.loseClusters(1)
	f.shows(func() {
		f.awaitProbe(1, "[+]logical_clusters ok")
		f.delete(&clusterspb.ClusterDeleteRequest{Name: "a", KeepSeconds: 1})
	}, health.DeletedCopyMissing)
}

func TestRenamedMachineKeepsItsClusters(t *testing.T) {
	f := startFleet(t, 1)
	port, kept := f.create(f.request("a")), f.createDeleted("b")
	f.put(port, "k", "v")
	f.restartWith(1, func(_ int, cfg *node.Config) {
		cfg.Server.Name = "new"
		cfg.Server.InitialCluster = map[string][]string{"new": {f.peerURL(1)}}
	})()
	f.awaitMachines("a", "new")
	f.expect(port, "k", "v")
	send(f, clientPort, (*client.Client).ClusterUndelete,
		&clusterspb.ClusterUndeleteRequest{Name: "b"})
	f.expect(kept, "k", "v")
}

func TestSlowMachineHasNoMissingCopies(t *testing.T) {
	testrun.RequireFull(t)
	disk := &slowListing{FS: vfs.Default}
	f := startTuned(t, 2, func(i int, cfg *node.Config) {
		if i == 2 {
			cfg.Server.FS = disk
		}
	})
	f.create(f.request("a", "m2"))
	disk.stall.Lock()
	resume := sync.OnceFunc(disk.stall.Unlock)
	defer resume()
	f.tenantShows(func() {
		f.awaitViews(false, true, []health.Code{health.CopyMissing, health.QuorumLost})
		resume()
	}, health.Incomplete)

	// The copy of a deleted cluster is unknown too, rather than intact.
	f.awaitLevel()
	f.delete(&clusterspb.ClusterDeleteRequest{Name: "a"})
	f.await("a", clusterspb.StateDeleted)
	disk.stall.Lock()
	resume = sync.OnceFunc(disk.stall.Unlock)
	defer resume()
	f.shows(resume, health.Incomplete)
}

// slowListing stalls a machine's report about its logical clusters.
type slowListing struct {
	vfs.FS
	stall sync.RWMutex
}

func (d *slowListing) List(dir string) ([]string, error) {
	if filepath.Base(dir) == "clusters" {
		d.stall.RLock()
		defer d.stall.RUnlock()
	}
	return d.FS.List(dir)
}
