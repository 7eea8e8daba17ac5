package backup

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/attribution"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/keys"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/storage/historyindex"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/archive"
)

var indexSeeds = flag.Uint64("index.seeds", 4, "seeds of TestIndexMatchesTheStore")

// watchedStore is an archive that counts what is read, and can lose objects.
type watchedStore struct {
	archive.Store
	logReads, baseReads atomic.Int64
	// beforeRead, if set, may fail a read.
	beforeRead atomic.Pointer[func(name string) error]
}

func (s *watchedStore) Read(ctx context.Context, name string) ([]byte, error) {
	if f := s.beforeRead.Load(); f != nil {
		if err := (*f)(name); err != nil {
			return nil, err
		}
	}
	data, err := s.Store.Read(ctx, name)
	switch {
	case strings.Contains(name, "/log-"):
		s.logReads.Add(1)
	case strings.Contains(name, "/part-"):
		s.baseReads.Add(1)
	}
	return data, err
}

// Holds keeps the recorder's checks of its own writes out of the counts.
func (s *watchedStore) Holds(context.Context, string, []byte) (bool, error) { return true, nil }

// indexedMember is a member whose archive has an index with the given limits.
type indexedMember struct {
	*pastModel
	to *watchedStore
}

func openIndexed(t *testing.T, limits historyindex.Limits, indexBytes int64) indexedMember {
	directory, err := archive.OpenDirectory(t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	to := &watchedStore{Store: directory}
	cfg := membertest.SoleConfig(vfs.NewMem())
	cfg.Archive = &archive.Config{Store: to, Interval: 5 * time.Millisecond}
	cfg.ArchiveTryInterval, cfg.Store = -1, store.Options{IndexBytes: indexBytes}
	s, err := membertest.Open(cfg, func(a *member.Assembly) error {
		Attach(a).cfg.Index = limits
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	m := indexedMember{&pastModel{t: t, member: s}, to}
	m.awaitArchive()
	to.baseReads.Store(0) // the recorder has checked its base snapshot
	return m
}

var tinyLimits = historyindex.Limits{
	SortBytes: 8 << 10, WindowBytes: 2 << 10, PartBytes: 1 << 10, TimesRevisions: 16,
}

// compactAndIndex compacts, and returns the history once that has been indexed.
func (m indexedMember) compactAndIndex(revision int64) (h *archive.History) {
	m.compact(revision)
	m.awaitArchive()
	membertest.WaitFor(m.t, "the index", func() bool {
		c, err := archive.Load(m.t.Context(), m.to)
		if err != nil {
			m.t.Fatal(err)
		}
		h = c.Last()
		return historyindex.IsComplete(h, revision)
	})
	return h
}

// writeMixed makes a random change, of any shape that the index distinguishes.
func (m indexedMember) writeMixed(rng *rand.Rand, lease int64) {
	txn := &pb.TxnRequest{}
	for _, n := range rng.Perm(300)[:1+rng.IntN(2)*rng.IntN(30)] {
		value := make([]byte, rng.IntN(3)*rng.IntN(100))
		for i := range value {
			value[i] = byte(rng.Uint32())
		}
		if rng.IntN(50) == 0 { // stored and logged in compressed form
			value = fmt.Append(nil, rng.Uint64(), strings.Repeat("compressible", 500))
		}
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{
			RequestPut: &pb.PutRequest{
				Key: fmt.Appendf(nil, "k%03d", n), Value: value, Lease: lease * int64(n%2),
			},
		}})
	}
	var err error
	switch rng.IntN(10) {
	case 0:
		first := rng.IntN(300)
		_, err = m.member.Keys.DeleteRange(m.t.Context(), &pb.DeleteRangeRequest{
			Key: fmt.Appendf(nil, "k%03d", first), RangeEnd: fmt.Appendf(nil, "k%03d", first+80),
		})
	case 1, 2:
		_, err = m.member.Keys.Put(m.t.Context(), txn.Success[0].GetRequestPut())
	default:
		_, err = m.member.Keys.Txn(m.t.Context(), txn)
	}
	if err != nil {
		m.t.Fatal(err)
	}
}

// pastQuery is a read whose result must not change when its revisions are compacted.
type pastQuery struct {
	read *pb.RangeRequest
	// last ends the list of changes that starts after the revision of read.
	last int64
	want []string
}

func randomQuery(rng *rand.Rand, oldest, newest int64) *pastQuery {
	first := rng.IntN(300)
	q := &pastQuery{read: &pb.RangeRequest{
		Key: fmt.Appendf(nil, "k%03d", first), Revision: oldest + rng.Int64N(newest-oldest+1),
		Limit: int64(rng.IntN(2) * rng.IntN(40)), KeysOnly: rng.IntN(6) == 0,
		CountOnly: rng.IntN(10) == 0, MinModRevision: int64(rng.IntN(6)/5) * rng.Int64N(newest),
		MaxCreateRevision: int64(rng.IntN(6)/5) * rng.Int64N(newest),
	}}
	ends := [][]byte{nil, {0}, fmt.Appendf(nil, "k%03d", first+rng.IntN(100))}
	q.read.RangeEnd = ends[rng.IntN(len(ends))]
	q.last = q.read.Revision + rng.Int64N(newest-q.read.Revision+1)
	return q
}

func (q *pastQuery) keys() mvcc.Selection {
	return mvcc.Selection{Key: string(q.read.Key), End: string(q.read.RangeEnd)}
}

func describePair(kv *mvccpb.KeyValue) string {
	return fmt.Sprintf("%s=%x create %d mod %d version %d lease %d", kv.GetKey(), kv.GetValue(),
		kv.GetCreateRevision(), kv.GetModRevision(), kv.GetVersion(), kv.GetLease())
}

// run describes the range, the time of its revision, and the changes that follow.
func (q *pastQuery) run(ctx context.Context, s historyindex.Store) (lines []string, err error) {
	err = s.RangeStream(ctx, proto.CloneOf(q.read), func(c *pb.RangeStreamResponse) error {
		for _, kv := range c.RangeResponse.Kvs {
			lines = append(lines, describePair(kv))
		}
		if c.RangeResponse.Header != nil {
			lines = append(lines, fmt.Sprint(c.RangeResponse.Count, c.RangeResponse.More))
		}
		return nil
	})
	revision, source, timeErr := s.NextAttribution(q.read.Revision)
	lines = append(lines, fmt.Sprint(revision, attribution.UnixMillis(source)))
	err = errors.Join(err, timeErr)
	for from := q.read.Revision + 1; from <= q.last && err == nil; {
		var changes []mvcc.Revision
		changes, from, err = s.Changes(q.keys(), from, q.last, 20)
		for len(changes) > 0 && err == nil {
			events, n, eventsErr := s.Events(changes, 1<<10)
			err, changes = eventsErr, changes[n:]
			for _, e := range events {
				previous, previousErr := s.Previous(e.KV.Key, e.Revision.Main-1)
				err = errors.Join(err, previousErr)
				lines = append(lines, fmt.Sprintf("%v %v %s by %x, was %s", e.Revision, e.Deleted,
					describePair(e.KV), e.Attribution, describePair(previous)))
			}
		}
	}
	return lines, err
}

// TestIndexMatchesTheStore compares reads of the index with the same reads before the compactions.
// The seeds alternate between the kinds of key index, and between the places of the latest times.
func TestIndexMatchesTheStore(t *testing.T) {
	testrun.RequireE2E(t)
	t.Parallel()
	for seed := range *indexSeeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			limits := tinyLimits
			limits.HeadTimes = int(seed / 2 % 2 * 100)
			m := openIndexed(t, limits, int64(seed%2)*32<<10)
			s := m.member.Store
			lease, err := m.member.Leases.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 3600})
			if err != nil {
				t.Fatal(err)
			}
			var queries []*pastQuery
			var h *archive.History
			for range 4 {
				for range 30 {
					m.writeMixed(rng, lease.ID)
				}
				oldest, newest := max(s.CompactRevision(), 1), s.Revision()
				for range 10 {
					q := randomQuery(rng, oldest, newest)
					if q.want, err = q.run(t.Context(), s); err != nil {
						t.Fatal(err)
					}
					queries = append(queries, q)
				}
				h = m.compactAndIndex(newest - rng.Int64N(2)*rng.Int64N(newest-oldest))
				if rng.IntN(2) == 0 {
					membertest.MustSucceed(t)(nil, s.AwaitPruning(t.Context()))
				}
			}
			if s.UsesDiskIndex() != (seed%2 == 1) {
				t.Errorf("the disk index is in use: %v", s.UsesDiskIndex())
			}
			m.to.logReads.Store(0)
			for _, q := range queries {
				r, err := historyindex.Open(t.Context(), historyindex.Source{
					Store: s, Archive: m.to, History: h, Limits: tinyLimits,
				}, q.keys())
				if err != nil {
					t.Fatal(err)
				}
				got, err := q.run(t.Context(), r)
				if err != nil || !slices.Equal(got, q.want) {
					t.Fatalf("%v up to %d: %v\ngot\n%s\nwant\n%s", q.read, q.last, err,
						strings.Join(got, "\n"), strings.Join(q.want, "\n"))
				}
			}
			if m.to.logReads.Load() == 0 {
				t.Error("no value was read from the log")
			}
		})
	}
}

