package hoststate

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/host/internal/session"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// newTestState returns the state of a group with two voters, at an entry of term 2.
func newTestState(v Versions) *State {
	s := New(Initial{Versions: v}, Options{})
	s.SetEntry(&group.Entry{Index: 1, Term: 2}, &group.Position{
		ConfigIndex: 1, Config: group.Configuration{Voters: []group.MemberID{1, 2}},
	})
	return s
}

// apply applies a command. An application command is its own result.
func apply(s *State, command []byte) session.Reply {
	return s.Apply(command, func(c []byte) (session.Reply, uint64) {
		return session.Reply{Result: c}, 0
	})
}

func TestInvalidMemberTables(t *testing.T) {
	a := Peer{Name: "a", ID: 1, Address: "a:1"}
	for name, b := range map[string]MemberTable{
		"no name":             {Peers: []Peer{{ID: 1, Address: "a:1"}}},
		"a path":              {Peers: []Peer{{Name: "../a", ID: 1, Address: "a:1"}}},
		"a long name":         {Peers: []Peer{{Name: strings.Repeat("a", 257), ID: 1, Address: "a:1"}}},
		"no address":          {Peers: []Peer{{Name: "a", ID: 1}}},
		"a long address":      {Peers: []Peer{{Name: "a", ID: 1, Address: strings.Repeat("a", 4097)}}},
		"the same name":       {Peers: []Peer{a, {Name: "a", ID: 2, Address: "b:1"}}},
		"the same address":    {Peers: []Peer{a, {Name: "b", ID: 2, Address: "a:1"}}},
		"a name with a comma": {Peers: []Peer{{Name: "a,b", ID: 1, Address: "a:1"}}},
	} {
		if err := b.Check(); !errors.Is(err, replica.ErrBadChange) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// FuzzApply applies arbitrary commands to the host's state.
func FuzzApply(f *testing.F) {
	f.Add([]byte{kindNumbered, 1, 0, 0, 0, 'x'})
	f.Add([]byte{kindConditional, 0, 0, 1, 0, 0, 0, 'x'})
	f.Add(slices.Concat([]byte{kindMembers}, []byte(`{"set":[{"name":"a"}]}`)))
	f.Fuzz(func(t *testing.T, command []byte) {
		m := newTestState(Versions{})
		apply(m, OpenCommand())
		first, again := apply(m, command), apply(m, command)
		if len(command) > 0 && command[0] == kindNumbered &&
			!bytes.Equal(first.Result, again.Result) {
			t.Errorf("%x, and again %x", first.Result, again.Result)
		}
	})
}

// FuzzFeatures passes arbitrary input to the decoders of feature level 1.
func FuzzFeatures(f *testing.F) {
	f.Add(UpgradeCommand(Versions{Level: 1}, 1, time.Unix(10, 0)))
	f.Add(AppendCommand(AppendStamp(nil, time.Unix(1, 0), 2), []byte("x")))
	f.Add(ReportCommand(&Checkpoint{Index: 1}, 1, 5, true))
	f.Add((&features{Versions{Level: 1}, &Checkpoint{Index: 1}}).encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		s := newTestState(Versions{Level: 1})
		_, _ = s.loadRecord(featuresKey, data), s.loadRecord(RunningKey, data)
		for _, command := range [][]byte{{kindCheckpoint}, data} {
			apply(s, command)
		}
	})
}
