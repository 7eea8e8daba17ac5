package hoststate

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/replica/group"
)

// Limits on member names and addresses.
const (
	maxNameBytes    = 256
	maxAddressBytes = 4096
)

// Peer is a row of the member table. It converts to host.Peer, which documents the fields.
type Peer struct {
	Name    string         `json:"name"`
	ID      group.MemberID `json:"id"`
	Address string         `json:"address"`
	Learner bool           `json:"-"`
	Promote bool           `json:"promote,omitempty"`
}

// IsLearner reports whether all has a learner with the given ID.
func IsLearner(all []Peer, id group.MemberID) bool {
	return slices.ContainsFunc(all, func(p Peer) bool { return p.ID == id && p.Learner })
}

// MemberTable is the group's membership as of one entry. It is immutable.
type MemberTable struct {
	Peers []Peer `json:"peers"` // sorted by ID
	// Removed lists the IDs of all former members.
	Removed []group.MemberID `json:"removed,omitempty"`
	// RestoredFrom are the groups that this one was restored from, the most recent last.
	RestoredFrom []uint64 `json:"restoredFrom,omitempty"`
	// Witness is nil if the group has never had a witness. It requires feature level 1.
	Witness *witnessctl.Setting `json:"witness,omitempty"`
}

// MemberChange is the host's payload in a Raft configuration change.
type MemberChange struct {
	Set     []Peer              `json:"set,omitempty"`
	Witness *witnessctl.Setting `json:"witness,omitempty"`
	Removed []group.MemberID    `json:"removed,omitempty"`
}

// Find returns the member with the given ID.
func (b *MemberTable) Find(id group.MemberID) (Peer, bool) {
	i := slices.IndexFunc(b.Peers, func(p Peer) bool { return p.ID == id })
	if i < 0 {
		return Peer{}, false
	}
	return b.Peers[i], true
}

// Named returns the member with the given name.
func (b *MemberTable) Named(name string) (Peer, bool) {
	i := slices.IndexFunc(b.Peers, func(p Peer) bool { return p.Name == name })
	if i < 0 {
		return Peer{}, false
	}
	return b.Peers[i], true
}

// NameOf returns a member's name. For a member that has just been removed it returns the ID,
// because a peer takes an empty name for a possible match.
func (b *MemberTable) NameOf(id group.MemberID) string {
	p, _ := b.Find(id)
	return cmp.Or(p.Name, id.String())
}

// HasMoved reports whether the table has a different address for the member p.
func (b *MemberTable) HasMoved(p Peer) bool {
	recorded, known := b.Find(p.ID)
	return known && recorded.Address != p.Address
}

// With returns a copy of the table with c applied.
func (b *MemberTable) With(c MemberChange) *MemberTable {
	next := &MemberTable{
		Removed: append(slices.Clone(b.Removed), c.Removed...), RestoredFrom: b.RestoredFrom,
		Witness: cmp.Or(c.Witness, b.Witness),
	}
	slices.Sort(next.Removed)
	for _, p := range b.Peers {
		isSet := slices.ContainsFunc(c.Set, func(s Peer) bool { return s.ID == p.ID })
		if !isSet && !slices.Contains(c.Removed, p.ID) {
			next.Peers = append(next.Peers, p)
		}
	}
	next.Peers = append(next.Peers, c.Set...)
	slices.SortFunc(next.Peers, func(a, b Peer) int { return cmp.Compare(a.ID, b.ID) })
	return next
}

// Check rejects invalid or duplicate names and addresses.
func (b *MemberTable) Check() error {
	names, addresses := make(map[string]bool), make(map[string]bool)
	for _, p := range b.Peers {
		switch {
		case p.Name == "" || len(p.Name) > maxNameBytes || strings.ContainsAny(p.Name, "=,/\\"):
			return BadChange("invalid member name %.*q: it must have 1 to 256 bytes and none of "+
				"= , / \\", maxNameBytes, p.Name)
		case names[p.Name]:
			return BadChange("a member named %q already exists", p.Name)
		case p.Address == "" || len(p.Address) > maxAddressBytes:
			return BadChange("member %q has no address", p.Name)
		case addresses[p.Address]:
			return BadChange("two members would have the address %s", p.Address)
		}
		names[p.Name], addresses[p.Address] = true, true
	}
	return nil
}

func (b *MemberTable) encode() []byte {
	out, err := json.Marshal(b)
	if err != nil {
		panic(err) // cannot fail for strings and integers
	}
	return out
}

// Members returns the current member table.
func (s *State) Members() *MemberTable {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.table
}

func (s *State) setMembers(b *MemberTable) {
	s.mu.Lock()
	s.table = b
	follow := s.onChange
	s.mu.Unlock()
	if follow != nil {
		follow(b)
	}
}

// WatchMembers calls f with the current table and with each later one.
func (s *State) WatchMembers(f func(*MemberTable)) {
	s.mu.Lock()
	s.onChange = f
	b := s.table
	s.mu.Unlock()
	f(b)
}

// CheckConfig rejects a change that would leave a member without a unique name and address.
func (s *State) CheckConfig(c *group.ConfigChange) error {
	var change MemberChange
	if len(c.Change.Context) > 0 {
		if err := json.Unmarshal(c.Change.Context, &change); err != nil {
			return BadChange("%w", err)
		}
	}
	change.Removed = c.Removed()
	next := s.Members().With(change)
	for _, id := range c.Config.Members() {
		if _, known := next.Find(id); !known {
			return BadChange("member %s has no name and no address", id)
		}
	}
	return next.Check()
}

// CheckAddress requires a host:port that other members can dial.
func CheckAddress(address string) error {
	host, port, err := net.SplitHostPort(address)
	if err != nil || host == "" || port == "" || strings.ContainsAny(address, "/ ") {
		return fmt.Errorf("invalid address %q: expected host:port, such as localhost:50051",
			address)
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		return fmt.Errorf("%s is a wildcard address that other members cannot dial: use it only "+
			"with --listen", address)
	}
	return nil
}

// unknownAddressSuffix follows the member ID in the address of a member whose last address was
// taken by another member. The member table requires unique addresses, and no .invalid name exists.
const unknownAddressSuffix = ".invalid:0"

// UnknownAddress returns the placeholder address of a member.
func UnknownAddress(id group.MemberID) string { return id.String() + unknownAddressSuffix }

// IsUnknownAddress reports whether address is a result of UnknownAddress.
func IsUnknownAddress(address string) bool {
	return strings.HasSuffix(address, unknownAddressSuffix)
}

// RandomID returns a new, non-zero ID for a member or a group. Applying never calls it.
func RandomID() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return binary.BigEndian.Uint64(b[:]) | 1
}
