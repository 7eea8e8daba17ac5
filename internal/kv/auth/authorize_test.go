package auth_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
)

var must, enabled, as, userAdd, roleAdd = auth.Must, auth.Enabled, auth.As, auth.UserAdd,
	auth.RoleAdd

type attached = auth.Attached

func authorize(s *auth.State, id auth.Identity, req proto.Message, leases auth.Leases) error {
	return command.OperationOf(req).Authorize(s, id, leases)
}

// TestEveryRequestHasARule checks that root may send every request of InternalRaftRequest, that
// anonymous callers may send only three, and that an unknown request is denied.
func TestEveryRequestHasARule(t *testing.T) {
	s := enabled(t)
	fields := (&pb.InternalRaftRequest{}).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		name := string(f.Name())
		if f.Kind() != protoreflect.MessageKind || name == "header" {
			continue
		}
		req := &pb.InternalRaftRequest{}
		req.ProtoReflect().Set(f, req.ProtoReflect().NewField(f))
		err := authorize(s, auth.Identity{}, req, nil)
		if open := slices.Contains([]string{
			"authenticate", "auth_status", "cluster_member_attr_set",
		}, name); open != (err == nil) {
			t.Errorf("%s by an anonymous caller: %v", name, err)
		}
		if err := authorize(s, as(s, "root"), req, nil); err != nil {
			t.Errorf("%s by root: %v", name, err)
		}
	}
	if err := authorize(s, as(s, "root"), &pb.InternalRaftRequest{}, nil); !errors.Is(err,
		auth.ErrPermissionDenied) {
		t.Errorf("empty command: got %v, want permission denied", err)
	}
}

func opPut(p *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: p}}
}

func opRange(r *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
}

func opDelete(r *pb.DeleteRangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: r}}
}

func opTxn(ops ...*pb.RequestOp) *pb.RequestOp {
	return &pb.RequestOp{
		Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Failure: ops}},
	}
}

