package member_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// TestClusterMethods exercises etcd's Cluster service and its errors.
func TestClusterMethods(t *testing.T) {
	s, m := membertest.OpenFake(t)
	s.Cluster.Manager.MaxLearners = 1
	s.Local.Peers = membertest.Peers{Respond: func(string, any) error { return nil }}
	ctx := t.Context()
	for _, urls := range [][]string{nil, {"h:1"}, {"http://h"}, {"http://h:1/path"}} {
		if _, err := s.Cluster.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: urls}); !errors.Is(err,
			membership.ErrBadURLs) {
			t.Errorf("add %q: %v", urls, err)
		}
	}
	if _, err := s.Cluster.MemberAdd(ctx, &pb.MemberAddRequest{
		PeerURLs: []string{"http://h:2"},
	}); !errors.Is(err, store.ErrPeerURLExists) {
		t.Errorf("add the URL of another: %v", err)
	}
	added, err := s.Cluster.MemberAdd(ctx, &pb.MemberAddRequest{
		PeerURLs: []string{"http://h:4", "http://h:3"}, IsLearner: true,
	})
	if err != nil || !added.Member.IsLearner || len(added.Members) != 3 ||
		!slices.Equal(added.Member.PeerURLs, []string{"http://h:3", "http://h:4"}) {
		t.Fatalf("add a learner: %+v, %v", added, err)
	}
	if h := added.Header; h.ClusterId != membertest.FakeCluster ||
		h.MemberId != uint64(membertest.FakeID) ||
		h.Revision != 0 {
		t.Errorf("the header is %+v", h)
	}
	if _, err := s.Cluster.MemberAdd(ctx, &pb.MemberAddRequest{
		PeerURLs: []string{"http://h:5"}, IsLearner: true,
	}); !errors.Is(err, store.ErrTooManyLearners) {
		t.Errorf("one learner too many: %v", err)
	}
	id := group.MemberID(added.Member.ID)
	m.Followers = []core.Progress{
		{Member: membertest.FakeID, Match: 100}, {Member: 0xb, Match: 100},
		{Member: id, Match: 89, Learner: true},
	}
	for id, want := range map[group.MemberID]error{
		id: membership.ErrLearnerNotReady, 0xb: store.ErrMemberNotLearner,
		0xdead: store.ErrMemberNotFound,
	} {
		if _, err := s.Cluster.MemberPromote(ctx,
			&pb.MemberPromoteRequest{ID: uint64(id)}); !errors.Is(err,
			want) {
			t.Errorf("promote %s: %v, want %v", id, err, want)
		}
	}
	m.Followers[2].Match = 90
	for i := range m.Followers {
		m.Followers[i].Active = true
	}
	if got, err := s.Cluster.MemberPromote(ctx,
		&pb.MemberPromoteRequest{ID: uint64(id)}); err != nil ||
		len(got.Members) != 3 {
		t.Errorf("promote: %+v, %v", got, err)
	}
	if _, err := s.Cluster.MemberUpdate(ctx, &pb.MemberUpdateRequest{
		ID: 0xdead, PeerURLs: []string{"http://h:7"},
	}); !errors.Is(err, store.ErrMemberNotFound) {
		t.Errorf("update an unknown member: %v", err)
	}
	if _, err := s.Cluster.MemberUpdate(ctx, &pb.MemberUpdateRequest{
		ID: 0xb, PeerURLs: []string{"http://h:3"},
	}); !errors.Is(err, store.ErrPeerURLExists) {
		t.Errorf("update to the URL of another: %v", err)
	}
	if _, err := s.Cluster.MemberUpdate(ctx, &pb.MemberUpdateRequest{
		ID: 0xb, PeerURLs: []string{"http://h:7"},
	}); err != nil {
		t.Errorf("update: %v", err)
	}
	if b, _ := s.Local.LookUp(0xb); b.Name != "b" || b.PeerURLs[0] != "http://h:7" {
		t.Errorf("after the update: %+v", b)
	}
	if got, err := s.Cluster.MemberRemove(ctx, &pb.MemberRemoveRequest{ID: 0xb}); err != nil ||
		len(got.Members) != 2 {
		t.Errorf("remove: %+v, %v", got, err)
	}
	if _, err := s.Cluster.ChangeMembers(ctx, membership.Change{
		New: []store.Member{{ID: 0xb, PeerURLs: []string{"http://h:8"}}},
	}); !errors.Is(err, store.ErrMemberRemoved) {
		t.Errorf("the same id again: %v", err)
	}
	if _, err := s.Cluster.ChangeMembers(ctx, membership.Change{
		If: 1, Remove: []group.MemberID{id},
	}); !errors.Is(err, replica.ErrConfigChanged) {
		t.Errorf("a condition that does not hold: %v", err)
	}
}