// fill writes n keys with a prefix and a value, and returns the revision.
func (m indexedMember) fill(prefix string, n int, value string) int64 {
	for first := 0; first < n; first += 100 {
		txn := &pb.TxnRequest{}
		for i := first; i < min(first+100, n); i++ {
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{
				RequestPut: &pb.PutRequest{
					Key: fmt.Appendf(nil, "%s%05d", prefix, i), Value: []byte(value),
				},
			}})
		}
		membertest.MustSucceed(m.t)(m.member.Keys.Txn(m.t.Context(), txn))
	}
	return m.member.Store.Revision()
}

// TestReadOfThePastCostsWhatItReturns reads one key beside many that were overwritten too.
func TestReadOfThePastCostsWhatItReturns(t *testing.T) {
	t.Parallel()
	limits := historyindex.LimitsFor(1 << 30)
	limits.PartBytes = 4 << 10
	m := openIndexed(t, limits, 0)
	m.fill("/other/", 10_000, "first")
	then := m.fill("/shop/", 1, "good")
	m.pause()
	m.fill("/other/", 10_000, "second")
	m.compact(m.fill("/shop/", 1, "bad")) // the reads have to wait for the index
	want := map[string]string{"/shop/00000": "good"}
	m.expect("read", "/shop/", subtree.Moment{Revision: then}, want)
	m.expect("read", "/shop/", subtree.Moment{Time: m.pauses[0].Time}, want)
	if bases, logs := m.to.baseReads.Load(), m.to.logReads.Load(); bases+logs > 0 {
		t.Errorf("read %d parts of base snapshots and %d log objects", bases, logs)
	}
}

