package host

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host/internal/hoststate"
)

// MaxEventBytes is the size of the latest events that a group keeps for its subscribers. An event
// counts as 129 bytes plus its length.
const MaxEventBytes = hoststate.MaxEventBytes

// ErrEventsLost is returned by Subscribe, wrapped, if the group does not have all events after the
// requested one: the subscriber has fallen more than MaxEventBytes behind, or the group was
// restored. Its gRPC code is OutOfRange. The subscriber must read the state again; see LastEvent.
var ErrEventsLost = hoststate.ErrEventsLost

// Publish passes a copy of event to the callers of Member.Subscribe on all members. Like Schedule,
// it may only be called from Apply, and has no effect if the command is rejected. Below feature
// level 4 the event is discarded, and Subscribe fails with ErrUpgradePending.
func (c CommandInfo) Publish(event []byte) { c.effects.Publish(event) }

// Subscribe calls send with each event that Apply has published after the one with the sequence
// number after, in order, and then waits for more. 0 starts with the group's first event. Sequence
// numbers are consecutive and the same on all members, so a subscriber resumes on any member with
// the last number that it has received. send may keep the event, and may block: it delays neither
// commands nor other subscribers.
//
// Subscribe returns the error of send, of ctx, or ErrEventsLost. It returns an error with the gRPC
// code Unavailable when the member shuts down, and within five election timeouts (at least 5 s)
// after it has lost contact with its group or has stopped applying commands. A handler can return
// the error unchanged.
func (m *Member) Subscribe(
	ctx context.Context, after uint64, send func(sequence uint64, event []byte) error,
) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(m.serving, func() { cancel(m.stoppedError(nil)) })()
	losses := m.contactLosses.Load()
	// The subscriber may come from a member that is ahead of this one.
	if err := m.confirmContact(ctx); err != nil {
		return subscriptionError(ctx, err)
	}
	state := m.state.Host()
	if state.Versions().Level < hoststate.EffectsLevel {
		return subscriptionError(ctx, ErrUpgradePending)
	}
	for ctx.Err() == nil {
		changed := m.Changed()
		if err := state.CheckServing(); err != nil {
			return subscriptionError(ctx, err)
		}
		sequence, event, err := state.EventAfter(after)
		switch {
		case err != nil:
			return subscriptionError(ctx, err)
		case sequence != 0:
			if err := send(sequence, event); err != nil {
				return err
			}
			after = sequence
		case m.contactLosses.Load() != losses:
			return subscriptionError(ctx, errNoProgress)
		default:
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	}
	return subscriptionError(ctx, ctx.Err())
}

// LastEvent returns the sequence number of the latest event on this member, or 0. To read the state
// and then follow its changes, call LastEvent first in the callback of Read, and subscribe after
// that number. For an in-memory state the two match exactly. An on-disk state uses
// Reader.LastEvent. A read of an Engine can already reflect some of the later events.
func (m *Member) LastEvent() uint64 {
	if m.replicaOrNil() == nil {
		return 0
	}
	return m.state.Host().LastEvent()
}

// subscriptionEnd is an error of Subscribe, with the gRPC code that a subscriber acts on.
type subscriptionEnd struct {
	error
	code codes.Code
}

// Unwrap returns the wrapped error.
func (e *subscriptionEnd) Unwrap() error { return e.error }

// GRPCStatus returns the status that a client receives if a handler returns e.
func (e *subscriptionEnd) GRPCStatus() *status.Status { return status.New(e.code, e.Error()) }

func subscriptionError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	switch {
	case errors.Is(err, ErrEventsLost):
		return &subscriptionEnd{err, codes.OutOfRange}
	case ctx.Err() != nil && errors.Is(err, ctx.Err()):
		return &subscriptionEnd{err, status.FromContextError(err).Code()}
	}
	return &subscriptionEnd{fmt.Errorf("subscription interrupted: %w", err), codes.Unavailable}
}
