package node

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/lifecycle"
	"github.com/kvorum/kvorum/internal/member/handshake"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// This file has the observations of a member whose cluster was recovered without it.

// observeLeftDisk replaces observeDisk.
func (s *starter) observeLeftDisk(cause error) {
	c, add := &s.Server, "kvorum member add %s --peer-urls %s"
	if s.Entry.Join.Learner {
		add = "kvorum member add %s --peer-urls %s --auto-promote=false"
	}
	s.disk = lifecycle.Disk{
		State: lifecycle.LeftBehind, Reason: handshake.ErrLeftBehind.Error(),
		Err: usage.Errorf("%w, which may have writes that the new cluster lacks: to set its copy "+
			"of the root aside and rejoin, run %q in the recovered pod, and restart this one",
			handshake.ErrLeftBehind, fmt.Sprintf(add, c.Name, strings.Join(s.ownURLs(), ","))),
	}
	if s.Set == nil {
		s.disk.Err = cause
	}
	var err error
	if s.identity, err = datadir.ReadIdentity(c.FS, c.DataDir); err != nil {
		s.disk = lifecycle.Disk{State: lifecycle.Unusable, Err: openError(c.DataDir, err)}
	}
}

// observeRecovered looks for the member that an operator has added, which has no name yet. An
// unused member with a name is no consent, because a restore creates those.
func (s *starter) observeRecovered(ctx context.Context, o *observation) {
	if o.HostsTenants = s.machine.HasCurrentCopies(); s.Set == nil {
		return
	}
	var at []bootstrap.Address // a member with data ignores --discover
	for _, pod := range s.observePods(ctx).Others() {
		for _, u := range s.Server.PeerURLsOf(pod) {
			at = append(at, bootstrap.Address{URL: u})
		}
	}
	found, _ := s.peerClient().ProbeAll(ctx, at) // only those with a quorum, if there are any
	if len(found) == 0 || found[0].Cluster == nil {
		return
	}
	cluster := found[0].Cluster
	s.observeSlot(ctx, o, cluster)
	o.Cluster.Foreign = cluster.ID != s.identity.Cluster
	o.Cluster.Dismissed = slices.ContainsFunc(cluster.Members, func(m bootstrap.Member) bool {
		return m.Name == "" && m.IsAt(s.ownURLs())
	})
}
