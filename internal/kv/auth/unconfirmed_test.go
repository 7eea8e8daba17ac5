package auth

import (
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestOnlyEffectiveRequestsMayChangeAccess(t *testing.T) {
	type requests = []*pb.InternalRaftRequest
	var (
		add = &pb.InternalRaftRequest{
			AuthUserAdd: &pb.AuthUserAddRequest{Name: Root, HashedPassword: "aGFzaA=="},
		}
		grant = &pb.InternalRaftRequest{
			AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: Root, Role: Root},
		}
		enable  = &pb.InternalRaftRequest{AuthEnable: new(pb.AuthEnableRequest)}
		disable = &pb.InternalRaftRequest{AuthDisable: new(pb.AuthDisableRequest)}
		addRole = &pb.InternalRaftRequest{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: "app"}}
		unknown = &pb.InternalRaftRequest{AuthUserDelete: &pb.AuthUserDeleteRequest{Name: "x"}}
		login   = &pb.InternalRaftRequest{Authenticate: &pb.InternalAuthenticateRequest{Name: Root}}
		put     = &pb.InternalRaftRequest{Put: new(pb.PutRequest)}
		enabled = requests{add, grant, enable}
	)
	for name, c := range map[string]struct {
		applied, unconfirmed requests
		want                 bool
	}{
		"enable without root":       {nil, requests{enable}, false},
		"enable without the role":   {requests{add}, requests{enable, grant}, false},
		"enable":                    {requests{add, grant}, requests{enable}, true},
		"the whole setup":           {nil, enabled, true},
		"the setup repeated":        {enabled, enabled, false},
		"harmless requests":         {enabled, requests{put, login, unknown}, false},
		"a new role":                {enabled, requests{unknown, addRole}, true},
		"disable":                   {enabled, requests{disable}, true},
		"the revocation of a token": {enabled, requests{RevokeRequest(Root, "token.1")}, true},
	} {
		w := Empty().Begin()
		for _, req := range c.applied {
			if _, _, err := w.Do(req, 1); err != nil {
				t.Fatal(err)
			}
		}
		revision := w.State().Revision()
		got := slices.ContainsFunc(c.unconfirmed, w.State().Unconfirmed().MayChangeAccess)
		if got != c.want || w.State().Revision() != revision {
			t.Errorf("%s: got %v, with revision %d after %d", name, got, w.State().Revision(),
				revision)
		}
	}
}
