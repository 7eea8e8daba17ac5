package migration

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/feature/migration/etcdpeer"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/replica"
)

const (
	// etcdPromotePath is followed by the ID of the learner to promote, in decimal.
	etcdPromotePath = "/members/promote/"
	// maxLeaseRequestBytes limits a forwarded lease request, which holds an ID and a flag.
	maxLeaseRequestBytes = 1 << 10
)

// PeerHandler returns the HTTP handler of the peer port. It serves etcd's peer protocol, and passes
// all other requests to next.
func (m *Migrator) PeerHandler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		following := m.following()
		marker := etcdpeer.Marker{
			Cluster: m.local.ClusterID(), Member: uint64(m.local.ID()), CutOver: true,
		}
		if following {
			marker = m.etcd.core.Marker()
		}
		switch path := r.URL.Path; {
		case following && path == "/version":
			etcdpeer.WriteVersion(w, m.local.ClusterVersion(), marker)
		case path == "/version":
			etcdpeer.SetMarker(w.Header(), marker)
			next.ServeHTTP(w, r)
		case following && path == "/downgrade/enabled":
			m.serveDowngradeEnabled(w, r)
		case following && etcdpeer.Handles(path):
			if !m.serveAsEtcdLeader(w, r) {
				m.etcd.peers.transport.ServeHTTP(w, r)
			}
		case m.migrated && etcdpeer.Handles(path):
			etcdpeer.Unavailable(w, r)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

func (m *Migrator) serveDowngradeEnabled(w http.ResponseWriter, r *http.Request) {
	if m.local.Barrier(r.Context()) != nil {
		etcdpeer.Unavailable(w, r)
		return
	}
	etcdpeer.WriteDowngradeEnabled(w, m.store.Downgrade().Enabled)
}

// serveAsEtcdLeader serves a request that members forward to the leader, if this member is the
// leader. It reports whether it has responded.
func (m *Migrator) serveAsEtcdLeader(w http.ResponseWriter, r *http.Request) bool {
	var serve func(context.Context, *http.Request) ([]byte, error)
	switch path := r.URL.Path; {
	case path == "/leases":
		serve = m.serveRenewal
	case path == "/leases/internal":
		serve = m.serveTimeToLive
	case strings.HasPrefix(path, etcdPromotePath):
		serve = m.servePromotion
	}
	if serve == nil || r.Method != http.MethodPost || netutil.FromBrowser(r) ||
		m.local.Leadership().Role != replica.Leader {
		return false
	}
	ctx, cancel := m.local.WithRequestTimeout(r.Context())
	defer cancel()
	r.Body = http.MaxBytesReader(w, r.Body, maxLeaseRequestBytes)
	switch body, err := serve(ctx, r); {
	case err == nil:
		_, _ = w.Write(body)
	case errors.Is(err, store.ErrLeaseNotFound):
		http.Error(w, etcdpeer.ErrLeaseNotFound.Error(), http.StatusNotFound)
	case errors.Is(err, store.ErrMemberNotFound):
		http.Error(w, etcdpeer.ErrMemberNotFound.Error(), http.StatusNotFound)
	case errors.Is(err, store.ErrMemberNotLearner):
		http.Error(w, etcdpeer.ErrNotLearner.Error(), http.StatusPreconditionFailed)
	case errors.Is(err, membership.ErrLearnerNotReady):
		http.Error(w, etcdpeer.ErrLearnerNotReady.Error(), http.StatusPreconditionFailed)
	default:
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
	return true
}

func readMessage(r *http.Request, into proto.Message) error {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return err
	}
	return proto.Unmarshal(body, into)
}

func (m *Migrator) serveRenewal(ctx context.Context, r *http.Request) ([]byte, error) {
	req := new(pb.LeaseKeepAliveRequest)
	if err := readMessage(r, req); err != nil {
		return nil, err
	}
	resp, err := m.member.Leases.Lessor.KeepAlive(ctx, req)
	if err != nil {
		return nil, err
	}
	if resp.TTL == 0 {
		return nil, store.ErrLeaseNotFound
	}
	return proto.Marshal(resp)
}

// serveTimeToLive serves etcd's LeaseInternalRequest. That message and its response each wrap the
// client's message in field 1, so they have the encoding of a BytesValue.
func (m *Migrator) serveTimeToLive(ctx context.Context, r *http.Request) ([]byte, error) {
	wrapped, req := new(wrapperspb.BytesValue), new(pb.LeaseTimeToLiveRequest)
	if err := readMessage(r, wrapped); err != nil {
		return nil, err
	}
	if err := proto.Unmarshal(wrapped.Value, req); err != nil {
		return nil, err
	}
	resp, err := m.member.Leases.Lessor.TimeToLive(ctx, req)
	if err != nil {
		return nil, err
	}
	if resp.TTL < 0 {
		return nil, store.ErrLeaseNotFound
	}
	resp.Header = m.local.FillHeader(nil) // etcd requires a header
	if wrapped.Value, err = proto.Marshal(resp); err != nil {
		return nil, err
	}
	return proto.Marshal(wrapped)
}

func (m *Migrator) servePromotion(ctx context.Context, r *http.Request) ([]byte, error) {
	id, err := strconv.ParseUint(strings.TrimPrefix(r.URL.Path, etcdPromotePath), 10, 64)
	if err != nil {
		return nil, store.ErrMemberNotFound
	}
	token := r.Header.Get("Authorization")
	ctx = auth.WithCaller(ctx, auth.Caller{Token: token, HasToken: token != ""})
	resp, err := m.member.Cluster.MemberPromote(ctx, &pb.MemberPromoteRequest{ID: id})
	if err != nil {
		return nil, err
	}
	var members []etcdsnap.Member
	for _, row := range resp.Members {
		members = append(members, etcdsnap.Member{
			ID: row.ID, Name: row.Name, PeerURLs: row.PeerURLs, ClientURLs: row.ClientURLs,
			IsLearner: row.IsLearner,
		})
	}
	return json.Marshal(members)
}