// TestAllPartsOfARequest checks, for each part of a request that needs a permission, which of
// the users reader, writer and both are authorized.
func TestAllPartsOfARequest(t *testing.T) {
	b, z, open := []byte("b"), []byte("z"), []byte{0}
	ops := func(ops ...*pb.RequestOp) *pb.InternalRaftRequest {
		return &pb.InternalRaftRequest{Txn: &pb.TxnRequest{Success: ops}}
	}
	leases := attached{1: {"b", "c"}, 2: {"b", "z"}}
	for _, c := range []struct {
		name    string
		req     *pb.InternalRaftRequest
		allowed []string
	}{
		{
			"range", &pb.InternalRaftRequest{Range: &pb.RangeRequest{Key: b}},
			[]string{"reader", "both"},
		},
		{
			"range to the end of what is allowed",
			&pb.InternalRaftRequest{
				Range: &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("d")},
			}, []string{"reader", "both"},
		},
		{
			"range beyond",
			&pb.InternalRaftRequest{Range: &pb.RangeRequest{Key: b, RangeEnd: []byte("d\x00")}},
			nil,
		},
		{
			"range without an end",
			&pb.InternalRaftRequest{Range: &pb.RangeRequest{Key: b, RangeEnd: open}}, nil,
		},
		{
			"all keys", &pb.InternalRaftRequest{Range: &pb.RangeRequest{Key: open, RangeEnd: open}},
			nil,
		},
		{
			"range count only",
			&pb.InternalRaftRequest{Range: &pb.RangeRequest{Key: z, CountOnly: true}}, nil,
		},
		{"put", &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: b}}, []string{"writer", "both"}},
		{"put elsewhere", &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: z}}, nil},
		{
			"put with the previous value",
			&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: b, PrevKv: true}}, []string{"both"},
		},
		{
			"put to a lease", &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: b, Lease: 1}},
			[]string{"writer", "both"},
		},
		{
			"put to a lease with others' keys",
			&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: b, Lease: 2}}, nil,
		},
		{
			"delete", &pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: b}},
			[]string{"writer", "both"},
		},
		{
			"delete with the previous value",
			&pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: b, PrevKv: true}},
			[]string{"both"},
		},
		{
			"delete without an end",
			&pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: b, RangeEnd: open}},
			nil,
		},
		{
			"revoke", &pb.InternalRaftRequest{LeaseRevoke: &pb.LeaseRevokeRequest{ID: 1}},
			[]string{"writer", "both"},
		},
		{
			"revoke others' keys",
			&pb.InternalRaftRequest{LeaseRevoke: &pb.LeaseRevokeRequest{ID: 2}}, nil,
		},
		{
			"grant a lease", &pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{}},
			[]string{"reader", "writer", "both", "none"},
		},
		{"txn: range", ops(opRange(&pb.RangeRequest{Key: b})), []string{"reader", "both"}},
		{"txn: put", ops(opPut(&pb.PutRequest{Key: b})), []string{"writer", "both"}},
		{
			"txn: put with the previous value", ops(opPut(&pb.PutRequest{Key: b, PrevKv: true})),
			[]string{"both"},
		},
		{"txn: put to a lease with others' keys", ops(opPut(&pb.PutRequest{
			Key: b, Lease: 2,
		})), nil},
		{
			"txn: delete with the previous value",
			ops(opDelete(&pb.DeleteRangeRequest{Key: b, PrevKv: true})), []string{"both"},
		},
		{"txn: range without an end", ops(opRange(&pb.RangeRequest{Key: b, RangeEnd: open})), nil},
		{
			"txn: the second operation",
			ops(opRange(&pb.RangeRequest{Key: b}), opPut(&pb.PutRequest{Key: b})), []string{"both"},
		},
		{
			"txn: the other branch",
			&pb.InternalRaftRequest{
				Txn: &pb.TxnRequest{Failure: []*pb.RequestOp{opPut(&pb.PutRequest{Key: z})}},
			}, nil,
		},
		{
			"txn: compare",
			&pb.InternalRaftRequest{Txn: &pb.TxnRequest{Compare: []*pb.Compare{{Key: b}}}},
			[]string{"reader", "both"},
		},
		{
			"txn: compare without an end",
			&pb.InternalRaftRequest{
				Txn: &pb.TxnRequest{Compare: []*pb.Compare{{Key: b, RangeEnd: open}}},
			}, nil,
		},
		{"nested: range", ops(opTxn(opRange(&pb.RangeRequest{Key: b}))), []string{
			"reader", "both",
		}},
		{
			"nested: put", ops(opTxn(opTxn(opPut(&pb.PutRequest{Key: b})))),
			[]string{"writer", "both"},
		},
		{"nested: put elsewhere", ops(opTxn(opTxn(opPut(&pb.PutRequest{Key: z})))), nil},
		{
			"nested: put to a lease with others' keys",
			ops(opTxn(opTxn(opPut(&pb.PutRequest{Key: b, Lease: 2})))), nil,
		},
		{
			"nested: delete with the previous value",
			ops(opTxn(opDelete(&pb.DeleteRangeRequest{Key: b, PrevKv: true}))), []string{"both"},
		},
		{"an operation that is none", ops(&pb.RequestOp{}), nil},
		{
			"an operation without its request",
			ops(&pb.RequestOp{Request: &pb.RequestOp_RequestTxn{}}), nil,
		},
		{
			"two requests in one command",
			&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: b}, Range: &pb.RangeRequest{Key: b}},
			[]string{"both"},
		},
		{"compaction", &pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{}}, nil},
		{
			"alarms", &pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{}},
			[]string{"reader", "writer", "both", "none"},
		},
		{
			"disarm",
			&pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE}},
			nil,
		},
		{
			"one's own user",
			&pb.InternalRaftRequest{AuthUserGet: &pb.AuthUserGetRequest{Name: "reader"}},
			[]string{"reader"},
		},
		{
			"one's own role",
			&pb.InternalRaftRequest{AuthRoleGet: &pb.AuthRoleGetRequest{Role: "w"}},
			[]string{"writer", "both"},
		},
	} {
		s := enabled(t)
		for _, user := range []string{"", "nobody", "none", "reader", "writer", "both", "root"} {
			malformed := strings.HasPrefix(c.name, "an operation") // denied even for root
			want := !malformed && (user == "root" || slices.Contains(c.allowed, user))
			if err := authorize(s, as(s, user), c.req, leases); (err == nil) != want {
				t.Errorf("%s by %q: %v, want allowed %t", c.name, user, err, want)
			}
		}
	}
}

