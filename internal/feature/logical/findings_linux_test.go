package logical_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/member/audit"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/testutil/divergetest"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// The tests in this file cause the condition of each finding, see it in all views, follow its
// remedy, and see it clear. Those of the findings that need real processes or other releases
// are in lab/suites/procedures/drills.

// faultyDisk is a file system that can be full, and whose writes can be slow.
type faultyDisk struct {
	vfs.FS
	full      atomic.Bool
	freeBytes atomic.Uint64 // unless it is full; 0 for plenty
	onWrite   atomic.Pointer[func(path string)]
}

func newFaultyDisk() *faultyDisk {
	d := new(faultyDisk)
	d.FS = errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if wait := d.onWrite.Load(); wait != nil && (op.Kind == errorfs.OpFileSync ||
			op.Kind == errorfs.OpFileSyncData) {
			(*wait)(op.Path)
		}
		return nil
	}))
	return d
}

func (d *faultyDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	const totalBytes = 1 << 40
	freeBytes := cmp.Or(d.freeBytes.Load(), totalBytes/2)
	if d.full.Load() {
		freeBytes = 1
	}
	return vfs.DiskUsage{
		TotalBytes: totalBytes, AvailBytes: freeBytes, UsedBytes: totalBytes - freeBytes,
	}, nil
}

// stall blocks the syncs of the files whose path contains part.
func (d *faultyDisk) stall(t *testing.T, part string) (resume func()) {
	ctx, resume := context.WithCancel(t.Context())
	d.onWrite.Store(new(func(path string) {
		if strings.Contains(path, part) {
			<-ctx.Done()
		}
	}))
	return resume
}

// brokenOutput is an audit stream and an archive whose writes fail on request.
type brokenOutput struct {
	archive.Store
	broken atomic.Bool
	silent atomic.Bool // listings hang
}

func (o *brokenOutput) List(
	ctx context.Context, prefix, after string, visit func(archive.Object) error,
) error {
	for o.silent.Load() && ctx.Err() == nil {
		<-time.After(time.Millisecond)
	}
	return o.Store.List(ctx, prefix, after, visit)
}

func (o *brokenOutput) Write(p []byte) (int, error) {
	if o.broken.Load() {
		return 0, syscall.ENOSPC
	}
	return len(p), nil
}

func (o *brokenOutput) Create(ctx context.Context, name string, data []byte) error {
	if o.broken.Load() {
		return syscall.ENOSPC
	}
	return o.Store.Create(ctx, name, data)
}

func (o *brokenOutput) Put(ctx context.Context, name string, data []byte) error {
	if o.broken.Load() {
		return syscall.ENOSPC
	}
	return o.Store.Put(ctx, name, data)
}

func (o *brokenOutput) repair() { o.broken.Store(false) }

func startTuned(t *testing.T, machines int, tune func(int, *node.Config)) *fleet {
	f := newFleet(t, machines)
	f.tune = tune
	f.startAll()
	return f
}

// restartWith returns a function that restarts a machine with other settings.
func (f *fleet) restartWith(i int, tune func(int, *node.Config)) func() {
	return func() {
		f.stop(i)
		f.tune = tune
		f.start(i)
	}
}

// send repeats a request until it succeeds.
func send[Req, Resp any](
	f *fleet, port int, call func(*client.Client, context.Context, Req) (Resp, error), req Req,
) (resp Resp) {
	f.t.Helper()
	f.with(port, func(ctx context.Context, c *client.Client) (err error) {
		resp, err = call(c, ctx, req)
		return err
	})
	return resp
}

func (f *fleet) disarm(port int) {
	for _, a := range send(f, port, (*client.Client).Alarm, new(pb.AlarmRequest)).Alarms {
		send(f, port, (*client.Client).Alarm, &pb.AlarmRequest{
			Action: pb.AlarmRequest_DEACTIVATE, MemberID: a.MemberID, Alarm: a.Alarm,
		})
	}
}

func (f *fleet) lead(i int) {
	f.eventually(func(ctx context.Context) error {
		for _, from := range f.running() {
			c := f.client(nil, clientPort, from)
			_, err := c.MoveLeader(ctx, f.nodes[i].ID())
			if c.Close(); err == nil {
				return nil
			}
		}
		return errors.New("no member transfers leadership")
	})
}

