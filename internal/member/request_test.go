package member_test

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/replica"
)

// TestBegin checks the responses of concurrent pending requests, and that blocking ones need
// Resume.
func TestBegin(t *testing.T) {
	s, err := membertest.Open(member.Config{
		DataDir: "data", FS: vfs.NewMem(), Limits: membertest.SmallLog,
		Tuning: member.Tuning{TickInterval: 5 * time.Millisecond},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	<-s.Ready()
	k, v := []byte("k"), []byte("v")
	put := &pb.PutRequest{Key: k, Value: v}
	var all []request.Pending
	for _, req := range []proto.Message{
		put, &pb.PutRequest{Key: k, Value: v, PrevKv: true}, &pb.DeleteRangeRequest{Key: k},
		&pb.TxnRequest{
			Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}},
		},
		&pb.PutRequest{Key: []byte("x"), IgnoreLease: true},
	} {
		begun := begin(s, req)
		if begun == nil {
			t.Fatalf("Begin returned nil for %T", req)
		}
		all = append(all, begun)
	}
	finish := func(b request.Pending) (proto.Message, error) {
		<-b.Done()
		return membertest.FinishNow(b, nil)
	}
	for i, want := range []func(proto.Message) bool{
		func(m proto.Message) bool { return m.(*pb.PutResponse).PrevKv == nil },
		func(m proto.Message) bool { return string(m.(*pb.PutResponse).PrevKv.Value) == "v" },
		func(m proto.Message) bool { return m.(*pb.DeleteRangeResponse).Deleted == 1 },
		func(m proto.Message) bool { return m.(*pb.TxnResponse).Succeeded },
	} {
		resp, err := finish(all[i])
		if err != nil || !want(resp) ||
			resp.(interface{ GetHeader() *pb.ResponseHeader }).GetHeader().MemberId == 0 {
			t.Errorf("request %d: %v, %v", i, resp, err)
		}
	}
	granted, err := finish(begin(s, &pb.LeaseGrantRequest{TTL: 100}))
	if err != nil || granted.(*pb.LeaseGrantResponse).ID == 0 ||
		granted.(*pb.LeaseGrantResponse).Header.MemberId == 0 {
		t.Errorf("granted %v, %v", granted, err)
	}
	// keepAlive retries until the leader has started tracking leases.
	keepAlive := func(id int64) (proto.Message, error) {
		for {
			kept, err := finish(begin(s, &pb.LeaseKeepAliveRequest{ID: id}))
			if !errors.Is(err, membertest.ErrUnfinished) {
				return kept, err
			}
		}
	}
	kept, err := keepAlive(granted.(*pb.LeaseGrantResponse).ID)
	if err != nil || kept.(*pb.LeaseKeepAliveResponse).TTL != 100 ||
		kept.(*pb.LeaseKeepAliveResponse).Header.MemberId == 0 {
		t.Errorf("kept %v, %v", kept, err)
	}
	if kept, err := keepAlive(12345); err != nil ||
		kept.(*pb.LeaseKeepAliveResponse).TTL != 0 {
		t.Errorf("keep-alive of an unknown lease: %v, %v", kept, err)
	}
	if _, err := finish(all[4]); !errors.Is(err, store.ErrKeyNotFound) {
		t.Errorf("missing key: %v", err)
	}
	for _, req := range []*pb.RangeRequest{{Key: k}, {Key: k, Serializable: true}} {
		resp, err := finish(begin(s, req))
		if err != nil || len(resp.(*pb.RangeResponse).Kvs) != 1 {
			t.Errorf("%v: %v, %v", req, resp, err)
		}
	}
	large := bytes.Repeat(v, 10_000) // too large to be cached in memory
	if _, err := finish(begin(s, &pb.PutRequest{Key: []byte("large"), Value: large})); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		req  proto.Message
		want func(proto.Message) bool
	}{
		"a value on the disk": {&pb.RangeRequest{Key: []byte("large")}, func(m proto.Message) bool {
			return bytes.Equal(m.(*pb.RangeResponse).Kvs[0].Value, large)
		}},
		"a range": {
			&pb.RangeRequest{Key: k, RangeEnd: []byte{0}, Serializable: true},
			func(m proto.Message) bool { return len(m.(*pb.RangeResponse).Kvs) == 2 },
		},
		"a put that loads the old value": {
			&pb.PutRequest{Key: k, IgnoreValue: true},
			func(m proto.Message) bool { return m.(*pb.PutResponse).Header.Revision > 0 },
		},
		"a reading txn": {
			&pb.TxnRequest{Success: []*pb.RequestOp{opRange(&pb.RangeRequest{Key: k})}},
			func(m proto.Message) bool { return len(m.(*pb.TxnResponse).Responses) == 1 },
		},
	} {
		slow := begin(s, c.req)
		if resp, err := finish(slow); !errors.Is(err, membertest.ErrUnfinished) {
			t.Errorf("%s: %v, %v", name, resp, err)
		}
		if resp, err := s.Requests.Wait(t.Context(), slow); err != nil || !c.want(resp) {
			t.Errorf("%s: %v, %v", name, resp, err)
		}
	}
	for name, c := range map[string]struct {
		req  proto.Message
		want error
	}{
		"no key": {&pb.PutRequest{}, store.ErrEmptyKey},
		"too large": {
			&pb.PutRequest{Key: k, Value: make([]byte, s.Local.MaxRequestBytes()+1)},
			request.ErrRequestTooLarge,
		},
		"a compaction": {&pb.CompactionRequest{Revision: 99}, store.ErrFutureRev},
		"too many operations": {
			&pb.TxnRequest{Success: make([]*pb.RequestOp, member.DefaultMaxTxnOps+1)},
			request.ErrTooManyOps,
		},
	} {
		if _, err := finish(begin(s, c.req)); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
	if s.Requests.Begin(auth.Caller{}, new(pb.PutRequest), []byte{0xff}) != nil {
		t.Error("Begin accepted a malformed request")
	}
	if s.Requests.Begin(auth.Caller{}, &pb.WatchRequest{}, nil) != nil {
		t.Error("Begin accepted a watch")
	}
	reading := begin(s, &pb.RangeRequest{Key: k})
	if _, err := membertest.FinishNow(reading, context.Canceled); err != nil &&
		!errors.Is(err, context.Canceled) {
		t.Errorf("abandoned read: %v", err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := finish(begin(s, put)); !errors.Is(err, replica.ErrStopped) {
		t.Errorf("after Close: %v", err)
	}
}

// withUsers returns a Server with authentication enabled. The user "alice" may read and write
// the key "k", and has the token "abcdefghijklmnop.1".
func withUsers(t *testing.T) (*membertest.Member, *membertest.Engine, auth.Caller) {
	s, m := membertest.OpenFake(t, func(c *member.Config) { c.Tuning.BcryptCost = 4 })
	ctx := auth.Internal(t.Context())
	for _, req := range []*pb.InternalRaftRequest{
		{AuthUserAdd: &pb.AuthUserAddRequest{
			Name: "root", Options: &authpb.UserAddOptions{NoPassword: true},
		}},
		{AuthUserAdd: &pb.AuthUserAddRequest{
			Name: "alice", Options: &authpb.UserAddOptions{NoPassword: true},
		}},
		{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: "root"}},
		{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: "writer"}},
		{AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}},
		{AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: "alice", Role: "writer"}},
		{AuthRoleGrantPermission: &pb.AuthRoleGrantPermissionRequest{
			Name: "writer", Perm: &authpb.Permission{
				PermType: authpb.READWRITE, Key: []byte("k"),
			},
		}},
		{AuthEnable: &pb.AuthEnableRequest{}},
	} {
		if err := s.Requests.ProposeAsCaller(ctx, req); err != nil {
			t.Fatal(err)
		}
	}
	const token = "abcdefghijklmnop.1"
	s.Auth.Tokens().Apply([]auth.TokenChange{{Token: token, User: "alice"}})
	m.Proposed, m.Reads = 0, 0
	return s, m, auth.Caller{Token: token, HasToken: true}
}

