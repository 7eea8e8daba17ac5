package session

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/kvorum/kvorum/host/internal/digest"
	"github.com/kvorum/kvorum/replica"
)

// ErrCommandMismatch is documented as host.ErrCommandMismatch.
var ErrCommandMismatch = fmt.Errorf("%w: an earlier attempt of this request applied a different "+
	"command: use an idempotency key for one command only, and host.WithCommandName in a handler "+
	"whose commands can differ between attempts", replica.ErrUnknown)

// ErrUpgradePending is documented as host.ErrUpgradePending.
var ErrUpgradePending = errors.New("the group does not support this kind of proposal yet: " +
	"upgrade and start all members, and run them without --hold-upgrade")

// Request is one attempt of an RPC with a session number, or a use of an idempotency key.
type Request struct {
	header Header // without a part
	origin Origin // nil for an idempotency key

	// needsSameBytes is set if a retry can match one of the commands only by its content, and
	// mismatched if a command has failed with ErrCommandMismatch.
	needsSameBytes, mismatched atomic.Bool

	mu     sync.Mutex
	groups map[uint64]*attempt
}

// Origin identifies the group that received an RPC, by its current ID and by its first one, which a
// recovery does not change. It blocks until the member has a group.
type Origin func(context.Context) (current, first uint64, err error)

// Context keys of a *Request and of a command's name.
type (
	callKey        struct{}
	commandNameKey struct{}
)

// WithRequest begins an attempt of the call that h identifies.
func WithRequest(ctx context.Context, h Header, origin Origin) (context.Context, *Request) {
	r := &Request{header: h, origin: origin}
	return context.WithValue(ctx, callKey{}, r), r
}

// WithKey returns a context with the Request for an idempotency key.
func WithKey(ctx context.Context, key string) context.Context {
	id, call := implicitSession("key " + key)
	ctx, _ = WithRequest(ctx, Header{Session: id, Call: call}, nil)
	return ctx
}

// WithName returns a context whose command is matched by name instead of by content.
func WithName(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, commandNameKey{}, name)
}

// FromContext returns the Request of ctx, if there is one.
func FromContext(ctx context.Context) (*Request, bool) {
	r, ok := ctx.Value(callKey{}).(*Request)
	return r, ok
}

// isRPC reports whether r belongs to an RPC rather than to an idempotency key.
func (r *Request) isRPC() bool { return r.origin != nil }

// Command is an application command that is proposed for a Request.
type Command struct {
	Data []byte
	// Group and Level are the ID and the feature level of the group that applies the command.
	Group, Level uint64
	// Send replicates Data with a header, and may be called repeatedly. If IsRefusal is true for
	// the error of the reply, Send must return that error.
	Send func(Header) (*Reply, error)
}

// Propose sends a command with the header that matches it with earlier attempts. It is safe for
// concurrent use.
func (r *Request) Propose(ctx context.Context, c Command) (*Reply, error) {
	h, err := r.headerFor(ctx, c)
	if err != nil {
		return nil, err
	}
	reply, err := r.match(ctx, c, proposal{
		hash: digest.Bytes(c.Data), level: c.Level,
		send: func(part uint64, examined partCounts) (*Reply, error) {
			h.part, h.examined, h.Conditional = part, examined, examined != anyParts
			return c.Send(h)
		},
	})
	if errors.Is(err, ErrCommandMismatch) {
		r.mismatched.Store(true)
	}
	return reply, err
}

// headerFor returns the header of c, without a part. In a group other than the one that received
// the RPC, the command belongs to an implicit session.
func (r *Request) headerFor(ctx context.Context, c Command) (Header, error) {
	h := r.header
	if r.isRPC() {
		current, first, err := r.origin(ctx)
		if err != nil {
			return h, err
		}
		if current != c.Group {
			h.Session, _ = implicitSession(fmt.Sprint("session ", first, h.Session))
		}
	}
	if h.Session&implicitBit != 0 && c.Level < 2 {
		return h, ErrUpgradePending
	}
	return h, nil
}

// match proposes p by its name, its content or its position.
func (r *Request) match(ctx context.Context, c Command, p proposal) (*Reply, error) {
	number := contentPart(p.hash, 0) // the context of an idempotency key can be reused for retries
	name, named := ctx.Value(commandNameKey{}).(string)
	if named {
		number = namedPart(name)
	}
	a := r.attemptOn(c.Group)
	if named || !r.isRPC() {
		return a.propose(number, p)
	}
	select {
	case a.serial <- struct{}{}:
		defer func() { <-a.serial }()
	case <-ctx.Done(): // send fails
	}
	r.needsSameBytes.Store(true)
	return a.proposeUnnamed(p)
}

func (r *Request) attemptOn(groupID uint64) *attempt {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.groups == nil {
		r.groups = make(map[uint64]*attempt)
	}
	a := r.groups[groupID]
	if a == nil {
		a = &attempt{serial: make(chan struct{}, 1)}
		r.groups[groupID] = a
	}
	return a
}