// TestReplaceOverServers grows a cluster from one member to two and replaces the second in one
// step. The replaced member must stop with ErrRemoved and refuse to restart.
func TestReplaceOverServers(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	l := membertest.NewCluster(t)
	a := l.Bootstrap(withDefaults)[0]
	<-a.Ready()
	a.MustPut(t, "k", "1")
	listener, url := l.Listen()
	added, err := a.Cluster.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{url}})
	if err != nil {
		t.Fatal(err)
	}
	a.MustPut(t, "k", "2") // does not wait for the new member
	b := l.Join(a, group.MemberID(added.Member.ID), listener, url)
	if _, err := waitVoter(ctx, a, b.Local.ID()); err != nil {
		t.Fatal(err)
	}
	listener, url = l.Listen()
	row, _, err := a.Cluster.MemberReplace(ctx, b.Local.ID(), []string{url}, "")
	if err != nil {
		t.Fatal(err)
	}
	c := l.Join(a, row.ID, listener, url)
	table, err := waitVoter(ctx, a, c.Local.ID())
	if err != nil {
		t.Fatal(err)
	}
	if !table.Removed(b.Local.ID()) || len(table.Config.Voters) != 2 ||
		table.Config.Contains(b.Local.ID()) {
		t.Errorf("after the swap: %+v", table)
	}
	select {
	case <-b.Done():
	case <-ctx.Done():
		t.Fatal("the replaced member is still running")
	}
	if err := b.Err(); !errors.Is(err, member.ErrRemoved) {
		t.Errorf("the replaced member stopped with %v", err)
	}
	if err := b.Close(); err != nil && !errors.Is(err, member.ErrRemoved) {
		t.Error(err)
	}
	b.Config.PeerListeners = nil
	if s, err := membertest.Open(b.Config); !errors.Is(err, member.ErrRemoved) {
		t.Errorf("restart of the replaced member: %v, %v", s, err)
	}
	got, err := c.Keys.Range(ctx, &pb.RangeRequest{Key: []byte("k")})
	if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "2" {
		t.Errorf("at the new member: %+v, %v", got, err)
	}
}

// TestReturnUnderALeaderThatWasAddedMeanwhile restarts a learner whose member table has only a
// member that has since been replaced.
func TestReturnUnderALeaderThatWasAddedMeanwhile(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	l := membertest.NewCluster(t)
	a := l.Bootstrap(withDefaults)[0]
	<-a.Ready()
	own, url := l.Listen()
	row, _, err := a.Cluster.Manager.Add(ctx, "", []string{url}, true)
	if err != nil {
		t.Fatal(err)
	}
	b := l.Join(a, row.ID, own, url)
	<-b.Ready()
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	listener, url := l.Listen()
	if row, _, err = a.Cluster.MemberReplace(ctx, a.Local.ID(), []string{url}, ""); err != nil {
		t.Fatal(err)
	}
	c := l.Join(a, row.ID, listener, url)
	if _, err := waitVoter(ctx, c, row.ID); err != nil {
		t.Fatal(err)
	}
	b.Config.PeerListeners = []net.Listener{l.ListenAt(own.Addr().String())}
	for b = l.Open(b.Config); b.Local.Barrier(ctx) != nil; {
		if ctx.Err() != nil {
			t.Fatal("the member has not caught up")
		}
	}
}

// waitVoter waits until a member is a voter or ctx is done, and returns the member table. It
// returns store.ErrMemberNotFound if id is not a member.
func waitVoter(
	ctx context.Context, s *membertest.Member, id group.MemberID,
) (store.MemberTable, error) {
	for {
		table := s.Cluster.Manager.MemberTable()
		m, found := table.Lookup(id)
		switch {
		case !found:
			return table, store.ErrMemberNotFound
		case !m.IsLearner && !table.Config.IsJoint():
			return table, nil
		}
		select {
		case <-time.After(s.Cluster.Manager.Tick):
		case <-ctx.Done():
			return table, context.Cause(ctx)
		case <-s.Local.Done():
			return table, replica.ErrStopped
		}
	}
}
