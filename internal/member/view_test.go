package member_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/member/peerrpc"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/replica"
)

func TestViewHasAllMembers(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	for range 3 {
		s.MustPut(t, "key", "value")
	}
	if _, err := s.Maintenance.Alarm(t.Context(), &pb.AlarmRequest{
		Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: 0xb,
	}); err != nil {
		t.Fatal(err)
	}
	other := monitor.MemberView{ID: "b", Name: "b", Role: "follower", Committed: 5, Applied: 2}
	s.Local.Peers = membertest.Peers{Respond: func(method string, reply any) error {
		if method != "/kvorum.server.v1.View/Member" {
			return errors.New(method)
		}
		b, err := json.Marshal(other)
		reply.(*wrapperspb.BytesValue).Value = b
		return err
	}}
	v := s.Monitor.View(t.Context())
	if v.ClusterID != "c" || v.Leader != "a" || v.Term != uint64(membertest.FakeTerm) ||
		v.Version != "not_decided" || len(v.Alarms) != 1 ||
		v.Alarms[0] != (monitor.AlarmView{Member: "b", Alarm: "NOSPACE"}) {
		t.Errorf("the cluster: %+v", v)
	}
	if len(v.Members) != 2 || v.Members[0].ID != "a" || v.Members[0].Role != "leader" ||
		v.Members[0].Load.Keys != 1 || v.Members[0].Lag != 0 ||
		v.Members[0].Version != local.APIVersion {
		t.Fatalf("this member: %+v", v.Members)
	}
	if b := v.Members[1]; b.Role != "follower" || b.Lag != 3 {
		t.Errorf("the other member: %+v", b)
	}

	other.ID = "d"
	if b := s.Monitor.View(t.Context()).Members[1]; b.Role != monitor.RoleUnknown ||
		b.PeerURLs[0] != "http://h:2" || !strings.Contains(b.Error, "correct the peer URLs") {
		t.Errorf("another member at its address: %+v", b)
	}
	s.Local.Peers = membertest.Peers{Respond: func(string, any) error { return errors.New("away") }}
	if b := s.Monitor.View(t.Context()).Members[1]; b.Role != monitor.RoleUnknown ||
		!strings.Contains(b.Error, "away") || b.Lag != 0 {
		t.Errorf("an unreachable member: %+v", b)
	}
}

func TestViewMarksAnUnreachableLearner(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	s.Local.Peers = membertest.Peers{Respond: func(string, any) error { return errors.New("away") }}
	if _, err := s.Cluster.MemberAdd(t.Context(), &pb.MemberAddRequest{
		PeerURLs: []string{"http://h:3"}, IsLearner: true,
	}); err != nil {
		t.Fatal(err)
	}
	learners := 0
	for _, m := range s.Monitor.View(t.Context()).Members {
		if m.Learner {
			learners++
		}
		if m.Learner && (m.Role != monitor.RoleUnknown || m.PeerURLs[0] != "http://h:3") {
			t.Errorf("an unreachable learner: %+v", m)
		}
	}
	if learners != 1 {
		t.Errorf("%d learners", learners)
	}
}

// TestViewIsBounded checks that a member's view is well below the size that its peers accept.
func TestViewIsBounded(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	peer, b := new(loopback), new(wrapperspb.BytesValue)
	s.RegisterPeerServices(peer)
	err := peer.Invoke(t.Context(), "/"+peerrpc.ViewService+"/Member", wrapperspb.Bool(false), b)
	if err != nil || len(b.Value) > 8<<10 {
		t.Errorf("%d bytes, %v", len(b.Value), err)
	}
	var v monitor.MemberView
	if err := json.Unmarshal(b.Value, &v); err != nil || v.ID != "a" {
		t.Errorf("%+v, %v", v, err)
	}
}

func TestRatesAreSampled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, m := membertest.OpenFake(t)
		s.Monitor.Meter.Start(s.Supervisor())
		synctest.Wait()
		for range 10 {
			s.MustPut(t, "key", "value")
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if got := s.Monitor.Meter.Rates(); got.Puts != 5 || got.Applied != 5 ||
			m.Role != replica.Leader {
			t.Errorf("10 puts in two seconds: %+v", got)
		}
		_ = s.Supervisor().Stop(m.Close)
	})
}
