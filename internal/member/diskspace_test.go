package member

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/verify/sim/simdisk"
	"github.com/kvorum/kvorum/replica/archive"
)

var (
	diskSeeds     = flag.Uint64("disk-seeds", 3, "the seeds of TestMembersOutliveTheirDisks")
	firstDiskSeed = flag.Uint64("disk-first-seed", 0, "the first of those seeds")
)

// smallDisk is the simulated disk of a member whose buffers are scaled down to match.
type smallDisk struct {
	*simdisk.FS
	failure atomic.Pointer[error] // with which the database would have ended the process
}

func newSmallDisk(sizeBytes int64) *smallDisk {
	return &smallDisk{FS: simdisk.New(simdisk.Options{LimitBytes: sizeBytes})}
}

func (d *smallDisk) configure(cfg *Config) {
	cfg.FS = d.FS
	cfg.Limits.SegmentBytes = 256 << 10
	cfg.Tuning.TickInterval = 50 * time.Millisecond
	cfg.Store = store.Options{
		MemTableBytes: 256 << 10, WriteBufferBytes: 2 << 20,
		Fatal: func(err error) { d.failure.CompareAndSwap(nil, &err) },
	}
}

// fill writes the file of another program, which leaves leftBytes free.
func (d *smallDisk) fill(t *testing.T, leftBytes int64) {
	t.Helper()
	file, err := d.OpenReadWrite("other", vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	waitFor(t, "another program fills the disk", func() bool {
		usage, _ := d.GetDiskUsage("")
		info, _ := file.Stat()
		_, err := file.WriteAt(make([]byte, max(int64(usage.AvailBytes)-leftBytes, 0)), info.Size())
		return err == nil // the member may have taken some of the space
	})
}

func (d *smallDisk) free() { _ = d.Remove("other") } // the file may not exist

// outageStore is an archive that can be unreachable.
type outageStore struct {
	archive.Store
	isDown atomic.Bool
}

func newOutageStore(t *testing.T) *outageStore {
	to, err := archive.OpenDirectory(t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	return &outageStore{Store: to}
}

func (s *outageStore) configure(cfg *Config) {
	cfg.Archive = &archive.Config{Store: s, Interval: 10 * time.Millisecond}
}

func (s *outageStore) Create(ctx context.Context, name string, data []byte) error {
	if s.isDown.Load() {
		return errors.New("connection refused")
	}
	return s.Store.Create(ctx, name, data)
}

func (s *outageStore) Put(ctx context.Context, name string, data []byte) error {
	if s.isDown.Load() {
		return errors.New("connection refused")
	}
	return s.Store.Put(ctx, name, data)
}

// smallCluster is a cluster on small disks, with a record of the writes that it has acknowledged.
type smallCluster struct {
	t       *testing.T
	disks   []*smallDisk
	members []*liveMember

	mu           sync.Mutex
	acknowledged map[string]acknowledgedPut // the latest of each key
}

type acknowledgedPut struct {
	revision int64
	value    []byte
}

func newSmallCluster(t *testing.T, configure func(*Config), sizes ...int64) *smallCluster {
	c := &smallCluster{t: t, acknowledged: make(map[string]acknowledgedPut)}
	var configs []func(*Config)
	for _, size := range sizes {
		d := newSmallDisk(size)
		c.disks = append(c.disks, d)
		configs = append(configs, func(cfg *Config) {
			d.configure(cfg)
			configure(cfg)
		})
	}
	c.members = (&live{t: t}).bootstrap(configs...)
	t.Cleanup(func() { // a member flushes when it stops
		for _, d := range c.disks {
			d.SetLimit(0)
		}
	})
	for _, m := range c.members {
		<-m.Ready()
	}
	return c
}

// put writes a value that does not compress.
func (c *smallCluster) put(m *liveMember, key string, sizeBytes int) error {
	value := make([]byte, sizeBytes)
	_, _ = rand.NewChaCha8([32]byte(fmt.Appendf(nil, "%32d", rand.Uint64()))).Read(value)
	ctx, cancel := context.WithTimeout(c.t.Context(), 3*time.Second)
	defer cancel()
	resp, err := m.Keys.Put(ctx, &pb.PutRequest{Key: []byte(key), Value: value})
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if resp.Header.Revision > c.acknowledged[key].revision {
		c.acknowledged[key] = acknowledgedPut{resp.Header.Revision, value}
	}
	return nil
}

// compact does what a Kubernetes API server or auto-compaction would. The next call retries.
func (c *smallCluster) compact(m *liveMember) {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
	defer cancel()
	_, _ = m.Keys.Compact(ctx, &pb.CompactionRequest{Revision: m.Local.Revision()})
}

func (c *smallCluster) checkRunning() {
	c.t.Helper()
	for i, m := range c.members {
		if failure := c.disks[i].failure.Load(); failure != nil {
			c.t.Fatalf("the database of member %d has failed: %v", i, *failure)
		}
		if err := m.Err(); err != nil {
			c.t.Fatalf("member %d has exited: %v", i, err)
		}
	}
}

// awaitPut retries a write until it succeeds.
func (c *smallCluster) awaitPut(m *liveMember, key string, sizeBytes int) {
	c.t.Helper()
	waitFor(c.t, "a write through "+m.cfg.Name, func() bool {
		c.checkRunning()
		return c.put(m, key, sizeBytes) == nil
	})
}

// checkWrites checks that every member accepts writes, and has all that were acknowledged.
func (c *smallCluster) checkWrites() {
	c.t.Helper()
	for _, m := range c.members {
		c.awaitPut(m, "resumed", 1000)
		var resp *pb.RangeResponse
		waitFor(c.t, "a read", func() bool {
			all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}
			var err error
			resp, err = m.Keys.Range(c.t.Context(), all)
			return err == nil
		})
		found := 0
		for _, kv := range resp.Kvs {
			want, ok := c.acknowledged[string(kv.Key)]
			// A later write may have been applied although it timed out.
			isKept := kv.ModRevision > want.revision ||
				(kv.ModRevision == want.revision && bytes.Equal(kv.Value, want.value))
			if ok && isKept {
				found++
			}
		}
		if found != len(c.acknowledged) {
			c.t.Fatalf("%s has %d of %d acknowledged keys", m.cfg.Name, found, len(c.acknowledged))
		}
	}
	c.checkRunning()
}

// TestMembersOutliveTheirDisks rewrites a multiple of the disk's size, while other programs take
// the free space and the archive fails. A seed determines the scenario, but not the timing.
func TestMembersOutliveTheirDisks(t *testing.T) {
	for seed := *firstDiskSeed; seed < *firstDiskSeed+*diskSeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			outliveDisks(t, rand.New(rand.NewPCG(seed, 0)))
		})
	}
}

