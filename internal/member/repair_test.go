package member

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/member/health"
	"github.com/kvorum/kvorum/internal/member/maintenance"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/verify/sim/simdisk"
	"github.com/kvorum/kvorum/replica"
)

var corruptionTrials = flag.Uint64("corruption-trials", testrun.Size[uint64](4, 50),
	"number of seeds for TestCorruptionTrials")

// trial is a cluster of three members on simulated disks, and one client with a model of the keys.
type trial struct {
	live
	rng     *rand.Rand
	members []*liveMember
	// values holds the last acknowledged value of each key. unknown holds those of the writes
	// without an outcome, which may be applied at any time.
	values  map[string]string
	unknown map[string][]string
}

const trialKeys = 12

func startTrial(t *testing.T, seed uint64, tune func(*Config)) *trial {
	c := &trial{
		live: live{t: t}, rng: rand.New(rand.NewPCG(seed, 2)),
		values: map[string]string{}, unknown: map[string][]string{},
	}
	log := new(logBuffer)
	t.Cleanup(func() {
		if t.Failed() {
			log.mu.Lock()
			defer log.mu.Unlock()
			t.Log(log.text.String())
		}
	})
	configure := func(cfg *Config) {
		cfg.FS = simdisk.New(simdisk.Options{})
		cfg.Logger = slog.New(slog.NewTextHandler(log, nil)).With("at", cfg.Name)
		cfg.Store = store.Options{
			MemTableBytes: 256 << 10, BlockCacheBytes: 1, ValueCacheBytes: 1, SummaryBytes: 1,
		}
		cfg.DecideCorrupt = func(cause error, hasPeers bool) error {
			if hasPeers {
				return nil
			}
			return cause
		}
		tune(cfg)
	}
	c.members = c.bootstrap(configure, configure, configure)
	c.awaitHealth()
	for key := range trialKeys {
		waitFor(t, "a write", func() bool { return c.write(c.members[key%3], key) == nil })
	}
	for _, m := range c.members {
		waitFor(t, "a read", func() bool { return c.read(m, 0) == nil })
		mustSucceed(t)(nil, m.store.Flush())
		waitFor(t, "the copy of the metadata", func() bool { return m.filesOf("METADATA") != nil })
	}
	return c
}

func (c *trial) check(key, value string) {
	if value != c.values[key] && !slices.Contains(c.unknown[key], value) {
		c.t.Fatalf("key %s has the value %.12x, which is corrupt or outdated", key, value)
	}
}

// write overwrites a key. Its comparison makes every member read the old value.
func (c *trial) write(m *liveMember, n int) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
	defer cancel()
	key, value := fmt.Sprint("key", n), make([]byte, 100+c.rng.IntN(2000))
	for i := range value {
		value[i] = byte(c.rng.Uint32())
	}
	req := &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{
		RequestPut: &pb.PutRequest{Key: []byte(key), Value: value},
	}}}}
	if req.Failure = req.Success; n%2 == 0 {
		req.Compare = []*pb.Compare{{
			Key: []byte(key), Target: pb.Compare_VALUE, TargetUnion: &pb.Compare_Value{},
		}}
	}
	_, err := m.Keys.Txn(ctx, req)
	if err == nil {
		c.values[key] = string(value)
	} else if errors.Is(err, replica.ErrUnknown) {
		c.unknown[key] = append(c.unknown[key], string(value))
	}
	return err
}

func (c *trial) read(m *liveMember, n int) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
	defer cancel()
	key := fmt.Sprint("key", n)
	resp, err := m.Keys.Range(ctx, &pb.RangeRequest{Key: []byte(key)})
	if err == nil && len(resp.Kvs) == 0 {
		c.t.Fatalf("key %s is lost", key)
	} else if err == nil {
		c.check(key, string(resp.Kvs[0].Value))
	}
	return err
}

// filesOf returns the files of the member's database whose names contain a text.
func (m *liveMember) filesOf(text string) (paths []string) {
	state := m.dir.StatePath()
	dirs, _ := m.cfg.FS.List(state)
	for _, dir := range append(dirs, ".") {
		names, _ := m.cfg.FS.List(path.Join(state, dir))
		for _, name := range names {
			if strings.Contains(name, text) && !strings.HasSuffix(name, ".new") {
				paths = append(paths, path.Join(state, dir, name))
			}
		}
	}
	return paths
}

// failReads makes the files unreadable whose paths contain a text.
func (m *liveMember) failReads(text string) {
	m.cfg.FS.(*simdisk.FS).SetHook(func(op simdisk.Op) error {
		if op.Kind == simdisk.OpRead && strings.Contains(op.Path, text) {
			return simdisk.ErrInput
		}
		return nil
	})
}

