package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/handshake"
	"github.com/kvorum/kvorum/internal/ops/errhint"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

const (
	// joinTimeout limits the total time for reaching a cluster and being added to it.
	joinTimeout = 60 * time.Second
	// joinRetryInterval is the time between attempts, and joinRequestTimeout limits each request.
	joinRetryInterval  = 500 * time.Millisecond
	joinRequestTimeout = 5 * time.Second
)

// joiner sends the requests with which a member without data finds and joins its cluster.
type joiner struct{ *Config }

// addsItself reports whether the flags let the member add itself to a running cluster.
func (e joiner) addsItself() bool {
	return len(e.Entry.Join.At) > 0 || e.Entry.Source != nil || e.Entry.AutoJoin
}

// isRetryable distinguishes transient errors from those that an operator must fix.
func isRetryable(err error) bool {
	if errors.Is(err, bootstrap.ErrConflict) || usage.Is(err) {
		return false
	}
	return !isAuthError(err) && status.Code(errhint.Status(err)) != codes.Unimplemented
}

// isAuthError reports whether err is an authentication or authorization failure. This includes
// "user not found", which results from a certificate that matches no user.
func isAuthError(err error) bool {
	switch status.Code(errhint.Status(err)) {
	case codes.InvalidArgument, codes.PermissionDenied, codes.Unauthenticated:
		return true
	}
	var response interface{ GRPCStatus() *status.Status }
	return errors.As(err, &response) &&
		errors.Is(response.GRPCStatus().Err(), rpctypes.ErrGRPCUserNotFound)
}

// joinClient returns a client for the given client URLs.
func (e joiner) joinClient(at []string) (*client.Client, error) {
	cfg := client.Config{Endpoints: at, User: e.Entry.Join.User, Password: e.Entry.Join.Password}
	if slices.ContainsFunc(at, func(u string) bool {
		parsed, err := url.Parse(u)
		return err == nil && netutil.Secure(parsed)
	}) {
		generated, err := e.Entry.Join.Options.Client()
		if err != nil {
			return nil, usage.Errorf("--trusted-ca-file, --cert-file and --client-cert-file: %w",
				err)
		}
		cfg.TLS = generated()
	}
	return client.Open(cfg)
}

// claimMembership finds this member in the cluster's member list. If it is not listed, it adds
// itself as a learner that is promoted automatically. The slot is a used one only with
// lifecycle.Replacement.SelfService.
func (e joiner) claimMembership(
	ctx context.Context, cluster *bootstrap.Cluster,
) (serverCfg member.Config, _ error) {
	own := e.ownURLs()
	slot, err := bootstrap.FindSlot(cluster, e.Server.Name, own)
	lost := errors.Is(err, ErrBootstrapped) && e.Entry.AutoJoin
	if err != nil && !lost {
		return serverCfg, err
	}
	etcd, err := e.usesEtcdProtocol(ctx, cluster) // checks the preconditions before any change
	if err == nil && lost {
		err = e.removePredecessor(ctx, cluster)
	}
	if err == nil && slot.ID == 0 {
		cluster, slot.ID, err = e.addSelf(ctx, cluster, own, etcd && !e.Entry.AutoJoin)
		if err == nil && etcd { // the cutover may have come first
			etcd, err = e.usesEtcdProtocol(ctx, cluster)
		}
	}
	if err != nil {
		return serverCfg, err
	}
	if founder, ok := e.asFounder(cluster, slot.ID); ok && !etcd {
		return founder, nil
	}
	return e.asJoiner(cluster, slot.ID, etcd), nil
}

// asFounder configures an initial member that starts late, with --join or
// --initial-cluster-state existing. It is already a voter, and a voter cannot join without
// state, so it bootstraps with the cluster's IDs instead, as if it had the original flags.
func (e joiner) asFounder(cluster *bootstrap.Cluster, id uint64) (_ member.Config, ok bool) {
	serverCfg := e.Server
	if !hasInitialMembers(cluster) {
		return serverCfg, false
	}
	members, ids := make(map[string][]string), make(map[string]uint64)
	for _, m := range cluster.Members {
		name := cmp.Or(m.Name, idText(m.ID))
		if m.ID == id {
			name = serverCfg.Name
		}
		members[name], ids[name] = slices.Sorted(slices.Values(m.PeerURLs)), m.ID
	}
	if len(members) != len(cluster.Members) { // duplicate names
		return serverCfg, false
	}
	serverCfg.InitialCluster, serverCfg.InitialIDs, serverCfg.ClusterID = members, ids, cluster.ID
	serverCfg.NamesUnknown = slices.ContainsFunc(cluster.Members, func(m bootstrap.Member) bool {
		return m.Name == ""
	})
	return serverCfg, true
}

