package store

import (
	"cmp"
	"slices"

	"github.com/kvorum/kvorum/replica/group"
)

// Member is a row of the replicated member table (invariant R23).
type Member struct {
	ID         group.MemberID `json:"id"`
	Name       string         `json:"name,omitempty"`
	PeerURLs   []string       `json:"peerURLs"`
	ClientURLs []string       `json:"clientURLs,omitempty"`
	// IsLearner mirrors the Raft configuration.
	IsLearner bool `json:"isLearner,omitempty"`
	// AutoPromote makes the leader promote the learner as soon as it has caught up.
	AutoPromote bool `json:"autoPromote,omitempty"`
	// Replaces is the member to remove when this learner is promoted, or 0 for none. Until then,
	// the two members may have the same peer URLs.
	Replaces group.MemberID `json:"replaces,omitempty"`
	// Disk is an ID that the member generated for its data directory. It is empty until the member
	// first publishes it. A different value under the same member ID means that the member has lost
	// its data directory (invariant R24).
	Disk string `json:"disk,omitempty"`
}

// IsManualLearner reports whether the member remains a learner until it is promoted explicitly. A
// learner with AutoPromote counts as a voter, both in the checks for membership changes and
// wherever the etcd API reports learner status.
func (m Member) IsManualLearner() bool { return m.IsLearner && !m.AutoPromote }

// Pending reports whether the member was added and has never started. It may already have
// the name under which it was added; starting publishes its Disk and its actual name.
func (m Member) Pending() bool {
	hasPublished := m.Disk != "" || len(m.ClientURLs) > 0
	isUnstartedLearner := m.IsLearner && !hasPublished
	return m.Name == "" || isUnstartedLearner
}

// PublishedName returns the name that the etcd API reports, which is empty while the member is
// Pending.
func (m Member) PublishedName() string {
	if m.Pending() {
		return ""
	}
	return m.Name
}

// MemberTable is an immutable view of the members as of one Raft entry.
type MemberTable struct {
	// Rows lists the members, sorted by ID.
	Rows []Member
	// ConfigIndex is the index of the latest configuration change. A change that is based on this
	// table passes it as its precondition (replica.Reconfiguration.If).
	ConfigIndex group.Index
	// Config is the Raft configuration: the voters and learners.
	Config group.Configuration
	// Lineage is empty after bootstrap and changes with each --force-new-cluster. It distinguishes
	// the members that were left behind from those of the recovered cluster, which has the same
	// cluster ID.
	Lineage string
	// Witness is nil if the cluster has never had a witness. Config shows whether it votes.
	Witness *WitnessSetting
	// removed holds the IDs of all former members in ascending order (invariant R24).
	removed []group.MemberID
}

// Lookup returns the member with the given ID, and whether it exists.
func (t MemberTable) Lookup(id group.MemberID) (Member, bool) {
	i, found := searchRows(t.Rows, id)
	if !found {
		return Member{}, false
	}
	return t.Rows[i], true
}

// Removed reports whether id belongs to a removed member. Such an ID can never rejoin.
func (t MemberTable) Removed(id group.MemberID) bool {
	_, found := slices.BinarySearch(t.removed, id)
	return found
}

// RemovedIDs returns the IDs of all former members in ascending order. The caller must not modify
// the result.
func (t MemberTable) RemovedIDs() []group.MemberID { return t.removed }

// Admit decides whether to accept a peer that presents the given member ID, disk ID and
// configuration index. It returns nil, ErrMemberRemoved, ErrMemberWiped or ErrMemberNotFound. An
// unknown peer with a newer configuration is accepted, because it may be the leader while this
// member lags behind.
func (t MemberTable) Admit(id group.MemberID, disk string, configIndex group.Index) error {
	if t.Removed(id) {
		return ErrMemberRemoved
	}
	m, found := t.Lookup(id)
	switch {
	case !found && configIndex <= t.ConfigIndex:
		return ErrMemberNotFound
	case found && m.hasOtherDisk(disk):
		return ErrMemberWiped
	default:
		return nil
	}
}

// hasOtherDisk reports whether a peer that presents disk under the member's ID has lost the
// member's data directory. An empty ID is unknown, and proves nothing.
func (m Member) hasOtherDisk(disk string) bool {
	return m.Disk != "" && disk != "" && m.Disk != disk
}

const (
	// maxMemberURLs limits the number of peer URLs and of client URLs of a member. maxURLBytes
	// limits the length of a URL, and maxNameBytes the length of a name or disk ID.
	maxMemberURLs = 64
	maxURLBytes   = 2048
	maxNameBytes  = 1024
)

// check rejects a member whose ID is 0 or whose fields exceed the size limits.
func (m Member) check() error {
	hasLongName := len(m.Name) > maxNameBytes || len(m.Disk) > maxNameBytes
	hasManyURLs := len(m.PeerURLs) > maxMemberURLs || len(m.ClientURLs) > maxMemberURLs
	if m.ID == 0 || hasLongName || hasManyURLs {
		return ErrInvalidRequest
	}
	for _, u := range slices.Concat(m.PeerURLs, m.ClientURLs) {
		if len(u) > maxURLBytes {
			return ErrInvalidRequest
		}
	}
	return nil
}

// searchRows is a binary search in members that are sorted by ID.
func searchRows(rows []Member, id group.MemberID) (i int, found bool) {
	return slices.BinarySearchFunc(rows, id, func(m Member, id group.MemberID) int {
		return cmp.Compare(m.ID, id)
	})
}

// indexOfMember returns the position of a member in an unsorted list, or -1.
func indexOfMember(members []Member, id group.MemberID) int {
	return slices.IndexFunc(members, func(m Member) bool { return m.ID == id })
}

func containsMember(members []Member, id group.MemberID) bool {
	return indexOfMember(members, id) >= 0
}
