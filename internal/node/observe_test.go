package node

import (
	"log/slog"
	"net/http"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/node/startup"
	"github.com/kvorum/kvorum/internal/server"
	"github.com/kvorum/kvorum/internal/testutil/readfault"
)

func newStarter(fs vfs.FS) *starter {
	return &starter{
		listeners: &listeners{peerMux: http.NewServeMux()},
		joiner: joiner{&Config{Server: server.Config{
			Name: "a", FS: fs, DataDir: "data", Logger: slog.New(slog.DiscardHandler),
		}}},
	}
}

func TestReadErrorInAnEmptyDirectory(t *testing.T) {
	for _, autopilot := range []bool{false, true} {
		for fault := range readfault.Each() {
			s := newStarter(fault.On(vfs.NewMem()))
			s.Server.Autopilot = autopilot
			s.observeDisk(startup.Failure{})
			// A usable directory is opened without joining, and only polls make a founder look for
			// an earlier cluster.
			empty := s.disk.State == startup.Empty
			if s.disk.State == startup.Usable || empty && autopilot && s.polls == nil ||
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
	for fault := range readfault.Each() {
		s := newStarter(fault.On(fs))
		s.observeDisk(startup.Failure{})
		plan := startup.Decide(s.observe(t.Context()).Facts)
		if plan.Action != startup.Wait && (plan.Action != startup.Refuse || fault.Err() == nil) {
			t.Errorf("%v: %v", fault.Err(), plan)
		}
	}
}

func TestIgnoredFlagsBootstrapNothing(t *testing.T) {
	s := newStarter(vfs.NewMem())
	s.Entry.HadData = true
	if s.observeDisk(startup.Failure{}); s.disk.State != startup.Unusable {
		t.Errorf("got %+v", s.disk)
	}
}