func outliveDisks(t *testing.T, rng *rand.Rand) {
	const phases, clients, maxPhaseTime = 5, 4, time.Second
	diskBytes := int64(12+rng.IntN(13)) << 20
	valueBytes := 4 << 10 << rng.IntN(5)
	keys := int(diskBytes) / 100 * (2 + rng.IntN(14)) / valueBytes
	patterns := []func(i int) int{
		func(i int) int { return i % keys },
		func(int) int { return rng.IntN(keys) },
		func(int) int { return rng.IntN(1 + rng.IntN(1+rng.IntN(keys))) }, // a few are hot
	}
	pattern := rng.IntN(len(patterns))
	sizes := []int64{diskBytes}
	if rng.IntN(2) == 0 {
		sizes = append(sizes, diskBytes<<rng.IntN(2), diskBytes<<rng.IntN(2))
	}
	t.Logf("disks %v, %d keys of %d bytes, pattern %d", sizes, keys, valueBytes, pattern)
	to := newOutageStore(t)
	c := newSmallCluster(t, to.configure, sizes...)
	for range phases {
		to.isDown.Store(rng.IntN(2) == 0)
		for _, d := range c.disks {
			if rng.IntN(3) == 0 {
				d.fill(t, rng.Int64N(diskBytes/3))
			}
		}
		var writing sync.WaitGroup
		began := time.Now()
		for range clients {
			m := c.members[rng.IntN(len(c.members))]
			updates := make([]int, int(diskBytes)/3/clients/valueBytes)
			first := rng.IntN(keys)
			for i := range updates {
				updates[i] = patterns[pattern](first + i)
			}
			writing.Go(func() {
				for i, key := range updates {
					err := c.put(m, fmt.Sprint("key", key), valueBytes)
					// The member may slow or reject writes until the space returns.
					if err != nil || time.Since(began) > maxPhaseTime {
						return
					}
					if (i+1)%(256<<10/valueBytes) == 0 {
						c.compact(m)
					}
				}
			})
		}
		writing.Wait()
		c.checkRunning()
		for _, d := range c.disks {
			d.free()
		}
	}
	to.isDown.Store(false)
	c.compact(c.members[0])
	c.checkWrites()
}

func (c *smallCluster) hasFinding(m *liveMember, code string) bool {
	for _, observe := range m.observers(m.Monitor.Inspector) {
		for _, o := range observe() {
			if string(o.Code) == code {
				return true
			}
		}
	}
	return false
}

// awaitRejection writes until the member rejects that for lack of disk space.
func (c *smallCluster) awaitRejection(m *liveMember) {
	c.t.Helper()
	n := 0
	waitFor(c.t, "a rejected write", func() bool {
		c.checkRunning()
		n++
		err := c.put(m, fmt.Sprint("filler", n), 128<<10)
		return strings.Contains(fmt.Sprint(err), "not enough disk space")
	})
}

