package addressbook

import (
	"fmt"
	"testing"

	"github.com/kvorum/kvorum/replica/group"
)

type peers map[group.MemberID][]string

func (p peers) SetPeer(id group.MemberID, addresses []string) { p[id] = addresses }
func (p peers) RemovePeer(id group.MemberID)                  { delete(p, id) }

func TestNewcomersOutlastOlderTables(t *testing.T) {
	dialed := make(peers)
	b := New(dialed)
	expect := func(want string) {
		t.Helper()
		if got := fmt.Sprint(dialed); got != want {
			t.Errorf("the peers are %s, want %s", got, want)
		}
	}
	b.Update(peers{1: {"a"}, 2: {"b"}}, nil)
	for id, addresses := range (peers{1: {"x"}, 3: {"y"}, 4: {"z"}}) {
		b.AddNewcomer(id, addresses)
	}
	expect("map[1:[a] 2:[b] 3:[y] 4:[z]]")
	b.Update(peers{1: {"a"}}, []group.MemberID{2})
	expect("map[1:[a] 3:[y] 4:[z]]")
	b.Update(peers{1: {"a"}, 3: {"c"}}, []group.MemberID{2, 4})
	expect("map[1:[a] 3:[c]]")
	for id := range group.MemberID(2 * group.MaxMembers) {
		b.AddNewcomer(10+id, []string{"x"})
	}
	if len(dialed) != 2+group.MaxMembers {
		t.Errorf("%d peers are dialed", len(dialed))
	}
}
