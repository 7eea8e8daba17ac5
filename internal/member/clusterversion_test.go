package member_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/membershippb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/replica"
)

// TestClusterVersion follows a two-member cluster whose peer is down, then older, then down again,
// then upgraded.
func TestClusterVersion(t *testing.T) {
	s, m := membertest.OpenFake(t)
	if s.Local.ClusterVersion() != "not_decided" || s.Local.StorageVersion() != "unknown" {
		t.Errorf("before the first decision: %s, %s", s.Local.ClusterVersion(),
			s.Local.StorageVersion())
	}
	for _, step := range []struct{ other, want string }{
		{"", "3.0.0"},
		{"3.5.9", "3.5.0"},
		{"", "3.5.0"},
		{"no version", "3.5.0"},
		{"3.4.0", "3.5.0"},
		{"3.6.1", "3.6.0"},
		{"3.7.3", "3.7.0"},
		{"3.9.0", "3.7.0"},
		{"3.6.1", "3.7.0"},
	} {
		s.Local.Peers = membertest.PeerWithVersion(step.other)
		s.Upgrade.RaiseClusterVersion(t.Context())
		before := m.Proposed
		s.Upgrade.RaiseClusterVersion(t.Context())
		if s.Local.ClusterVersion() != step.want || m.Proposed != before {
			t.Errorf("peer version %q: %s, want %s; %d extra proposals", step.other,
				s.Local.ClusterVersion(), step.want, m.Proposed-before)
		}
	}
	if s.Local.StorageVersion() != "3.7.0" {
		t.Errorf("storage version %s", s.Local.StorageVersion())
	}
}

// TestHoldKeepsClusterVersion runs a future release, which supports version 3.8.
func TestHoldKeepsClusterVersion(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	s.Upgrade.Supported = store.Version{Major: 3, Minor: 8}
	peer := monitor.MemberView{ID: "b", Version: "3.8.0"}
	s.Local.Peers = membertest.Peers{Respond: func(_ string, reply any) (err error) {
		reply.(*wrapperspb.BytesValue).Value, err = json.Marshal(peer)
		return err
	}}
	for _, step := range []struct {
		leaderHolds, peerHolds bool
		want                   string
	}{
		{true, false, "3.7.0"}, {false, true, "3.7.0"}, {false, false, "3.8.0"},
		{true, true, "3.8.0"},
	} {
		s.Upgrade.HoldUpgrade, peer.Features.Hold = step.leaderHolds, step.peerHolds
		s.Upgrade.RaiseClusterVersion(t.Context())
		if got := s.Local.ClusterVersion(); got != step.want {
			t.Errorf("%+v: got %s", step, got)
		}
	}
}

// TestOnlyLeaderSetsVersion checks that a follower proposes no version, and that a new leader does
// so immediately.
func TestOnlyLeaderSetsVersion(t *testing.T) {
	inLeases(t, func(t *testing.T, s *membertest.Member, m *leaseMember) {
		s.Local.Peers = membertest.PeerWithVersion("3.6.0")
		m.lead(0xb, 4)
		s.Upgrade.Start(s.Supervisor())
		synctest.Wait()
		if got := s.Local.ClusterVersion(); got != "not_decided" {
			t.Errorf("a follower has set %s", got)
		}
		m.lead(membertest.FakeID, 5)
		synctest.Wait()
		if got := s.Local.ClusterVersion(); got != "3.6.0" {
			t.Errorf("the leader has set %s", got)
		}
	})
}

// TestVersionInTheLog checks that a new leader does not propose a version that an unapplied entry
// hasLease already set.
func TestVersionInTheLog(t *testing.T) {
	inLeases(t, func(t *testing.T, s *membertest.Member, m *leaseMember) {
		s.Local.Peers = membertest.PeerWithVersion("3.6.0")
		m.read = func() error { // the read waits until the log is applied
			return s.Requests.ProposeAsCaller(t.Context(), &pb.InternalRaftRequest{
				ClusterVersionSet: &membershippb.ClusterVersionSetRequest{Ver: "3.7.0"},
			})
		}
		s.Upgrade.RaiseClusterVersion(t.Context())
		if got := s.Local.ClusterVersion(); got != "3.7.0" || len(m.Proposed) != 1 {
			t.Errorf("%s after %d proposals, want only the entry from the log", got,
				len(m.Proposed))
		}
	})
}

// TestOldBinaryIsRejected checks that a member that does not support the cluster version refuses to
// start and leaves its directory usable.
func TestOldBinaryIsRejected(t *testing.T) {
	fs := vfs.NewMem()
	cfg := member.Config{
		FS: fs, DataDir: "data", Store: store.Options{Deterministic: true},
		Limits: replica.Limits{SegmentBytes: 64 << 10},
	}
	s, err := membertest.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	<-s.Ready()
	err = s.Requests.ProposeAsCaller(t.Context(), &pb.InternalRaftRequest{
		ClusterVersionSet: &membershippb.ClusterVersionSetRequest{Ver: "3.7.0"},
	})
	if err := errors.Join(err, s.Close()); err != nil {
		t.Fatal(err)
	}
	cfg.SetAPIVersion("3.6.9")
	if _, err = membertest.Open(cfg); !errors.Is(err, member.ErrTooOld) ||
		!strings.Contains(err.Error(), "start the release that last ran on this directory") {
		t.Errorf("version 3.6.9 on a cluster of 3.7.0: %v", err)
	}
	cfg.SetAPIVersion("3.8.0")
	if s, err = membertest.Open(cfg); err != nil {
		t.Fatalf("a newer binary: %v", err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}
