package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/util/netutil"
)

// peerJoinPath is where an embedded member serves MemberAdd on its peer port, as long as no member
// has a client URL. The request is the list of the new member's peer URLs. The caller is anonymous,
// so a cluster with authentication rejects it.
const peerJoinPath = "/members/join"

type peerJoinResponse struct {
	ID      uint64             `json:"id,omitempty"`
	Members []bootstrap.Member `json:"members,omitempty"`
	Error   string             `json:"error,omitempty"`
	// Denied is set if a retry cannot succeed.
	Denied bool `json:"denied,omitempty"`
}

// withPeerJoin adds peerJoinPath to the peer handler of a running member.
func withPeerJoin(server *member.Server, next http.Handler) http.Handler {
	add := func(ctx context.Context, urls []string) peerJoinResponse {
		resp, err := server.Cluster.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: urls})
		if err != nil {
			return peerJoinResponse{Error: err.Error(), Denied: server.Local.AuthEnabled()}
		}
		return peerJoinResponse{ID: resp.Member.ID, Members: membersOf(resp.Members)}
	}
	join := netutil.GuardOrigin(bootstrap.JSONHandler(add))
	servesClients := func(m store.Member) bool { return len(m.ClientURLs) > 0 }
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost && r.URL.Path == peerJoinPath &&
			!slices.ContainsFunc(server.Local.Members(), servesClients) {
			join.ServeHTTP(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// addSelfThroughPeer is addSelf for a cluster without client URLs.
func (e joiner) addSelfThroughPeer(
	ctx context.Context, cluster *bootstrap.Cluster, own []string,
) (*bootstrap.Cluster, uint64, error) {
	var resp peerJoinResponse
	err := e.peerClient().Post(ctx, cluster.At, peerJoinPath, own, &resp)
	switch {
	case err != nil:
	case resp.Denied:
		err = fmt.Errorf("%w: authentication is enabled", bootstrap.ErrConflict)
	case resp.ID == 0:
		err = errors.New(resp.Error)
	default:
		cluster = &bootstrap.Cluster{ID: cluster.ID, At: cluster.At, Members: resp.Members}
		return cluster, resp.ID, nil
	}
	return nil, 0, fmt.Errorf("failed to join cluster %x through a peer URL: %w: call MemberAdd "+
		"on an existing member first", cluster.ID, err)
}
