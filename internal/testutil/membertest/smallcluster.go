package membertest

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
)

// SmallDisk is the simulated disk of a member whose buffers are scaled down to match.
type SmallDisk struct {
	*simdisk.FS
	failure atomic.Pointer[error] // with which the database would have ended the process
}

func newSmallDisk(sizeBytes int64) *SmallDisk {
	return &SmallDisk{FS: simdisk.New(simdisk.Options{LimitBytes: sizeBytes})}
}

func (d *SmallDisk) configure(cfg *member.Config) {
	cfg.FS = d.FS
	cfg.Limits.SegmentBytes = 256 << 10
	cfg.Tuning.TickInterval = 50 * time.Millisecond
	cfg.Store = store.Options{
		MemTableBytes: 256 << 10, WriteBufferBytes: 2 << 20,
		Fatal: func(err error) { d.failure.CompareAndSwap(nil, &err) },
	}
}

// Fill writes the file of another program, which leaves leftBytes free.
func (d *SmallDisk) Fill(t *testing.T, leftBytes int64) {
	t.Helper()
	file, err := d.OpenReadWrite("other", vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	WaitFor(t, "another program fills the disk", func() bool {
		usage, _ := d.GetDiskUsage("")
		info, _ := file.Stat()
		_, err := file.WriteAt(make([]byte, max(int64(usage.AvailBytes)-leftBytes, 0)), info.Size())
		return err == nil // the member may have taken some of the space
	})
}

// Free deletes the file that Fill has written.
func (d *SmallDisk) Free() { _ = d.Remove("other") } // the file may not exist

// SmallCluster is a cluster on small disks, with a record of the writes that it has acknowledged.
type SmallCluster struct {
	t       *testing.T
	Disks   []*SmallDisk
	Members []*Member

	mu           sync.Mutex
	acknowledged map[string]acknowledgedPut // the latest of each key
}

type acknowledgedPut struct {
	revision int64
	value    []byte
}

// NewSmallCluster starts one member for each disk size, and waits until all are ready.
func NewSmallCluster(l *Cluster, configure func(*member.Config), sizes ...int64) *SmallCluster {
	t := l.T
	c := &SmallCluster{t: t, acknowledged: make(map[string]acknowledgedPut)}
	var configs []func(*member.Config)
	for _, size := range sizes {
		d := newSmallDisk(size)
		c.Disks = append(c.Disks, d)
		configs = append(configs, func(cfg *member.Config) {
			d.configure(cfg)
			configure(cfg)
		})
	}
	c.Members = l.Bootstrap(configs...)
	t.Cleanup(func() { // a member flushes when it stops
		for _, d := range c.Disks {
			d.SetLimit(0)
		}
	})
	for _, m := range c.Members {
		<-m.Ready()
	}
	return c
}

// Put writes a value that does not compress.
func (c *SmallCluster) Put(m *Member, key string, sizeBytes int) error {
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

// Compact does what a Kubernetes API server or auto-compaction would. The next call retries.
func (c *SmallCluster) Compact(m *Member) {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
	defer cancel()
	_, _ = m.Keys.Compact(ctx, &pb.CompactionRequest{Revision: m.Local.Revision()})
}

// CheckRunning fails the test if a member or its database has stopped.
func (c *SmallCluster) CheckRunning() {
	c.t.Helper()
	for i, m := range c.Members {
		if failure := c.Disks[i].failure.Load(); failure != nil {
			c.t.Fatalf("the database of member %d has failed: %v", i, *failure)
		}
		if err := m.Err(); err != nil {
			c.t.Fatalf("member %d has exited: %v", i, err)
		}
	}
}

// AwaitPut retries a write until it succeeds.
func (c *SmallCluster) AwaitPut(m *Member, key string, sizeBytes int) {
	c.t.Helper()
	WaitFor(c.t, "a write through "+m.Config.Name, func() bool {
		c.CheckRunning()
		return c.Put(m, key, sizeBytes) == nil
	})
}

// CheckWrites checks that every member accepts writes, and has all that were acknowledged.
func (c *SmallCluster) CheckWrites() {
	c.t.Helper()
	for _, m := range c.Members {
		c.AwaitPut(m, "resumed", 1000)
		var resp *pb.RangeResponse
		WaitFor(c.t, "a read", func() bool {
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
			c.t.Fatalf("%s has %d of %d acknowledged keys", m.Config.Name, found,
				len(c.acknowledged))
		}
	}
	c.CheckRunning()
}

// AwaitRejection writes until the member rejects that for lack of disk space.
func (c *SmallCluster) AwaitRejection(m *Member) {
	c.t.Helper()
	n := 0
	WaitFor(c.t, "a rejected write", func() bool {
		c.CheckRunning()
		n++
		err := c.Put(m, fmt.Sprint("filler", n), 128<<10)
		return strings.Contains(fmt.Sprint(err), "not enough disk space")
	})
}

// Leader waits for a leader, and returns its index in Members.
func (c *SmallCluster) Leader() (index int) {
	WaitFor(c.t, "a leader", func() bool {
		index = slices.IndexFunc(c.Members, func(m *Member) bool {
			return m.Local.Leadership().Leader == m.Local.ID()
		})
		return index >= 0
	})
	return index
}
