package lessor

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// leading is the leader of term 1, with a store.
type leading struct {
	Member // other methods are not called
	store  *store.Store
}

func (m leading) Store() Store { return m.store }

func (leading) Leadership() core.Status { return core.Status{Role: replica.Leader, Term: 1} }

func newLeading(t *testing.T) leading {
	t.Helper()
	o := store.Options{FS: vfs.NewMem(), Dir: "state", Deterministic: true}
	err := store.Create(o,
		group.Position{Index: 1, Term: 1, Config: group.Configuration{Voters: []group.MemberID{1}}},
		[]store.Member{{ID: 1}})
	if err != nil {
		t.Fatal(err)
	}
	s, err := store.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return leading{store: s}
}

func (m leading) apply(t *testing.T, req *pb.InternalRaftRequest) {
	t.Helper()
	data, err := command.Encode(req)
	if err != nil {
		t.Fatal(err)
	}
	m.applyEncoded(t, data)
}

func (m leading) applyEncoded(t *testing.T, data []byte) {
	t.Helper()
	pos := m.store.Position()
	pos.Index++
	e := group.Entry{Index: pos.Index, Term: pos.Term, Commands: [][]byte{data}}
	if err := m.store.Apply([]group.Entry{e}, pos); err != nil {
		t.Fatal(err)
	}
}

// TestCheckpointInTheMiddleOfARenewal checks that a renewal is not acknowledged if a concurrent
// checkpoint would make the next leader grant less than the full TTL.
func TestCheckpointInTheMiddleOfARenewal(t *testing.T) {
	m := newLeading(t)
	l := New(Config{Member: m})
	m.apply(t, &pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: 1, TTL: 3600}})
	l.tracker.Expirer.Start(time.Now(), 1, 0, m.store.Leases)
	r := l.tracker.BeginRenewal(1)
	m.apply(t, checkpoints([]lease.Lease{{ID: 1, Remaining: 600}}))
	if ttl, ok := l.endRenewal(r, 0); ok {
		t.Errorf("renewed for %d s, but the next leader would grant 600", ttl)
	}
	m.apply(t, checkpoints([]lease.Lease{{ID: 1}}))
	if ttl, ok := l.endRenewal(l.tracker.BeginRenewal(1), 0); !ok || ttl != 3600 {
		t.Errorf("renewed for %d s: %v", ttl, ok)
	}
}

// TestRenewalWaitsOnlyForEntriesOfItsLease checks keep-alives at a leader that has not applied
// their read index.
func TestRenewalWaitsOnlyForEntriesOfItsLease(t *testing.T) {
	m := newLeading(t)
	l := New(Config{Member: m})
	for id := range int64(2) {
		m.apply(t, &pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: id + 1, TTL: 60}})
	}
	l.tracker.Expirer.Start(time.Now(), 1, 0, m.store.Leases)
	revoke := &pb.InternalRaftRequest{LeaseRevoke: &pb.LeaseRevokeRequest{ID: 2}}
	data, err := command.Encode(revoke)
	if err != nil {
		t.Fatal(err)
	}
	index := m.store.Position().Index + 1
	l.Appended([]*raftpb.Entry{{
		Term: new(uint64(1)), Index: new(uint64(index)),
		Data: group.Batch{Commands: [][]byte{data}}.Encode(),
	}})
	check := func(name string, id lease.ID, wantTTL int64, wantOK bool) {
		t.Helper()
		if ttl, ok := l.endRenewal(l.tracker.BeginRenewal(id), index); ttl != wantTTL ||
			ok != wantOK {
			t.Errorf("%s: got %d, %v; want %d, %v", name, ttl, ok, wantTTL, wantOK)
		}
	}
	check("unaffected lease", 1, 60, true)
	check("lease that a follower may have revoked", 2, 0, false)
	check("lease that a follower may have granted", 3, 0, false)
	m.apply(t, revoke)
	check("revoked lease", 2, 0, true)
	check("unknown lease", 3, 0, true)
	if got := l.Counts().Renewed; got != 1 {
		t.Errorf("counted %d renewals, want 1", got)
	}
}
