package witnessctl

import (
	"testing"

	"github.com/kvorum/kvorum/internal/raft/voting"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

type fixedGroup struct {
	Group
	state State
}

func (g *fixedGroup) State() State           { return g.state }
func (*fixedGroup) Replica() *replica.Member { return nil }

// After a restore or an upgrade, the status must not depend on the next call of Follow.
func TestWitnessIsPendingOnceTheModelHasOne(t *testing.T) {
	for _, voters := range [][]group.MemberID{{1, 2}, {1, 2, 3}} {
		root, size := new(fixedGroup), len(voters)
		c := New(Config{
			Group: &fixedGroup{state: State{Config: group.Configuration{Voters: voters}}},
			Model: func() (*Controller, int) { return New(Config{Group: root}), size },
		})
		if st, ok := c.Status(); ok {
			t.Errorf("%d voters, and a root without a witness: %+v", len(voters), st)
		}
		root.state.Setting = &Setting{ID: 7}
		if st, _ := c.Status(); (st.State == voting.WitnessPending) != (len(voters) == 2) {
			t.Errorf("%d voters, and a root with a witness: %+v", len(voters), st)
		}
		size--
		if st, ok := c.Status(); ok {
			t.Errorf("%d voters during a move of %d: %+v", len(voters), size, st)
		}
	}
}
