package bootstrap

import (
	"fmt"
	"net"
	"slices"
	"strings"
)

// SRV records carry no member names, so nothing shows that two of them belong to one member. Yet
// all initial members must arrive at the same list, from which they derive the cluster's ID. This
// file groups the records, and recognizes the lists with which no cluster would form.

// SRVMembers is the cluster that SRV records describe.
type SRVMembers struct {
	Members Members
	// Ambiguity, if not empty, is the reason why Members must not be bootstrapped. The member can
	// still join a cluster that is running.
	Ambiguity string
	// Neighbors are the addresses on this member's host that have the other scheme. If another
	// member listens on one of them, Members is right despite the Ambiguity.
	Neighbors []string

	// doubtful has the peer URLs that may be counted as members by mistake.
	doubtful []string
}

// srvRecord is a peer URL from an SRV record.
type srvRecord struct {
	scheme, host, port string
	ips                []string // of host, sorted
	own                bool     // it refers to this member
}

func (r srvRecord) address() string { return net.JoinHostPort(r.host, r.port) }
func (r srvRecord) url() string     { return r.scheme + "://" + r.address() }

// sharesHost also compares the names, because DNS can return other addresses for each lookup.
func (r srvRecord) sharesHost(o srvRecord) bool {
	return r.host == o.host || slices.Equal(r.ips, o.ips)
}

// srvRecords has the records for TLS first.
type srvRecords []srvRecord

func (all srvRecords) where(test func(srvRecord) bool) (selected srvRecords) {
	for _, r := range all {
		if test(r) {
			selected = append(selected, r)
		}
	}
	return selected
}

// urls returns the distinct peer URLs.
func (all srvRecords) urls() (urls []string) {
	for _, r := range all {
		urls = append(urls, r.url())
	}
	slices.Sort(urls)
	return slices.Compact(urls)
}

func (all srvRecords) countTLS() int {
	return len(all.where(func(r srvRecord) bool { return r.scheme == "https" }))
}

// isPair reports whether there is one record of each scheme.
func (all srvRecords) isPair() bool { return len(all) == 2 && all.countTLS() == 1 }

// groupRecords assigns the records to members. This member assumes that its peers are set up like
// itself.
func groupRecords(all srvRecords, ownName string) SRVMembers {
	own := all.where(func(r srvRecord) bool { return r.own })
	if own.countTLS() > 0 {
		all = all.preferScheme("https")
	} else {
		all = all.preferScheme("http")
	}
	// Two ports of one host are two members, unless members have a port for each scheme.
	usesPairs := own.isPair() && own[0].sharesHost(own[1])
	result := SRVMembers{Members: Members{}}
	allPaired, allBalanced := true, true
	for _, r := range all {
		onHost := all.where(r.sharesHost)
		paired := usesPairs && onHost.isPair()
		name := r.address()
		switch {
		case r.own:
			name = ownName
		case paired:
			name = onHost[0].address()
		}
		result.Members[name] = append(result.Members[name], r.url())

		secure := onHost.countTLS()
		if !paired && secure > 0 && secure < len(onHost) {
			result.doubtful = append(result.doubtful, r.url())
		}
		allPaired = allPaired && paired
		allBalanced = allBalanced && 2*secure == len(onHost)
	}

	switch ownURLs := own.urls(); {
	case len(own) == 0, len(result.Members) == 1, allPaired:
	case len(ownURLs) > 1:
		// A peer does not know that these URLs belong together, and derives another cluster ID.
		result.Ambiguity = fmt.Sprintf("the SRV records list this member more than once (%s), so "+
			"its peers count it as several members", strings.Join(ownURLs, ", "))
	case allBalanced:
		// If the records of the other scheme are unused, half of the members never start, and there
		// is no quorum. Ignoring those records is no solution: if they are in use, the members of
		// each scheme would form a cluster of their own.
		neighbors := all.where(func(r srvRecord) bool {
			return r.sharesHost(own[0]) && r.scheme != own[0].scheme
		})
		for _, r := range neighbors {
			result.Neighbors = append(result.Neighbors, r.address())
		}
		result.Ambiguity = fmt.Sprintf("every host has both plain and TLS SRV records, which "+
			"count as %d members, but no other member listens at %s", len(result.Members),
			strings.Join(neighbors.urls(), " or "))
	}
	return result
}

// preferScheme drops the other record of each port that has two. A port has one scheme, so only one
// of them can be right.
func (all srvRecords) preferScheme(scheme string) srvRecords {
	return all.where(func(r srvRecord) bool {
		return r.scheme == scheme || !slices.ContainsFunc(all, func(o srvRecord) bool {
			return o.scheme == scheme && o.port == r.port && o.sharesHost(r)
		})
	})
}