// hide renames a file, and returns a function that puts it back.
func (f *fleet) hide(path string) func() {
	f.must(os.Rename(path, path+".hidden"))
	return func() { f.must(errors.Join(os.RemoveAll(path), os.Rename(path+".hidden", path))) }
}

func TestFindingsOfATenantsLimits(t *testing.T) {
	f := startTuned(t, 3, func(_ int, cfg *node.Config) { cfg.Server.MaxLeases = 1 })
	req := f.request("a")
	req.Settings.QuotaBytes = 1 << 20
	port := f.create(req)
	lease := send(f, port, (*client.Client).LeaseGrant, &pb.LeaseGrantRequest{TTL: 3600})
	send(f, port, (*client.Client).QuotaSet, &keyspb.QuotaSetRequest{MaxKeys: 1})
	f.put(port, "k", strings.Repeat("x", 900<<10))
	f.tenantShows(func() {
		send(f, port, (*client.Client).LeaseRevoke, lease.ID)
		send(f, port, (*client.Client).QuotaDelete, new(keyspb.QuotaDeleteRequest))
		send(f, port, (*client.Client).Compact, f.put(port, "k", ""))
	}, health.LeasesExhausted, health.PrefixQuota, health.QuotaLow)

	f.with(port, func(ctx context.Context, c *client.Client) error {
		_, err := c.Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 1200<<10)})
		if !strings.Contains(fmt.Sprint(err), "space exceeded") {
			return fmt.Errorf("a write beyond the quota returned %v", err)
		}
		return nil
	})
	f.tenantShows(func() {
		f.awaitCanStop(1) // a tenant's quota does not block an upgrade
		f.disarm(port)
	}, health.NoSpace)
}

func TestFindingsOfAKubernetesResource(t *testing.T) {
	f := startTuned(t, 1, func(_ int, cfg *node.Config) { cfg.Server.KubernetesShares = true })
	req := f.request("a")
	req.Settings.QuotaBytes = 1 << 20
	port := f.create(req)
	const report = "/a/example.com/reports/r"
	cleanUp := func() { send(f, port, (*client.Client).Compact, f.put(port, report, "")) }
	f.put(port, "/a/leases/kube-node-lease/n", "")
	f.put(port, report, strings.Repeat("x", 750<<10))
	f.tenantShows(cleanUp, health.ResourceGrowing)

	f.put(port, report, strings.Repeat("x", 750<<10))
	f.with(port, func(ctx context.Context, c *client.Client) error {
		_, err := c.Put(ctx, &pb.PutRequest{Key: []byte(report), Value: make([]byte, 400<<10)})
		if !strings.Contains(fmt.Sprint(err), "space exceeded") {
			return fmt.Errorf("a write beyond the share returned %v", err)
		}
		return nil
	})
	f.tenantShows(cleanUp, health.ResourceRejected)
}

func TestFindingsOfOneMember(t *testing.T) {
	var memory atomic.Int64
	disk := newFaultyDisk()
	f := startTuned(t, 1, func(_ int, cfg *node.Config) {
		cfg.Server.FS, cfg.Server.ProcessMemory = disk, memory.Load
		cfg.Server.MemoryBudgetBytes, cfg.Server.Witness = 256<<20, t.TempDir()
	})
	added := send(f, clientPort, (*client.Client).MemberAdd, &pb.MemberAddRequest{
		PeerURLs: []string{"http://" + f.address(2, peerPort)}, IsLearner: true,
	})
	send(f, clientPort, (*client.Client).Alarm, &pb.AlarmRequest{
		Action: pb.AlarmRequest_ACTIVATE, MemberID: f.nodes[1].ID(), Alarm: 7,
	})
	memory.Store(256 << 20)
	disk.full.Store(true)
	f.shows(func() {
		memory.Store(0)
		disk.full.Store(false)
		f.disarm(clientPort)
		send(f, clientPort, (*client.Client).MemberRemove, added.Member.ID)
	}, health.MemoryExceeded, health.DiskLow, health.DiskFull, health.UnknownAlarm,
		health.NotStarted, health.MemoryLow, health.WritesRejected)

	f.shows(f.restartWith(1, func(_ int, cfg *node.Config) { cfg.Server.ForceNewCluster = true }),
		health.WitnessSetting)
	f.shows(f.restartWith(1, nil), health.ForcedNewCluster)
}

