package health

import (
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/util/netutil"
)

// This file derives the findings about the network. They are all warnings: if a link costs a member
// or the quorum, another finding reports that as its consequence.

// Link is a problem between a member and one of its peers. Only members of the root report links.
type Link struct {
	// Peer is the peer's ID.
	Peer string
	// Fault is OneWayLink, LargePacketsLost, PeerPortClosed or "". Each implies that the peer is
	// running. Error is why a connection to the peer has failed.
	Fault Code   `json:",omitempty"`
	Error string `json:",omitempty"`
	// ClockOffset is how far the peer's clock is ahead, or 0 if the clocks agree.
	ClockOffset time.Duration `json:",omitempty"`
}

func (m Member) linkTo(peer Member) Link {
	if i := slices.IndexFunc(m.Links, func(l Link) bool { return l.Peer == peer.ID }); i >= 0 {
		return m.Links[i]
	}
	return Link{}
}

// replicatesTo reports whether Raft's messages get from m to a peer.
func (m Member) replicatesTo(peer Member) bool {
	return !slices.Contains(m.Disconnected, peer.ID) && m.linkTo(peer).Fault != LargePacketsLost
}

func (s Store) checkLinks(m Member) (all []Observation) {
	for _, peer := range s.Members {
		if l := m.linkTo(peer); l.Fault != "" {
			all = append(all, Observation{Code: l.Fault, Detail: l.Error, peer: peer.label()})
		}
	}
	return all
}

// checkClock reports each pair of differing clocks once, for the member that differs from more of
// its peers. m need not have responded.
func (s Store) checkClock(m Member) []Observation {
	differing := func(a Member) int {
		return s.count(func(b Member) bool { return clockOffset(a, b) != 0 })
	}
	var details []string
	for _, peer := range s.Members {
		offset := clockOffset(m, peer)
		if offset == 0 {
			continue
		}
		own, peers := differing(m), differing(peer)
		if own > peers || (own == peers && m.ID > peer.ID) {
			details = append(details, netutil.DescribeOffset(offset)+" "+peer.label())
		}
	}
	return when(details != nil, ClockSkew, strings.Join(details, ", and "))
}

// clockOffset returns how far the clock of a is ahead of that of b, according to either.
func clockOffset(a, b Member) time.Duration {
	if offset := b.linkTo(a).ClockOffset; offset != 0 {
		return offset
	}
	return -a.linkTo(b).ClockOffset
}

// isBehindFaultyLink reports whether a peer has seen that the machine of m is running.
func (s Store) isBehindFaultyLink(m Member) bool {
	if slices.ContainsFunc(m.Observed, func(o Observation) bool { return o.Cause == CauseLink }) {
		return true
	}
	machines := Store{Members: s.root}
	if s.Name == "" {
		machines = s
	}
	return machines.any(func(machine Member) bool {
		return machine.label() == m.label() &&
			machines.any(func(peer Member) bool { return peer.linkTo(machine).Fault != "" })
	})
}

// needsNoStart reports whether the members that a finding would advise starting are known to run.
func (s Store) needsNoStart(code Code, m Member) bool {
	if code == Unreachable || code == CopyMissing {
		return s.isBehindFaultyLink(m)
	}
	mayBeDown := func(m Member) bool {
		return !m.Running && !m.observes(Waiting) && !s.isBehindFaultyLink(m)
	}
	// A single voter may stand for a store whose other members are unknown.
	return len(s.intendedVoters()) > 1 && !s.any(mayBeDown)
}