// TestReadContinuesWhenTheIndexFails disturbs a read after it has sent some keys.
func TestReadContinuesWhenTheIndexFails(t *testing.T) {
	t.Parallel()
	for name, disturb := range map[string]func(indexedMember){
		"compaction": func(m indexedMember) { m.compactAndIndex(m.fill("/a/", 1000, "third")) },
		"lost parts": func(m indexedMember) {
			m.to.beforeRead.Store(new(func(name string) error {
				if strings.Contains(name, "/index-") {
					return archive.ErrNotExist
				}
				return nil
			}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := openIndexed(t, historyindex.Limits{
				SortBytes: 1 << 20, WindowBytes: 64 << 10, PartBytes: 32 << 10,
				TimesRevisions: 100, FreeBytes: 1 << 30,
			}, 0)
			value := strings.Repeat("v", 2000)
			then := m.fill("/a/", 1000, value)
			m.compactAndIndex(m.fill("/a/", 900, "second"))
			var got []string
			var count int64
			err := m.member.Keys.PastRange(t.Context(), &keyspb.PastRangeRequest{
				Range: &pb.RangeRequest{Key: []byte("/a/"), RangeEnd: []byte("/a0")},
				At:    &keyspb.Moment{Revision: then},
			}, func(resp *keyspb.PastRangeResponse) error {
				if len(got) == 0 && resp.Range != nil {
					disturb(m)
				}
				for _, kv := range resp.Range.GetKvs() {
					if string(kv.Value) == value {
						got = append(got, string(kv.Key))
					}
				}
				count += resp.Range.GetCount()
				return nil
			})
			distinct := len(slices.Compact(slices.Clone(got)))
			if err != nil || len(got) != 1000 || distinct != 1000 || count != 1000 {
				t.Errorf("got %d keys, %d distinct, count %d, %v", len(got), distinct, count, err)
			}
			if replayed := m.to.baseReads.Load() > 0; replayed != (name == "lost parts") {
				t.Errorf("replayed the archive: %v", replayed)
			}
		})
	}
}

// TestIndexOfAnotherStateIsNotRead gives a store the index of one with the same revisions.
func TestIndexOfAnotherStateIsNotRead(t *testing.T) {
	t.Parallel()
	other, own := openIndexed(t, tinyLimits, 0), openIndexed(t, tinyLimits, 0)
	other.fill("k", 1, "other")
	h := other.compactAndIndex(other.fill("k", 1, "other"))
	other.pause()
	own.fill("k", 1, "own")
	own.compact(own.fill("k", 1, "own"))
	_, err := historyindex.Open(t.Context(), historyindex.Source{
		Store: own.member.Store, Archive: other.to, History: h, Limits: tinyLimits,
	}, mvcc.Selection{Key: "k00000"})
	if !errors.Is(err, historyindex.ErrUnusable) {
		t.Errorf("got %v", err)
	}
}

// TestOutageDoesNotKeepCompactedRevisions checks that the disk space of compactions is freed while
// the archive is down, and that the replay later covers the gap in the index.
func TestOutageDoesNotKeepCompactedRevisions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend := &unlistedStore{}
		m, _ := openPast(t, vfs.NewMem(), func(to archive.Store) archive.Store {
			backend.Store = to
			return backend
		})
		backend.isDown.Store(true)
		m.compact(3)
		m.compact(4)
		time.Sleep(indexStallTimeout + time.Second)
		if err := m.member.Store.Reclaim(t.Context()); err != nil {
			t.Fatal(err)
		}
		backend.isDown.Store(false)
		m.member.MustPut(t, "k", "5")
		m.compact(5)
		m.awaitArchive()
		for revision := int64(2); revision <= 4; revision++ {
			m.expect("read", "k", subtree.Moment{Revision: revision},
				map[string]string{"k": fmt.Sprint(revision)})
		}
	})
}

