package differential

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
)

// TestRandomAccounts sends seeded random sequences of user, role and key requests with valid, stale
// and missing tokens, so that permissions change while they are in use.
func TestRandomAccounts(t *testing.T) {
	seeds, length := 4, 1000
	if testing.Short() {
		seeds, length = 1, 500
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			compareOn(t, ownPair(t, 1, "--bcrypt-cost=4"), func(s *script) {
				// etcd's authorization of an inverted range is nondeterministic.
				ends := []string{"\x00", "\xff\xff"}
				g := generator{rand.New(rand.NewPCG(uint64(seed), 1)), s.base, ends}
				a := accounts{g, s, map[string]string{}}
				a.enableAuth()
				for i := range length {
					method, req, resp := a.request(int64(i))
					a.send([]string{"", "root", "root", "ann", "bob"}[a.IntN(5)], method, req, resp)
				}
			})
		})
	}
}

// accounts generates requests and sends them with each user's latest token.
type accounts struct {
	generator
	*script
	tokens map[string]string
}

// send sends a request as a user, or anonymously, and records the response.
func (a accounts) send(user, method string, req, resp proto.Message) {
	ctx, cancel := context.WithTimeout(a.ctx, stepTimeout)
	defer cancel()
	if user != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "token", a.tokens[user])
	}
	err := a.side.conns[0].Invoke(ctx, "/etcdserverpb."+method, req, resp)
	if r, ok := resp.(*pb.AuthenticateResponse); ok && err == nil {
		a.tokens[req.(*pb.AuthenticateRequest).Name], r.Token = r.Token, "a token"
	}
	a.record(fmt.Sprintf("%q: %s %s", user, method, describe(req)), render(resp, err))
}

// enableAuth creates the root user and enables authentication.
func (a accounts) enableAuth() {
	a.send("", "Auth/UserAdd", &pb.AuthUserAddRequest{Name: "root", Password: "p"},
		&pb.AuthUserAddResponse{})
	a.send("", "Auth/RoleAdd", &pb.AuthRoleAddRequest{Name: "root"}, &pb.AuthRoleAddResponse{})
	a.send("", "Auth/UserGrantRole", &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"},
		&pb.AuthUserGrantRoleResponse{})
	a.send("", "Auth/AuthEnable", &pb.AuthEnableRequest{}, &pb.AuthEnableResponse{})
	a.send("", "Auth/Authenticate", &pb.AuthenticateRequest{Name: "root", Password: "p"},
		&pb.AuthenticateResponse{})
}

// spans are the permission ranges. Their start keys are distinct; see
// docs/reference/authentication.md.
var spans = [][2]string{
	{"a", "c"}, {"b", ""}, {"b\x00", "\x00"}, {"c", "d"}, {"d", ""}, {"\x00", "b"},
}

// request returns a random method, its request and an empty response.
func (a accounts) request(steps int64) (method string, req, resp proto.Message) {
	user := []string{"ann", "bob", "ann", "bob", "root", ""}[a.IntN(6)]
	role := []string{"reader", "writer", "reader", "writer", "root", ""}[a.IntN(6)]
	span := spans[a.IntN(len(spans))]
	perm := &authpb.Permission{
		Key: []byte(span[0]), RangeEnd: []byte(span[1]),
		PermType: authpb.Permission_Type(a.IntN(3)),
	}
	switch n := a.IntN(100); {
	case n < 15:
		return "KV/Put", a.put(), &pb.PutResponse{}
	case n < 30:
		return "KV/Range", a.get(steps), &pb.RangeResponse{}
	case n < 35:
		return "KV/DeleteRange", a.del(), &pb.DeleteRangeResponse{}
	case n < 50:
		txn := a.txn(steps, 1)
		// Kvorum rejects an empty anonymous transaction; see docs/reference/authentication.md.
		txn.Compare = append(txn.Compare, a.compare(steps))
		return "KV/Txn", txn, &pb.TxnResponse{}
	case n < 62:
		password := []string{"p", "p", "q"}[a.IntN(3)]
		return "Auth/Authenticate", &pb.AuthenticateRequest{Name: user, Password: password},
			&pb.AuthenticateResponse{}
	case n < 67:
		return "Auth/UserAdd", &pb.AuthUserAddRequest{Name: user, Password: "p"},
			&pb.AuthUserAddResponse{}
	case n < 71:
		return "Auth/RoleAdd", &pb.AuthRoleAddRequest{Name: role}, &pb.AuthRoleAddResponse{}
	case n < 78:
		return "Auth/UserGrantRole", &pb.AuthUserGrantRoleRequest{User: user, Role: role},
			&pb.AuthUserGrantRoleResponse{}
	case n < 86:
		return "Auth/RoleGrantPermission",
			&pb.AuthRoleGrantPermissionRequest{Name: role, Perm: perm},
			&pb.AuthRoleGrantPermissionResponse{}
	case n < 88:
		return "Auth/RoleRevokePermission", &pb.AuthRoleRevokePermissionRequest{
			Role: role, Key: perm.Key, RangeEnd: perm.RangeEnd,
		}, &pb.AuthRoleRevokePermissionResponse{}
	case n < 90:
		return "Auth/UserRevokeRole", &pb.AuthUserRevokeRoleRequest{Name: user, Role: role},
			&pb.AuthUserRevokeRoleResponse{}
	case n < 91:
		return "Auth/UserDelete",
			&pb.AuthUserDeleteRequest{Name: user}, &pb.AuthUserDeleteResponse{}
	case n < 92:
		return "Auth/RoleDelete",
			&pb.AuthRoleDeleteRequest{Role: role}, &pb.AuthRoleDeleteResponse{}
	case n < 93:
		return "Auth/UserChangePassword",
			&pb.AuthUserChangePasswordRequest{Name: user, Password: "p"},
			&pb.AuthUserChangePasswordResponse{}
	case n < 95:
		return "Auth/UserGet", &pb.AuthUserGetRequest{Name: "ann"}, &pb.AuthUserGetResponse{}
	case n < 97:
		return "Auth/RoleGet", &pb.AuthRoleGetRequest{Role: role}, &pb.AuthRoleGetResponse{}
	case n < 98:
		return "Auth/AuthStatus", &pb.AuthStatusRequest{}, &pb.AuthStatusResponse{}
	case n < 99:
		return "Auth/AuthDisable", &pb.AuthDisableRequest{}, &pb.AuthDisableResponse{}
	default:
		return "Auth/AuthEnable", &pb.AuthEnableRequest{}, &pb.AuthEnableResponse{}
	}
}
