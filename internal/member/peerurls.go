package member

import (
	"context"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
)

// Once a member has data, the replicated member table takes precedence over the cluster flags. The
// exception is the member's own peer URLs, because a machine's address can change: if they differ
// from those of the previous start, the member announces the new URLs to the cluster.

// restoreDefaultURL is the default of --initial-advertise-peer-urls in "etcdutl snapshot restore".
const restoreDefaultURL = "http://localhost:2380"

// compareFlags logs differences between the flags and the member table. It returns the peer URLs to
// announce, or nil if there is nothing to announce.
func (s *Server) compareFlags(have *datadir.Identity) ([]string, error) {
	table, flags := s.Local.MemberTable(), s.cfg.InitialCluster
	own, found := table.Lookup(s.Local.ID())
	if found && s.hasPeersName(own) {
		s.cfg.Logger.Error("the data directory belongs to another member than --name; if disks "+
			"were swapped, stop both members and swap them back", "name", s.cfg.Name,
			"data-dir", s.cfg.DataDir, "belongs-to", own.Name)
	}
	for _, o := range s.observeIgnoredPeers() {
		s.cfg.Logger.Warn("the configuration names other members, but the data directory belongs "+
			"to a separate cluster; clusters are never merged", "detail", o.Detail)
	}
	if !s.cfg.InitialClusterSet || !found {
		return nil, nil
	}
	if len(flags) > 1 && !sameURLs(flags, table.Rows) {
		s.cfg.Logger.Info("ignoring --initial-cluster, which differs from the current "+
			"membership: it applies only to the first start",
			"members", len(table.Rows))
	}
	urls := slices.Sorted(slices.Values(flags[s.cfg.Name]))
	text := strings.Join(urls, ",")
	alone := len(table.Rows) == 1 || s.cfg.ForceNewCluster
	switch {
	case text == "" || text == have.PeerURLs && slices.Equal(own.PeerURLs, urls):
		return nil, nil
	// A restore without flags has left a URL at which no other member could ever join.
	case alone && !s.cfg.PeerURLsInferred && text != restoreDefaultURL &&
		slices.Equal(own.PeerURLs, []string{restoreDefaultURL}):
		return urls, nil
	case slices.Equal(own.PeerURLs, urls),
		// etcd ignores these flags after its first start, so a migration keeps etcd's table. A
		// forced new cluster is not a migration: its data may come from another machine.
		have.PeerURLs == "" && have.Etcd != datadir.Etcd{} && !s.cfg.ForceNewCluster &&
			have.ForceNew == "":
		have.PeerURLs = text
		return nil, s.dir.Write(*have)
	// The table already matches the listen addresses, so the configured member list predates an
	// address change.
	case slices.Equal(own.PeerURLs, s.cfg.ListenPeerURLs):
		return nil, nil
	case text == have.PeerURLs: // "kvorum member update" has changed the URLs since
		s.cfg.Logger.Warn("peer URLs set by kvorum member update differ from this member's "+
			"flags; peers use the updated URLs", "peer-urls", own.PeerURLs, "flags", urls)
		return nil, nil
	case (have.PeerURLs == "" || s.cfg.PeerURLsInferred) && len(table.Rows) > 1:
		s.cfg.Logger.Warn("peer URLs in the cluster membership differ from this member's flags; "+
			"if peers cannot reach this member, run: kvorum member update "+s.Local.ID().String()+
			" --peer-urls "+text, "peer-urls", own.PeerURLs, "flags", urls)
		return nil, nil
	}
	return urls, nil
}

// sameURLs reports whether list and the member table have the same members, compared by peer URL.
func sameURLs(list map[string][]string, rows []store.Member) bool {
	if len(list) != len(rows) {
		return false
	}
	for _, urls := range list {
		sorted := slices.Sorted(slices.Values(urls))
		if !slices.ContainsFunc(rows, func(m store.Member) bool {
			return slices.Equal(m.PeerURLs, sorted)
		}) {
			return false
		}
	}
	return true
}

// runAnnouncePeerURLs announces this member's new peer URLs, and records that it has.
func (s *Server) runAnnouncePeerURLs(ctx context.Context) {
	urls := s.newPeerURLs
	if !s.Cluster.AnnouncePeerURLs(ctx, urls) {
		return
	}
	err := s.dir.Update(func(id *datadir.Identity) { id.PeerURLs = strings.Join(urls, ",") })
	if err != nil {
		s.cfg.Logger.Warn("failed to record the new peer URLs in the data directory",
			"peer-urls", urls, "error", err)
	}
}

// hasPeersName reports whether --name is that of another member than own, the directory's member.
func (s *Server) hasPeersName(own store.Member) bool {
	named := func(m store.Member) bool { return m.Name == s.cfg.Name }
	return own.Name != "" && !named(own) && !s.cfg.ForceNewCluster &&
		slices.ContainsFunc(s.Local.MemberTable().Rows, named)
}
