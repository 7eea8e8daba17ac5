package upgrade

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// fixedState is a State at a given feature level.
type fixedState struct {
	State
	level uint64
}

func (s *fixedState) Versions() hoststate.Versions { return hoststate.Versions{Level: s.level} }

func TestAdmissionAndUpgradeFollowTheAnnouncement(t *testing.T) {
	for _, c := range []struct {
		level         uint64 // of the group
		began, reject string
		upgradeTo     uint64
	}{
		{0, "", "before 0.6.0", 0},
		{2, "level=2 version=0 hold=false", "before 0.6.0", 0},
		{0, "level=3 version=0 hold=false", "", 3},
		{0, "level=4 version=0 hold=true", "", 3},
		{3, "level=4 version=0 hold=true", "", 0},
		{3, "level=3 version=0 hold=false", "", 0},
		{3, "level=4 version=0 hold=false", "", 4},
		{4, "level=3 version=0 hold=false", "feature level 4", 0},
	} {
		coordinator := New(Config{
			Self: 2, State: &fixedState{level: c.level}, Supported: hoststate.Versions{Level: 4},
		})
		for _, g := range []transport.Greeting{{From: 1, Began: c.began}, {From: 1, Again: true}} {
			err := coordinator.Admit(g)
			if errors.Is(err, hoststate.ErrVersion) != (c.reject != "") ||
				!strings.Contains(fmt.Sprint(err), c.reject) {
				t.Errorf("%+v: %v", c, err)
			}
		}
		to, upgrade := coordinator.commonSupport([]group.MemberID{1, 2})
		if upgrade != (c.upgradeTo != 0) || (upgrade && to.Level != c.upgradeTo) {
			t.Errorf("%+v: upgrade %t to %+v", c, upgrade, to)
		}
	}
}

func FuzzDecodeSupport(f *testing.F) {
	f.Add("level=1 version=2 hold=true")
	f.Fuzz(func(t *testing.T, text string) {
		if s := decodeSupport(text); decodeSupport(s.encode()) != s {
			t.Errorf("%+v does not survive encoding", s)
		}
	})
}
