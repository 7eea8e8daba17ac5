package lessor

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica/group"
)

// ordering is a leader that applies its own commands at once.
type ordering struct {
	leading
	t *testing.T
}

func (ordering) CatchUp(context.Context) error { return nil }

func (m ordering) Order(_ context.Context, req *pb.InternalRaftRequest) error {
	m.apply(m.t, req)
	return nil
}

func TestExpiryDoesNotStartUnlessTheTermBegins(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	calls := 0
	l := New(Config{
		Member: ordering{newLeading(t), t}, Logger: slog.New(slog.DiscardHandler),
		BeginTerm: func(context.Context, group.Term) error {
			if calls++; calls > 1 {
				cancel()
			}
			return store.ErrLeaderChanged
		},
	})
	started := l.tracker.Expirer.Changed()
	go func() {
		select {
		case <-started:
			cancel()
		case <-ctx.Done():
		}
	}()
	if l.RunExpiry(ctx, 1); calls != 1 || ctx.Err() != nil {
		t.Errorf("%d calls of BeginTerm; started or retried: %t", calls, ctx.Err() != nil)
	}
}

func TestEndOfALeaseIsReported(t *testing.T) {
	m := newLeading(t)
	var keys []string
	var revoked lease.ID
	l := New(Config{
		Member:  ordering{m, t},
		Expired: func(_ lease.ID, attached []string) { keys = attached },
		Revoked: func(id lease.ID) { revoked = id },
	})
	m.apply(t, &pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: 1, TTL: 60}})
	m.apply(t, &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("k"), Lease: 1}})
	l.commitBatch(t.Context(), lease.Batch{Term: 1, Expired: []lease.ID{1}})
	if l.Revoked(1); !slices.Equal(keys, []string{"k"}) || revoked != 1 {
		t.Errorf("expired with the keys %q; lease %d is revoked", keys, revoked)
	}
}

// racingLeader is a leader whose store calls a function after each lookup of a lease.
type racingLeader struct {
	ordering
	afterLookup func()
}

func (m *racingLeader) Store() Store { return racingStore{m.store, m.afterLookup} }

type racingStore struct {
	Store
	afterLookup func()
}

func (s racingStore) LookUpLease(id lease.ID) (lease.Lease, bool) {
	defer s.afterLookup()
	return s.Store.LookUpLease(id)
}

func TestLeaseGrantedRightAfterItsExpiryIsTracked(t *testing.T) {
	for _, again := range []bool{false, true} {
		m := &racingLeader{ordering: ordering{newLeading(t), t}}
		l := New(Config{Member: m})
		m.afterLookup = func() {
			if again {
				l.Granted(lease.Lease{ID: 1, TTL: 3600})
			}
		}
		m.apply(t, &pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: 1, TTL: 60}})
		l.tracker.Expirer.Start(time.Now().Add(-time.Hour), 1, 0, m.store.Leases)
		l.commitBatch(t.Context(), l.tracker.Expirer.Take(time.Now()))
		if left, _, err := l.Remaining(1); (err == nil) != again || again && left < time.Minute {
			t.Errorf("granted again: %t; remaining TTL: %v, %v", again, left, err)
		}
	}
}

// TestBatchSkipsALeaseThatReusesAnID replaces lease 1 while a batch for leases 1 to 3 is in flight.
func TestBatchSkipsALeaseThatReusesAnID(t *testing.T) {
	const ttl = 3600
	for name, c := range map[string]struct {
		oldLevel, newLevel uint64 // feature levels at the first and second grant of lease 1
		elapsed            time.Duration
		want               [3]int64 // remaining TTLs; 0 if the lease does not exist
	}{
		"expiry":            {4, 4, time.Hour, [3]int64{ttl, 0, 0}},
		"checkpoint":        {4, 4, 59 * time.Minute, [3]int64{ttl, 60, 60}},
		"across an upgrade": {3, 4, time.Hour, [3]int64{ttl, 0, 0}},
		"as in 0.4.0":       {3, 3, time.Hour, [3]int64{0, 0, 0}},
	} {
		m := ordering{newLeading(t), t}
		l := New(Config{Member: m})
		upgrade := func(level uint64) {
			m.applyEncoded(t, command.EncodeUpgrade(command.Upgrade{
				Level: level, ConfigIndex: m.store.MemberTable().ConfigIndex,
			}))
		}
		grant := func(id int64) {
			m.apply(t, &pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: id, TTL: ttl}})
			granted, _ := m.store.LookUpLease(lease.ID(id))
			l.Granted(granted)
		}
		upgrade(c.oldLevel)
		grant(1)
		grant(2)
		now := time.Now()
		l.tracker.Expirer.Start(now, 1, 0, m.store.Leases)
		grant(3)
		third, _ := m.store.LookUpLease(3)
		if _, _, err := l.tracker.Expirer.Renew(now, third); err != nil { // aligns the deadlines
			t.Fatal(err)
		}
		b := l.tracker.Expirer.Take(now.Add(c.elapsed))

		upgrade(c.newLevel)
		m.apply(t, &pb.InternalRaftRequest{LeaseRevoke: &pb.LeaseRevokeRequest{ID: 1}})
		l.Revoked(1)
		grant(1)
		l.commitBatch(t.Context(), b)

		var got [3]int64
		for _, found := range m.store.Leases() {
			got[found.ID-1] = found.Left()
		}
		if got != c.want {
			t.Errorf("%s: remaining TTLs %v, want %v", name, got, c.want)
		}
	}
}
