package rest

import (
	"context"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/api/etcd"
	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/replica/group"
)

const testMaxRequestBytes = 64

// fakeMember is a store without a Raft log, which applies proposals immediately. If err is set,
// every request that needs a quorum fails with it.
type fakeMember struct {
	// These are nil, and supply the methods that the REST API does not call.
	etcd.KeyService
	etcd.WatchService

	store *store.Store
	hub   *watch.Hub
	// denied, if set, rejects all watches.
	denied error
	err    error
	// leader is set if a leader is known.
	leader bool
	// notRoot is the result of RequireAdmin.
	notRoot error
	// last is the context of the last request, and stale whether it was a serializable read.
	last  context.Context
	stale bool
	// changes records the membership changes.
	changes []membership.Change
}

func newFakeMember(t *testing.T) *fakeMember {
	t.Helper()
	opts := store.Options{FS: vfs.NewMem(), Dir: "state"}
	pos := group.Position{
		Index: 1, Term: 1, Config: group.Configuration{Voters: []group.MemberID{1}},
	}
	if err := store.Create(opts, pos, []store.Member{
		{ID: 1, Name: "one", PeerURLs: []string{"http://h:1"}},
	}); err != nil {
		t.Fatal(err)
	}
	st, err := store.Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = st.Close() })
	hub := watch.NewHub(st, watch.Options{})
	st.Observe(hub)
	return &fakeMember{store: st, hub: hub, leader: true}
}

func (m *fakeMember) RequireAdmin(context.Context) error { return m.notRoot }

func (m *fakeMember) NewWatch(context.Context) *watch.Stream {
	return m.hub.NewGuardedStream(func(watch.Spec) error { return m.denied })
}

func (m *fakeMember) propose(
	ctx context.Context, req *pb.InternalRaftRequest,
) (proto.Message, error) {
	m.last = ctx
	if m.err != nil {
		return nil, m.err
	}
	if err := command.Check(req); err != nil {
		return nil, err
	}
	data, err := command.Encode(req)
	if err != nil {
		return nil, err
	}
	pos := m.store.Position()
	pos.Index++
	entries := []group.Entry{{Index: pos.Index, Term: 1, Commands: [][]byte{data}, Local: true}}
	if err := m.store.Apply(entries, pos); err != nil {
		return nil, err
	}
	result := entries[0].Results[0].(*store.Result)
	return result.Response, result.Err
}

func (m *fakeMember) RangeStream(
	ctx context.Context, req *pb.RangeRequest, send func(*pb.RangeStreamResponse) error,
) error {
	m.last = ctx
	return m.store.RangeStream(ctx, req, send)
}

func (m *fakeMember) Range(ctx context.Context, req *pb.RangeRequest) (*pb.RangeResponse, error) {
	m.last, m.stale = ctx, req.Serializable
	if m.err != nil && !req.Serializable {
		return nil, m.err
	}
	return m.store.Range(ctx, req)
}

func (m *fakeMember) Put(ctx context.Context, req *pb.PutRequest) (*pb.PutResponse, error) {
	resp, err := m.propose(ctx, &pb.InternalRaftRequest{Put: req})
	if err != nil {
		return nil, err
	}
	return resp.(*pb.PutResponse), nil
}

func (m *fakeMember) DeleteRange(
	ctx context.Context, req *pb.DeleteRangeRequest,
) (*pb.DeleteRangeResponse, error) {
	resp, err := m.propose(ctx, &pb.InternalRaftRequest{DeleteRange: req})
	if err != nil {
		return nil, err
	}
	return resp.(*pb.DeleteRangeResponse), nil
}

func (m *fakeMember) Txn(ctx context.Context, req *pb.TxnRequest) (*pb.TxnResponse, error) {
	resp, err := m.propose(ctx, &pb.InternalRaftRequest{Txn: req})
	if err != nil {
		return nil, err
	}
	return resp.(*pb.TxnResponse), nil
}

func (m *fakeMember) Healthy(_ context.Context, serializable bool) error {
	if serializable {
		return nil
	}
	return m.err
}

func (m *fakeMember) Leader() (store.Member, bool) {
	return store.Member{Name: "one", ClientURLs: []string{"http://h:11", "http://h:12"}}, m.leader
}

func (m *fakeMember) MaxRequestBytes() int { return testMaxRequestBytes }

// ChangeMembers records the change.
func (m *fakeMember) ChangeMembers(
	_ context.Context, c membership.Change,
) (store.MemberTable, error) {
	m.changes = append(m.changes, c)
	return store.MemberTable{}, m.err
}

// allOf returns a Member whose services are all served by one fake.
func allOf(m interface {
	Local
	RequireAdmin(context.Context) error
	etcd.KeyService
	etcd.WatchService
	ClusterService
}) *Member {
	return &Member{
		Local: m, Auth: m, Keys: m, Watches: m, Cluster: m,
	}
}