// slowStore is an archive that takes a while for each object of the index.
type slowStore struct{ archive.Store }

func (s slowStore) Put(ctx context.Context, name string, data []byte) error {
	if strings.Contains(name, "/index-") && !wait.For(ctx, 200*time.Millisecond) {
		return ctx.Err()
	}
	return s.Store.Put(ctx, name, data)
}

func TestShutdownFinishesTheIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, to := openPast(t, vfs.NewMem(),
			func(to archive.Store) archive.Store { return slowStore{to} })
		m.compact(3)
		m.member.Close()
		c, err := archive.Load(t.Context(), to)
		if err != nil || !historyindex.IsComplete(c.Last(), 3) {
			t.Errorf("the index is incomplete: %v", err)
		}
	})
}

// TestSlowClientLosesAnAwaitedReplay lets one client stop reading in the middle of a replay.
func TestSlowClientLosesAnAwaitedReplay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := openPast(t, vfs.NewMem(),
			func(to archive.Store) archive.Store { return withoutIndex{to} })
		then := indexedMember{pastModel: m}.fill("/a/", 100, strings.Repeat("v", 10_000))
		m.member.MustPut(t, "k", "later")
		m.compact(then + 1)
		var otherErr error
		err := m.member.Keys.PastRange(t.Context(), &keyspb.PastRangeRequest{
			Range: &pb.RangeRequest{Key: []byte("/a/"), RangeEnd: []byte("/a0")},
			At:    &keyspb.Moment{Revision: then},
		}, func(resp *keyspb.PastRangeResponse) error {
			if resp.Range == nil {
				return nil
			}
			ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
			defer cancel()
			otherErr = archiverOf(m.member).Walk(ctx, keys.Walk{
				Client: "other", Keys: mvcc.Selection{Key: "k"}, From: archive.Point{Label: 2},
				Visit: func(context.Context, keys.Step) (bool, error) { return true, nil },
			})
			return nil
		})
		if otherErr != nil || err == nil || !strings.Contains(err.Error(), "receives slowly") {
			t.Errorf("the slow client got %v, and the other one %v", err, otherErr)
		}
	})
}

// TestClientsTakeTurnsAtReplays queues many replays of one client before one of another.
func TestClientsTakeTurnsAtReplays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := openPast(t, vfs.NewMem(), nil)
		m.compact(4)
		var order []string // guarded by the replay's own lock
		var walks sync.WaitGroup
		proceed := make(chan struct{})
		for _, client := range []string{"report", "report", "report", "report", "operator"} {
			walks.Go(func() {
				err := archiverOf(m.member).Walk(t.Context(), keys.Walk{
					Client: client, Keys: mvcc.Selection{Key: "k"}, From: archive.Point{Label: 2},
					Visit: func(_ context.Context, step keys.Step) (bool, error) {
						if !step.IsIndex {
							<-proceed
							order = append(order, client)
						}
						return !step.IsIndex, nil
					},
				})
				if err != nil {
					t.Error(err)
				}
			})
			time.Sleep(time.Second)
		}
		close(proceed)
		walks.Wait()
		if slices.Index(order, "operator") != 1 {
			t.Errorf("the order is %v", order)
		}
	})
}