// TestOldAuthRevisionIsRejected checks that credentials from an older auth revision are rejected,
// except, as in etcd, for root's administrative requests.
func TestOldAuthRevisionIsRejected(t *testing.T) {
	s := enabled(t)
	old := as(s, "both")
	oldRoot := as(s, "root")
	s = must(t, s, userAdd("another"))
	put := &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("b")}}
	if err := authorize(s, old, put, nil); !errors.Is(err, auth.ErrOldRevision) {
		t.Errorf("put with an old revision: %v", err)
	}
	if err := authorize(s, oldRoot, put, nil); !errors.Is(err, auth.ErrOldRevision) {
		t.Errorf("root's put with an old revision: %v", err)
	}
	if err := authorize(s, oldRoot, roleAdd("x"), nil); err != nil {
		t.Errorf("root's management with an old revision: %v", err)
	}
	if err := authorize(s, as(s, "both"), put, nil); err != nil {
		t.Error(err)
	}
}

// TestRevokedPermissionIsDenied checks each way of revoking a permission.
func TestRevokedPermissionIsDenied(t *testing.T) {
	put := &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("b")}}
	for name, change := range map[string]*pb.InternalRaftRequest{
		"permission": {
			AuthRoleRevokePermission: &pb.AuthRoleRevokePermissionRequest{
				Role: "w", Key: []byte("a"), RangeEnd: []byte("d"),
			},
		},
		"role":      {AuthUserRevokeRole: &pb.AuthUserRevokeRoleRequest{Name: "both", Role: "w"}},
		"role gone": {AuthRoleDelete: &pb.AuthRoleDeleteRequest{Role: "w"}},
		"user gone": {AuthUserDelete: &pb.AuthUserDeleteRequest{Name: "both"}},
	} {
		s := enabled(t)
		if err := authorize(s, as(s, "both"), put, nil); err != nil {
			t.Fatal(err)
		}
		s = must(t, s, change)
		err := authorize(s, as(s, "both"), put, nil)
		if !errors.Is(err, auth.ErrPermissionDenied) {
			t.Errorf("without the %s: %v", name, err)
		}
	}
}

func TestLeaseAccessRequiresAllKeys(t *testing.T) {
	s := enabled(t)
	leases := attached{1: {"b", "c"}, 2: {"b", "z"}}
	for _, c := range []struct {
		user        string
		lease       int64
		read, write error
	}{
		{"", 3, auth.ErrUserEmpty, auth.ErrUserEmpty},
		{"reader", 1, nil, auth.ErrPermissionDenied},
		{"writer", 1, auth.ErrPermissionDenied, nil},
		{"both", 2, auth.ErrPermissionDenied, auth.ErrPermissionDenied},
		{"none", 3, nil, nil},
		{"root", 2, nil, nil},
	} {
		if err := s.ReadLease(as(s, c.user), c.lease, leases); !errors.Is(err, c.read) {
			t.Errorf("%q reads lease %d: %v, want %v", c.user, c.lease, err, c.read)
		}
		if err := s.WriteLease(as(s, c.user), c.lease, leases); !errors.Is(err, c.write) {
			t.Errorf("%q writes lease %d: %v, want %v", c.user, c.lease, err, c.write)
		}
	}
}