func TestFindingsOfDivergedData(t *testing.T) {
	testrun.RequireFull(t)
	f := startTuned(t, 3, func(_ int, cfg *node.Config) {
		cfg.Server.Tuning.CorruptCheckTime = time.Second
	})
	f.put(clientPort, "k", "the original value", 3)
	f.stop(3)
	f.must(divergetest.Change(f.dataDir(3), "the original value"))
	f.start(3)
	f.shows(func() {
		f.awaitProbe(3, "[-]data_corruption failed")
		id := f.nodes[3].ID()
		f.stop(3)
		send(f, clientPort, (*client.Client).MemberRemove, id)
		f.disarm(clientPort)
		f.start(4)
		f.expect(clientPort, "k", "the original value")
	}, health.Corrupt)
}

func TestFindingsOfFiles(t *testing.T) {
	f := startFleet(t, 1)
	port := f.create(f.request("a"))
	identity := filepath.Join(f.memberDirs(1, "a")[0], "IDENTITY")
	putBack := f.hide(identity)
	f.tenantShows(func() { f.must(os.Symlink(identity, identity)) }, health.DataLost)
	f.tenantShows(putBack, health.DataUnreadable)

	f.stop(1)
	taken, err := net.Listen("tcp", f.address(1, port))
	f.must(err)
	stray := filepath.Join(f.dataDir(1), "clusters", "b-1")
	f.must(os.MkdirAll(filepath.Join(stray, "1"), 0o700))
	f.start(1)
	f.shows(func() { f.must(errors.Join(taken.Close(), os.RemoveAll(stray))) },
		health.CopyFailing, health.StrayFiles)
}

// TestFindingsOfAnUnsavedCatalog keeps the first machine from learning of a cluster.
func TestFindingsOfAnUnsavedCatalog(t *testing.T) {
	f, disk := startFleet(t, 3), newFaultyDisk()
	f.create(f.request("a", "m2"))
	f.stop(1)
	f.must(os.RemoveAll(filepath.Join(f.dataDir(1), "clusters")))
	f.tune = func(_ int, cfg *node.Config) { cfg.Server.FS = disk }
	resume := disk.stall(t, "clusters")
	f.start(1)
	f.shows(func() {
		if f.obstacles(t.Context(), 2) == nil {
			t.Error("the machine with the only copy can stop")
		}
		resume()
	}, health.Incomplete)
}

func TestFindingsOfALateMount(t *testing.T) {
	f := startFleet(t, 1)
	// A mount during a flush or a compaction stops the member with the same message, which leaves
	// no member to report a finding. A new member does both when its feature level rises.
	f.awaitLevel()
	f.stop(1)
	f.startAll()
	f.eventually(func(context.Context) error {
		tables, err := filepath.Glob(filepath.Join(f.dataDir(1), "state", "*", "*.sst"))
		if err == nil && len(tables) != 1 {
			return fmt.Errorf("the tables %v have not been merged", tables)
		}
		return err
	})
	f.awaitViews(false, false, []health.Code{health.DataLost})
	unmount := f.hide(f.dataDir(1))
	f.must(os.Mkdir(f.dataDir(1), 0o700))
	f.shows(unmount, health.DataHidden, health.DataLost)
}

func TestFindingsOfSafeguards(t *testing.T) {
	dir, err := archive.OpenDirectory(t.TempDir(), true)
	if err != nil {
		t.Fatal(err)
	}
	backup, log := &brokenOutput{Store: dir}, new(brokenOutput)
	guarded := func(i int, cfg *node.Config) {
		cfg.Server.Archive = &archive.Config{Store: backup}
		cfg.Server.Tuning.ArchiveTryInterval = -1 // a failed restore test is not repeated soon
		cfg.Server.Audit = &audit.Config{Stream: log, Reject: i == 2}
	}
	f := startTuned(t, 3, guarded)
	f.lead(3)
	f.eventually(func(ctx context.Context) error {
		r, err := f.status(ctx)
		if err == nil && (r.Rows[2].Archive == nil || r.Rows[2].Archive.To.IsZero()) {
			return errors.New("m3 has not seen the archive yet")
		}
		return err
	})
	f.restartWith(3, nil)()
	f.lead(3)
	f.shows(f.restartWith(3, guarded), health.BackupStopped, health.BackupDisabled,
		health.AuditMissing)

	backup.broken.Store(true)
	log.broken.Store(true)
	f.put(clientPort, "k", "v", 1)
	f.put(clientPort, "k", "v", 2)
	f.shows(func() { backup.repair(); log.repair() },
		health.BackupFailing, health.AuditFailing, health.AuditRejecting)
}

