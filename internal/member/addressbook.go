package member

import (
	"slices"
	"strings"
	"sync"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/addressbook"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// addressBook connects an addressbook.Book to the member table.
type addressBook struct {
	mu   sync.Mutex
	book *addressbook.Book // nil until the transport exists
	// fallback, unless nil, returns peer URLs from this member's flags. They are tried after the
	// URLs in the table, so that the cluster can recover when all addresses have changed and no
	// member can announce its new one.
	fallback func(name string) []string
	// changed is membership.Manager.Changed.
	changed chan struct{}

	table store.MemberTable
	// ahead has the last greeting of each peer that had a newer configuration than table. That may
	// have changed the peer's URLs, so they are tried last until this member has it too.
	ahead map[group.MemberID]transport.Greeting
}

// update sets the transport's peers and their URLs from a new member table.
func (b *addressBook) update(t store.MemberTable) {
	wait.Signal(b.changed)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.table = t; b.book != nil { // otherwise start calls update again
		b.publishLocked()
	}
}

func (b *addressBook) publishLocked() {
	t, table := b.table, make(map[group.MemberID][]string)
	for _, m := range t.Rows {
		urls := slices.Clone(m.PeerURLs)
		var more []string
		// The flags refer to the member that is being replaced, which may still run at those URLs.
		if old, found := t.Lookup(m.Replaces); b.fallback != nil && (!found || old.Name != m.Name) {
			more = b.fallback(m.Name)
		}
		if g := b.ahead[m.ID]; g.Knows > t.ConfigIndex {
			more = slices.Concat(more, strings.Fields(g.Address))
		}
		for _, u := range more {
			if !slices.Contains(urls, u) {
				urls = append(urls, u)
			}
		}
		table[m.ID] = urls
	}
	b.book.Update(table, t.RemovedIDs())
}

func (b *addressBook) start(peers addressbook.Transport, t store.MemberTable) {
	b.mu.Lock()
	b.book, b.ahead = addressbook.New(peers), make(map[group.MemberID]transport.Greeting)
	b.mu.Unlock()
	b.update(t)
}

// peerIsAhead implements handshake.Handshaker.PeerIsAhead. Handshakes follow start.
func (b *addressBook) peerIsAhead(g transport.Greeting) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.book.AddNewcomer(g.From, strings.Fields(g.Address))
	if _, known := b.table.Lookup(g.From); known {
		b.ahead[g.From] = g
		b.publishLocked()
	}
}

// ownPeerURLs returns the URLs at which this member may be reachable. Either the member table or
// the flags can be outdated.
func (s *Server) ownPeerURLs() []string {
	own, found := s.Local.LookUp(s.Local.ID())
	if found && !s.cfg.InitialClusterSet {
		return own.PeerURLs
	}
	return slices.Compact(slices.Concat(own.PeerURLs, s.cfg.InitialCluster[s.cfg.Name]))
}

// fallbackURLs implements addressBook.fallback.
func (c *Config) fallbackURLs(name string) []string {
	switch {
	case name == c.Name: // the member that this one replaces may have its name
		return nil
	case c.InitialCluster[name] == nil && c.PeerURLsOf != nil:
		return c.PeerURLsOf(name)
	}
	return c.InitialCluster[name]
}

// LearnAddress makes the member try a peer URL before those in its member table.
func (s *Server) LearnAddress(id group.MemberID, peerURL string) {
	s.book.book.Learn(id, peerURL)
}
