package store

import (
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/replica/group"
)

// TestWitnessSetting checks that the setting requires level 1 and survives a restart, and that a
// restored cluster does not inherit it.
func TestWitnessSetting(t *testing.T) {
	opts := testOptions(vfs.NewMem())
	s := mustCreate(t, opts)
	change := func(w WitnessSetting) *group.ConfigChange {
		c := &group.ConfigChange{Before: s.Position().Config, Config: s.Position().Config}
		c.Change.Context = EncodeMemberChange(MemberChange{Witness: &w})
		return c
	}
	want := WitnessSetting{ID: group.WitnessID(1), Location: "/w"}
	if err := s.CheckConfig(change(want)); !errors.Is(err, ErrFeatureLevel) {
		t.Errorf("at level 0: %v", err)
	}
	mustApply(t, s, upgradeTo(s, 1))
	long := WitnessSetting{Location: strings.Repeat("x", maxURLBytes+1)}
	if err := s.CheckConfig(change(long)); !errors.Is(err, ErrInvalidRequest) {
		t.Errorf("with a long location: %v", err)
	}
	pos := s.Position()
	pos.Index++
	pos.ConfigIndex = pos.Index
	entry := group.Entry{Index: pos.Index, Term: pos.Term, Config: change(want)}
	err := errors.Join(s.CheckConfig(entry.Config), s.Apply([]group.Entry{entry}, pos), s.Flush())
	if err != nil {
		t.Fatal(err)
	}
	mustClose(t, s)
	s = mustOpen(t, opts)
	if got := s.MemberTable().Witness; got == nil || *got != want {
		t.Errorf("after a restart: %v, want %v", got, want)
	}
	if err := s.ResetAsNewCluster(testPosition, testMembers, 0, ""); err != nil {
		t.Fatal(err)
	}
	mustClose(t, s)
	s = mustOpen(t, opts)
	defer mustClose(t, s)
	if got := s.MemberTable().Witness; got != nil {
		t.Errorf("after a restore: %v", got)
	}
}
