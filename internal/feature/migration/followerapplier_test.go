package migration

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/membershippb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/feature/migration/etcdapply"
	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica"
)

// newApplier returns an applier that has applied the whole WAL of a directory in one job.
func newApplier(t *testing.T, fs vfs.FS, version string) *applier {
	t.Helper()
	dir, s := openStore(t, fs, nil)
	t.Cleanup(func() { mustDo(t, s.Close(), dir.Close()) })
	a := &applier{store: s, self: 1, rules: func(bool) Rules {
		return Rules{MinLeaseTTL: 2, MaxLearners: 1, Version: version}
	}}
	from, err := etcddir.Open(fs, "d", "")
	mustDo(t, err)
	tail, err := from.Tail()
	mustDo(t, err, from.Close())
	_, err = a.apply(job{entries: tail})
	mustDo(t, err)
	return a
}

var twoURLs = []string{"http://127.0.0.1:1", "http://127.0.0.1:2"}

// TestApplierMatchesEtcd applies the WAL of a real etcd member to an earlier copy of its database,
// and compares the result with its final database. See etcddir/testdata/README.md.
func TestApplierMatchesEtcd(t *testing.T) {
	for _, version := range []string{"3.5.21", "3.6.5", "3.7.3"} {
		var summaries []string
		for _, db := range []string{"member/snap/db", "late.db"} {
			source, fs := filepath.Join("etcddir", "testdata", version), vfs.NewMem()
			_, err := vfs.Clone(vfs.Default, fs, source, "d")
			mustDo(t, err, fs.Rename(fs.PathJoin("d", db), "d/copy"),
				fs.Rename("d/copy", "d/member/snap/db"))
			// These are single members, which only follow once they have an identity.
			markFollowing(t, fs)
			summaries = append(summaries, summarizeStore(t, newApplier(t, fs, version).store))
		}
		if summaries[0] != summaries[1] {
			t.Errorf("%s: applying the WAL gives\n%s\netcd has\n%s", version, summaries[0],
				summaries[1])
		}
	}
}

// applyLocal applies a request of this member, and returns its result.
func (a *applier) applyLocal(req *pb.InternalRaftRequest) (*store.Result, error) {
	if req.Header == nil {
		req.Header = new(pb.RequestHeader)
	}
	req.Header.ID = 1 << idBits
	r, err := a.apply(job{entries: []*raftpb.Entry{{
		Index: new(uint64(a.store.Position().Index + 1)), Term: new(uint64(2)), Data: encode(req),
	}}})
	if err != nil {
		return nil, err
	}
	return r.outcomes[0].result.(*store.Result), nil
}

func txnOf(ops ...*pb.RequestOp) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{Txn: &pb.TxnRequest{Success: ops}}
}

var putOp = &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put("k", 3).Put}}

func readOp(revision int64) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{
		RequestRange: &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("z"), Revision: revision},
	}}
}

func alarm(action pb.AlarmRequest_AlarmAction, kind pb.AlarmType) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{Action: action, Alarm: kind}}
}

func TestTransactionReads(t *testing.T) {
	for version, want := range map[string]struct {
		err      error
		revision int64
	}{"3.6.5": {replica.ErrUnknown, 3}, "3.7.3": {store.ErrFutureRev, 2}} {
		a := newApplier(t, etcdDirectory(t, 1, twoURLs), version)
		r, err := a.applyLocal(txnOf(putOp, readOp(0)))
		mustDo(t, err, r.Err)
		if got := r.Response.(*pb.TxnResponse).Responses[1].GetResponseRange(); len(got.Kvs) != 1 {
			t.Errorf("%s: the read returned %v", version, got)
		}
		// Before 3.7, the other members skip the failing read and apply the put.
		r, err = a.applyLocal(txnOf(putOp, readOp(99)))
		if mustDo(t, err); !errors.Is(r.Err, want.err) || a.store.Revision() != want.revision {
			t.Errorf("%s: got %v at revision %d, want %v", version, r.Err, a.store.Revision(), want)
		}
	}
}

