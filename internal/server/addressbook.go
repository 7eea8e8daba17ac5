package server

import (
	"slices"
	"sync"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// addressBook keeps the transport's peers in sync with the member table.
type addressBook struct {
	mu    sync.Mutex
	urls  map[group.MemberID][]string
	peers transport.Transport
	// fallback holds peer URLs by member name, from this member's flags. They are tried after the
	// URLs in the table, so that the cluster can recover when all addresses have changed and no
	// member can announce its new one.
	fallback map[string][]string
}

// update sets the transport's peers and their URLs from a new member table.
func (b *addressBook) update(t store.MemberTable) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.peers == nil {
		return // start calls update again
	}
	if b.urls == nil {
		b.urls = make(map[group.MemberID][]string)
	}
	for _, m := range t.Rows {
		urls := slices.Clone(m.PeerURLs)
		for _, u := range b.fallback[m.Name] {
			if !slices.Contains(urls, u) {
				urls = append(urls, u)
			}
		}
		if !slices.Equal(b.urls[m.ID], urls) {
			b.urls[m.ID] = urls
			b.peers.SetPeer(m.ID, urls)
		}
	}
	for id := range b.urls {
		if _, there := t.Lookup(id); !there {
			delete(b.urls, id)
			b.peers.RemovePeer(id)
		}
	}
}

func (b *addressBook) start(peers transport.Transport, t store.MemberTable) {
	b.mu.Lock()
	b.peers = peers
	b.mu.Unlock()
	b.update(t)
}
