package member

import (
	"fmt"
	"testing"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// connections is a fake transport that records the peers.
type connections struct {
	transport.Transport
	set map[group.MemberID][]string
}

func (c connections) SetPeer(id group.MemberID, urls []string) { c.set[id] = urls }
func (c connections) RemovePeer(id group.MemberID)             { delete(c.set, id) }

// TestAddressBook checks that the transport's peers follow the member table.
func TestAddressBook(t *testing.T) {
	c := connections{set: make(map[group.MemberID][]string)}
	var b addressBook
	b.update(store.MemberTable{Rows: []store.Member{{ID: 9}}}) // before start
	b.start(c, store.MemberTable{
		Rows: []store.Member{{ID: 1, PeerURLs: []string{"a"}}, {ID: 2, PeerURLs: []string{"b"}}},
	})
	b.update(store.MemberTable{
		Rows: []store.Member{{ID: 2, PeerURLs: []string{"c"}}, {ID: 3, PeerURLs: []string{"d"}}},
	})
	if got := fmt.Sprint(c.set); got != "map[2:[c] 3:[d]]" {
		t.Errorf("the peers are %s", got)
	}
}
