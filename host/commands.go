package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/session"
	"github.com/kvorum/kvorum/replica"
)

// Propose replicates command and returns the state machine's result. It can be called on any
// member. The caller must not modify command until Propose returns. Without a quorum, Propose
// waits until the deadline of ctx, or for 10 s if there is none; see replica.Limits.WaitTicks.
//
// If ctx belongs to an RPC that carries a session number (see package hostclient), the command is
// applied exactly once, no matter how often or on which member the RPC is retried. See
// ErrCommandMismatch for a handler whose commands differ between attempts, and WithIdempotencyKey
// for other callers.
//
// The error is a *Rejected if the state machine rejected the command, and wraps ErrUnknown if the
// command may have been applied. Any other error means that the command was not and will not be
// applied. A gRPC handler can return the error unchanged: its status code indicates whether the
// client may retry.
func (m *Member) Propose(ctx context.Context, command []byte) ([]byte, error) {
	result, _, err := m.ProposeIndexed(ctx, command)
	return result, err
}

// ProposeIndexed is like Propose, but also returns the index of the Raft entry that holds the
// command. Any member whose Applied index has reached it reflects the command. Several commands can
// share an entry; see Indexed.
//
// A command that the state machine rejected also has an index. With any other error the index is 0.
// A retried call returns the original result and the index of the retry.
func (m *Member) ProposeIndexed(
	ctx context.Context, command []byte,
) (result []byte, at Index, err error) {
	call, numbered := session.FromContext(ctx)
	if limit := m.cfg.commandBytes(); len(command) > limit {
		return nil, 0, &outcome{fmt.Errorf("%w: %d bytes, the maximum is %d", ErrTooLarge,
			len(command), limit), numbered}
	}
	size := framingBytes + len(command)
	if !numbered {
		size -= session.MaxHeaderBytes
	}
	stamp, err := m.stamp(ctx, make([]byte, 0, size))
	if err != nil {
		return nil, 0, &outcome{err, numbered}
	}
	var answer *session.Reply
	if numbered {
		answer, err = m.proposeNumbered(ctx, call, stamp, command)
	} else {
		answer, err = m.replicate(ctx, hoststate.AppendCommand(stamp, command))
	}
	result, at, err = resultOf(answer, err, numbered)
	recordEffect(ctx, err)
	return result, at, err
}

// ErrLeadershipLost is returned for a proposal that is valid only in one leader's term and did not
// reach the Raft log in that term. The command was not and will not be applied.
var ErrLeadershipLost = hoststate.ErrLeadershipLost

// termsKey is the context key of a groupTerms. It has no fields, so a lookup does not allocate.
type termsKey struct{}

// groupTerms holds the term to which proposals are restricted, by group. It is immutable.
type groupTerms map[uint64]replica.Term

// withTerm returns a context whose proposals in this member's group are applied only from Raft
// entries of the given term, and otherwise fail with ErrLeadershipLost.
func (m *Member) withTerm(ctx context.Context, term replica.Term) context.Context {
	outer, _ := ctx.Value(termsKey{}).(groupTerms)
	terms := make(groupTerms)
	maps.Copy(terms, outer)
	terms[m.identity.Cluster] = term
	return context.WithValue(ctx, termsKey{}, terms)
}

// termOf returns the term that withTerm has set in ctx for this member's group, or 0.
func (m *Member) termOf(ctx context.Context) replica.Term {
	terms, _ := ctx.Value(termsKey{}).(groupTerms)
	return terms[m.identity.Cluster]
}

// stamp appends the prefix of an application command to b, if the group's feature level has one.
func (m *Member) stamp(ctx context.Context, b []byte) ([]byte, error) {
	r, err := m.awaitGroup(ctx)
	if err != nil {
		return nil, err
	}
	l := m.state.Host()
	if l.Versions().Level == 0 && m.state.Position().Index == 0 {
		// A new member does not have the group's feature level before its first snapshot.
		if _, err := r.Read(ctx); err != nil {
			return nil, err
		}
	}
	if err := l.CheckServing(); err != nil {
		return nil, err
	}
	term := m.termOf(ctx)
	switch {
	case l.Versions().Level > 0:
		if err := m.clock.AwaitCheck(ctx); err != nil {
			return nil, fmt.Errorf("the command was not proposed, because this member has not "+
				"reached a quorum since it started: %w", err)
		}
		return hoststate.AppendStamp(b, m.clock.Now(), uint64(term)), nil
	case term != 0:
		return nil, ErrUpgradePending
	}
	return b, nil
}

func (m *Member) propose(
	ctx context.Context, framed []byte, numbered bool,
) ([]byte, Index, error) {
	answer, err := m.replicate(ctx, framed)
	return resultOf(answer, err, numbered)
}

