package addressbook

import (
	"maps"
	"slices"
	"sync"

	"github.com/kvorum/kvorum/replica/group"
)

// Transport receives the addresses to dial, in order of preference. A Book calls it with its lock
// held.
type Transport interface {
	SetPeer(id group.MemberID, addresses []string)
	RemovePeer(id group.MemberID)
}

// Book holds the addresses of the members. It is safe for concurrent use.
type Book struct {
	transport Transport

	mu       sync.Mutex
	recorded map[group.MemberID][]string // from the member table; empty until the first snapshot
	hints    map[group.MemberID]string   // where each member was last seen in this run
	// newcomers marks the entries of recorded that no member table has had yet.
	newcomers map[group.MemberID]bool
}

// New returns an empty Book.
func New(t Transport) *Book {
	return &Book{
		transport: t, recorded: make(map[group.MemberID][]string),
		hints: make(map[group.MemberID]string), newcomers: make(map[group.MemberID]bool),
	}
}

// Update follows a new member table, whose slices it keeps. It keeps the hints of the table's
// members, because a table that is replayed from the log can be older than they are. For the same
// reason, it keeps the newcomers that are not among the removed members.
func (b *Book) Update(table map[group.MemberID][]string, removed []group.MemberID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, id := range removed {
		delete(b.newcomers, id)
	}
	for _, id := range slices.Sorted(maps.Keys(table)) {
		delete(b.newcomers, id)
		if !slices.Equal(b.recorded[id], table[id]) {
			b.recorded[id] = table[id]
			b.setPeerLocked(id)
		}
	}
	for id := range b.latestLocked() {
		if _, found := table[id]; !found && !b.newcomers[id] {
			delete(b.recorded, id)
			delete(b.hints, id)
			b.transport.RemovePeer(id)
		}
	}
}

// AddNewcomer notes the addresses of a peer that has a newer configuration than this member. The
// peer may be the leader, which must receive responses before it sends the entry that added it.
// AddNewcomer has no effect without a member table, or for a member in that table.
func (b *Book) AddNewcomer(id group.MemberID, addresses []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, found := b.recorded[id]
	isNew := !found && len(b.recorded) > 0 && len(b.newcomers) < group.MaxMembers
	if len(addresses) > 0 && (isNew || b.newcomers[id]) {
		b.recorded[id], b.newcomers[id] = addresses, true
		b.setPeerLocked(id)
	}
}

// Learn notes that a member was seen at an address, and reports whether its hint has changed. Once
// there is a member table, Learn ignores members that are not in it.
func (b *Book) Learn(id group.MemberID, address string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, found := b.recorded[id]; b.hints[id] == address || !found && len(b.recorded) > 0 {
		return false
	}
	b.hints[id] = address
	b.setPeerLocked(id)
	return true
}

// Latest returns the preferred address of each member.
func (b *Book) Latest() map[group.MemberID]string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.latestLocked()
}

func (b *Book) latestLocked() map[group.MemberID]string {
	all := make(map[group.MemberID]string)
	for id, addresses := range b.recorded {
		if all[id] = ""; len(addresses) > 0 {
			all[id] = addresses[0]
		}
	}
	maps.Copy(all, b.hints)
	return all
}

func (b *Book) setPeerLocked(id group.MemberID) {
	addresses := b.recorded[id]
	if hint, found := b.hints[id]; found {
		addresses = slices.Compact(append([]string{hint}, addresses...))
	}
	b.transport.SetPeer(id, addresses)
}