// TestBeginWithUsers checks that a known token takes the fast path, and that an unauthorized caller
// is rejected after the member has caught up, without a proposal.
func TestBeginWithUsers(t *testing.T) {
	s, m, alice := withUsers(t)
	k := []byte("k")
	for _, req := range []proto.Message{
		&pb.PutRequest{Key: k, Value: k}, &pb.RangeRequest{Key: k},
		&pb.DeleteRangeRequest{Key: k}, &pb.LeaseGrantRequest{TTL: 100},
	} {
		b := s.Requests.Begin(alice, req, nil)
		<-b.Done()
		if _, err := membertest.FinishNow(b, nil); err != nil {
			t.Errorf("%T: %v", req, err)
		}
	}
	for name, c := range map[string]struct {
		who             auth.Caller
		key             string
		want            error
		proposed, reads int
	}{
		"another key":   {alice, "l", auth.ErrPermissionDenied, 0, 1},
		"nobody":        {auth.Caller{}, "k", auth.ErrUserEmpty, 0, 1},
		"a wrong token": {auth.Caller{Token: "x", HasToken: true}, "k", auth.ErrInvalidToken, 0, 1},
		"a token from a member that is ahead": {
			auth.Caller{Token: "abcdefghijklmnop.99", HasToken: true}, "k", auth.ErrInvalidToken,
			0, 3,
		},
	} {
		m.Proposed, m.Reads = 0, 0
		b := s.Requests.Begin(c.who, &pb.PutRequest{Key: []byte(c.key)}, nil)
		_, err := membertest.FinishNow(b, nil)
		if !errors.Is(err, membertest.ErrUnfinished) || m.Reads != 0 {
			t.Errorf("%s: %v after %d reads", name, err, m.Reads)
		}
		if _, err := s.Requests.Wait(t.Context(), b); !errors.Is(err, c.want) ||
			m.Proposed != c.proposed ||
			m.Reads != c.reads {
			t.Errorf("%s: %v, want %v; %d proposals, %d reads", name, err, c.want, m.Proposed,
				m.Reads)
		}
		get := s.Requests.Begin(c.who, &pb.RangeRequest{Key: []byte(c.key)}, nil)
		if _, err := s.Requests.Wait(t.Context(), get); !errors.Is(err, c.want) {
			t.Errorf("%s reads: %v, want %v", name, err, c.want)
		}
	}
}