// hasInitialMembers reports whether the cluster has exactly the members with which it was
// bootstrapped. The cluster ID is a hash of their IDs.
func hasInitialMembers(cluster *bootstrap.Cluster) bool {
	var ids []uint64
	for _, m := range cluster.Members {
		ids = append(ids, m.ID)
	}
	return member.ClusterIDOf(ids) == cluster.ID
}

// addSelf adds this member to the cluster. If the response is lost, the next attempt finds the
// member in the member list and does not add it again.
//
// etcd would count a new voter toward the quorum before it has caught up, and cannot promote a
// learner automatically. In an etcd cluster, the member therefore stays a learner, except with
// --auto-join, where no operator would promote it.
func (e joiner) addSelf(
	ctx context.Context, cluster *bootstrap.Cluster, own []string, etcdLearner bool,
) (*bootstrap.Cluster, uint64, error) {
	at := e.otherClientURLs(cluster)
	if len(at) == 0 && e.HTTP.Embedded {
		return e.addSelfThroughPeer(ctx, cluster, own)
	}
	if !cluster.IsUsed() { // it has just elected its first leader
		return nil, 0, fmt.Errorf("no member of cluster %x has published a client URL yet",
			cluster.ID)
	}
	if len(at) == 0 {
		return nil, 0,
			fmt.Errorf("%w: no member of cluster %x has a client URL: add this member through an "+
				"existing member first", bootstrap.ErrConflict, cluster.ID)
	}
	conn, err := e.joinClient(at)
	if err != nil {
		return nil, 0, err
	}
	defer conn.Close()
	if err := checkRelease(ctx, conn); err != nil {
		return nil, 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, joinRequestTimeout)
	defer cancel()
	req := &pb.MemberAddRequest{PeerURLs: own, IsLearner: etcdLearner || e.Entry.Join.Learner}
	if e.Entry.Join.Learner {
		memberspb.SetAddsMachine(req)
	}
	resp, err := conn.MemberAdd(ctx, req)
	if j := e.Entry.Join; isAuthError(err) && j.User != "" && j.Password == e.RootPassword &&
		j.Options.ClientCertFile != "" {
		// --initial-root-password may be outdated, but the certificate can name a user too.
		byCertificate := joiner{new(*e.Config)}
		byCertificate.Entry.Join.User, byCertificate.Entry.Join.Password = "", ""
		return byCertificate.addSelf(ctx, cluster, own, etcdLearner)
	}
	if err != nil && isAuthError(err) {
		return nil, 0,
			fmt.Errorf("add this member to cluster %x: %w: set --join-user to the root user, or "+
				"run `kvorum member add %s --peer-urls %s --endpoints %s --user root` first",
				cluster.ID, err, e.Server.Name, strings.Join(own, ","), strings.Join(at, ","))
	}
	if err != nil {
		return nil, 0, errhint.Member(fmt.Sprintf("add this member to cluster %x", cluster.ID), err)
	}
	if etcdLearner {
		e.Server.Logger.Info("added this member to the etcd cluster as a learner; to make it a " +
			"voter, run: kvorum member promote " + idText(resp.Member.GetID()))
	}
	out := &bootstrap.Cluster{ID: cluster.ID, At: cluster.At, Members: membersOf(resp.Members)}
	return out, resp.Member.GetID(), nil
}

// checkRelease rejects a cluster whose members this one would refuse as peers. That cluster could
// otherwise promote it first, and have a voter that never votes.
func checkRelease(ctx context.Context, conn *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, joinRequestTimeout)
	defer cancel()
	response, err := conn.Status(ctx)
	if err != nil {
		return nil //nolint:nilerr // MemberAdd reports the same cause, with a remedy
	}
	if release := memberspb.VersionOf(response); handshake.IsOutdated(release) {
		return &usage.Error{Err: handshake.OutdatedError(release)}
	}
	return nil
}

func (e joiner) otherClientURLs(cluster *bootstrap.Cluster) (urls []string) {
	for _, m := range cluster.Members {
		switch {
		case m.IsAt(e.ownURLs()):
		case slices.Contains(m.ClientURLs, cluster.At), slices.Contains(m.PeerURLs, cluster.At):
			// The client prefers the first URL, and another member may be partitioned.
			urls = slices.Concat(m.ClientURLs, urls)
		default:
			urls = append(urls, m.ClientURLs...)
		}
	}
	return urls
}

// ownURLs returns this member's peer URLs, sorted.
func (e joiner) ownURLs() []string {
	return slices.Sorted(slices.Values(e.Server.InitialCluster[e.Server.Name]))
}

// asJoiner configures the server to join the cluster as the member with the given ID.
func (e joiner) asJoiner(cluster *bootstrap.Cluster, id uint64, etcd bool) member.Config {
	cfg := e.Server
	cfg.Join = &member.Join{Cluster: cluster.ID, ID: id, Members: cluster.Members, Etcd: etcd}
	return cfg
}

// idText formats an ID in hexadecimal, as etcd does.
func idText(id uint64) string { return strconv.FormatUint(id, 16) }
