package auth

import (
	"encoding/base64"
	"slices"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// must applies the requests to s in order, and fails the test if any is rejected.
func must(t testing.TB, s *State, reqs ...*pb.InternalRaftRequest) *State {
	t.Helper()
	w := s.Begin()
	for i, r := range reqs {
		if _, done, err := w.Do(r, uint64(i)); !done || err != nil {
			t.Fatalf("request %d: %v: done %t, %v", i, r, done, err)
		}
	}
	return w.State()
}

func userAdd(name string) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{
		AuthUserAdd: &pb.AuthUserAddRequest{
			Name:           name,
			HashedPassword: base64.StdEncoding.EncodeToString([]byte("hash of " + name)),
		},
	}
}

func roleAdd(name string) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: name}}
}

func grantRole(user, role string) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{
		AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: user, Role: role},
	}
}

func grant(role string, kind authpb.Permission_Type, key, end string) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{AuthRoleGrantPermission: &pb.AuthRoleGrantPermissionRequest{
		Name: role,
		Perm: &authpb.Permission{PermType: kind, Key: []byte(key), RangeEnd: []byte(end)},
	}}
}

var enable = &pb.InternalRaftRequest{AuthEnable: &pb.AuthEnableRequest{}}

// enabled returns a state with authentication enabled and the users root, reader (may read [a, d)),
// writer (may write that range), both, and none.
func enabled(t testing.TB) *State {
	t.Helper()
	return must(t, Empty(),
		userAdd("root"), grantRole("root", "root"),
		roleAdd("r"), grant("r", authpb.Permission_READ, "a", "d"),
		roleAdd("w"), grant("w", authpb.Permission_WRITE, "a", "d"),
		userAdd("reader"), grantRole("reader", "r"),
		userAdd("writer"), grantRole("writer", "w"),
		userAdd("both"), grantRole("both", "r"), grantRole("both", "w"),
		userAdd("none"), enable)
}

func as(s *State, user string) Identity {
	if user == "" {
		return Identity{}
	}
	return Identity{User: user, Revision: s.Revision()}
}

// attached maps lease IDs to their keys.
type attached map[int64][]string

func (a attached) AttachedKeys(id int64) []string { return a[id] }

func (a attached) AttachedSpan(id int64) (first, last string) {
	if len(a[id]) == 0 {
		return "", ""
	}
	return slices.Min(a[id]), slices.Max(a[id])
}
