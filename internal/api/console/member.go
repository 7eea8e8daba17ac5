package console

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/api/etcd"
	"github.com/kvorum/kvorum/internal/cluster/latency"
	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/access"
	"github.com/kvorum/kvorum/internal/member/leases"
	"github.com/kvorum/kvorum/internal/member/maintenance"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/member/peerrpc"
	"github.com/kvorum/kvorum/replica/group"
)

// Member holds the services of a running member that the console uses.
type Member struct {
	Local       Local
	Auth        Authorizer
	Accounts    AccountService
	Keys        KeyService
	Watches     etcd.WatchService
	Leases      LeaseService
	Cluster     ClusterService
	Maintenance MaintenanceService
	Snapshots   etcd.SnapshotService
	Monitor     MonitorService
	Reports     Reports
	Plans       PlanDir
}

// MemberOf returns the services of s.
func MemberOf(s *member.Server) *Member {
	fs, plans := s.PlanDir()
	return &Member{
		Local: s.Local, Auth: s.Auth, Accounts: s.Accounts, Keys: s.Keys, Watches: s.Watches,
		Leases: s.Leases, Cluster: s.Cluster, Maintenance: s.Maintenance, Snapshots: s.Snapshots,
		Monitor: s.Monitor, Reports: s.Reports, Plans: PlanDir{fs, plans},
	}
}

// Local is implemented by local.Member.
type Local interface {
	Now() (_ time.Time, isChecked bool)
	Revision() int64
	ID() group.MemberID
	Members() []store.Member
	Done() <-chan struct{}
	AuthEnabled() bool
	MaxTxnOps() int
	MaxRequestBytes() int
}

// Authorizer is implemented by access.Authorizer.
type Authorizer interface {
	RequireAdmin(context.Context) error
	RequireReader(ctx context.Context, key, end []byte) error
	RequireUser(context.Context) error
	AllowedKeys(context.Context) (access.AllowedKeys, error)
	KnownAccounts(context.Context) (access.KnownAccounts, error)
}

// AccountService is implemented by access.Accounts.
type AccountService interface {
	pb.AuthServer
	SignIn(ctx context.Context, user, password string) (token string, err error)
	SignOut(ctx context.Context, token string) error
}

// KeyService is implemented by keys.Service.
type KeyService interface {
	etcd.KeyService
	Children(ctx context.Context, b mvcc.ListRequest, stale bool) (*mvcc.Listing, error)
	ChangesOf(
		ctx context.Context, key string, before int64, limit int, stale bool,
	) ([]mvcc.KeyChange, bool, error)
	RevisionAt(ctx context.Context, at time.Time) (int64, error)
	TimesOf(ctx context.Context, revisions []int64) (map[int64]time.Time, error)
	Deleted(ctx context.Context, q mvcc.DeletedRequest, stale bool) (mvcc.DeletedPage, error)
	CompactRevision() int64
}

// LeaseService is implemented by leases.Service.
type LeaseService interface {
	etcd.LeaseService
	LockLeases(ctx context.Context, limit int) ([]lease.ID, error)
	KnownLeases(ctx context.Context, limit int) ([]leases.KnownLease, int, error)
	FindLeases(ctx context.Context, q leases.LeaseQuery) ([]leases.KnownLease, int, error)
}

// ClusterService is implemented by members.Service.
type ClusterService interface {
	etcd.ClusterService
	RequestLeader(ctx context.Context, to group.MemberID) error
}

// MaintenanceService is implemented by maintenance.Service.
type MaintenanceService interface {
	Alarm(context.Context, *pb.AlarmRequest) (*pb.AlarmResponse, error)
	RaftState(context.Context) (maintenance.RaftState, error)
	Protocol(ctx context.Context, limit, maxBytes int) (maintenance.Protocol, error)
	LastEntries(ctx context.Context, limit, maxBytes int) ([]*raftpb.Entry, error)
	Refused(index group.Index) (store.Rejections, bool)
}

// MonitorService is implemented by monitor.Service.
type MonitorService interface {
	View(context.Context) monitor.ClusterView
	OwnView(context.Context) monitor.MemberView
	Top(ctx context.Context, from, to time.Time, limit int) (latency.Top, error)
	LocalTop(from, to time.Time) traffic.Report
	KubernetesResources() (_ []monitor.Resource, quotaBytes int64)
}

// Reports is implemented by peerrpc.Reports.
type Reports interface {
	ServeReport(kind string, report peerrpc.Reporter)
	CollectReports(ctx context.Context, kind string, query []byte) []peerrpc.Report
}
