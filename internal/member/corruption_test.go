package member_test

import (
	"context"
	"errors"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/integrity"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
)

// TestDivergedMemberIsFound checks that a mismatch between two members raises a cluster-wide
// alarm, because neither has a majority. A peer that is unreachable or at a different index raises
// none.
func TestDivergedMemberIsFound(t *testing.T) {
	for _, c := range []struct {
		name    string
		answer  func(s *membertest.Member) func(string, any) error
		corrupt bool
	}{
		{"the same", func(s *membertest.Member) func(string, any) error {
			return func(_ string, reply any) error {
				switch r := reply.(type) {
				case *wrapperspb.BytesValue:
					r.Value = integrity.EncodeCheckpoints(s.Store.Checkpoints())
				case *pb.HashKVResponse:
					resp, err := s.Maintenance.Checker.Cluster.HashKV(context.Background(),
						&pb.HashKVRequest{})
					proto.Merge(r, resp)
					return err
				}
				return nil
			}
		}, false},
		{"other hashes", func(s *membertest.Member) func(string, any) error {
			return func(_ string, reply any) error {
				switch r := reply.(type) {
				case *wrapperspb.BytesValue:
					list := s.Store.Checkpoints()
					list[len(list)-1].Hash++
					r.Value = integrity.EncodeCheckpoints(list)
				case *pb.HashKVResponse:
					resp, err := s.Maintenance.Checker.Cluster.HashKV(context.Background(),
						&pb.HashKVRequest{})
					proto.Merge(r, resp)
					r.Hash++
					return err
				}
				return nil
			}
		}, true},
		{"another index", func(s *membertest.Member) func(string, any) error {
			return func(_ string, reply any) error {
				switch r := reply.(type) {
				case *wrapperspb.BytesValue:
					r.Value = integrity.EncodeCheckpoints([]store.Checkpoint{{Index: 1 << 40,
						Hash: 1}})
				case *pb.HashKVResponse:
					r.CompactRevision, r.HashRevision, r.Hash = 1, 2, 1
				}
				return nil
			}
		}, false},
		{"no response", func(*membertest.Member) func(string, any) error {
			return func(string, any) error { return errors.New("gone") }
		}, false},
		{"nonsense", func(*membertest.Member) func(string, any) error {
			return func(_ string, reply any) error {
				if r, ok := reply.(*wrapperspb.BytesValue); ok {
					r.Value = []byte("nonsense")
				}
				return nil
			}
		}, false},
	} {
		for _, check := range []string{"rolling", "keys", "start"} {
			s, _ := membertest.OpenFake(t)
			s.MustPut(t, "k", "v")
			s.Local.Peers = membertest.Peers{Respond: c.answer(s)}
			var err error
			switch check {
			case "rolling":
				s.Maintenance.Checker.CheckRolling(t.Context())
			case "keys":
				s.Maintenance.Checker.CheckKeys(t.Context(), 0)
			default:
				if err = s.Maintenance.Checker.CheckBeforeServing(t.Context()); errors.Is(err,
					integrity.ErrDiverged) != c.corrupt || err != nil && !c.corrupt {
					t.Errorf("%s: at the start: %v", c.name, err)
				}
				continue
			}
			got := s.Store.AlarmActive(pb.AlarmType_CORRUPT, membertest.FakeID)
			if got != c.corrupt {
				t.Errorf("%s, %s: the alarm is raised: %v", c.name, check, got)
			}
		}
	}
}

// TestBackgroundWorkWithAuthentication checks that internal tasks need no credentials while clients
// do.
func TestBackgroundWorkWithAuthentication(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	setQuota(s, 25<<10)
	s.Local.Peers = membertest.Peers{Respond: func(string, any) error { return errors.New("gone") }}
	ctx := auth.Internal(t.Context())
	_, err1 := s.Accounts.UserAdd(ctx, &pb.AuthUserAddRequest{
		Name: auth.Root, Options: &authpb.UserAddOptions{NoPassword: true},
	})
	_, err2 := s.Accounts.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: auth.Root})
	_, err3 := s.Accounts.UserGrantRole(ctx,
		&pb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root})
	_, err4 := s.Keys.Put(ctx, &pb.PutRequest{Key: []byte("k")})
	_, err5 := s.Accounts.AuthEnable(ctx, &pb.AuthEnableRequest{})
	if err := errors.Join(err1, err2, err3, err4, err5); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Maintenance.HashKV(t.Context(), &pb.HashKVRequest{}); err == nil {
		t.Error("HashKV succeeded without credentials")
	}
	compact := &pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{Revision: 2}}
	if err := s.Space.Propose(t.Context(), compact); err != nil {
		t.Errorf("auto-compaction: %v", err)
	}
	s.Local.Peers = membertest.Peers{Respond: func(_ string, reply any) error {
		resp, err := s.Maintenance.Checker.Cluster.HashKV(context.Background(), &pb.HashKVRequest{})
		proto.Merge(reply.(*pb.HashKVResponse), resp)
		reply.(*pb.HashKVResponse).Hash++
		return err
	}}
	if !s.Maintenance.Checker.CheckKeys(t.Context(), 0) {
		t.Error("the states are not compared")
	}
	if !s.Store.AlarmActive(pb.AlarmType_CORRUPT, membertest.FakeID) {
		t.Error("the CORRUPT alarm is not raised")
	}
	if _, err := s.Keys.Put(t.Context(), &pb.PutRequest{Key: []byte("k"), Value: make([]byte,
		25<<10)}); err == nil || s.Store.AlarmActive(pb.AlarmType_NOSPACE, membertest.FakeID) {
		t.Errorf("a put without a user: %v", err)
	}
	if _, err := s.Keys.Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: make([]byte,
		25<<10)}); !errors.Is(err, store.ErrNoSpace) ||
		!s.Store.AlarmActive(pb.AlarmType_NOSPACE, membertest.FakeID) {
		t.Errorf("a put over the quota: %v", err)
	}
}
