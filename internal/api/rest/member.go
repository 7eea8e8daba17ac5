package rest

import (
	"context"

	"github.com/kvorum/kvorum/internal/api/etcd"
	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
)

// Member holds the services of a running member that the REST API uses.
type Member struct {
	Local   Local
	Auth    interface{ RequireAdmin(context.Context) error }
	Keys    etcd.KeyService
	Watches etcd.WatchService
	Cluster ClusterService
}

// MemberOf returns the services of s.
func MemberOf(s *member.Server) *Member {
	return &Member{
		Local: s.Local, Auth: s.Auth, Keys: s.Keys, Watches: s.Watches, Cluster: s.Cluster,
	}
}

// Local is implemented by local.Member.
type Local interface {
	Leader() (store.Member, bool)
	MaxRequestBytes() int
}

// ClusterService is implemented by members.Service.
type ClusterService interface {
	ChangeMembers(context.Context, membership.Change) (store.MemberTable, error)
}
