package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/feature/migration/etcdpeer"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica/group"
)

// FindCluster returns the running cluster that a member without data would find, or nil.
func (c Config) FindCluster(ctx context.Context) *bootstrap.Cluster {
	c.Server.Logger = slog.New(slog.DiscardHandler)
	if _, _, err := c.loadTLS(time.Now()); err != nil {
		return nil // PeerClient reports it
	}
	ctx, cancel := context.WithTimeout(ctx, 2*bootstrap.ProbeTimeout)
	defer cancel()
	cluster, _ := joiner{&c}.findCluster(ctx)
	return cluster
}

// findCluster returns the cluster at the addresses in the flags, as reported by a member with a
// quorum if there is one.
func (e joiner) findCluster(ctx context.Context) (*bootstrap.Cluster, error) {
	if len(e.Entry.Join.At) > 0 {
		return e.findJoinTarget(ctx)
	}
	var at []bootstrap.Address
	for _, name := range slices.Sorted(maps.Keys(e.Server.InitialCluster)) {
		for _, u := range e.Server.InitialCluster[name] {
			if name != e.Server.Name {
				at = append(at, bootstrap.Address{URL: u})
			}
		}
	}
	if e.Entry.Source != nil {
		at, _ = e.Entry.Source.Lookup(ctx) // without addresses, no cluster is found
	}
	if e.Entry.AskMax > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, e.Entry.AskMax)
		defer cancel()
	}
	found, failed := e.peerClient().ProbeAll(ctx, at)
	for _, r := range found {
		if r.Cluster != nil {
			return r.Cluster, nil
		}
	}
	return nil, cmp.Or(errors.Join(failed...), errors.New("no other member is listed"))
}

// findJoinTarget tries the URLs of --join in order, until a member with a quorum responds.
func (e joiner) findJoinTarget(ctx context.Context) (first *bootstrap.Cluster, _ error) {
	var failed []error
	for _, u := range e.Entry.Join.At {
		cluster, err := e.queryURL(ctx, u)
		if err == nil && cluster.Quorum {
			return cluster, nil
		}
		first, failed = cmp.Or(first, cluster), append(failed, err)
	}
	if first != nil {
		return first, nil
	}
	return nil, fmt.Errorf("no cluster member responded: %w", errors.Join(failed...))
}

// queryURL tries u first as a peer URL and then as a client URL.
func (e joiner) queryURL(ctx context.Context, u string) (*bootstrap.Cluster, error) {
	answer, err := e.peerClient().Probe(ctx, bootstrap.Address{URL: u})
	switch {
	case err == nil && answer.Cluster != nil:
		return e.peerClient().Confirm(ctx, answer.Cluster), nil
	case err == nil:
		return nil, fmt.Errorf("%s: %s is still waiting to bootstrap a cluster", u,
			answer.Candidate.Name)
	}
	cluster, asClient := e.queryAsClient(ctx, u)
	if status.Code(asClient) == codes.Unimplemented && errors.Is(err, context.DeadlineExceeded) {
		return nil, fmt.Errorf("%s: %w", u, err) // the peer URL of a busy member, so retry
	}
	if asClient != nil {
		op, isOp := errors.AsType[*net.OpError](err)
		return nil, fmt.Errorf("%s: as a peer: %w; as a client: %w%s", u, err, asClient,
			clientURLHint(asClient, !isOp || op.Op != "dial"))
	}
	return cluster, nil
}

func (e joiner) queryAsClient(ctx context.Context, at string) (*bootstrap.Cluster, error) {
	conn, err := e.joinClient([]string{at})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	list := func(linearizable bool, timeout time.Duration) (*bootstrap.Cluster, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		resp, err := conn.MemberList(ctx, linearizable)
		if err != nil {
			return nil, err
		}
		return &bootstrap.Cluster{
			ID: resp.GetHeader().GetClusterId(), At: at, Members: membersOf(resp.Members),
			Quorum: linearizable,
		}, nil
	}
	local, err := list(false, joinRequestTimeout)
	if err != nil {
		return nil, err
	}
	confirmed, _ := list(true, bootstrap.ProbeTimeout) // fails without a quorum
	return cmp.Or(confirmed, local), nil
}

// clientURLHint returns a remedy, starting with a colon, for an authentication or TLS failure on a
// client URL. It returns "" for other errors. listening is set if the URL accepts connections.
func clientURLHint(err error, listening bool) string {
	if isAuthError(err) {
		return ": set --join-user to the root user, or first run `kvorum member add NAME " +
			"--peer-urls URLS --user root` and then pass a peer URL to --join"
	}
	unreachable := (*client.UnreachableError)(nil)
	if errors.As(err, &unreachable) && slices.ContainsFunc(unreachable.Causes,
		func(c client.Cause) bool {
			return c.TLS && listening
		}) {
		return ": pass a peer URL, which requires only the peer certificates, or also set " +
			"--cert-file, --key-file and --trusted-ca-file"
	}
	return ""
}

// peerClient returns a client that queries other members with this member's peer TLS and dialer
// settings.
func (e joiner) peerClient() bootstrap.PeerClient {
	return bootstrap.PeerClient{TLS: e.Server.PeerTLS, Dialer: e.Server.PeerDialer}
}

// hasQuorum reports whether a member at one of the peer URLs has a quorum.
func (e joiner) hasQuorum(ctx context.Context, peerURLs []string) bool {
	etcd := etcdpeer.NewClient(e.Server.PeerTLS, e.Server.PeerDialer)
	defer etcd.Close()
	return slices.ContainsFunc(peerURLs, func(u string) bool {
		if e.peerClient().HasQuorum(ctx, bootstrap.Address{URL: u}) {
			return true
		}
		_, err := etcd.DowngradeEnabled(ctx, u) // etcd has no other test on its peer port
		return err == nil
	})
}

// CheckForceNewCluster runs the checks of --force-new-cluster without starting the member.
func (c Config) CheckForceNewCluster(self group.MemberID, members []store.Member) error {
	peers, err := c.PeerClient()
	if err != nil {
		return err
	}
	c.Server.PeerTLS, c.Server.HasQuorum = peers.TLS, joiner{&c}.hasQuorum
	return openError(c.Server.DataDir, c.Server.CheckForceNewCluster(self, members))
}

func membersOf(list []*pb.Member) (members []bootstrap.Member) {
	for _, m := range list {
		members = append(members, bootstrap.Member{
			ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs,
			IsLearner: memberspb.Learns(m),
		})
	}
	return members
}
