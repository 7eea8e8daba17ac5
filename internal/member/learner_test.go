package member_test

import (
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// TestAddedVoterIsNotReportedAsLearner checks that etcd's API reports a member added as a voter as
// a voter. Only the member table and Kvorum's extension field show that it is still catching up.
func TestAddedVoterIsNotReportedAsLearner(t *testing.T) {
	for _, learner := range []bool{false, true} {
		s, m := membertest.OpenFake(t)
		added, err := s.Cluster.MemberAdd(t.Context(), &pb.MemberAddRequest{
			PeerURLs: []string{"http://h:3"}, IsLearner: learner,
		})
		if err != nil {
			t.Fatal(err)
		}
		id := group.MemberID(added.Member.ID)
		list, err := s.Cluster.MemberList(t.Context(), &pb.MemberListRequest{})
		if err != nil {
			t.Fatal(err)
		}
		for _, response := range [][]*pb.Member{{added.Member}, added.Members, list.Members} {
			for _, row := range response {
				if is := row.ID == added.Member.ID; is && row.IsLearner != learner ||
					is != memberspb.Learns(row) {
					t.Errorf("added as a learner: %t; the response is %v", learner, response)
				}
			}
		}
		if row, _ := s.Local.LookUp(id); !row.IsLearner || row.AutoPromote == learner {
			t.Errorf("added as a learner: %t; the table has %+v", learner, row)
		}
		m.Followers = []core.Progress{
			{Member: membertest.FakeID, Match: 100, Active: true},
			{Member: id, Match: 100, Learner: true, Active: true},
		}
		s.Local.Peers = membertest.Peers{Respond: func(string, any) error { return nil }}
		want := store.ErrMemberNotLearner
		if learner {
			want = nil
		}
		_, err = s.Cluster.MemberPromote(t.Context(), &pb.MemberPromoteRequest{ID: uint64(id)})
		if !errors.Is(err, want) {
			t.Errorf("added as a learner: %t; promote: %v, want %v", learner, err, want)
		}
	}
	for _, learner := range []bool{false, true} { // the new member itself
		leader, _ := membertest.OpenFake(t)
		added, err := leader.Cluster.MemberAdd(t.Context(), &pb.MemberAddRequest{
			PeerURLs: []string{"http://h:3"}, IsLearner: learner,
		})
		if err != nil {
			t.Fatal(err)
		}
		s, m := membertest.OpenFakeAt(t, leader.Store.Position(), leader.Local.Members(),
			membertest.WithID(group.MemberID(added.Member.ID)))
		m.Role = replica.Learner
		st, err := s.Monitor.Status(t.Context(), nil)
		if err != nil || st.IsLearner != learner || s.Local.IsLearner() != learner {
			t.Errorf("added as a learner: %t; status %v, %v", learner, st, err)
		}
	}
}