func (c *smallCluster) leader() (index int) {
	waitFor(c.t, "a leader", func() bool {
		index = slices.IndexFunc(c.members, func(m *liveMember) bool {
			return m.Local.Leadership().Leader == m.Local.ID()
		})
		return index >= 0
	})
	return index
}

func withDefaults(*Config) {}

func TestDeletingKeysEndsTheRejectionOfWrites(t *testing.T) {
	t.Parallel()
	c := newSmallCluster(t, withDefaults, 12<<20)
	m := c.members[0]
	c.awaitRejection(m)
	if !c.hasFinding(m, "disk_rejects_writes") {
		t.Error("the rejection is not reported")
	}
	_, err := m.Keys.DeleteRange(t.Context(),
		&pb.DeleteRangeRequest{Key: []byte("filler"), RangeEnd: []byte("fillers")})
	if err != nil {
		t.Fatal(err)
	}
	c.compact(m)
	c.awaitPut(m, "key", 1<<20)
}

// The client's own member has plenty of space, and only learns from the others that they have none.
func TestQuorumWithoutSpaceRejectsOnlyWritesThatAddData(t *testing.T) {
	t.Parallel()
	c := newSmallCluster(t, withDefaults, 1<<30, 12<<20, 12<<20)
	m, ctx := c.members[0], t.Context()
	lease, err := m.Leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 600})
	if err != nil {
		t.Fatal(err)
	}
	c.disks[1].fill(t, 1<<20)
	c.disks[2].fill(t, 1<<20)
	c.awaitRejection(m)
	_, deleteErr := m.Keys.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("filler1")})
	_, compactErr := m.Keys.Compact(ctx, &pb.CompactionRequest{Revision: m.Local.Revision()})
	_, renewErr := m.Requests.Wait(ctx,
		m.Requests.Begin(auth.CallerFrom(ctx), &pb.LeaseKeepAliveRequest{ID: lease.ID}, nil))
	_, addErr := m.Cluster.MemberAdd(ctx,
		&pb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.1:1"}, IsLearner: true})
	if err := errors.Join(deleteErr, compactErr, renewErr, addErr); err != nil {
		t.Fatal(err)
	}
	c.disks[1].free()
	c.awaitPut(m, "key", 1000)
}

func TestOneSmallDiskLimitsNoOtherMember(t *testing.T) {
	t.Parallel()
	const diskBytes, valueBytes = 64 << 20, 128 << 10
	c := newSmallCluster(t, withDefaults, diskBytes, diskBytes, diskBytes)
	small := c.leader()
	other := c.members[(small+1)%len(c.members)]
	c.disks[small].fill(t, 2<<20)
	c.awaitPut(other, "first", 1)
	waitFor(t, "a leadership transfer", func() bool { return c.leader() != small })
	c.awaitPut(other, "second", 1)
	for i := range 8 << 20 / valueBytes {
		if err := c.put(other, fmt.Sprint("key", i), valueBytes); err != nil {
			t.Fatal(err)
		}
	}
	c.checkRunning()
	c.disks[small].free()
	c.checkWrites()
}

func TestArchiveGetsAGapBeforeTheDiskIsFull(t *testing.T) {
	t.Parallel()
	const diskBytes, valueBytes = 12 << 20, 128 << 10
	to := newOutageStore(t)
	c := newSmallCluster(t, to.configure, diskBytes)
	m := c.members[0]
	waitFor(t, "a base snapshot", func() bool { return m.Archiver.Status().Base.Index != 0 })
	to.isDown.Store(true)
	for i := range diskBytes / valueBytes {
		if i == diskBytes/8/valueBytes && c.hasFinding(m, "backup_gap") {
			t.Fatal("the archive has a gap although most of the disk is free")
		}
		c.awaitPut(m, "key", valueBytes)
		c.compact(m)
	}
	waitFor(t, "the report of the gap", func() bool { return c.hasFinding(m, "backup_gap") })
	revision := uint64(m.Local.Revision())
	to.isDown.Store(false)
	waitFor(t, "a new base snapshot", func() bool {
		return m.Archiver.Status().Latest().Label >= revision && !c.hasFinding(m, "backup_gap")
	})
}

func TestFailedWritesWaitForSpace(t *testing.T) {
	for name, suffix := range map[string]string{"flush": ".sst", "Raft log": ".tmp"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newSmallCluster(t, withDefaults, 64<<20)
			var failures atomic.Int64
			c.disks[0].SetHook(func(op simdisk.Op) error {
				// The names of tables and segments start with a digit.
				isAffected := strings.HasSuffix(op.Path, suffix) && path.Base(op.Path)[0] == '0'
				if op.Kind == simdisk.OpWrite && isAffected && failures.Add(1) <= 2 {
					return syscall.ENOSPC
				}
				return nil
			})
			c.awaitPut(c.members[0], "larger than a segment and a memtable", 512<<10)
			waitFor(t, "the retries", func() bool { return failures.Load() > 2 })
			c.checkWrites()
		})
	}
}
