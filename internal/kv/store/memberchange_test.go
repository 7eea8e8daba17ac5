package store

import (
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/replica/group"
)

// TestChangesAreDecidedByTheTable checks that a membership change is validated at apply time,
// against the member table as of that entry.
func TestChangesAreDecidedByTheTable(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	row := func(id group.MemberID, urls ...string) Member { return Member{ID: id, PeerURLs: urls} }
	now := group.Configuration{Voters: ids(1, 2, 3), Learners: ids(9)}
	applyEntry(t, s, group.Entry{
		Config: &group.ConfigChange{Before: s.Position().Config, Config: now,
			Change: group.Reconfiguration{
				Learn: ids(9),
				Context: EncodeMemberChange(MemberChange{
					New: []Member{{ID: 9, PeerURLs: []string{"http://nine:1"}, Replaces: 3}},
				}),
			}},
	})
	gone := group.Configuration{Voters: ids(1, 3), Learners: ids(9)}
	applyEntry(t, s, group.Entry{
		Config: &group.ConfigChange{
			Before: now, Config: gone, Change: group.Reconfiguration{Remove: ids(2)},
		},
	})
	with := func(
		change group.Reconfiguration, learners []group.MemberID, c MemberChange,
	) *group.ConfigChange {
		change.Context = EncodeMemberChange(c)
		return &group.ConfigChange{
			Before: gone, Config: group.Configuration{Voters: gone.Voters, Learners: learners},
			Change: change,
		}
	}
	learn := group.Reconfiguration{Learn: ids(10)}
	many := make([]string, maxMemberURLs+1)
	for name, c := range map[string]struct {
		change *group.ConfigChange
		want   error
	}{
		"a learner": {
			with(learn, ids(9, 10), MemberChange{
				New: []Member{row(10, "http://ten:1")}, MaxLearners: 2,
			}), nil,
		},
		"one learner too many": {
			with(learn, ids(9, 10), MemberChange{
				New: []Member{row(10, "http://ten:1")}, MaxLearners: 1,
			}), ErrTooManyLearners,
		},
		"an auto-promoted learner": {
			with(learn, ids(9, 10), MemberChange{
				New: []Member{{ID: 10, AutoPromote: true}}, MaxLearners: 1,
			}), nil,
		},
		"without a row": {with(learn, ids(9, 10), MemberChange{}), ErrMemberNotFound},
		"a row for a member that is not added": {
			with(learn, ids(9), MemberChange{New: []Member{row(10)}}), ErrInvalidRequest,
		},
		"two rows": {
			with(learn, ids(9, 10), MemberChange{New: []Member{row(10), row(10)}}), ErrMemberExists,
		},
		"an existing member": {
			with(learn, ids(9), MemberChange{New: []Member{row(9, "http://ten:1")}}),
			ErrMemberExists,
		},
		"a removed member": {
			with(group.Reconfiguration{Learn: ids(2)}, ids(2, 9),
				MemberChange{New: []Member{row(2, "http://ten:1")}}), ErrMemberRemoved,
		},
		"a removed member, no row": {
			with(group.Reconfiguration{Learn: ids(2)}, ids(2, 9), MemberChange{}), ErrMemberRemoved,
		},
		"the URL of another": {
			with(learn, ids(9, 10), MemberChange{
				New: []Member{row(10, "http://ten:1", "http://nine:1")},
			}), ErrPeerURLExists,
		},
		"the URL of the member that it replaces": {
			with(learn, ids(9, 10), MemberChange{
				New: []Member{{ID: 10, PeerURLs: []string{"http://nine:1"}, Replaces: 9}},
			}), nil,
		},
		"a member that is already being replaced": {
			with(learn, ids(9, 10), MemberChange{
				New: []Member{{ID: 10, PeerURLs: []string{"http://ten:1"}, Replaces: 3}},
			}), ErrMemberReplaced,
		},
		"replacing in place of a removed learner": {
			with(group.Reconfiguration{Learn: ids(10), Remove: ids(9)}, ids(10),
				MemberChange{New: []Member{{ID: 10, Replaces: 3}}}), nil,
		},
		"the URL of a member that is removed": {
			with(group.Reconfiguration{Learn: ids(10), Remove: ids(9)}, ids(10),
				MemberChange{New: []Member{row(10, "http://nine:1")}}), nil,
		},
		"another URL": {
			with(group.Reconfiguration{}, ids(9), MemberChange{
				Set: []Member{row(9, "http://other:1")},
			}), nil,
		},
		"the same URL": {
			with(group.Reconfiguration{}, ids(9), MemberChange{
				Set: []Member{row(9, "http://nine:1")},
			}), nil,
		},
		"another's URL": {
			with(group.Reconfiguration{}, ids(9), MemberChange{
				Set: []Member{row(1, "http://nine:1")},
			}), ErrPeerURLExists,
		},
		"update of an unknown member": {
			with(group.Reconfiguration{}, ids(9), MemberChange{
				Set: []Member{row(11, "http://other:1")},
			}), ErrMemberNotFound,
		},
		"promote a voter": {
			with(group.Reconfiguration{Add: ids(1)}, ids(9), MemberChange{Promote: true}),
			ErrMemberNotLearner,
		},
		"add a voter, as it was": {
			with(group.Reconfiguration{Add: ids(1)}, ids(9), MemberChange{}), nil,
		},
		"too many URLs": {
			with(learn, ids(9, 10), MemberChange{New: []Member{row(10, many...)}}),
			ErrInvalidRequest,
		},
		"too long a URL": {
			with(learn, ids(9, 10), MemberChange{
				New: []Member{row(10, strings.Repeat("u", maxURLBytes+1))},
			}), ErrInvalidRequest,
		},
		"no id": {with(learn, ids(9, 10), MemberChange{New: []Member{row(0)}}), ErrInvalidRequest},
		"no JSON": {
			&group.ConfigChange{
				Before: gone, Config: gone, Change: group.Reconfiguration{Context: []byte("{")},
			},
			ErrInvalidRequest,
		},
	} {
		if err := s.CheckConfig(c.change); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}

// TestAdmissionByTheMemberTable checks that removed members, members with a different disk ID and
// unknown members are rejected, except for an unknown member with a newer configuration.
func TestAdmissionByTheMemberTable(t *testing.T) {
	table := MemberTable{
		Rows: []Member{{ID: 1, Disk: "a"}, {ID: 2}}, ConfigIndex: 7, removed: ids(3),
	}
	for _, c := range []struct {
		id    group.MemberID
		disk  string
		knows group.Index
		want  error
	}{
		{1, "a", 7, nil}, {1, "", 0, nil}, {1, "b", 9, ErrMemberWiped}, {2, "b", 1, nil},
		{3, "", 9, ErrMemberRemoved}, {4, "", 7, ErrMemberNotFound}, {4, "", 8, nil},
	} {
		if err := table.Admit(c.id, c.disk, c.knows); !errors.Is(err, c.want) {
			t.Errorf("member %d with disk %q and configuration index %d: %v, want %v", c.id, c.disk,
				c.knows, err, c.want)
		}
	}
}

func FuzzDecodeMemberChange(f *testing.F) {
	f.Add(EncodeMemberChange(MemberChange{
		New: []Member{{ID: 1, PeerURLs: []string{"u"}, Replaces: 2}},
	}))
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := DecodeMemberChange(b)
		if err != nil {
			return
		}
		if _, err := DecodeMemberChange(EncodeMemberChange(c)); err != nil {
			t.Errorf("%q came back as %v", b, err)
		}
	})
}