// corrupt damages one kind of file. It affects all files of that kind, because some are obsolete.
func (c *trial) corrupt(m *liveMember) {
	fs := m.cfg.FS.(*simdisk.FS)
	kind := []string{".sst", ".sst", ".sst", ".sst", "MANIFEST", "CURRENT"}[c.rng.IntN(6)]
	paths, how := m.filesOf(kind), c.rng.IntN(5)
	if kind == ".sst" && c.rng.IntN(3) > 0 { // only the values, so that the database still opens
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
	c.t.Log("corrupting", m.cfg.Name, paths, "in way", how)
	for _, file := range paths {
		switch info, err := fs.Stat(file); {
		case err != nil || info.Size() == 0: // a compaction is in progress
		case how == 0 && kind != "CURRENT":
			m.failReads(file)
		case how == 1 && kind == ".sst" && len(paths) == 1:
			_ = fs.Remove(file)
		default:
			_ = fs.FlipBit(file, c.rng.Int64N(8*info.Size()))
		}
	}
}

// awaitHealth waits until the status is healthy, and a scrub of each member has confirmed that.
func (c *trial) awaitHealth() {
	began := time.Now()
	waitFor(c.t, "health", func() bool {
		for _, m := range c.members {
			if err := m.Err(); err != nil {
				c.t.Fatalf("%s has stopped: %v", m.cfg.Name, err)
			}
			if m.cfg.Autopilot && m.Integrity.Scrubbed().Before(began) {
				return false
			}
		}
		return c.members[0].Monitor.Health(c.t.Context()).Findings.Healthy()
	})
}

func (c *trial) checkAll() {
	for _, m := range c.members {
		for key := range trialKeys {
			waitFor(c.t, "a read", func() bool { return c.read(m, key) == nil })
		}
		if index := m.store.MemberTable().ConfigIndex; index != 1 {
			c.t.Errorf("the membership changed at entry %d", index)
		}
	}
}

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
	c := startTrial(t, seed, func(cfg *Config) {
		cfg.Autopilot, cfg.Tuning.CorruptCheckTime = true, 300*time.Millisecond
	})
	victims, stopped := c.rng.Perm(3)[:1+seed%2], map[int]bool{}
	for _, i := range victims {
		m := c.members[i]
		if c.rng.IntN(2) == 0 {
			stopped[i] = true
			mustSucceed(t)(nil, m.Close())
		}
		c.corrupt(m)
	}
	for i := range stopped {
		c.members[i] = c.reopen(c.members[i])
	}
	for range 30 {
		request := []func(*liveMember, int) error{c.read, c.write}[c.rng.IntN(2)]
		_ = request(c.members[c.rng.IntN(3)], c.rng.IntN(trialKeys))
	}
	c.awaitHealth()
	c.checkAll()
	for _, i := range victims {
		if kept, _ := c.members[i].store.KeptDatabases(); len(kept) > 0 {
			t.Log("repaired", c.members[i].cfg.Name)
		}
	}
}

// TestTwoMembersVoteWithoutDatabases runs without autopilot. One database fails while its member
// runs, and the other one cannot be opened.
func TestTwoMembersVoteWithoutDatabases(t *testing.T) {
	t.Parallel()
	c := startTrial(t, 1, func(*Config) {})
	intact, running := c.members[0], c.members[1]
	mustSucceed(t)(nil, running.Close())
	running = c.reopen(running) // empties its caches
	c.members[1] = running
	c.awaitHealth()
	mustSucceed(t)(nil, running.Local.Engine.TransferLeadership(t.Context(), running.Local.ID()))
	stream := running.Watches.NewWatch(t.Context())
	defer stream.Close()
	stream.Create(watch.Spec{Key: []byte("unchanged")})

	mustSucceed(t)(nil, c.members[2].Close())
	c.members[2].failReads("db-000001/MANIFEST")
	c.members[2] = c.reopen(c.members[2])
	running.failReads("db-000001/")
	waitFor(t, "the failure", func() bool {
		_ = c.write(intact, 2*c.rng.IntN(trialKeys/2))
		return running.store.Flush() == nil && running.store.Failure() != nil
	})
	next(t, stream, func(r *watch.Response) bool { return errors.Is(r.Reason, store.ErrDamaged) })
	waitFor(t, "the transfer", func() bool {
		return intact.Local.Engine.Leadership().Leader == intact.Local.ID()
	})
	// A leader sends its entries before it has synced them. If it stopped now, the others could
	// have longer logs and refuse their votes; see TestRepairWithoutLeader.
	waitFor(t, "a write", func() bool { return c.write(intact, 1) == nil })

	mustSucceed(t)(nil, intact.Close()) // only the votes of the other two can elect it again
	c.members[0] = c.reopen(intact)
	waitFor(t, "a write", func() bool { return c.write(c.members[0], 1) == nil })
	for _, m := range c.members[1:] {
		for _, err := range []error{c.read(m, 1), c.write(m, 1),
			m.Local.Healthy(t.Context(), false)} {
			if !errors.Is(err, store.ErrDamaged) || errors.Is(err, replica.ErrUnknown) {
				t.Errorf("%s returned %v", m.cfg.Name, err)
			}
		}
		if o := m.Integrity.Observe(); len(o) != 1 || o[0].Code != health.DatabaseUnreadable ||
			m.Local.Healthy(t.Context(), true) != nil {
			t.Errorf("%s reports %v, or fails its liveness probe", m.cfg.Name, o)
		}
		ctx := metadata.NewIncomingContext(t.Context(),
			metadata.Pairs(maintenance.RepairKey, m.Local.ID().String()))
		waitFor(t, "the repair", func() bool {
			_, err := c.members[0].Maintenance.Defragment(ctx, nil)
			return err == nil
		})
	}
	c.awaitHealth()
	c.checkAll()
}
