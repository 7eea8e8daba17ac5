package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/replica/group"
)

func grant(id, ttl int64) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: id, TTL: ttl}}
}

func withExtension(
	term group.Term, req *pb.InternalRaftRequest, expired ...lease.ID,
) *pb.InternalRaftRequest {
	command.SetExtension(req, command.Extension{Term: term, Expired: expired})
	return req
}

func checkpoint(id, remaining int64) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{LeaseCheckpoint: &pb.LeaseCheckpointRequest{
		Checkpoints: []*pb.LeaseCheckpoint{{ID: id, Remaining_TTL: remaining}},
	}}
}

func leased(key string, id int64) *pb.PutRequest {
	return &pb.PutRequest{Key: []byte(key), Value: []byte("v"), Lease: id}
}

// TestRevokeOfAnOldLeaderIsRejected checks that a leader's commands apply only in its own term.
// A client's revocation has no term.
func TestRevokeOfAnOldLeaderIsRejected(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	mustApply(t, s, grant(1, 60), grant(2, 60), leased("a", 1))
	term := s.Position().Term
	for _, req := range []*pb.InternalRaftRequest{
		withExtension(term+2, &pb.InternalRaftRequest{}, 1),
		withExtension(term+1, &pb.InternalRaftRequest{}, 1),
		withExtension(term+1, checkpoint(1, 3)),
	} {
		if got := apply(t, s, req)[0]; !errors.Is(got.Err, ErrLeaderChanged) {
			t.Errorf("command from another term: %v, %v", got.Response, got.Err)
		}
	}
	if l, keys, ok := s.Lease(1); !ok || len(keys) != 1 || l.Remaining != 0 {
		t.Errorf("lease 1 is %+v with keys %q", l, keys)
	}
	mustApply(t, s, withExtension(term, checkpoint(1, 3)))
	if l, _, _ := s.Lease(1); l.Remaining != 3 {
		t.Errorf("lease 1 is %+v after a checkpoint", l)
	}
	mustApply(t, s, withExtension(term, &pb.InternalRaftRequest{}, 1, 77),
		&pb.InternalRaftRequest{LeaseRevoke: &pb.LeaseRevokeRequest{ID: 2}})
	if list := s.Leases(); len(list) != 0 {
		t.Errorf("remaining leases: %v", list)
	}
	if _, ok := get(t, s, "a", 0); ok {
		t.Error("the key outlived its lease")
	}
}

// TestLeaseKeysAreDeletedInOneRevision checks that each lease takes one revision, even if several
// expire in one command.
func TestLeaseKeysAreDeletedInOneRevision(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	mustApply(t, s, grant(1, 60), grant(2, 60), leased("c", 1), leased("a", 1), leased("b", 2),
		leased("d", 2), leased("a", 2))
	before := s.Revision()
	mustApply(t, s, withExtension(s.Position().Term, &pb.InternalRaftRequest{}, 1, 2))
	if got := s.Revision(); got != before+2 {
		t.Errorf("revision %d after two leases have expired, want %d", got, before+2)
	}
	for rev, want := range map[int64]string{before: "abcd", before + 1: "abd", before + 2: ""} {
		resp, err := s.Range(context.Background(), &pb.RangeRequest{
			Key: []byte{0}, RangeEnd: []byte{0}, Revision: rev,
		})
		if err != nil {
			t.Fatal(err)
		}
		var got string
		for _, kv := range resp.Kvs {
			got += string(kv.Key)
		}
		if got != want {
			t.Errorf("keys %q at %d, want %q", got, rev, want)
		}
	}
}

// TestLeaseObserverSeesEveryLease checks that the observer is also notified of entries that another
// member proposed.
func TestLeaseObserverSeesEveryLease(t *testing.T) {
	var obs observed
	opts := testOptions(vfs.NewMem())
	s := mustCreate(t, opts)
	s.ObserveLeases(&obs)
	defer mustClose(t, s)
	applyEntry(t, s, group.Entry{Commands: commands(t, grant(1, 60), grant(1, 60), grant(-2, 70))})
	applyEntry(t, s, group.Entry{
		Commands: commands(t, withExtension(s.Position().Term, &pb.InternalRaftRequest{}, -2, -2)),
	})
	if got, want := fmt.Sprint(obs), "[granted 1 60 granted -2 70 revoked -2]"; got != want {
		t.Errorf("observed %v, want %v", got, want)
	}
}

type observed []string

func (o *observed) Granted(l lease.Lease) {
	*o = append(*o, fmt.Sprint("granted ", l.ID, " ", l.TTL))
}
func (o *observed) Revoked(id lease.ID) { *o = append(*o, fmt.Sprint("revoked ", id)) }

// TestCorruptLeaseRecord checks that a corrupt lease record is detected by Open and in a received
// snapshot.
func TestCorruptLeaseRecord(t *testing.T) {
	opts := testOptions(vfs.NewMem())
	s := mustCreate(t, opts)
	mustApply(t, s, grant(1, 60))
	if err := s.current.db.Set(lease.RecordKey(1), []byte{0}); err != nil {
		t.Fatal(err)
	}
	mustFlush(t, s)
	pos, sent := viewBytes(t, s)
	mustClose(t, s)
	if _, err := Open(opts); !errors.Is(err, ErrDamaged) {
		t.Errorf("open: %v", err)
	}
	other := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, other)
	if err := other.Stage(pos, bytes.NewReader(sent)); !errors.Is(err, ErrDamaged) {
		t.Errorf("stage: %v", err)
	}
}
