package member

import (
	"maps"
	"slices"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// observeIgnoredPeers reports a member whose data belongs to another cluster than the one that its
// configuration describes. Members that once ran alone each keep their own cluster, and contact
// none of the others, so nothing else reveals that they grant the same locks.
func (s *Server) observeIgnoredPeers() []health.Observation {
	if !s.cfg.ExpectsPeers {
		return nil
	}
	table := s.Local.MemberTable()
	detail := ignoredPeers(s.cfg.Name, s.cfg.InitialCluster, table.Rows, len(table.RemovedIDs()))
	if detail == "" {
		return nil
	}
	return []health.Observation{{Code: health.PeersIgnored, Detail: detail}}
}

// ignoredPeers compares the listed members with the actual ones, and describes a contradiction.
// A list that is merely outdated is none, because it applies only to the first start.
func ignoredPeers(
	self string, listed map[string][]string, rows []store.Member, removed int,
) string {
	var absent []string
	for _, name := range slices.Sorted(maps.Keys(listed)) {
		isListedURL := func(url string) bool { return slices.Contains(listed[name], url) }
		isMember := slices.ContainsFunc(rows, func(m store.Member) bool {
			return m.Name == name || slices.ContainsFunc(m.PeerURLs, isListedURL)
		})
		if !isMember && name != self {
			absent = append(absent, name)
		}
	}
	switch {
	case len(absent) > removed && 2*len(absent) >= len(listed):
		// Removals cannot explain all absences. If fewer than half are absent, the cluster is
		// probably growing; otherwise those members report the problem themselves.
		return "its cluster does not include " + textutil.List(absent)
	case len(rows) == 1 && removed == 0:
		// The configuration has no list, but joins or discovers a cluster.
		return "it is the only member of its cluster"
	}
	return ""
}
