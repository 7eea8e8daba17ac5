package raftadmin

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// Member is the part of a running member that the service uses. Its methods are safe for concurrent
// use.
type Member interface {
	// RequireAdmin returns nil if the caller is an administrator. The other methods that take a
	// context perform this check themselves.
	RequireAdmin(ctx context.Context) error
	ID() group.MemberID
	Table() Table
	LeaderChanged() (group.MemberID, <-chan struct{})
	Done() <-chan struct{}
	State(ctx context.Context) (State, error)
	// VerifyLeader returns nil if a quorum has confirmed this member's leadership since the call
	// began, and ErrNotLeader if the member is not the leader.
	VerifyLeader(ctx context.Context) error
	Barrier(ctx context.Context) (group.Index, error)
	// Flush makes the state machine durable. It returns ErrNothingNew if it already is.
	Flush(ctx context.Context) error
	TransferLeadership(ctx context.Context, to group.MemberID) error
	// ApplyLog replicates the command in data, and returns an index at which it has been applied on
	// this member.
	ApplyLog(ctx context.Context, data []byte) (group.Index, error)
	// Change returns once the membership change is applied on this member.
	Change(ctx context.Context, c Change) (Table, error)
	// HasNewID reports whether the server at the address of r has the name of r, but another ID. If
	// it returns true, a row in Change.New must replace the member with the same name.
	HasNewID(ctx context.Context, r Row) bool
	// Status converts an error returned by the member to a gRPC status.
	Status(err error) error
}

// Errors that a Member returns, possibly wrapped.
var (
	// ErrNotLeader is returned by leader-only operations on other members.
	ErrNotLeader = errors.New("this member is not the leader")
	// ErrTransferTimeout is returned when a leadership transfer does not complete in time.
	ErrTransferTimeout = errors.New("leadership transfer timed out")
	// ErrNothingNew is returned by Flush when there is nothing to flush.
	ErrNothingNew = errors.New("all applied entries are already durable")
)

// State is a member's Raft status.
type State struct {
	replica.Status
	replica.LogStatus
	// Extra has entries for Stats beyond those of hashicorp/raft.
	Extra map[string]string
}

// Row describes one member of the Raft group.
type Row struct {
	ID       group.MemberID
	Name     string
	PeerURLs []string
	// IsLearner is set for a non-voting member. AutoPromote is set if the learner will be promoted
	// once it has caught up.
	IsLearner   bool
	AutoPromote bool
}

// Table is an immutable snapshot of the membership.
type Table struct {
	// Rows lists the members in ascending ID order.
	Rows []Row
	// ConfigIndex identifies this configuration. Use it as Change.If for a change planned from this
	// table.
	ConfigIndex group.Index
}

// Lookup returns the row of a member and reports whether it exists.
func (t Table) Lookup(id group.MemberID) (Row, bool) {
	i, found := slices.BinarySearchFunc(t.Rows, id, func(r Row, id group.MemberID) int {
		return cmp.Compare(r.ID, id)
	})
	if !found {
		return Row{}, false
	}
	return t.Rows[i], true
}

// Change is a membership change.
type Change struct {
	// If makes the change conditional: it is applied only to the Table with this ConfigIndex.
	If group.Index
	// New lists the members to add as learners. Only Name, PeerURLs and AutoPromote are used.
	New []Row
	// Set updates the PeerURLs and AutoPromote of existing members.
	Set []Row
	// Learn lists the voters to demote to learners, and Remove the members to remove.
	Learn, Remove []group.MemberID
	// Force skips the check that a quorum of the remaining voters responds.
	Force bool
}