func TestFindingsOfAShortDisk(t *testing.T) {
	dir, err := archive.OpenDirectory(t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	disk, backup := newFaultyDisk(), &brokenOutput{Store: dir}
	f := startTuned(t, 1, func(_ int, cfg *node.Config) {
		cfg.Server.FS, cfg.Server.Limits.SegmentBytes = disk, 64<<10
		cfg.Server.Archive = &archive.Config{Store: backup, Interval: 10 * time.Millisecond}
		cfg.Server.Tuning.ArchiveTryInterval = -1
	})
	f.eventually(func(ctx context.Context) error {
		r, err := f.status(ctx)
		if err == nil && (r.Rows[0].Archive == nil || r.Rows[0].Archive.To.IsZero()) {
			return errors.New("the archive has no base snapshot yet")
		}
		return err
	})
	backup.broken.Store(true)
	disk.freeBytes.Store(60 << 20)
	for range 8 {
		f.put(clientPort, "k", string(noise(100<<10)))
	}
	f.shows(func() { disk.freeBytes.Store(0); backup.repair() },
		health.WritesSlowed, health.BackupGap, health.BackupFailing, health.DiskLow)
	f.shows(func() {
		f.stop(1)
		backup.silent.Store(true)
		f.start(1)
	}, health.BackupGapClosed)
	f.shows(func() { backup.silent.Store(false) }, health.BackupUnknown)
}

func TestFindingsOfANewArchive(t *testing.T) {
	testrun.RequireFull(t)
	dir, err := archive.OpenDirectory(t.TempDir(), true)
	if err != nil {
		t.Fatal(err)
	}
	backup, disk := &brokenOutput{Store: dir}, newFaultyDisk()
	backup.broken.Store(true)
	disk.full.Store(true)
	f := startTuned(t, 1, func(_ int, cfg *node.Config) {
		cfg.Server.Archive, cfg.Server.FS = &archive.Config{Store: backup}, disk
		cfg.Server.Tuning.ArchiveTryInterval = time.Second
	})
	f.shows(backup.repair, health.BackupEmpty)
	f.shows(func() { disk.full.Store(false) }, health.BackupUntested)
}

func TestFindingsOfAnAuditGap(t *testing.T) {
	testrun.RequireFull(t)
	logTo := func(log *brokenOutput) func(int, *node.Config) {
		return func(_ int, cfg *node.Config) { cfg.Server.Audit = &audit.Config{Stream: log} }
	}
	full, txn := new(brokenOutput), new(pb.TxnRequest)
	f := startTuned(t, 1, logTo(full))
	full.broken.Store(true)
	for i := range 128 {
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{
			RequestPut: &pb.PutRequest{Key: fmt.Appendf(nil, "%01000d", i)},
		}})
	}
	for range 80 { // the keys exceed the log's buffer
		send(f, clientPort, (*client.Client).Txn, txn)
	}
	f.shows(f.restartWith(1, logTo(new(brokenOutput))), health.AuditGap)
}

func TestFindingsOfElections(t *testing.T) {
	testrun.RequireFull(t)
	f, next := startFleet(t, 3), 0
	f.eventually(func(ctx context.Context) error {
		next++
		f.lead(1 + next%3)
		if all, _ := f.views(ctx, false); !strings.Contains(all["status"], "elections") {
			return errors.New("no member has noticed the elections")
		}
		return nil
	})
	f.shows(func() { f.stopAll(); f.startAll() }, health.Elections)
}

func TestFindingsOfStoppedMachines(t *testing.T) {
	f := startFleet(t, 3)
	f.create(f.request("a"))
	f.stop(2, 3)
	f.shows(func() {
		f.tenantShows(func() { f.start(2, 3) }, health.CopyMissing, health.NoLeader)
	}, health.Unreachable, health.QuorumLost)
}

