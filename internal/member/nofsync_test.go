package member_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
)

// unsynced is the only member of a cluster, with UnsafeNoSync. Its key k counts the puts.
type unsynced struct {
	*membertest.Member
	t    *testing.T
	disk *simdisk.FS
	puts int
}

func startUnsynced(t *testing.T) *unsynced {
	u := &unsynced{t: t, disk: simdisk.New(simdisk.Options{})}
	u.Member = membertest.NewCluster(t).Bootstrap(func(cfg *member.Config) {
		cfg.FS, cfg.UnsafeNoSync = u.disk, true
		cfg.Store.MemTableBytes = 256 << 10
	})[0]
	<-u.Ready()
	return u
}

func (u *unsynced) put(paddingBytes int) {
	u.puts++
	u.MustPut(u.t, "k", fmt.Sprint(u.puts, strings.Repeat(" ", paddingBytes)))
}

// survivors returns the number of puts with which the member starts after a crash.
func (u *unsynced) survivors(rng *rand.Rand, loss simdisk.Loss) int {
	u.t.Helper()
	cfg := u.Config
	cfg.FS, cfg.PeerListeners, cfg.UnsafeNoSync = u.disk.Crash(rng, loss), nil, false
	m := membertest.OpenReady(u.t, cfg)
	defer m.Close()
	n, _ := strconv.Atoi(strings.TrimSpace(m.Value(u.t))) // 0 without the key
	if revision := m.Local.Revision(); revision != int64(n)+1 {
		u.t.Errorf("put %d has survived, but the revision is %d", n, revision)
	}
	m.MustPut(u.t, "other", "v")
	return n
}

func TestUnsyncedMemberSurvivesCrashes(t *testing.T) {
	t.Parallel()
	lost := 0
	for seed := range uint64(6) {
		rng, u := rand.New(rand.NewPCG(seed, 0)), startUnsynced(t)
		for range 4 {
			for range 1 + rng.IntN(150) {
				u.put(rng.IntN(4 << 10))
			}
			// The database must never get ahead of the log, nor must a backup.
			durable := 0
			switch rng.IntN(3) {
			case 0:
				if err := u.Local.Replica().Flush(t.Context()); err != nil {
					t.Fatal(err)
				}
				durable = u.puts
			case 1:
				r := u.Local.Replica()
				membertest.MustSucceed(t)(r.Committed(r.Applied(), 1))
				durable = u.puts
			}
			if got := u.survivors(rng, simdisk.KeepAll); got != u.puts {
				t.Errorf("seed %d: %d of %d puts survive a kill", seed, got, u.puts)
			}
			got := u.survivors(rng, simdisk.Loss{DataPercent: rng.IntN(2) * rng.IntN(100)})
			if got < durable {
				t.Errorf("seed %d: %d puts survive a power loss, want %d", seed, got, durable)
			}
			lost += u.puts - got
		}
	}
	if lost == 0 {
		t.Error("no power loss has lost a put, so the member has synced them")
	}
}

func TestUnsyncedMemberSyncsOnlyWithOthers(t *testing.T) {
	t.Parallel()
	u := startUnsynced(t)
	var syncs atomic.Int64
	u.disk.SetHook(func(op simdisk.Op) error {
		if op.Kind == simdisk.OpSync && strings.Contains(op.Path, "data/log/") {
			syncs.Add(1)
		}
		return nil
	})
	expect := func(when string, wantSyncs bool) {
		t.Helper()
		const puts = 10
		before := syncs.Load()
		for range puts {
			u.put(0)
		}
		// The upkeep of the segments also syncs a few times.
		if n := syncs.Load() - before; (n >= puts) != wantSyncs {
			t.Errorf("%s: %d puts have caused %d syncs", when, puts, n)
		}
		if u.HasFinding(health.NoFsync) == wantSyncs {
			t.Errorf("%s: the finding contradicts the syncs", when)
		}
	}
	expect("alone", false)
	added, err := u.Cluster.MemberAdd(t.Context(), &pb.MemberAddRequest{
		PeerURLs: []string{"http://127.0.0.1:1"}, IsLearner: true,
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := u.survivors(rand.New(rand.NewPCG(1, 0)), simdisk.Loss{}); got != u.puts {
		t.Errorf("%d of %d puts survive a power loss after a member was added", got, u.puts)
	}
	expect("with a learner", true)
	membertest.MustSucceed(t)(u.Cluster.MemberRemove(t.Context(),
		&pb.MemberRemoveRequest{ID: added.Member.ID}))
	expect("alone again", false)
}

// TestTablesAreCreatedBeforeTheLogIsOpen starts on more keys than the index may keep in memory, so
// that the store writes tables while it is opened.
func TestTablesAreCreatedBeforeTheLogIsOpen(t *testing.T) {
	t.Parallel()
	cfg := membertest.SoleConfig(simdisk.New(simdisk.Options{}))
	cfg.UnsafeNoSync = true
	m := membertest.OpenReady(t, cfg)
	for i := range 600 {
		m.MustPut(t, fmt.Sprint(i, strings.Repeat("k", 500)), "v")
	}
	m.MustPut(t, "k", "last")
	if err := errors.Join(m.Local.Replica().Flush(t.Context()), m.Close()); err != nil {
		t.Fatal(err)
	}
	cfg.Store.IndexBytes, cfg.Store.IndexBuildBytes = 32<<10, 64<<10
	cfg.Store.MemTableBytes, cfg.Store.WriteBufferBytes = 16<<10, 32<<10
	if got := membertest.OpenReady(t, cfg).Value(t); got != "last" {
		t.Errorf("got %q after the restart", got)
	}
}
