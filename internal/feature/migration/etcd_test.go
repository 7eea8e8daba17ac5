package migration

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/membershippb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/feature/migration/etcdpeer"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// fakeMember implements localMember.
type fakeMember struct {
	rows   []store.Member
	leader group.MemberID
}

func (m *fakeMember) LookUp(id group.MemberID) (store.Member, bool) {
	return store.MemberTable{Rows: m.rows}.Lookup(id)
}

func (m *fakeMember) Leadership() core.Status { return core.Status{Leader: m.leader} }

func (*fakeMember) Read(context.Context) (group.Index, error) { return 0, nil }

func TestEtcdGetsOnlyRequestsThatItCanApply(t *testing.T) {
	quota := new(pb.InternalRaftRequest)
	command.SetExtension(quota, command.Extension{Quota: &command.QuotaChange{Prefix: "a"}})
	disk := &pb.InternalRaftRequest{
		ClusterMemberAttrSet: &membershippb.ClusterMemberAttrSetRequest{},
	}
	command.SetExtension(disk, command.Extension{Disk: "d"})
	for _, c := range []struct {
		req  *pb.InternalRaftRequest
		want error
	}{
		{&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("k")}}, nil},
		{quota, engine.ErrAfterCutover},
		{disk, engine.ErrAfterCutover},
		{&pb.InternalRaftRequest{}, engine.ErrAfterCutover},
		{&pb.InternalRaftRequest{
			ClusterVersionSet: &membershippb.ClusterVersionSetRequest{Ver: "3.7.0"},
		}, engine.ErrAfterCutover},
		{&pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{Action: 9}}, store.ErrUnknownAction},
		{&pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{Action: 1, Alarm: 9}},
			engine.ErrAfterCutover},
		{&pb.InternalRaftRequest{
			AuthRoleGrantPermission: &pb.AuthRoleGrantPermissionRequest{},
		}, auth.ErrPermissionNotGiven},
	} {
		data, _ := command.Encode(c.req)
		if _, err := etcdRequest(data); !errors.Is(err, c.want) {
			t.Errorf("%v: got %v, want %v", c.req, err, c.want)
		}
	}
	// The lease of this put has the wrong wire type.
	req, err := etcdRequest([]byte("\x22\x06\x0a\x01k\x1a\x01x"))
	if err != nil || !proto.Equal(req.Put, &pb.PutRequest{Key: []byte("k")}) {
		t.Errorf("got %v, %v, want only the key", req, err)
	}
}

func TestEtcdGetsOnlyMembershipChangesThatItCanApply(t *testing.T) {
	one, urls := []group.MemberID{1}, []string{"http://h:1"}
	add := func(m store.Member) replica.Reconfiguration {
		m.ID, m.Name, m.PeerURLs, m.IsLearner = 1, "n", urls, true
		rows := store.EncodeMemberChange(store.MemberChange{New: []store.Member{m}})
		return replica.Reconfiguration{Learn: one, Context: rows}
	}
	for _, c := range []struct {
		change replica.Reconfiguration
		want   string // "" if the change is rejected
	}{
		{
			add(store.Member{AutoPromote: true}),
			`ConfChangeAddNode {"id":1,"peerURLs":["http://h:1"],"isPromote":false}`,
		},
		{add(store.Member{}), `ConfChangeAddLearnerNode {"id":1,"peerURLs":["http://h:1"],"isL`},
		{add(store.Member{AutoPromote: true, Replaces: 2}), ""},
		{replica.Reconfiguration{Remove: one}, "ConfChangeRemoveNode"},
		{replica.Reconfiguration{Remove: one, If: 5}, ""},
		{replica.Reconfiguration{Remove: []group.MemberID{1, 2}}, ""},
		{replica.Reconfiguration{Learn: one}, ""},
		{replica.Reconfiguration{
			Context: store.EncodeMemberChange(store.MemberChange{ResetHash: true}),
		}, ""},
	} {
		got, err := etcdChange(c.change, group.Configuration{})
		text := got.GetType().String() + " " + string(got.GetContext())
		if errors.Is(err, engine.ErrAfterCutover) != (c.want == "") ||
			!strings.HasPrefix(text, c.want) {
			t.Errorf("%+v: got %s, %v; want %q", c.change, text, err, c.want)
		}
	}
}

func TestCaretakerResetsCheckpointsOfLongLeases(t *testing.T) {
	leases := []lease.Lease{{ID: -1, TTL: etcdCheckpointSeconds}}
	for id := range lease.ID(maxEtcdCheckpoints + 1) {
		leases = append(leases, lease.Lease{ID: id + 1, TTL: etcdCheckpointSeconds + 1})
	}
	got := etcdCheckpointResets(leases)
	want := &pb.LeaseCheckpointRequest{
		Checkpoints: []*pb.LeaseCheckpoint{{ID: maxEtcdCheckpoints + 1}},
	}
	if len(got) != 2 || !proto.Equal(got[1].LeaseCheckpoint, want) {
		t.Errorf("got %d requests, want a full one followed by %v", len(got), want)
	}
}