// replicate returns the state machine's reply to a command, or the reason why there is none.
func (m *Member) replicate(ctx context.Context, framed []byte) (*session.Reply, error) {
	r, err := m.awaitGroup(ctx)
	if err != nil {
		return nil, err
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf("%w: %w", replica.ErrNotSent, context.Cause(ctx))
	}
	result, err := r.Propose(ctx, framed)
	if err != nil {
		return nil, err
	}
	answer, ok := result.(*session.Reply)
	switch {
	case !ok:
		return nil, fmt.Errorf("%w: unexpected result of type %T", ErrUnknown, result)
	case answer.Err != nil &&
		(session.IsRefusal(answer.Err) || errors.Is(answer.Err, ErrLeadershipLost)):
		return nil, answer.Err
	}
	return answer, nil
}

// resultOf converts the results of replicate to those of ProposeIndexed.
func resultOf(answer *session.Reply, err error, numbered bool) ([]byte, Index, error) {
	switch {
	case err != nil:
		return nil, 0, &outcome{err, numbered}
	case answer.Err != nil:
		return nil, answer.Index, rejection(answer.Err)
	}
	return answer.Result, answer.Index, nil
}

// Read performs a linearizable read: it calls read once the local state includes every write that
// was acknowledged before the call. An in-memory state is locked against changes while read runs,
// so read should return quickly, and must not call Propose, Read, ReadStale or Query. If read
// panics, the panic is logged and Read returns a *Rejected with codes.Internal.
//
// Read waits for a quorum as Propose does. It then waits until ctx is done for an Apply or Snapshot
// that has locked an in-memory state.
func (m *Member) Read(ctx context.Context, read func()) (err error) {
	defer m.panics.contain(ctx, "read callback", &err)
	return m.readLinearizable(ctx, read)
}

// ReadKeys is Read for an OnDisk state: it calls read with a snapshot of the keys that includes
// every write acknowledged before the call. Commands continue meanwhile. It returns the error of
// Read or of Disk.View, which includes that of read.
func (m *Member) ReadKeys(ctx context.Context, read func(*Reader) error) error {
	d, ok := m.cfg.State.(*Disk)
	if !ok {
		return errors.New("host: ReadKeys requires an OnDisk state: use Read")
	}
	var viewErr error
	err := m.Read(ctx, func() { viewErr = d.View(read) })
	return cmp.Or(err, viewErr)
}

func (m *Member) readLinearizable(ctx context.Context, read func()) error {
	err := m.readBarrier(ctx)
	if err == nil {
		err = m.readLocal(ctx, read)
	}
	if err != nil {
		return &outcome{err, true} // a read has no effect, so it is safe to retry
	}
	return nil
}

// readLocal calls read on the local state, if that may be served.
func (m *Member) readLocal(ctx context.Context, read func()) error {
	var notServing error
	err := m.state.Read(ctx, func() {
		notServing = m.state.Host().CheckServing()
		if notServing == nil {
			read()
		}
	})
	return cmp.Or(err, notServing)
}

// readBarrier waits until the local state includes every acknowledged write and may be served.
func (m *Member) readBarrier(ctx context.Context) error {
	r, err := m.awaitGroup(ctx)
	if err != nil {
		return err
	}
	_, err = r.Read(ctx)
	return cmp.Or(m.state.Host().CheckServing(), err)
}

// ReadStale calls read on the local state, which may lag behind other members, and returns the
// index of the last applied entry. It returns 0 without calling read if the member has no group yet
// or must not serve its state (see ErrDiverged and ErrVersion).
//
// After a restart, it first waits for the replay of the member's own Raft log, which needs no
// quorum. The state is then no older than before the restart, except for the entries that
// Status().Unconfirmed counts. If the replay waits for a mutex for 10 s, the caller may hold that
// mutex, so ReadStale returns 0 without calling read.
func (m *Member) ReadStale(read func()) Index {
	if m.replicaOrNil() == nil || m.awaitReplay() != nil {
		return 0
	}
	var at Index
	_ = m.readLocal(context.Background(), func() { // after an error, at is 0
		at = m.state.Position().Index
		read()
	})
	return at
}

// Applied returns the index of the last entry applied on this member. Inside Read, it is the index
// of an in-memory state. An on-disk state is not locked, so a View can reflect other entries.
func (m *Member) Applied() Index {
	if m.replicaOrNil() == nil {
		return 0
	}
	return m.state.Position().Index
}

// Status returns the member's Raft status. It is the zero value until the member has a group.
func (m *Member) Status() replica.Status {
	if r := m.replicaOrNil(); r != nil {
		return r.Status()
	}
	return replica.Status{}
}
