package node

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/lifecycle"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// This file compares --initial-cluster with the member list of a running cluster.

// founderSlot looks up a member whose flags would bootstrap a cluster. If they describe a different
// one, a majority of such members would form a second, empty cluster at the same addresses.
func (e joiner) founderSlot(
	ctx context.Context, cluster *bootstrap.Cluster,
) (lifecycle.Slot, error) {
	own, listed := e.ownURLs(), false
	slot, slotErr := bootstrap.FindSlot(cluster, e.Server.Name, own)
	for _, m := range cluster.Members {
		switch {
		case !m.IsAt(own):
		case !m.Started():
			listed = true
		case slotErr == nil:
			return lifecycle.Unused, nil // the replacement of m
		default:
			return lifecycle.Used, usage.Errorf("member %s has %w in cluster %x, but its data "+
				"directory %s is empty: %s", idText(m.ID), ErrBootstrapped, cluster.ID,
				e.Server.DataDir, bootstrap.HowToReplace(cluster, m, own))
		}
	}
	derived := e.Server.ClusterID == 0 && e.Server.InitialIDs == nil
	switch {
	case !listed, derived && cluster.ID != e.initialClusterID():
		return lifecycle.Mismatch, e.mismatch(ctx, cluster)
	case derived && slot.ID != 0 && slot.ID != member.MemberID(own, e.Server.InitialClusterToken):
		return lifecycle.Unused, nil // the member was removed and added again
	}
	return lifecycle.Initial, nil
}

// initialClusterID returns the ID of the cluster that this member would bootstrap.
func (e joiner) initialClusterID() uint64 {
	return cmp.Or(e.Server.ClusterID,
		member.ClusterID(e.Server.InitialCluster, e.Server.InitialClusterToken))
}

// membersSource names the setting that lists the initial members.
func (e joiner) membersSource() string {
	switch {
	case e.Entry.SRV != nil:
		return "the SRV records of --discovery-srv"
	case e.Entry.Discovery != nil:
		return "the registrations at --discovery-endpoints"
	}
	return "--initial-cluster"
}

// mismatch explains why the running cluster is not the one that the flags would bootstrap.
func (e joiner) mismatch(ctx context.Context, cluster *bootstrap.Cluster) error {
	own := e.ownURLs()
	cause, remedy := "", e.howToJoin(cluster)
	switch listErr := e.compareWith(ctx, cluster); {
	case listErr != nil:
		cause = fmt.Sprintf("its members differ from %s (%v)", e.membersSource(), listErr)
	case slices.ContainsFunc(cluster.Members, func(m bootstrap.Member) bool {
		return m.IsAt(own) && (m.Name == "" || m.IsLearner)
	}):
		cause = "this member was added to the existing cluster later, so it cannot bootstrap"
		if e.Entry.Discovery == nil {
			remedy = "to join that cluster, set --initial-cluster-state existing"
		}
	default:
		token := "--initial-cluster-token"
		if e.Entry.Discovery != nil {
			token = "--discovery-token"
		}
		cause = fmt.Sprintf("it has the same peer URLs, so it was bootstrapped with a different "+
			"token (%s is %q here) or restored from a backup", token, e.Server.InitialClusterToken)
	}
	return usage.Errorf("cluster %x is already running at %s, and %w: %s: %s; to bootstrap a "+
		"separate cluster, list none of its members", cluster.ID, cluster.At, ErrOtherCluster,
		cause, remedy)
}

// compareWith checks that --initial-cluster lists the peer URLs of the cluster's members.
// A member and its replacement at the same URLs count once.
func (e joiner) compareWith(ctx context.Context, cluster *bootstrap.Cluster) error {
	var members []bootstrap.Member
	for _, m := range cluster.Members {
		same := func(o bootstrap.Member) bool { return o.IsAt(m.PeerURLs) }
		if !slices.ContainsFunc(members, same) {
			members = append(members, m)
		}
	}
	if len(members) != len(e.Server.InitialCluster) {
		return fmt.Errorf("member count is unequal: %d in the cluster, %d in %s",
			len(members), len(e.Server.InitialCluster), e.membersSource())
	}
	listed := slices.Collect(maps.Values(e.Server.InitialCluster))
	for _, m := range members {
		if !slices.ContainsFunc(listed, m.IsAt) && !slices.ContainsFunc(listed,
			func(urls []string) bool {
				return bootstrap.SameURLs(ctx, net.DefaultResolver, urls, m.PeerURLs)
			}) {
			return fmt.Errorf("PeerURLs: no match found for existing member (%s, %s)", idText(m.ID),
				strings.Join(m.PeerURLs, ","))
		}
	}
	return nil
}

// howToJoin is the remedy for a member whose flags do not describe the running cluster.
func (e joiner) howToJoin(cluster *bootstrap.Cluster) string {
	slot, err := bootstrap.FindSlot(cluster, e.Server.Name, e.ownURLs())
	if err != nil {
		return err.Error() // --join would fail with this error
	}
	for _, m := range cluster.Members {
		if m.ID == slot.ID && m.Name != "" && !m.IsLearner && !hasInitialMembers(cluster) {
			return "to join that cluster, use the --initial-cluster and --initial-cluster-token " +
				"with which it was bootstrapped"
		}
	}
	return "to join that cluster, add --join " + cluster.At
}

// adoptPeerURLs switches to the spelling under which the cluster knows this member's peer
// URLs, such as a host name instead of its address.
func (e joiner) adoptPeerURLs(ctx context.Context, cluster *bootstrap.Cluster) {
	own := e.ownURLs()
	if slices.ContainsFunc(cluster.Members, func(m bootstrap.Member) bool { return m.IsAt(own) }) {
		return
	}
	for _, m := range cluster.Members {
		if bootstrap.SameURLs(ctx, net.DefaultResolver, own, m.PeerURLs) {
			e.Server.InitialCluster[e.Server.Name] = slices.Sorted(slices.Values(m.PeerURLs))
			return
		}
	}
}
