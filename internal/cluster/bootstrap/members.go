package bootstrap

import (
	"maps"
	"slices"
	"strings"
)

// Members maps the member names of a new cluster to their peer URLs.
type Members map[string][]string

// String returns the set in the format of --initial-cluster, sorted so that equal sets have equal
// strings.
func (m Members) String() string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(m)) {
		for _, u := range slices.Sorted(slices.Values(m[name])) {
			parts = append(parts, name+"="+u)
		}
	}
	return strings.Join(parts, ",")
}

// names returns the sorted, comma-separated member names.
func (m Members) names() string { return strings.Join(slices.Sorted(maps.Keys(m)), ", ") }

// Candidate is the status published by a member that is waiting to bootstrap a cluster.
type Candidate struct {
	// Instance is a random ID that changes with each start of the process.
	Instance string `json:"instance"`
	Name     string `json:"name"`
	// PeerURLs are the advertised peer URLs, sorted.
	PeerURLs []string `json:"peer_urls"`
	Token    string   `json:"token"`
	// Expect is the expected number of members, including this one.
	Expect int `json:"expect"`
	// OnlyJoins is set if the member only waits to join and does not count toward Expect.
	OnlyJoins bool `json:"only_joins,omitempty"`
	// HasData is set if the member has the data of a cluster from which it was removed.
	HasData bool `json:"has_data,omitempty"`
	// Sees is the set of candidates that responded in the last round, including this one, in the
	// format of Members.String.
	Sees string `json:"sees"`
	// Agreed is the set of initial members with which this member has agreed to bootstrap, or empty
	// if it has not agreed yet.
	Agreed string `json:"agreed"`
}

// Cluster is a running cluster, as reported by one of its members.
type Cluster struct {
	ID      uint64
	Members []Member
	// At is the URL that was probed.
	At         string
	serverName string
	// Quorum is set if the member had a quorum, so that Members is current.
	Quorum bool
}

// Address returns the address that was probed.
func (c *Cluster) Address() Address { return Address{URL: c.At, ServerName: c.serverName} }

// IsUsed reports whether any member has published its start, which requires a leader.
func (c *Cluster) IsUsed() bool {
	return slices.ContainsFunc(c.Members, Member.Started)
}

// Member is a member of a running cluster. Its name may be empty until it has started.
type Member struct {
	ID         uint64   `json:"id"`
	PeerURLs   []string `json:"peerURLs"`
	IsLearner  bool     `json:"isLearner"`
	Name       string   `json:"name"`
	ClientURLs []string `json:"clientURLs"`
	// PeerOnly is set for a member that has started without client URLs, as an embedded one can.
	PeerOnly bool `json:"peerOnly,omitempty"`
}

// Started reports whether a process has ever run as the member.
func (m Member) Started() bool { return len(m.ClientURLs) > 0 || m.PeerOnly }
