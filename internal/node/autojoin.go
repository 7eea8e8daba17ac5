package node

import (
	"context"
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/feature/migration/etcdpeer"
	"github.com/kvorum/kvorum/internal/lifecycle"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica/group"
)

// This file implements --auto-join.

// rejoins reports whether a member that was removed joins its cluster again when it starts.
func (c *Config) rejoins() bool { return c.Set != nil || c.Entry.AutoJoin }

// observeAutoJoin looks this member up in a cluster whose members may differ from those in
// --initial-cluster.
func (s *starter) observeAutoJoin(ctx context.Context, o *observation, cluster *bootstrap.Cluster) {
	cluster = s.confirmWithEtcd(ctx, cluster)
	if s.observeSlot(ctx, o, cluster); s.Entry.Existing { // otherwise, the checks have been made
		s.observeUnusedSlot(ctx, o)
	}
	if o.Cluster.Slot == lifecycle.Unused && s.disk.State == lifecycle.Empty {
		if slot, _ := s.founderSlot(ctx, cluster); slot == lifecycle.Initial {
			o.Cluster.Slot = slot
		}
	}
}

// confirmWithEtcd is like bootstrap.PeerClient.Confirm, for a cluster that may still run etcd.
func (e joiner) confirmWithEtcd(ctx context.Context, c *bootstrap.Cluster) *bootstrap.Cluster {
	ctx, cancel := context.WithTimeout(ctx, joinRequestTimeout)
	defer cancel()
	if c.Quorum || !c.IsUsed() || !e.hasQuorum(ctx, []string{c.At}) {
		return c
	}
	return e.peerClient().Refresh(ctx, c)
}

// observeRemovedEtcd replaces observeDisk, and returns true, if the directory belongs to an etcd
// member that a quorum of its cluster no longer lists. Some installers remove a member whenever its
// container stops, and etcd's files need not record that.
func (s *starter) observeRemovedEtcd(ctx context.Context) bool {
	c := &s.Server
	if !s.Entry.AutoJoin || c.ForceNewCluster || c.LogDir != "" ||
		!migration.HasEtcdData(c.FS, c.DataDir) {
		return false
	}
	cluster, _ := s.findCluster(ctx)
	if cluster == nil {
		return false
	}
	files, err := etcddir.Open(c.FS, c.DataDir, "")
	if err != nil {
		return false // observeDisk reports the error
	}
	defer files.Close()
	isOwn := func(m bootstrap.Member) bool { return m.ID == files.Log.Member }
	cluster = s.confirmWithEtcd(ctx, cluster)
	if !cluster.Quorum || cluster.ID != files.Log.Cluster ||
		slices.ContainsFunc(cluster.Members, isOwn) {
		return false
	}
	s.identity = datadir.Identity{Cluster: cluster.ID, Member: group.MemberID(files.Log.Member)}
	if id, err := datadir.ReadIdentity(c.FS, c.DataDir); err == nil {
		s.identity.Disk = id.Disk
	}
	s.disk = lifecycle.Disk{
		State: lifecycle.Removed, Err: member.ErrRemoved,
		Reason: "the etcd member in the data directory was removed from the cluster",
	}
	return true
}

// predecessor returns the member at this member's peer URLs, or the zero Member.
func (e joiner) predecessor(cluster *bootstrap.Cluster) bootstrap.Member {
	for _, m := range cluster.Members {
		if m.IsAt(e.ownURLs()) {
			return m
		}
	}
	return bootstrap.Member{}
}

// isEtcdVoter reports whether the cluster uses etcd's protocol, and lists a voter with this
// member's name and peer URLs.
func (e joiner) isEtcdVoter(ctx context.Context, cluster *bootstrap.Cluster) bool {
	if m := e.predecessor(cluster); m.IsLearner || m.Name != e.Server.Name {
		return false
	}
	client := etcdpeer.NewClient(e.Server.PeerTLS, e.Server.PeerDialer)
	defer client.Close()
	etcd, _ := probeProtocol(ctx, client, cluster.ID, []string{cluster.At}) // the caller repeats
	return etcd
}

// removePredecessor removes the member whose data was lost.
func (e joiner) removePredecessor(ctx context.Context, cluster *bootstrap.Cluster) error {
	conn, err := e.joinClient(e.otherClientURLs(cluster))
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, joinRequestTimeout)
	defer cancel()
	id := e.predecessor(cluster).ID
	if _, err := conn.MemberRemove(ctx, id); err != nil {
		return fmt.Errorf("remove the lost member %x: %w: if this persists, run \"etcdctl member "+
			"remove %[1]x\" as root", id, err)
	}
	e.Server.Logger.Info("removed the member whose data was lost", "removed-member-id", idText(id))
	return nil
}
