package embedded

import (
	"context"
	"errors"
	"fmt"
	"net"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// TestAuthOverSeveralMembers checks that acknowledged changes of users, roles and tokens take
// effect immediately on every member, including one that was down.
func TestAuthOverSeveralMembers(t *testing.T) {
	testrun.RequireE2E(t)
	ctx := bounded(t)
	cluster := make(map[string][]string)
	var cfgs []kvorum.Config
	for i := range 3 {
		peer, client := listen(t), listen(t)
		name := fmt.Sprintf("m%d", i)
		cluster[name] = []string{"http://" + peer.Addr().String()}
		cfgs = append(cfgs, kvorum.Config{
			Name: name, DataDir: t.TempDir(), InitialCluster: cluster,
			PeerListeners:       []net.Listener{peer},
			ClientListeners:     []net.Listener{client},
			AdvertiseClientURLs: []string{"http://" + client.Addr().String()},
		})
	}
	members, conns := make([]*kvorum.Member, 3), make([]*grpc.ClientConn, 3)
	for i, cfg := range cfgs {
		var err error
		if members[i], err = kvorum.Open(cfg); err != nil {
			t.Fatal(err)
		}
		defer func() { _ = members[i].Close() }()
		if conns[i], err = grpc.NewClient(cfg.ClientListeners[0].Addr().String(),
			grpc.WithTransportCredentials(insecure.NewCredentials())); err != nil {
			t.Fatal(err)
		}
		defer conns[i].Close()
	}
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c := members[0].Client()
	for _, user := range []string{"root", "alice"} {
		check(c.UserAdd(ctx, user, user))
	}
	check(c.UserGrantRole(ctx, "root", "root"))
	check(c.RoleAdd(ctx, "ra"))
	check(c.RoleGrantPermission(ctx, "ra", "a", "b",
		clientv3.PermissionType(clientv3.PermReadWrite)))
	check(c.UserGrantRole(ctx, "alice", "ra"))
	check(c.AuthEnable(ctx))
	as := func(token string) context.Context {
		return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, token)
	}
	login := func(at int, user string) string {
		t.Helper()
		resp, err := pb.NewAuthClient(conns[at]).Authenticate(ctx, &pb.AuthenticateRequest{
			Name: user, Password: user,
		})
		if err != nil {
			t.Fatal(err)
		}
		return resp.Token
	}
	everywhere := func(what, token string, want error) {
		t.Helper()
		for i, conn := range conns {
			if members[i] == nil {
				continue
			}
			_, err := pb.NewKVClient(conn).Put(as(token), &pb.PutRequest{Key: []byte("a1")})
			_, readErr := pb.NewKVClient(conn).Range(as(token), &pb.RangeRequest{Key: []byte("a1")})
			for _, err := range []error{err, readErr} {
				if !errors.Is(rpctypes.Error(err), want) {
					t.Errorf("%s: at member %d: %v, want %v", what, i, err, want)
				}
			}
		}
	}
	root := login(1, "root")
	everywhere("nobody", "", rpctypes.ErrInvalidAuthToken)
	for at := range members {
		everywhere(fmt.Sprintf("a token of member %d", at), login(at, "alice"), nil)
	}
	alice := login(2, "alice")
	admin := pb.NewAuthClient(conns[1])
	check(admin.UserRevokeRole(as(root), &pb.AuthUserRevokeRoleRequest{Name: "alice", Role: "ra"}))
	everywhere("without the role", alice, rpctypes.ErrPermissionDenied)
	check(admin.UserGrantRole(as(root), &pb.AuthUserGrantRoleRequest{User: "alice", Role: "ra"}))
	everywhere("with the role again", alice, nil)
	check(admin.UserChangePassword(as(root), &pb.AuthUserChangePasswordRequest{
		Name: "alice", Password: "alice",
	}))
	everywhere("after a new password", alice, rpctypes.ErrInvalidAuthToken)

	// A member that was down must not use its stale permissions.
	alice = login(0, "alice")
	check(nil, members[2].Close())
	members[2] = nil
	check(admin.RoleRevokePermission(as(root), &pb.AuthRoleRevokePermissionRequest{
		Role: "ra", Key: []byte("a"), RangeEnd: []byte("b"),
	}))
	everywhere("without the permission", alice, rpctypes.ErrPermissionDenied)
	again := cfgs[2]
	again.PeerListeners, again.ClientListeners = []net.Listener{listenAt(t,
		again.PeerListeners[0])}, []net.Listener{listenAt(t, again.ClientListeners[0])}
	var err error
	members[2], err = kvorum.Open(again)
	check(nil, err)
	everywhere("without the permission, on a member that was down", login(2, "alice"),
		rpctypes.ErrPermissionDenied)
	check(pb.NewAuthClient(conns[2]).AuthDisable(as(login(2, "root")), &pb.AuthDisableRequest{}))
	everywhere("disabled", "", nil)
}

// listenAt listens on the address of a previous listener.
func listenAt(t *testing.T, was net.Listener) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", was.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	return l
}
