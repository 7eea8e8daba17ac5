package engine

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/replica/group"
)

// ErrAfterCutover is returned, wrapped, for an operation that etcd members cannot take part in. The
// operation had no effect.
var ErrAfterCutover = errors.New("available only after the cutover from etcd")

// AfterCutover returns the error that rejects a feature while the member follows an etcd leader.
func AfterCutover(feature string) error {
	return fmt.Errorf(`%s is %w: complete the migration first; see "kvorum migrate status"`,
		feature, ErrAfterCutover)
}

// Etcd holds the operations that work differently in a cluster with etcd members. They are safe for
// concurrent use, and the cutover may happen before or during any call.
type Etcd interface {
	// AwaitSafeToPublish waits until every member can apply the entry that publishes this one. It
	// returns false if ctx is done first.
	AwaitSafeToPublish(ctx context.Context) bool
	// MemberStatus reports which server a member runs.
	MemberStatus(id group.MemberID, name string) memberspb.MigrationMember
	// Promote promotes a learner for the caller in ctx.
	Promote(ctx context.Context, id group.MemberID) error

	// ClearCheckpoints must succeed before this member renews leases as the leader of term.
	ClearCheckpoints(ctx context.Context, term group.Term) error
	// OrderLeases proposes a command of the lessor, and waits until it is applied.
	OrderLeases(ctx context.Context, req *pb.InternalRaftRequest) error

	// Defragment defragments the database that a rollback to etcd would use.
	Defragment(ctx context.Context) error
	// HashKV returns etcd's checksum of the keys. After the cutover it returns nil, nil.
	HashKV(ctx context.Context, revision int64) (*pb.HashKVResponse, error)
}
