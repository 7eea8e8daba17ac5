package upgrade

import (
	"errors"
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

// TestPeerOfRelease8451e20 checks that a peer without an announcement prevents the upgrade, and is
// rejected after it.
func TestPeerOfRelease8451e20(t *testing.T) {
	s := new(fixedState)
	c := New(Config{Self: 2, State: s, Supported: hoststate.Versions{Level: 1}})
	greet := func(g transport.Greeting, wantErr error, wantUpgrade bool) {
		t.Helper()
		g.From = 1
		err := c.Admit(g)
		_, upgrade := c.commonSupport([]group.MemberID{1, 2})
		if !errors.Is(err, wantErr) || upgrade != wantUpgrade {
			t.Errorf("%+v: %v, upgrade %t; want %v, %t", g, err, upgrade, wantErr, wantUpgrade)
		}
	}
	current := transport.Greeting{Began: "level=1 version=0 hold=false"}
	greet(current, nil, true)
	greet(transport.Greeting{}, nil, false) // rolled back
	s.level = 1
	greet(transport.Greeting{Again: true}, hoststate.ErrVersion, false)
	greet(transport.Greeting{}, hoststate.ErrVersion, false)
	greet(current, nil, false)
	greet(transport.Greeting{Again: true}, nil, false)
}

func FuzzDecodeSupport(f *testing.F) {
	f.Add("level=1 version=2 hold=true")
	f.Fuzz(func(t *testing.T, text string) {
		if s := decodeSupport(text); decodeSupport(s.encode()) != s {
			t.Errorf("%+v does not survive encoding", s)
		}
	})
}
