package witnessctl

import (
	"testing"

	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

type fixedGroup struct {
	Group
	state State
}

func (g *fixedGroup) State() State           { return g.state }
func (*fixedGroup) Replica() *replica.Member { return nil }

// After a restore, the root can add its witness between two calls of Follow.
func TestWitnessIsPendingOnceTheModelHasOne(t *testing.T) {
	for _, voters := range [][]group.MemberID{{1, 2}, {1, 2, 3}} {
		// With a joint configuration, Follow needs no replica.
		own := State{Config: group.Configuration{Voters: voters, VotersOutgoing: voters}}
		c, root := New(Config{Group: &fixedGroup{state: own}}), new(fixedGroup)
		if _, err := c.Follow(t.Context(), New(Config{Group: root}), false); err != nil {
			t.Fatal(err)
		}
		if st, ok := c.Status(); ok {
			t.Errorf("%d voters, and a root without a witness: %+v", len(voters), st)
		}
		root.state.Setting = &Setting{ID: 7}
		if st, _ := c.Status(); (st.State == Pending) != (len(voters) == 2) {
			t.Errorf("%d voters, and a root with a witness: %+v", len(voters), st)
		}
	}
}