func TestRejections(t *testing.T) {
	a := newApplier(t, etcdDirectory(t, 1, twoURLs), "3.6.5")
	check := func(want error, req *pb.InternalRaftRequest) *store.Result {
		t.Helper()
		r, err := a.applyLocal(req)
		if mustDo(t, err); !errors.Is(r.Err, want) {
			t.Fatalf("%v: got %v, want %v", req, r.Err, want)
		}
		return r
	}
	for kind, want := range map[pb.AlarmType]error{
		pb.AlarmType_NOSPACE: store.ErrNoSpace, pb.AlarmType_CORRUPT: store.ErrCorrupt,
	} {
		check(nil, alarm(pb.AlarmRequest_ACTIVATE, kind))
		check(want, put("k", 1))
		check(nil, alarm(pb.AlarmRequest_DEACTIVATE, kind))
	}
	check(store.ErrLeaseNotFound,
		&pb.InternalRaftRequest{LeaseRevoke: &pb.LeaseRevokeRequest{ID: 7}})
	for _, name := range []string{"root", "guest"} {
		check(nil, &pb.InternalRaftRequest{
			AuthUserAdd: &pb.AuthUserAddRequest{Name: name, HashedPassword: "aGFzaA=="},
		})
	}
	check(nil, &pb.InternalRaftRequest{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: "root"}})
	check(auth.ErrInvalidManagement, &pb.InternalRaftRequest{
		AuthRoleGrantPermission: &pb.AuthRoleGrantPermissionRequest{
			Name: "root", Perm: &authpb.Permission{Key: []byte("b"), RangeEnd: []byte("a")},
		},
	})
	check(nil, &pb.InternalRaftRequest{
		AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"},
	})
	check(nil, &pb.InternalRaftRequest{AuthEnable: &pb.AuthEnableRequest{}})
	as := func(user string, age uint64, req *pb.InternalRaftRequest) *pb.InternalRaftRequest {
		req.Header = &pb.RequestHeader{
			Username: user, AuthRevision: a.store.Auth().Revision() - age,
		}
		return req
	}
	check(auth.ErrUserEmpty, put("k", 1))
	check(auth.ErrPermissionDenied, as("guest", 0, put("k", 1)))
	check(auth.ErrOldRevision, as("guest", 1, put("k", 1)))
	check(auth.ErrPermissionDenied,
		as("guest", 0, &pb.InternalRaftRequest{AuthDisable: &pb.AuthDisableRequest{}}))
	check(nil, as("root", 0, put("k", 1)))
	login := check(nil, &pb.InternalRaftRequest{
		Authenticate: &pb.InternalAuthenticateRequest{Name: "guest", SimpleToken: "abc"},
	})
	if token := login.Response.(*pb.AuthenticateResponse).Token; !strings.HasPrefix(token, "abc.") {
		t.Errorf("got the token %q", token)
	}
}

// TestDowngrade checks that etcd can lower the cluster version, which ends lease checkpoints.
func TestDowngrade(t *testing.T) {
	a := newApplier(t, etcdDirectory(t, 1, twoURLs), "3.6.5")
	checkpoint := func(ttl int64) *pb.InternalRaftRequest {
		return &pb.InternalRaftRequest{LeaseCheckpoint: &pb.LeaseCheckpointRequest{
			Checkpoints: []*pb.LeaseCheckpoint{{ID: 7, Remaining_TTL: ttl}},
		}}
	}
	remaining := func(requests ...*pb.InternalRaftRequest) int64 {
		for _, req := range requests {
			r, err := a.applyLocal(req)
			mustDo(t, err, r.Err)
		}
		return a.store.Leases()[0].Remaining
	}
	grant := &pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: 7, TTL: 60}}
	if got := remaining(grant, checkpoint(30)); got != 30 {
		t.Errorf("got a remaining TTL of %d, want 30", got)
	}
	lower := &pb.InternalRaftRequest{
		ClusterVersionSet: &membershippb.ClusterVersionSetRequest{Ver: "3.5.0"},
	}
	if got := remaining(lower, checkpoint(20)); got != 0 {
		t.Errorf("got a remaining TTL of %d after the downgrade, want the full TTL", got)
	}
	if v, _ := a.store.ClusterVersion(); v.Minor != 5 {
		t.Errorf("got cluster version %s", v)
	}
}

