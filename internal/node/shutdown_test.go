package node

import (
	"testing"

	"github.com/kvorum/kvorum/replica/group"
)

func TestShutdownWaitsOnlyWithAQuorum(t *testing.T) {
	type ids = []group.MemberID
	three := group.Configuration{Voters: ids{1, 2, 3}, Learners: ids{4}}
	pair := group.Configuration{Voters: ids{1, 2}, Witness: 9}
	for _, c := range []struct {
		name string
		view quorumView
		want bool
	}{
		{"a new leader", quorumView{three, ids{1, 2}, true, true}, true},
		{"a slow leadership transfer", quorumView{three, ids{1, 2, 3}, true, false}, true},
		{"an unchanged leader", quorumView{three, ids{1, 2}, false, true}, true},
		{"peers that hang", quorumView{three, ids{1, 2, 3}, false, false}, false},
		{"peers that have just stopped", quorumView{three, ids{1}, true, false}, false},
		{"only a learner", quorumView{three, ids{1, 4}, true, true}, false},
		{"a leader with a witness", quorumView{pair, ids{1}, true, true}, true},
		{"a leader that has lost its witness", quorumView{pair, ids{1}, true, false}, false},
	} {
		if got := c.view.mayCommit(); got != c.want {
			t.Errorf("%s: got %t", c.name, got)
		}
	}
}
