package node

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/api/etcd"
	"github.com/kvorum/kvorum/internal/api/raftadmin"
	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/keys"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/maintenance"
	"github.com/kvorum/kvorum/internal/member/members"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/replica/group"
)

var errNotTxn = errors.New("data is not an etcdserverpb.TxnRequest")

// adminMember adapts the services of a server to the raftadmin.Member interface.
type adminMember struct {
	*local.Member
	auth        *request.Guard
	keys        *keys.Service
	cluster     *members.Service
	maintenance *maintenance.Service
}

// newAdminMember returns s as a raftadmin.Member.
func newAdminMember(s *member.Server) raftadmin.Member {
	return adminMember{s.Local, s.Auth, s.Keys, s.Cluster, s.Maintenance}
}

func (m adminMember) RequireAdmin(ctx context.Context) error { return m.auth.RequireAdmin(ctx) }

func (m adminMember) Barrier(ctx context.Context) (group.Index, error) {
	return m.maintenance.Barrier(ctx)
}

func (m adminMember) Table() raftadmin.Table { return toAdminTable(m.MemberTable()) }

func toAdminTable(t store.MemberTable) raftadmin.Table {
	out := raftadmin.Table{ConfigIndex: t.ConfigIndex}
	for _, r := range t.Rows {
		out.Rows = append(out.Rows, raftadmin.Row{
			ID: r.ID, Name: r.Name, PeerURLs: r.PeerURLs, IsLearner: r.IsLearner,
			AutoPromote: r.AutoPromote,
		})
	}
	return out
}

func (m adminMember) State(ctx context.Context) (raftadmin.State, error) {
	s, err := m.maintenance.RaftState(ctx)
	return raftadmin.State{Status: s.Status, LogStatus: s.LogStatus}, err
}

func (m adminMember) VerifyLeader(ctx context.Context) error {
	return toAdminError(m.cluster.VerifyLeader(ctx))
}

func (m adminMember) Flush(ctx context.Context) error {
	return toAdminError(m.maintenance.Flush(ctx))
}

func (m adminMember) TransferLeadership(ctx context.Context, to group.MemberID) error {
	return toAdminError(m.cluster.TransferLeadership(ctx, to))
}

func (m adminMember) Status(err error) error { return etcd.Status(err) }

// toAdminError wraps err in the corresponding raftadmin error, if there is one.
func toAdminError(err error) error {
	for ours, theirs := range map[error]error{
		members.ErrNotLeader:       raftadmin.ErrNotLeader,
		members.ErrTransferTimeout: raftadmin.ErrTransferTimeout,
		maintenance.ErrNothingNew:  raftadmin.ErrNothingNew,
	} {
		if errors.Is(err, ours) {
			return fmt.Errorf("%w: %w", theirs, err)
		}
	}
	return err
}

// ApplyLog replicates a transaction. data is an encoded etcdserverpb.TxnRequest, which is validated
// and authorized like a request to the etcd KV service.
func (m adminMember) ApplyLog(ctx context.Context, data []byte) (group.Index, error) {
	txn := &pb.TxnRequest{}
	if err := proto.Unmarshal(data, txn); err != nil || len(txn.ProtoReflect().GetUnknown()) > 0 {
		return 0, errNotTxn
	}
	if len(txn.GetSuccess())+len(txn.GetFailure()) == 0 {
		return 0, fmt.Errorf("%w: it contains no operations", errNotTxn)
	}
	if _, err := m.keys.Txn(ctx, txn); err != nil {
		return 0, err
	}
	state, err := m.maintenance.RaftState(ctx)
	return state.Status.Applied, err
}

func (m adminMember) Change(ctx context.Context, c raftadmin.Change) (raftadmin.Table, error) {
	change := membership.Change{If: c.If, Learn: c.Learn, Remove: c.Remove, Force: c.Force}
	for _, r := range c.New {
		change.New = append(change.New, store.Member{
			Name: r.Name, PeerURLs: r.PeerURLs, AutoPromote: r.AutoPromote,
		})
	}
	now := m.MemberTable()
	for _, r := range c.Set {
		next, _ := now.Lookup(r.ID) // keep the member's other fields
		next.ID, next.PeerURLs, next.AutoPromote = r.ID, r.PeerURLs, r.AutoPromote
		change.Set = append(change.Set, next)
	}
	t, err := m.cluster.ChangeMembers(ctx, change)
	return toAdminTable(t), err
}

// HasNewID returns false, because only "kvorum member replace" replaces a member of the store.
func (adminMember) HasNewID(context.Context, raftadmin.Row) bool { return false }