func TestAmbiguousEntryWaitsForTheVersion(t *testing.T) {
	nested := &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: txnOf(putOp).Txn}}
	for version, want := range map[string]error{
		"": etcdapply.ErrAmbiguous, "3.6.5": nil, "3.6.14": store.ErrNoSpace,
	} {
		full := encode(alarm(pb.AlarmRequest_ACTIVATE, pb.AlarmType_NOSPACE))
		a := newApplier(t, etcdDirectory(t, 1, twoURLs, full), "")
		a.rules = func(wait bool) (r Rules) {
			if wait {
				r.Version = version
			}
			return r
		}
		r, err := a.applyLocal(txnOf(nested))
		if err == nil {
			err = r.Err
		}
		if !errors.Is(err, want) {
			t.Errorf("version %q: got %v, want %v", version, err, want)
		}
	}
}

func (a *applier) applyChange(change *raftpb.ConfChange) error {
	r, err := a.apply(job{entries: []*raftpb.Entry{{
		Index: new(uint64(a.store.Position().Index + 1)), Term: new(uint64(2)),
		Type: raftpb.EntryConfChange.Enum(), Data: encode(change),
	}}})
	if err != nil {
		return err
	}
	return r.outcomes[0].result.(*store.Result).Err
}

// TestUpdatedLearner checks the voters after an update that makes older releases of etcd list a
// learner as a voter, and reject its promotion.
func TestUpdatedLearner(t *testing.T) {
	promote := &raftpb.ConfChange{
		Type: raftpb.ConfChangeAddNode.Enum(), NodeId: new(uint64(3)),
		Context: []byte(`{"id":3,"isPromote":true}`),
	}
	for version, want := range map[string]error{
		"3.6.11": store.ErrMemberNotLearner, "3.6.12": nil, "": etcdapply.ErrAmbiguous,
	} {
		a := newApplier(t, etcdDirectory(t, 1, twoURLs), version)
		mustDo(t, a.applyChange(changeOf(raftpb.ConfChangeAddLearnerNode, 3, "http://127.0.0.1:3")))
		err := a.applyChange(changeOf(raftpb.ConfChangeUpdateNode, 3, "http://127.0.0.1:4"))
		if err == nil {
			err = a.applyChange(promote)
		}
		if !errors.Is(err, want) || a.store.Position().Config.IsVoter(3) != (want == nil) {
			t.Errorf("%q: got %v and %v, want %v", version, err, a.store.Position().Config, want)
		}
		if version != "" { // the updated member no longer counts as a learner
			second := changeOf(raftpb.ConfChangeAddLearnerNode, 4, "http://127.0.0.1:5")
			mustDo(t, a.applyChange(second))
		}
	}
}

func TestStopsIfARejectedMemberStarts(t *testing.T) {
	a := newApplier(t, etcdDirectory(t, 1, twoURLs), "3.6.5")
	mustDo(t, a.applyChange(&raftpb.ConfChange{
		Type: raftpb.ConfChangeRemoveNode.Enum(), NodeId: new(uint64(2)),
	}))
	for id, want := range []error{nil, nil, replica.ErrBroken} { // current, removed and unknown
		set := &membershippb.ClusterMemberAttrSetRequest{Member_ID: uint64(id + 1)}
		_, err := a.applyLocal(&pb.InternalRaftRequest{ClusterMemberAttrSet: set})
		if !errors.Is(err, want) {
			t.Errorf("member %d: got %v, want %v", id+1, err, want)
		}
	}
}