func TestFindingsOfAnUnconfirmedEntry(t *testing.T) {
	f := startFleet(t, 2)
	id := raftlog.Identity{
		Cluster: send(f, clientPort, (*client.Client).MemberList, true).Header.ClusterId,
		Member:  group.MemberID(f.nodes[1].ID()),
	}
	f.stopAll()
	log, err := raftlog.Open(raftlog.Options{
		FS: vfs.Default, Dir: datadir.LogPath(vfs.Default, f.dataDir(1)), Identity: id,
	})
	f.must(err)
	last, err := log.LastIndex()
	f.must(err)
	term, err := log.Term(last)
	f.must(err)
	empty := &raftpb.Entry{Index: new(last + 1), Term: new(term)}
	f.must(errors.Join(log.Append(raftlog.Batch{Entries: []*raftpb.Entry{empty}}), log.Close()))
	f.start(1)
	f.shows(func() { f.start(2) }, health.Unconfirmed)
}

func TestFindingsOfAFirewall(t *testing.T) {
	var blocked atomic.Bool
	f := startFleet(t, 3)
	f.lead(1)
	blocked.Store(true)
	for from, to := range map[int]int{2: 3, 3: 2} {
		f.restartWith(from, func(_ int, cfg *node.Config) {
			cfg.Server.PeerDialer.Control = func(_, address string, _ syscall.RawConn) error {
				if blocked.Load() && address == f.address(to, peerPort) {
					return syscall.EHOSTUNREACH
				}
				return nil
			}
		})()
	}
	f.shows(func() {
		if f.obstacles(t.Context(), 1) == nil {
			t.Error("m1 can stop although the others cannot reach each other")
		}
		blocked.Store(false)
	}, health.Disconnected)
}

func TestFindingsOfAnEarlierInstallation(t *testing.T) {
	f := startFleet(t, 3)
	f.put(clientPort, "k", "old", 3)
	f.stopAll()
	old := filepath.Join(f.dir, "old")
	f.must(errors.Join(os.Rename(f.dataDir(3), old), os.RemoveAll(f.dataDir(1)),
		os.RemoveAll(f.dataDir(2))))
	f.startAll()
	f.put(clientPort, "k", "new", 3)
	f.stop(3)
	putBack := f.hide(f.dataDir(3))
	f.must(os.Rename(old, f.dataDir(3)))
	f.start(3)
	f.shows(func() { f.stop(3); putBack(); f.start(3) }, health.HistoryConflict)
}

func TestFindingsOfAWitness(t *testing.T) {
	dir := t.TempDir()
	f := startTuned(t, 2, func(_ int, cfg *node.Config) { cfg.Server.Witness = dir })
	f.awaitCanStop(2)
	f.stop(2)
	f.put(clientPort, "k", "v")
	f.shows(func() {
		f.stop(1)
		f.start(2)
		f.shows(func() { f.start(1) }, health.CannotLead)
	}, health.SingleCopy)
	f.awaitCanStop(1)
	putBack := f.hide(dir)
	if f.obstacles(t.Context(), 1) == nil {
		t.Error("m1 can stop right after the loss of the witness")
	}
	f.shows(putBack, health.WitnessUnusable)
}

func TestFindingsOfAWitnessOfFour(t *testing.T) {
	testrun.RequireFull(t)
	dir := t.TempDir()
	f := startTuned(t, 4, func(_ int, cfg *node.Config) { cfg.Server.Witness = dir })
	for _, i := range []int{4, 3} {
		f.awaitCanStop(i)
		f.stop(i)
	}
	f.put(clientPort, "k", "v")
	f.shows(func() { f.start(3, 4) }, health.WitnessEngaged)
}

func TestFindingsOfAGrowingPair(t *testing.T) {
	dir := t.TempDir()
	f := startTuned(t, 1, func(_ int, cfg *node.Config) {
		cfg.Server.Witness, cfg.Entry.Join.Learner = dir, false
	})
	req := &pb.MemberAddRequest{PeerURLs: []string{"http://" + f.address(2, peerPort)}}
	memberspb.SetAddedName(req, name(2))
	send(f, clientPort, (*client.Client).MemberAdd, req)
	f.shows(func() { f.start(2) }, health.WitnessPending, health.NotStarted)
}

