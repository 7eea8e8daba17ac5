package node

import (
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/lifecycle"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/testutil/faultfs"
)

func newStarter(fs vfs.FS) *starter {
	return &starter{
		listeners: &listeners{peerMux: http.NewServeMux()},
		joiner: joiner{&Config{Server: member.Config{
			Name: "a", FS: fs, DataDir: "data", Logger: slog.New(slog.DiscardHandler),
		}}},
	}
}

func TestReadErrorInAnEmptyDirectory(t *testing.T) {
	for _, autopilot := range []bool{false, true} {
		for fault := range faultfs.EachReadFault() {
			s := newStarter(fault.On(vfs.NewMem()))
			s.Server.Autopilot = autopilot
			s.observeDisk(lifecycle.Failure{})
			// A usable directory is opened without joining, and only polls make a founder look for
			// an earlier cluster.
			empty := s.disk.State == lifecycle.Empty
			if s.disk.State == lifecycle.Usable || empty && autopilot && s.polls == nil ||
				fault.Err() == nil && !empty {
				t.Errorf("autopilot %t, %v: %+v", autopilot, fault.Err(), s.disk)
			}
		}
	}
}

func TestReadErrorAfterSetAside(t *testing.T) {
	fs := vfs.NewMem()
	if err := fs.MkdirAll("data/.autopilot/set-aside-1", 0o700); err != nil {
		t.Fatal(err)
	}
	for fault := range faultfs.EachReadFault() {
		s := newStarter(fault.On(fs))
		s.observeDisk(lifecycle.Failure{})
		plan := lifecycle.Decide(s.observe(t.Context()).Facts)
		if plan.Action != lifecycle.Wait &&
			(plan.Action != lifecycle.Refuse || fault.Err() == nil) {
			t.Errorf("%v: %v", fault.Err(), plan)
		}
	}
}

func TestIgnoredFlagsBootstrapNothing(t *testing.T) {
	s := newStarter(vfs.NewMem())
	s.Entry.HadData = true
	if s.observeDisk(lifecycle.Failure{}); s.disk.State != lifecycle.Unusable {
		t.Errorf("got %+v", s.disk)
	}
}

func TestRestoreUnderAWaitingMember(t *testing.T) {
	fs := vfs.NewMem()
	if err := fs.MkdirAll("data/.autopilot/set-aside-1", 0o700); err != nil {
		t.Fatal(err)
	}
	s := newStarter(fs)
	s.observeDisk(lifecycle.Failure{})
	expectRemedy := func(want string) {
		t.Helper()
		s.report(lifecycle.Decide(s.observe(t.Context()).Facts))
		if why := s.listeners.why.Load(); why == nil || !strings.Contains(why.Remedy, want) {
			t.Errorf("got %+v, want the remedy %q", why, want)
		}
	}
	expectRemedy("restore a backup")
	restored := datadir.Identity{Cluster: 1, Member: 2, Name: "a", Complete: true}
	err := datadir.Make(fs, "data", func(d *datadir.Dir) error { return d.Write(restored) })
	if err != nil {
		t.Fatal(err)
	}
	expectRemedy("restart the member")

	seen := s.observe(t.Context())
	seen.Replacement.Granted, seen.grant.Grant = true, &bootstrap.Grant{ID: 3}
	_, err = s.execute(t.Context(), lifecycle.Decide(seen.Facts), seen)
	if now, _ := datadir.ReadIdentity(fs, "data"); now != restored ||
		!errors.Is(err, lifecycle.ErrNotRepaired) {
		t.Errorf("the replacement returned %v, and left the identity %+v", err, now)
	}
}

// A member polls the member list, so it can see its replacement there before it receives the grant.
func TestInvalidPasswordAdmitsAReplacementWithoutItsGrant(t *testing.T) {
	own, invalid := []string{"http://a:2380"}, errors.New("the password is empty")
	for lost, want := range map[bool]error{true: nil, false: invalid} {
		s := newStarter(vfs.NewMem())
		s.Server.InitialCluster, s.RootPasswordErr = map[string][]string{"a": own}, invalid
		seen := observation{
			Facts: lifecycle.Facts{
				Disk: lifecycle.Disk{State: lifecycle.Empty}, Repairs: true,
				Cluster:     lifecycle.Cluster{Slot: lifecycle.Unused, Quorum: true},
				Replacement: lifecycle.Replacement{Claimed: lost},
			},
			cluster: &bootstrap.Cluster{
				ID: 1, Members: []bootstrap.Member{{ID: 3, PeerURLs: own, IsLearner: true}},
			},
		}
		_, err := s.execute(t.Context(), lifecycle.Decide(seen.Facts), seen)
		if !errors.Is(err, want) {
			t.Errorf("a member has run at this address: %t; got %v, want %v", lost, err, want)
		}
	}
}
