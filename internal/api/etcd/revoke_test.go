package etcd

import (
	"errors"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

// TestWatchEndsWithPermission opens a watch, changes users or roles, and writes the watched key.
func TestWatchEndsWithPermission(t *testing.T) {
	for change, want := range map[string]string{
		"unrelated": "", "same password": "",
		"revoke": "permission denied", "delete": "permission denied",
		"password": "invalid auth token", "sign out": "invalid auth token",
	} {
		t.Run(change, func(t *testing.T) {
			s, conn, _, tokens := openAuthMember(t)
			check := func(_ any, err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			stream, err := pb.NewWatchClient(conn).Watch(metadata.AppendToOutgoingContext(
				t.Context(), rpctypes.TokenFieldNameGRPC, tokens["user"]))
			check(nil, err)
			check(nil, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
				CreateRequest: &pb.WatchCreateRequest{Key: []byte("a/"), RangeEnd: []byte("a0")},
			}}))
			check(stream.Recv())
			root := auth.Internal(t.Context())
			switch change {
			case "unrelated":
				check(s.Accounts.RoleAdd(root, &pb.AuthRoleAddRequest{Name: "other"}))
			case "revoke":
				check(s.Accounts.UserRevokeRole(root,
					&pb.AuthUserRevokeRoleRequest{Name: "user", Role: "ra"}))
			case "delete":
				check(s.Accounts.UserDelete(root, &pb.AuthUserDeleteRequest{Name: "user"}))
			case "password":
				check(s.Accounts.UserChangePassword(root,
					&pb.AuthUserChangePasswordRequest{Name: "user", Password: "new"}))
			case "same password":
				check(s.Accounts.UserChangePassword(root,
					&pb.AuthUserChangePasswordRequest{Name: "user", Password: "user"}))
			case "sign out":
				check(nil, s.Accounts.SignOut(root, tokens["user"]))
			}
			check(s.Keys.Put(root, &pb.PutRequest{Key: []byte("a/1")}))
			resp, err := stream.Recv()
			if want == "" {
				if len(resp.GetEvents()) != 1 {
					t.Errorf("got %v, %v, want the event", resp, err)
				}
			} else if status.Code(err) != codes.Unavailable ||
				!strings.Contains(err.Error(), want) {
				t.Errorf("got %v, %v, want Unavailable with %q", resp, err, want)
			}
		})
	}
}

// TestSnapshotEndsWithPermission revokes the root role while a snapshot is being sent.
func TestSnapshotEndsWithPermission(t *testing.T) {
	s, _, _, tokens := openAuthMember(t)
	root := auth.Internal(t.Context())
	_, err := s.Accounts.UserGrantRole(root,
		&pb.AuthUserGrantRoleRequest{User: "user", Role: auth.Root})
	if err != nil {
		t.Fatal(err)
	}
	pieces := 0
	user := auth.WithCaller(t.Context(), auth.Caller{Token: tokens["user"], HasToken: true})
	err = s.Snapshots.Snapshot(user, func(*pb.SnapshotResponse) error {
		pieces++
		_, err := s.Accounts.UserRevokeRole(root,
			&pb.AuthUserRevokeRoleRequest{Name: "user", Role: auth.Root})
		return err
	})
	if pieces != 1 || !errors.Is(err, auth.ErrPermissionDenied) {
		t.Errorf("%d chunks were sent, and then: %v", pieces, err)
	}
}
