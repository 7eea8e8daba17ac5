package backup

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/replica/archive"
)

var (
	diskSeeds     = flag.Uint64("disk-seeds", 3, "the seeds of TestMembersOutliveTheirDisks")
	firstDiskSeed = flag.Uint64("disk-first-seed", 0, "the first of those seeds")
)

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

func (s *outageStore) configure(cfg *member.Config) {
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
	c := membertest.NewSmallCluster(membertest.NewCluster(t, attachBackup), to.configure, sizes...)
	for range phases {
		to.isDown.Store(rng.IntN(2) == 0)
		for _, d := range c.Disks {
			if rng.IntN(3) == 0 {
				d.Fill(t, rng.Int64N(diskBytes/3))
			}
		}
		var writing sync.WaitGroup
		began := time.Now()
		for range clients {
			m := c.Members[rng.IntN(len(c.Members))]
			updates := make([]int, int(diskBytes)/3/clients/valueBytes)
			first := rng.IntN(keys)
			for i := range updates {
				updates[i] = patterns[pattern](first + i)
			}
			writing.Go(func() {
				for i, key := range updates {
					err := c.Put(m, fmt.Sprint("key", key), valueBytes)
					// The member may slow or reject writes until the space returns.
					if err != nil || time.Since(began) > maxPhaseTime {
						return
					}
					if (i+1)%(256<<10/valueBytes) == 0 {
						c.Compact(m)
					}
				}
			})
		}
		writing.Wait()
		c.CheckRunning()
		for _, d := range c.Disks {
			d.Free()
		}
	}
	to.isDown.Store(false)
	c.Compact(c.Members[0])
	c.CheckWrites()
}

func TestArchiveGetsAGapBeforeTheDiskIsFull(t *testing.T) {
	testrun.RequireE2E(t)
	t.Parallel()
	const diskBytes, valueBytes = 12 << 20, 128 << 10
	to := newOutageStore(t)
	c := membertest.NewSmallCluster(membertest.NewCluster(t, attachBackup), to.configure, diskBytes)
	m := c.Members[0]
	membertest.WaitFor(t, "a base snapshot", func() bool {
		return archiverOf(m).Status().Base.Index != 0
	})
	to.isDown.Store(true)
	for i := range diskBytes / valueBytes {
		if i == diskBytes/8/valueBytes && m.HasFinding("backup_gap") {
			t.Fatal("the archive has a gap although most of the disk is free")
		}
		c.AwaitPut(m, "key", valueBytes)
		c.Compact(m)
	}
	revision := uint64(m.Local.Revision())
	m.Shows(t, func() { to.isDown.Store(false) }, health.BackupGap)
	membertest.WaitFor(t, "a new base snapshot", func() bool {
		return archiverOf(m).Status().Latest().Label >= revision
	})
	if !m.HasFinding("backup_gap_closed") {
		t.Error("the closed gap is not reported")
	}
}