func TestFindingsOfAutopilot(t *testing.T) {
	testrun.RequireFull(t)
	disk := newFaultyDisk()
	f := startTuned(t, 3, func(i int, cfg *node.Config) {
		if cfg.Server.Autopilot = true; i == 3 {
			cfg.Server.FS = disk
		}
	})
	for i := range 20 {
		f.put(clientPort, fmt.Sprint(i), strings.Repeat("x", 1<<20))
	}
	disk.full.Store(true)
	f.shows(func() { disk.full.Store(false) }, health.Outgrown)
	f.stop(2, 3)
	f.shows(f.hide(filepath.Join(f.dataDir(1), "IDENTITY")), health.RepairBlocked)
}

func TestFindingsOfASlowDisk(t *testing.T) {
	testrun.RequireFull(t)
	disk := newFaultyDisk()
	f := startTuned(t, 3, func(i int, cfg *node.Config) {
		if i == 3 {
			cfg.Server.FS = disk
		}
	})
	f.lead(1)
	c := f.client(nil, clientPort, 1)
	var writing sync.WaitGroup
	t.Cleanup(writing.Wait)
	writing.Go(func() {
		defer c.Close()
		for wait.For(t.Context(), 100*time.Millisecond) {
			_, _ = c.Put(t.Context(), &pb.PutRequest{Key: []byte("k")})
		}
	})
	disk.onWrite.Store(new(func(string) { wait.For(t.Context(), 400*time.Millisecond) }))
	f.shows(func() { disk.onWrite.Store(nil) }, health.DiskSlow)
	f.shows(disk.stall(t, ""), health.ReadFailed)
}

// slowConn delays its responses until a context is done.
type slowConn struct {
	net.Conn
	until context.Context
}

func (c slowConn) Write(p []byte) (int, error) {
	wait.For(c.until, 220*time.Millisecond)
	return c.Conn.Write(p)
}

func TestFindingsOfASlowNetwork(t *testing.T) {
	testrun.RequireFull(t)
	f := startFleet(t, 3)
	slow, repair := context.WithCancel(t.Context())
	f.wrapPeerPort(3, func(conn net.Conn) net.Conn { return slowConn{conn, slow} })
	f.shows(repair, health.NetworkSlow)
}

// TestFindingsOfTooManyStreams uses many hosts, because each gets only a share of the free slots.
func TestFindingsOfTooManyStreams(t *testing.T) {
	testrun.RequireFull(t)
	f := startTuned(t, 1, func(_ int, cfg *node.Config) {
		cfg.Server.MemoryBudgetBytes = 128 << 20
	})
	ctx, closeStreams := context.WithCancel(t.Context())
	create := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")},
	}}
	for host := 2; host < 10; host++ {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(fmt.Sprint(f.subnet, host))}}
		conn, err := grpc.NewClient("passthrough:///"+f.address(1, clientPort),
			grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, to string) (net.Conn, error) {
				return dialer.DialContext(ctx, "tcp", to)
			}))
		f.must(err)
		defer conn.Close()
		for err == nil {
			var stream pb.Watch_WatchClient
			if stream, err = pb.NewWatchClient(conn).Watch(ctx); err == nil {
				_ = stream.Send(create) // Recv returns the error
				_, err = stream.Recv()
			}
		}
	}
	f.shows(closeStreams, health.StreamsExhausted)
}

func TestFindingOfIgnoredPeers(t *testing.T) {
	testrun.RequireFull(t)
	f := startTuned(t, 1, nil)
	f.restartWith(1, func(_ int, cfg *node.Config) {
		cfg.HasPeers = true
		cfg.Server.InitialCluster[name(2)] = []string{"http://" + f.address(2, peerPort)}
	})()
	f.shows(f.restartWith(1, nil), health.PeersIgnored)
}

func TestFindingOfNoFsync(t *testing.T) {
	testrun.RequireFull(t)
	f := startTuned(t, 1, nil)
	f.restartWith(1, func(_ int, cfg *node.Config) { cfg.Server.UnsafeNoSync = true })()
	f.shows(f.restartWith(1, nil), health.NoFsync)
}
