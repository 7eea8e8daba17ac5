package engine

import (
	"context"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// ErrReplaced is returned, wrapped, for a request that was not applied because one engine took over
// from another. The caller must repeat the request. It has the text of replica.ErrNotSent.
var ErrReplaced = fmt.Errorf("%w", replica.ErrNotSent)

// Common holds the methods that do not depend on the format of the Raft log. They are documented at
// replica.Member, and are safe for concurrent use.
type Common interface {
	BeginRead() (*replica.Reading, error)
	Read(ctx context.Context) (group.Index, error)
	Progress(ctx context.Context) ([]core.Progress, error)
	Status() replica.Status
	LogStatus() replica.LogStatus
	Leadership() core.Status
	LeaderChanged() (group.MemberID, <-chan struct{})
	TransferLeadership(ctx context.Context, to group.MemberID) error
	Flush(ctx context.Context) error
	Replayed() <-chan struct{}
	VisitUnconfirmed(visit func(*raftpb.Entry)) error
	Ready() <-chan struct{}
	Done() <-chan struct{}
	Err() error
	Close() error
}

// Engine replicates a server's commands. Most methods are documented at replica.Member.
type Engine interface {
	Common
	// Submit is like replica.Member.Submit. It may fill in and return storage, which saves an
	// allocation for each write.
	Submit(command []byte, storage *replica.Proposal) (Proposal, error)
	BeginReadIndex() (*replica.Reading, error)
	Reconfigure(ctx context.Context, r replica.Reconfiguration) (any, error)
	HandleRemoved(by group.MemberID)
	Committed(first group.Index, maxBytes uint64) ([]*raftpb.Entry, error)
	KeepLog(first group.Index)

	// Etcd returns nil unless the member still uses etcd's protocol, or is about to open its
	// replica. AwaitCutover waits until Etcd returns nil, and returns false if ctx is done first.
	Etcd() Etcd
	AwaitCutover(ctx context.Context) bool
}

// Replica is the Engine of a member that starts in Kvorum's protocol.
type Replica struct{ *replica.Member }

// Submit implements Engine.
func (r Replica) Submit(command []byte, p *replica.Proposal) (_ Proposal, err error) {
	*p, err = r.Member.Submit(command)
	return p, err
}

// Etcd implements Engine.
func (Replica) Etcd() Etcd { return nil }

// AwaitCutover implements Engine.
func (Replica) AwaitCutover(context.Context) bool { return true }

// Proposal is a command in flight; see replica.Proposal.
type Proposal interface {
	Done() <-chan struct{}
	Result() (any, error)
	GiveUp(cause error) (any, error)
}

// Peers provides gRPC connections to the other members.
type Peers interface {
	Conn(id group.MemberID) (grpc.ClientConnInterface, error)
}

// PeerStatuses reports the status of the connections to the other members.
type PeerStatuses interface {
	PeerStatus(id group.MemberID) transport.PeerStatus
}
