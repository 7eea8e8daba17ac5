package store

import (
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/membershippb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

// Result is the outcome of applying one command. Apply stores *Result values in
// group.Entry.Results.
type Result struct {
	// Response is the response to the command, with only the revision set in its header. It is nil
	// if Err or Omitted is set, or if the command has no response.
	Response proto.Message
	// Err is the reason why the command was rejected. A rejected command changes nothing.
	Err error
	// Omitted is set if the command was applied, but its response would have exceeded
	// Options.ResponseBytes. Response and Err are nil then.
	Omitted bool
	// Revoked holds the keys that a LeaseRevoke deleted, or is nil if there were none.
	Revoked *[]string
}

// fatalError wraps a disk error or an invariant violation that occurred in the middle of a command.
// The store must not be used afterwards.
type fatalError struct{ error }

func (e fatalError) Unwrap() error { return e.error }

// fatal marks err as a fatalError, so that it is not taken for a rejection. It passes nil through.
func fatal(err error) error {
	if err == nil {
		return nil
	}
	return fatalError{err}
}

func isFatal(err error) bool {
	_, is := errors.AsType[fatalError](err)
	return is
}

// applier executes the entries of one batch.
type applier struct {
	*mvcc.Writer
	tables // the batch's own copy
	batch  pebbledb.Batch
	quotas *quotaTable
	leases *leaseWriter
	auth   *auth.Writer
	commandSource
	responseBudget

	// The effects of the batch, apart from its writes.
	passed    []Checkpoint // in ascending order
	rejected  []Rejections // in ascending order
	compacted bool         // a compaction was applied, so pruning is needed

	// The current entry.
	index uint64
	term  group.Term

	commandState
}

// commandState is the part of an applier that each command starts afresh.
type commandState struct {
	caller auth.Identity // the sender, if authentication is enabled
	block  command.Block // the compressed part of the command, which a put may store as it is
	// hasDeletionMark is the command's Extension.DeletionMark.
	hasDeletionMark bool
	// tookFailureBranch is set for a transaction whose outermost compare failed.
	tookFailureBranch bool
	omitted           bool     // the response exceeds the budget
	revoked           []string // keys that were deleted with their lease
}

// newApplier returns an applier that continues from the published state of g. observer may be nil.
func newApplier(
	g *generation, keys *mvcc.Writer, batch pebbledb.Batch, observer lease.Observer,
) *applier {
	return &applier{
		Writer: keys, tables: *g.tables(), batch: batch, quotas: g.quotas,
		leases: newLeaseWriter(g.leases, keys, batch, observer),
		auth:   g.auth.current.Load().Begin(),
	}
}

// commandSource decodes the commands of an Apply call, in order.
type commandSource struct {
	reader  *command.Reader
	decoded []decodedCommand // commands that ApplyQuick has already decoded
}

// next returns the next command that ApplyQuick decoded or, if there is none, decodes data.
func (s *commandSource) next(data []byte) (*command.Command, error) {
	if len(s.decoded) > 0 {
		c := s.decoded[0]
		s.decoded = s.decoded[1:]
		return c.command, c.err
	}
	return s.reader.Read(data)
}

// entry executes the commands of one entry. After an error, the store must not be used.
func (a *applier) entry(e *group.Entry) error {
	a.index = uint64(e.Index)
	a.term = e.Term
	// Only the proposer of an entry has callers that wait for responses.
	needResponse := e.Local
	var results []Result
	if needResponse {
		e.Results = make([]any, len(e.Commands))
		results = make([]Result, len(e.Commands))
	}
	for i, data := range e.Commands {
		a.commandState = commandState{}
		hashBefore := a.Hash()
		resp, commandErr := a.command(data, needResponse)
		if err := a.endCommand(i, commandErr, hashBefore); err != nil {
			return err
		}
		if needResponse {
			results[i] = a.result(resp, commandErr)
			e.Results[i] = &results[i]
		}
	}
	if e.Config != nil {
		a.reconfigure(e)
	}
	return nil
}

// endCommand acts on the outcome of the current entry's i-th command, which has returned err. It
// returns an error only if the batch must be discarded.
func (a *applier) endCommand(i int, err error, hashBefore uint64) error {
	index := group.Index(a.index)
	switch a.outcomeOf(err, hashBefore) {
	case applied:
		// There is nothing to record.
	case appliedFailureBranch:
		a.rejected = appendRejection(a.rejected, index, Rejection{i, ErrCompareFailed})
	case rejected:
		a.rejected = appendRejection(a.rejected, index, Rejection{i, err})
	case rejectedAfterWrite:
		return assert.Failed(
			"command %d of entry %d changed no data before it was rejected with %q", i, index, err)
	case failed:
		return fmt.Errorf("failed to apply command %d of entry %d: %w", i, index, err)
	}
	return nil
}

// outcome is the way in which a command has ended.
type outcome int

const (
	applied              outcome = iota
	appliedFailureBranch         // a transaction whose compare was false
	rejected                     // without any change, on every member
	rejectedAfterWrite           // a bug
	failed                       // on this member only, which must stop applying
)

// outcomeOf classifies the end of the current command. hashBefore is the rolling hash at its start.
func (a *applier) outcomeOf(err error, hashBefore uint64) outcome {
	switch {
	case err == nil && a.tookFailureBranch:
		// The client sees a success, but an operator who looks for a lost write needs the record.
		return appliedFailureBranch
	case err == nil:
		return applied
	case isFatal(err):
		// The cause is local, such as a disk error. The other members apply the command, so
		// treating this as a rejection would make this member diverge.
		return failed
	case a.Hash() != hashBefore:
		// Every check must precede the command's first write (invariant R10). Committing the batch
		// would store data that the client believes to have been rejected.
		return rejectedAfterWrite
	}
	// The error depends only on replicated state, so every member rejects the command.
	return rejected
}

// result returns the Result of the current command, which was applied or rejected.
func (a *applier) result(resp proto.Message, err error) Result {
	switch {
	case err != nil:
		return Result{Err: err}
	case a.omitted:
		// The response lacks some of its keys, which the client would take for absent ones.
		return Result{Omitted: true}
	case a.revoked != nil:
		return Result{Response: resp, Revoked: new(a.revoked)}
	}
	return Result{Response: resp}
}

// reconfigure applies a configuration change, which CheckConfig has accepted.
func (a *applier) reconfigure(e *group.Entry) {
	a.recordReplacement(e.Config)
	resetsHash := a.members.configure(e.Config, e.Index)
	if resetsHash {
		a.resetHash()
	}
	a.skipLostRevisions(e.Config)
	if e.Local {
		e.Results = []any{a.members.load()}
	}
}

// skipLostRevisions applies MemberChange.Bump. A voter that --force-new-cluster removes may have
// served later revisions, which must not get a second meaning. The compaction makes watchers read
// their keys again.
func (a *applier) skipLostRevisions(c *group.ConfigChange) {
	change, _ := DecodeMemberChange(c.Change.Context) // CheckConfig has rejected an invalid one
	isRemoved := func(id group.MemberID) bool { return !c.Config.Contains(id) }
	removesVoter := slices.ContainsFunc(c.Before.Voters, isRemoved) ||
		slices.ContainsFunc(c.Before.VotersOutgoing, isRemoved)
	if change.Lineage == "" || change.Bump <= 0 || !removesVoter {
		return
	}
	a.BumpRevision(change.Bump)
	_ = a.Compact(a.Revision()) // the revision is valid, and finishBatch reports a disk error
	a.compacted = true
}

// command checks and executes one command. If needResponse is false, it makes the changes but may
// skip building the response.
//
// The order of the checks decides which error a command gets. All releases that can share a cluster
// must use the same order.
func (a *applier) command(data []byte, needResponse bool) (proto.Message, error) {
	c, err := a.next(data)
	if err != nil {
		return nil, err
	}
	current := a.level.load()
	switch {
	case c.Block.Compressed != nil && current < level.Compression:
		// A member of a release without compression may remain, and rejects it with this error.
		return nil, ErrUnknownCommand
	case c.Term != 0 && c.Term != a.term:
		// A former leader issued the command, and its decision, such as the expiry of a lease, may
		// be outdated (invariant R19).
		return nil, ErrLeaderChanged
	case c.Upgrade.Level != 0:
		// Clients cannot send an upgrade, so permissions and alarms do not apply.
		return nil, a.upgrade(c.Upgrade)
	}
	if err := a.admit(c); err != nil {
		return nil, err
	}
	resp, isAuth, authErr := a.changeAuth(c, data)
	if isAuth {
		return resp, authErr
	}
	if err := checkLevel(c, current); err != nil {
		return nil, err
	}

	a.block = c.Block
	a.hasDeletionMark = c.DeletionMark
	a.NextTxn()
	// Below this level, an older member would store the changes without their attribution.
	if current >= level.Attribution {
		a.Attribute(c.Attribution)
	}
	return a.execute(c, needResponse)
}

// checkLevel rejects an operation that some member may be too old to execute.
func checkLevel(c *command.Command, featureLevel uint64) error {
	switch {
	case featureLevel >= c.Operation.Level():
		return nil
	case c.Autopilot != nil:
		// The release without autopilot rejects it with this error.
		return ErrUnknownCommand
	}
	return ErrFeatureLevel
}

// execute has a case for each operation of package command, except upgrades and those of package
// auth.
func (a *applier) execute(c *command.Command, needResponse bool) (proto.Message, error) {
	switch r := c.Operation.Request().(type) {
	case *pb.PutRequest:
		if err := a.checkPut(r); err != nil {
			return nil, err
		}
		if err := a.checkPutQuota(r); err != nil {
			return nil, err
		}
		return asMessage(a.put(r, needResponse))
	case *pb.DeleteRangeRequest:
		return asMessage(a.deleteRange(r, needResponse))
	case *pb.TxnRequest:
		return asMessage(a.txn(r, needResponse))
	case *pb.CompactionRequest:
		if err := a.Compact(r.Revision); err != nil {
			return nil, err
		}
		a.compacted = true
		return &pb.CompactionResponse{Header: revisionHeader(a.Revision())}, nil
	case *pb.AlarmRequest:
		return asMessage(a.alarm(r, c.Replayed))
	case *membershippb.DowngradeInfoSetRequest:
		return nil, a.downgrade.change(r)
	case *membershippb.ClusterVersionSetRequest:
		return nil, a.version.raise(r, c.Replayed)
	case *membershippb.ClusterMemberAttrSetRequest:
		return nil, a.members.setAttributes(r, c.Disk)
	case *pb.LeaseGrantRequest:
		return asMessage(a.leaseGrant(r))
	case *pb.LeaseRevokeRequest:
		return asMessage(a.leaseRevoke(r))
	case *pb.LeaseCheckpointRequest:
		return asMessage(a.leaseCheckpoint(r, c.GrantIndexes))
	case *command.Expiry:
		return asMessage(a.expire(*r, c.GrantIndexes))
	case *command.Autopilot:
		return nil, a.changeAutopilot(c.Request, r)
	case *command.CatalogChange:
		return nil, a.changeCatalog(r)
	case *command.Revocations:
		a.revocations.set(r.Lists)
		return nil, nil
	case *command.QuotaChange:
		return a.changeQuota(r)
	case *pb.RangeRequest:
		return asMessage(a.loggedRange(r, needResponse))
	}
	return nil, ErrUnknownCommand
}

// asMessage converts a typed response to a proto.Message. On error it returns a nil interface
// rather than a typed nil. A nil response without an error, which means that no response was
// needed, does become a typed nil.
func asMessage[R any, P interface {
	*R
	proto.Message
}](resp P, err error) (proto.Message, error) {
	if err != nil {
		return nil, err
	}
	return resp, nil
}
