package autopilot

import (
	"flag"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

var corruptionTrials = flag.Uint64("corruption-trials", testrun.Size[uint64](4, 50),
	"number of seeds for TestCorruptionTrials")

// TestCorruptionTrials corrupts the databases of one or two members, which are running or
// stopped. The seed determines the faults and the requests, but not their timing.
func TestCorruptionTrials(t *testing.T) {
	t.Parallel()
	// Parallel subtests would keep their simulated disks in memory until all have ended.
	var next atomic.Uint64
	var workers sync.WaitGroup
	for range 8 {
		workers.Go(func() {
			for seed := next.Add(1); seed <= *corruptionTrials; seed = next.Add(1) {
				t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) { runTrial(t, seed) })
			}
		})
	}
	workers.Wait()
}

func runTrial(t *testing.T, seed uint64) {
	c := membertest.StartTrial(t, seed, func(cfg *member.Config) {
		cfg.Autopilot, cfg.Tuning.CorruptCheckTime = true, 300*time.Millisecond
	}, Attach)
	victims, stopped := c.Rand.Perm(3)[:1+seed%2], map[int]bool{}
	for _, i := range victims {
		m := c.Members[i]
		if c.Rand.IntN(2) == 0 {
			stopped[i] = true
			membertest.MustSucceed(t)(nil, m.Close())
		}
		corrupt(c, m)
	}
	for i := range stopped {
		c.Members[i] = c.Reopen(c.Members[i])
	}
	for range 30 {
		request := []func(*membertest.Member, int) error{c.Read, c.Write}[c.Rand.IntN(2)]
		_ = request(c.Members[c.Rand.IntN(3)], c.Rand.IntN(membertest.TrialKeys))
	}
	c.AwaitHealth()
	c.CheckAll()
	for _, i := range victims {
		if kept, _ := c.Members[i].Store.KeptDatabases(); len(kept) > 0 {
			t.Log("repaired", c.Members[i].Config.Name)
		}
	}
}

// corrupt damages one kind of file. It affects all files of that kind, because some are obsolete.
func corrupt(c *membertest.Trial, m *membertest.Member) {
	fs := m.Config.FS.(*simdisk.FS)
	kind := []string{".sst", ".sst", ".sst", ".sst", "MANIFEST", "CURRENT"}[c.Rand.IntN(6)]
	paths, how := m.FilesOf(kind), c.Rand.IntN(5)
	if kind == ".sst" && c.Rand.IntN(3) > 0 { // only the values, so that the database still opens
		size := func(path string) int64 {
			if info, err := fs.Stat(path); err == nil {
				return info.Size()
			}
			return 0
		}
		paths = []string{slices.MaxFunc(paths, func(a, b string) int {
			return int(size(a) - size(b))
		})}
	}
	c.T.Log("corrupting", m.Config.Name, paths, "in way", how)
	for _, file := range paths {
		switch info, err := fs.Stat(file); {
		case err != nil || info.Size() == 0: // a compaction is in progress
		case how == 0 && kind != "CURRENT":
			m.FailReads(file)
		case how == 1 && kind == ".sst" && len(paths) == 1:
			_ = fs.Remove(file)
		default:
			_ = fs.FlipBit(file, c.Rand.Int64N(8*info.Size()))
		}
	}
}