// TestUsersChangeUnderAWrite changes users between a write's authorization and its apply. The
// write must be retried transparently if it is still permitted, and rejected otherwise.
func TestUsersChangeUnderAWrite(t *testing.T) {
	for name, c := range map[string]struct {
		change *pb.InternalRaftRequest
		want   error
	}{
		"another user": {
			&pb.InternalRaftRequest{AuthUserAdd: &pb.AuthUserAddRequest{
				Name: "other", Options: &authpb.UserAddOptions{NoPassword: true},
			}}, nil,
		},
		"permission revoked": {
			&pb.InternalRaftRequest{AuthRoleRevokePermission: &pb.AuthRoleRevokePermissionRequest{
				Role: "writer", Key: []byte("k"),
			}}, auth.ErrPermissionDenied,
		},
	} {
		s, m, alice := withUsers(t)
		m.BeforeApply = func() {
			if err := s.Requests.ProposeAsCaller(auth.Internal(t.Context()), c.change); err != nil {
				t.Error(err)
			}
		}
		b := s.Requests.Begin(alice, &pb.PutRequest{Key: []byte("k")}, nil)
		<-b.Done()
		_, err := membertest.FinishNow(b, nil)
		if !errors.Is(err, membertest.ErrUnfinished) || s.Store.Keys() != 0 {
			t.Errorf("%s: %v, and there are %d keys", name, err, s.Store.Keys())
		}
		if _, err := s.Requests.Wait(t.Context(), b); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
		if written := s.Store.Keys() == 1; written != (c.want == nil) {
			t.Errorf("%s: written: %v", name, written)
		}
	}
}

// TestAbandonWrite checks that an abandoned write either completes or reports that it was not sent
// or has an unknown outcome.
func TestAbandonWrite(t *testing.T) {
	s, err := membertest.Open(member.Config{
		DataDir: "data", FS: vfs.NewMem(), Limits: membertest.SmallLog,
		Tuning: member.Tuning{TickInterval: 5 * time.Millisecond},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	<-s.Ready()
	begun := begin(s, &pb.PutRequest{Key: []byte("k"), Value: []byte("v")})
	if _, err := membertest.FinishNow(begun, context.DeadlineExceeded); err != nil &&
		!errors.Is(err, replica.ErrUnknown) && !errors.Is(err, replica.ErrNotSent) {
		t.Errorf("abandoned write: %v", err)
	}
}

// begin starts a request from its wire encoding, as the gRPC server does.
func begin(s *membertest.Member, req proto.Message) request.Pending {
	sent, err := proto.Marshal(req)
	if err != nil {
		return nil
	}
	return s.Requests.Begin(auth.Caller{}, req.ProtoReflect().New().Interface(), sent)
}

// TestRequestsFitMessages checks that a request size limit too large to replicate is rejected, and
// that the error gives the maximum.
func TestRequestsFitMessages(t *testing.T) {
	cfg := member.Config{DataDir: "data", FS: vfs.NewMem()}
	cfg.MaxRequestBytes = replica.MaxCommandBytes
	_, err := membertest.Open(cfg)
	if err == nil || !strings.Contains(err.Error(), "at most 134152192") {
		t.Errorf("got %v", err)
	}
}
