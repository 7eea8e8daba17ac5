package member_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/transport"
)

// peerWithFeatures returns a peer that reports f, or does not respond if f is nil.
func peerWithFeatures(f *memberspb.Features) membertest.Peers {
	return membertest.Peers{Respond: func(_ string, reply any) error {
		if f == nil {
			return errors.New("unreachable")
		}
		b, err := json.Marshal(monitor.MemberView{ID: "b", Role: "learner", Features: *f})
		reply.(*wrapperspb.BytesValue).Value = b
		return err
	}}
}

func TestFeatureLevelWaitsForAllMembers(t *testing.T) {
	s, m := membertest.OpenFake(t)
	var peering transport.Config
	s.Handshaker.Configure(&peering, nil)
	for _, step := range []struct {
		name string
		peer *memberspb.Features
		hold bool
		want uint64
	}{
		{"unreachable peer", nil, false, 0},
		{"older peer", &memberspb.Features{}, false, 0},
		{"peer holds", &memberspb.Features{Supported: 1, Hold: true}, false, 0},
		{"this member holds", &memberspb.Features{Supported: 1}, true, 0},
		{"peer at level 1", &memberspb.Features{Supported: 1}, false, 1},
		{"hold after the rise", &memberspb.Features{Supported: 1, Hold: true}, true, 1},
		{"peer at level 2", &memberspb.Features{Supported: 2}, false, 2},
		{"peer at level 3", &memberspb.Features{Supported: 3}, false, 3},
		{"peer at level 4", &memberspb.Features{Supported: 4}, false, 4},
		{"peer at level 5", &memberspb.Features{Supported: 5}, false, 5},
		{"newer peer", &memberspb.Features{Supported: 7}, false, 6},
	} {
		s.Local.Peers, s.Upgrade.HoldUpgrade = peerWithFeatures(step.peer), step.hold
		s.Upgrade.RaiseFeatureLevel(t.Context())
		if got := s.Local.FeatureLevel(); got != step.want || m.Proposed != int(step.want) {
			t.Errorf("%s: level %d after %d proposals, want %d", step.name, got, m.Proposed,
				step.want)
		}
	}
	old := transport.Greeting{From: 0xb, Level: level.Max - 1}
	if err := peering.Admit(old); err == nil {
		t.Error("a release below the cluster's level was admitted")
	}
	current := transport.Greeting{From: 0xb, Level: level.Max}
	if err := peering.Admit(current); err != nil {
		t.Errorf("handshake of this release: %v", err)
	}
}

// TestFeatureLevelOfNewCluster checks that a new cluster has the highest level when it is ready,
// unless it is held, and that a forced new cluster keeps the level.
func TestFeatureLevelOfNewCluster(t *testing.T) {
	for hold, want := range map[bool]uint64{false: level.Max, true: 0} {
		cfg := member.Config{
			FS: vfs.NewMem(), DataDir: "data", Store: store.Options{Deterministic: true},
			Limits: replica.Limits{SegmentBytes: 64 << 10},
			Tuning: member.Tuning{HoldUpgrade: hold},
		}
		for range 2 {
			s, err := membertest.Open(cfg)
			if err != nil {
				t.Fatal(err)
			}
			<-s.Ready()
			if got := s.Local.FeatureLevel(); got != want {
				t.Errorf("hold %t, forced %t: level %d, want %d", hold, cfg.ForceNewCluster, got,
					want)
			}
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
			cfg.ForceNewCluster, cfg.HoldUpgrade = true, true
		}
	}
}

// slowMember commits each proposal after twice the viewTimeout.
type slowMember struct{ *membertest.Engine }

func (m slowMember) Submit(command []byte, _ *replica.Proposal) (engine.Proposal, error) {
	p, end := replica.NewProposal()
	time.AfterFunc(2*monitor.ViewTimeout, func() {
		committed, _ := m.Engine.Submit(command, nil)
		end(committed.Result())
	})
	return p, nil
}

// TestFirstFeatureLevelTimeout checks that a new cluster stops waiting for an unreachable member,
// but not for a slow disk.
func TestFirstFeatureLevelTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, m := membertest.OpenFake(t)
		s.Local.Engine, s.Local.Peers = slowMember{m}, peerWithFeatures(nil)
		began := time.Now()
		s.Upgrade.DecideFirstLevel(t.Context())
		if took := time.Since(began); took != monitor.ViewTimeout || s.Local.FeatureLevel() != 0 {
			t.Errorf("unreachable member: level %d after %v", s.Local.FeatureLevel(), took)
		}
		s.Local.Peers = peerWithFeatures(&memberspb.Features{Supported: level.Max})
		s.Upgrade.DecideFirstLevel(t.Context())
		if got := s.Local.FeatureLevel(); got != level.Max {
			t.Errorf("slow disk: level %d", got)
		}
	})
}

func TestPeerBeforeTheOldestReleaseIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := membertest.OpenFake(t)
		var peering transport.Config
		s.Handshaker.Configure(&peering, nil)
		for _, step := range []struct {
			release  string
			level    uint64
			rejected bool
		}{{"0.4.0", 3, true}, {"0.6.0", 4, false}, {"0.5.0", 4, true}, {"0.7.0", 5, false}} {
			s.Local.Peers = membertest.Peers{Respond: func(_ string, reply any) error {
				b, err := json.Marshal(monitor.MemberView{ID: "b", Kvorum: step.release})
				reply.(*wrapperspb.BytesValue).Value = b
				return err
			}}
			greeting := transport.Greeting{From: 0xb, Level: step.level}
			_ = peering.Admit(greeting) // the first handshake may only start a query
			for _, g := range []transport.Greeting{{From: 0xb, Again: true}, greeting} {
				synctest.Wait()
				err := peering.Admit(g)
				rejected := strings.Contains(fmt.Sprint(err), "upgrade all members to 0.6.0 first")
				if rejected != step.rejected || (err != nil) != rejected {
					t.Errorf("%s, %+v: %v", step.release, g, err)
				}
			}
			time.Sleep(2 * s.Local.ElectionTimeout())
		}
	})
}
