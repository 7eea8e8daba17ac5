package host

import (
	"context"
	"slices"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/session"
)

// Limits on sessions. They must be the same on all members, because sessions are evicted
// deterministically by the state machine and never by a timer.
const (
	// MaxSessions is the number of sessions kept. Opening another evicts the least recently used
	// one. As many idempotency keys are kept in addition, with their own MaxKeptBytes.
	MaxSessions = session.MaxSessions // 65,536
	// MaxKeptBytes limits the total size of the results that are cached for retries. Above it, the
	// least recently used sessions are evicted.
	MaxKeptBytes = session.MaxKeptBytes // 64 MiB
	// MaxOpenCalls limits the cached results of one session. A result is cached until the client
	// acknowledges it.
	MaxOpenCalls = session.MaxOpenCalls // 4,096
)

// These errors mean that this attempt of a numbered command was not applied.
var (
	// ErrSessionExpired is returned if the session was evicted. A first attempt had no effect. For
	// a retry, an earlier attempt may have been applied.
	ErrSessionExpired = session.ErrExpired
	// ErrAnswered is returned for a call whose result the client has already acknowledged.
	ErrAnswered = session.ErrAnswered
	// ErrTooManyCalls is returned if the session has MaxOpenCalls cached results.
	ErrTooManyCalls = session.ErrTooManyCalls
)

// ErrCommandMismatch is returned by Propose if an earlier attempt of the same RPC, or an earlier
// use of the same idempotency key, may have applied this command in another encoding. This proposal
// was not applied. The error wraps ErrUnknown. WithCommandName resolves the ambiguity.
//
// A command gets the result of an earlier attempt's command with the same name, or of an unnamed
// one with the same bytes. Otherwise it is applied, if each earlier command has already been
// matched or the two have different names. In every other case it fails with this error.
var ErrCommandMismatch = session.ErrCommandMismatch

// WithCommandName returns a context that identifies one command within an RPC or an idempotency
// key. Of all proposals with that name, the first is applied, and the others return its result even
// if their content differs.
//
// Use names in a handler whose commands can differ between attempts: conditional ones, or ones with
// the time or a random value. Outside an RPC from hostclient or an idempotency key, the name has no
// effect. A build can add names in a rolling deployment. The unnamed commands of one call are
// proposed one at a time.
func WithCommandName(ctx context.Context, name string) context.Context {
	return session.WithName(ctx, name)
}

// WithIdempotencyKey returns a context whose command is applied once, however often and on
// whichever member it is proposed with the same key. It replaces the session number of an RPC. An
// empty key returns ctx. Only Member.Propose and ProposeIndexed use the key; package hostclient
// does not send it.
//
// A key covers one command, or one for each WithCommandName. All clients share the keys, so prefix
// a key with the caller's identity if clients do not trust each other. The group remembers the
// MaxSessions most recently used keys, with up to MaxKeptBytes of results, and treats a key that it
// has forgotten as new. A rejection is remembered like any other result, so a corrected command
// needs a new key.
func WithIdempotencyKey(ctx context.Context, key string) context.Context {
	if key == "" {
		return ctx
	}
	return session.WithKey(ctx, key)
}

// proposeNumbered proposes an application command of r. stamp is its prefix. The member must have a
// group.
func (m *Member) proposeNumbered(
	ctx context.Context, r *session.Request, stamp, command []byte,
) (*session.Reply, error) {
	c := session.Command{
		Data: command, Group: m.identity.Cluster, Level: m.state.Versions().Level,
		Send: func(h session.Header) (*session.Reply, error) {
			framed := hoststate.AppendNumbered(stamp, h, command)
			stamp = slices.Clip(stamp) // the replica may retain the buffer
			return m.replicate(ctx, framed)
		},
	}
	return r.Propose(ctx, c)
}

// groupIDs is the session.Origin of the RPCs that this member receives.
func (m *Member) groupIDs(ctx context.Context) (current, first uint64, err error) {
	if _, err := m.awaitGroup(ctx); err != nil {
		return 0, 0, err
	}
	if earlier := m.state.Members().RestoredFrom; len(earlier) > 0 {
		return m.identity.Cluster, earlier[0], nil
	}
	return m.identity.Cluster, m.identity.Cluster, nil
}
