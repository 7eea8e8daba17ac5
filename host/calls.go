package host

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host/hostpb"
)

// ErrCommandMismatch is returned by Propose if an earlier attempt of the same RPC, or an earlier
// use of the same idempotency key, applied a different command in its place. This command was not
// applied. The error wraps ErrUnknown, because the earlier command may have been another encoding
// of the same operation. WithCommandName resolves that ambiguity.
var ErrCommandMismatch = fmt.Errorf("%w: an earlier attempt of this request applied a different "+
	"command: use an idempotency key for one command only, and host.WithCommandName in a handler "+
	"whose commands can differ between attempts", ErrUnknown)

// WithCommandName returns a context that identifies one command within an RPC or an idempotency
// key. Of all proposals with that name, the first is applied, and the others return its result even
// if their content differs.
//
// Use names in a handler whose commands can differ between attempts: conditional ones, or ones with
// the time or a random value. Outside an RPC from hostclient or an idempotency key, the name has no
// effect. All attempts of a call must use the same names, also if they reach different versions of
// the program: a named command never matches an unnamed one.
func WithCommandName(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, commandNameKey{}, name)
}

// WithIdempotencyKey returns a context whose command is applied once, however often and on
// whichever member it is proposed with the same key. It replaces the session number of an RPC. An
// empty key returns ctx. Only Member.Propose and ProposeIndexed use the key; package hostclient
// does not send it.
//
// A key covers one command, or one for each WithCommandName. All clients share the keys, so prefix
// a key with the caller's identity if clients do not trust each other. The group remembers the
// MaxSessions most recently used keys, with up to MaxKeptBytes of results, and treats a key that it
// has forgotten as new.
func WithIdempotencyKey(ctx context.Context, key string) context.Context {
	if key == "" {
		return ctx
	}
	session, call := implicitSession("key " + key)
	return context.WithValue(ctx, callKey{}, &request{
		id: commandID{session: session, step: step{call: call}},
	})
}

// Context keys of a *request and of a command's name.
type (
	callKey        struct{}
	commandNameKey struct{}
)

// request is one attempt of an RPC with a session number, or a use of an idempotency key.
type request struct {
	id     commandID // without a part
	origin *Member   // received the RPC; nil for an idempotency key

	hasRead       atomic.Bool
	untracedReads uint64 // when the attempt began

	mu    sync.Mutex
	parts map[uint64]*partsOfAttempt // by group
}

func (r *request) partsIn(group uint64) *partsOfAttempt {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.parts == nil {
		r.parts = make(map[uint64]*partsOfAttempt)
	}
	if r.parts[group] == nil {
		r.parts[group] = new(partsOfAttempt)
	}
	return r.parts[group]
}

// maxNumberBytes is the maximum encoded size of a commandID.
const maxNumberBytes = 4 * binary.MaxVarintLen64

// implicitBit is set in the ID of an implicit session, which its first command creates. Implicit
// sessions hold the results for idempotency keys and for the RPCs of other groups. They have their
// own table, so that they cannot evict the sessions of clients.
const implicitBit = 1 << 63

// implicitSession derives the ID of an implicit session, and 64 more bits, from a name.
func implicitSession(name string) (id, more uint64) {
	sum := sha256.Sum256([]byte(name))
	return binary.BigEndian.Uint64(sum[:]) | implicitBit, binary.BigEndian.Uint64(sum[8:])
}

// recordRead notes that the RPC of ctx, if any, has read a replicated state.
func recordRead(ctx context.Context) {
	if r, ok := ctx.Value(callKey{}).(*request); ok {
		r.hasRead.Store(true)
	}
}

// untracedReads counts the calls of ReadStale and Disk.View in this process. They have no context,
// so any handler that is running may have made them.
var untracedReads atomic.Uint64

// proposeNumbered proposes an application command of r, with its commandID. stamp is its prefix.
// The member must have a group.
func (m *Member) proposeNumbered(
	ctx context.Context, r *request, stamp, command []byte,
) (*reply, error) {
	id := r.id
	if r.origin != nil && r.origin != m {
		if _, err := r.origin.await(ctx); err != nil {
			return nil, err
		}
		if r.origin.identity.Cluster != m.identity.Cluster {
			name := fmt.Sprint("session ", r.origin.firstGroup(), id.session)
			id.session, _ = implicitSession(name)
		}
	}
	level := m.state.records().features().Level
	if id.session&implicitBit != 0 && level < 2 {
		return nil, ErrUpgradePending
	}
	send := func(part uint64) (*reply, error) {
		id.part = part
		return m.replicate(ctx, append(id.append(append(stamp, kindNumbered)), command...))
	}
	if name, named := ctx.Value(commandNameKey{}).(string); named {
		return send(namedPart(name))
	}
	if r.origin == nil { // the context of an idempotency key can be reused for retries
		return send(contentPart(hashBytes(command), 0))
	}
	parts := r.partsIn(m.identity.Cluster)
	at, part, err := parts.begin(hashBytes(command), callSite(), level,
		r.hasRead.Load() || r.untracedReads != untracedReads.Load())
	if err != nil {
		return nil, err
	}
	answer, err := send(part)
	return answer, parts.end(at, answer, err)
}

// firstGroup returns an ID of this member's group that a recovery does not change.
func (m *Member) firstGroup() uint64 {
	if earlier := m.state.records().members().RestoredFrom; len(earlier) > 0 {
		return earlier[0]
	}
	return m.identity.Cluster
}

// numberCalls is an interceptor that copies an RPC's session number into its context.
func (m *Member) numberCalls(
	ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (any, error) {
	texts := metadata.ValueFromIncomingContext(ctx, hostpb.SessionKey)
	if len(texts) == 0 {
		return handle(ctx, req)
	}
	r := &request{origin: m, untracedReads: untracedReads.Load()}
	fields := strings.Split(texts[0], "/")
	bad := len(texts) != 1 || len(fields) != 3
	for i, field := range []*uint64{&r.id.session, &r.id.call, &r.id.answered} {
		if bad {
			break
		}
		n, err := strconv.ParseUint(fields[i], 10, 64)
		*field, bad = n, err != nil
	}
	if bad || r.id.answered > r.id.call || r.id.session&implicitBit != 0 {
		return nil, status.Errorf(codes.InvalidArgument,
			"metadata %s %.100q: expected session/call/answered, with answered <= call",
			hostpb.SessionKey, texts)
	}
	return handle(context.WithValue(ctx, callKey{}, r), req)
}
