package lessor

import (
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// oneLease is a State with a manual clock, in which lease 1 exists.
type oneLease struct {
	lease   lease.Lease
	applied group.Index
	status  core.Status
	now     time.Time
}

func (s *oneLease) LookUpLease(id lease.ID) (lease.Lease, bool) { return s.lease, id == 1 }
func (s *oneLease) LeaseKeyCount(lease.ID) int                  { return 0 }
func (s *oneLease) Applied() group.Index                        { return s.applied }
func (s *oneLease) Leadership() core.Status                     { return s.status }
func (s *oneLease) Now() time.Time                              { return s.now }

// newOneLease returns the leader of term 1, which has applied entry 10.
func newOneLease() (*oneLease, *Tracker) {
	s := &oneLease{
		lease: lease.Lease{ID: 1, TTL: 60}, applied: 10,
		status: core.Status{Role: core.Leader, Term: 1},
	}
	tracker := NewTracker(s)
	tracker.Expirer.Start(s.now, 1, 0, func() []lease.Lease { return []lease.Lease{s.lease} })
	return s, tracker
}

// appendRevocation appends the revocation of a lease at index, after an empty entry.
func appendRevocation(t *testing.T, tracker *Tracker, id int64, index uint64) {
	revoke := &pb.InternalRaftRequest{LeaseRevoke: &pb.LeaseRevokeRequest{ID: id}}
	data, err := command.Encode(revoke)
	if err != nil {
		t.Fatal(err)
	}
	tracker.Appended([]*raftpb.Entry{{}, {
		Term: new(uint64(1)), Index: &index, Data: group.Batch{Commands: [][]byte{data}}.Encode(),
	}})
}

// TestEventsDuringARenewal changes the leader's state between BeginRenewal and EndRenewal.
func TestEventsDuringARenewal(t *testing.T) {
	var s *oneLease
	var tracker *Tracker
	const readIndex = 20
	for name, c := range map[string]struct {
		event   func()
		renewed bool
	}{
		"none":           {func() {}, true},
		"deposed":        {func() { s.status.Role = core.Follower }, false},
		"elected again":  {func() { s.status.Term++ }, false},
		"the TTL passes": {func() { s.now = s.now.Add(time.Minute) }, false},
		"revocation":     {func() { appendRevocation(t, tracker, 1, 11) }, false},
		"rejected revocation": {func() {
			appendRevocation(t, tracker, 1, 11)
			s.applied = 11
		}, true},
		"revocation after the read index": {func() {
			appendRevocation(t, tracker, 1, readIndex+1)
			s.applied = readIndex
		}, true},
		"revocations of two leases": {func() {
			appendRevocation(t, tracker, 1, 11)
			appendRevocation(t, tracker, 2, 12)
		}, false},
		"second revocation after a rejected one": {func() {
			appendRevocation(t, tracker, 1, 11)
			appendRevocation(t, tracker, 1, 12)
			s.applied = 11
			appendRevocation(t, tracker, 2, 13)
		}, false},
	} {
		s, tracker = newOneLease()
		r := tracker.BeginRenewal(1)
		c.event()
		if _, ok := tracker.EndRenewal(r, readIndex); ok != c.renewed {
			t.Errorf("%s: renewed %t", name, ok)
		}
	}
}

func TestBlockedRenewals(t *testing.T) {
	for name, block := range map[string]func(*oneLease, *Tracker){
		"not the leader": func(_ *oneLease, tracker *Tracker) { tracker.Expirer.Stop() },
		"checkpoint":     func(s *oneLease, _ *Tracker) { s.lease.Remaining = 30 },
		"expiration": func(s *oneLease, tracker *Tracker) {
			tracker.Expirer.Take(s.now.Add(time.Minute))
		},
	} {
		s, tracker := newOneLease()
		if block(s, tracker); !tracker.BeginRenewal(1).Blocked() {
			t.Errorf("%s: not blocked", name)
		}
	}
}