func TestEtcdGetsNoCheckpointThatShortensALease(t *testing.T) {
	got := etcdLeaseRequests(&pb.InternalRaftRequest{LeaseCheckpoint: &pb.LeaseCheckpointRequest{
		Checkpoints: []*pb.LeaseCheckpoint{{ID: 1, Remaining_TTL: 5}, {ID: 2}},
	}}, command.Extension{Expired: []lease.ID{3}})
	if len(got) != 2 || got[0].LeaseRevoke.ID != 3 ||
		got[1].LeaseCheckpoint.Checkpoints[0].ID != 2 {
		t.Errorf("got %v", got)
	}
}

// revokingFollower completes each proposal when its result is requested.
type revokingFollower struct {
	FollowerEngine
	total, inFlight, peak int
}

func (f *revokingFollower) Submit(*pb.InternalRaftRequest, group.Term) (engine.Proposal, error) {
	f.total++
	f.inFlight++
	f.peak = max(f.peak, f.inFlight)
	return revocation{f}, nil
}

type revocation struct{ *revokingFollower }

func (revocation) Done() <-chan struct{} {
	done := make(chan struct{})
	close(done)
	return done
}

func (r revocation) GiveUp(error) (any, error) { return r.Result() }

func (r revocation) Result() (any, error) {
	r.inFlight--
	return &store.Result{Err: store.ErrLeaseNotFound}, nil
}

func TestEtcdGetsALimitedNumberOfRevocations(t *testing.T) {
	opts := store.Options{FS: vfs.NewMem(), Dir: "state"}
	pos := group.Position{
		Index: 1, Term: 1, Config: group.Configuration{Voters: []group.MemberID{1}},
	}
	if err := store.Create(opts, pos, []store.Member{{ID: 1}}); err != nil {
		t.Fatal(err)
	}
	st, err := store.Open(opts)
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close()
	m, f := &Migrator{store: st}, new(revokingFollower)
	m.etcd = &etcdFollower{Engine: NewEngine(EngineConfig{Follower: f})}
	req, n := new(pb.InternalRaftRequest), 2*maxEtcdRevocations+1
	command.SetExtension(req, command.Extension{Term: 3, Expired: make([]lease.ID, n)})
	if err := m.OrderLeases(t.Context(), req); err != nil || f.total != n ||
		f.peak != maxEtcdRevocations {
		t.Errorf("proposed %d of %d revocations, up to %d at once: %v", f.total, n, f.peak, err)
	}
}

func TestEtcdLeaderRenewsABatchOfLeases(t *testing.T) {
	var inFlight atomic.Int32
	full := make(chan struct{})
	release := sync.OnceFunc(func() { close(full) })
	leader := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if n := inFlight.Add(1); n > maxEtcdRenewals {
			t.Errorf("%d renewals are in flight", n)
		} else if n == maxEtcdRenewals {
			release()
		}
		<-full
		req := new(pb.LeaseKeepAliveRequest)
		err := readMessage(r, req)
		if inFlight.Add(-1); err != nil || req.ID == 0 {
			http.Error(w, etcdpeer.ErrLeaseNotFound.Error(), http.StatusNotFound)
			return
		}
		body, _ := proto.Marshal(&pb.LeaseKeepAliveResponse{ID: req.ID, TTL: req.ID})
		_, _ = w.Write(body)
	}))
	defer leader.Close()
	m := &fakeMember{rows: []store.Member{{ID: 0xb, PeerURLs: []string{leader.URL}}}}
	conn := etcdConn{etcdPeers{member: m, client: etcdpeer.NewClient(nil, net.Dialer{})}, 0xb}
	defer conn.client.Close()
	req := new(pb.LeaseCheckpointRequest)
	for id := range int64(3 * maxEtcdRenewals) {
		req.Checkpoints = append(req.Checkpoints, &pb.LeaseCheckpoint{ID: id})
	}
	m.leader = 0xb
	resp, err := conn.keepAllAlive(t.Context(), req)
	if err != nil || slices.ContainsFunc(resp.Checkpoints, func(c *pb.LeaseCheckpoint) bool {
		return c.Remaining_TTL != c.ID
	}) {
		t.Errorf("got %v, %v", resp, err)
	}
	m.leader = 0xa
	if _, err := conn.keepAllAlive(t.Context(), req); !errors.Is(err, lease.ErrNotLeader) {
		t.Errorf("renewals by a deposed leader: %v", err)
	}
}
