package etcd

import (
	"context"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica/group"
)

var fakeTable = store.MemberTable{ConfigIndex: 9, Rows: []store.Member{
	{ID: 1, Name: "a", PeerURLs: []string{"http://a:1"}, ClientURLs: []string{"http://a:2"}},
	{ID: 2, PeerURLs: []string{"http://b:1"}, IsLearner: true, AutoPromote: true, Replaces: 1},
}}

func (m *fakeMember) MemberTable() store.MemberTable { return fakeTable }

func (m *fakeMember) MemberReplace(
	_ context.Context, old group.MemberID, peerURLs []string, name string,
) (store.Member, store.MemberTable, error) {
	if m.err != nil {
		return store.Member{}, store.MemberTable{}, m.err
	}
	added := store.Member{ID: 7 + old, Name: name, PeerURLs: peerURLs, IsLearner: true}
	return added, fakeTable, nil
}

func TestMembersService(t *testing.T) {
	m := &fakeMember{}
	conn, _, _ := open(t, allOf(m))
	members := memberspb.NewMembersClient(conn)
	list, err := members.List(t.Context(), &memberspb.ListRequest{})
	if err != nil || list.ConfigIndex != 9 || len(list.Members) != 2 || list.GetHeader() == nil {
		t.Fatalf("%v, %v", list, err)
	}
	if a, b := list.Members[0], list.Members[1]; a.Name != "a" || a.ClientUrls[0] != "http://a:2" ||
		!b.IsLearner || !b.AutoPromote || b.Replaces != 1 {
		t.Errorf("%v, %v", a, b)
	}
	resp, err := members.Replace(t.Context(), &memberspb.ReplaceRequest{
		Old: 1, PeerUrls: []string{"http://c:1"},
	})
	if err != nil || resp.Member.Id != 8 || resp.Member.PeerUrls[0] != "http://c:1" ||
		len(resp.Members) != 2 {
		t.Errorf("%v, %v", resp, err)
	}
	m.err = store.ErrMemberNotFound
	if _, err := members.Replace(t.Context(), &memberspb.ReplaceRequest{}); !sameStatus(err,
		rpctypes.ErrGRPCMemberNotFound) {
		t.Errorf("%v", err)
	}
	if _, err := members.List(t.Context(), &memberspb.ListRequest{}); !sameStatus(err,
		rpctypes.ErrGRPCMemberNotFound) {
		t.Errorf("%v", err)
	}
}
