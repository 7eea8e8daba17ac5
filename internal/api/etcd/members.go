package etcd

import (
	"context"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica/group"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// membersServer implements memberspb.Members, Kvorum's extension of etcd's Cluster service.
type membersServer struct {
	memberspb.UnimplementedMembersServer
	member *Member
}

// List returns the members. It requires the same permissions as MemberList.
func (s *membersServer) List(
	ctx context.Context, _ *memberspb.ListRequest,
) (*memberspb.ListResponse, error) {
	listed, err := s.member.Cluster.MemberList(ctx, &pb.MemberListRequest{Linearizable: true})
	if err != nil {
		return nil, Status(err)
	}
	table := s.member.Local.MemberTable()
	return &memberspb.ListResponse{
		Header: listed.Header, Members: memberRows(table), ConfigIndex: uint64(table.ConfigIndex),
	}, nil
}

// Replace adds a learner that will replace an existing member.
func (s *membersServer) Replace(
	ctx context.Context, req *memberspb.ReplaceRequest,
) (*memberspb.ReplaceResponse, error) {
	added, table, err := s.member.Cluster.MemberReplace(ctx, group.MemberID(req.Old), req.PeerUrls,
		memberspb.AddedName(req))
	if err != nil {
		return nil, Status(err)
	}
	return &memberspb.ReplaceResponse{
		Header: s.member.Local.Header(0), Member: memberRow(added), Members: memberRows(table),
	}, nil
}

func memberRow(m store.Member) *memberspb.Member {
	out := &memberspb.Member{
		Id: uint64(m.ID), Name: m.PublishedName(), PeerUrls: m.PeerURLs, ClientUrls: m.ClientURLs,
		IsLearner: m.IsLearner, AutoPromote: m.AutoPromote, Replaces: uint64(m.Replaces),
	}
	if m.Pending() {
		memberspb.SetAddedName(out, m.Name)
	}
	return out
}

func memberRows(t store.MemberTable) (out []*memberspb.Member) {
	for _, m := range t.Rows {
		out = append(out, memberRow(m))
	}
	return out
}
