package host

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"runtime"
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
// effect.
func WithCommandName(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, commandNameKey{}, name)
}

// WithIdempotencyKey returns a context whose command is applied once, however often and on
// whichever member it is proposed with the same key. It replaces the session number of an RPC. An
// empty key returns ctx.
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

	mu sync.Mutex
	// proposed has the content hashes of the RPC's unnamed commands so far, by group.
	proposed map[uint64][]uint64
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

// The part number of a command identifies it among the commands of its call. It has three forms:
//
//	0 | 0 | position                                      below feature level 2
//	1 | 0 | content, 32 bits | site, 16 bits | position   the position has 14 bits
//	0 | 1 | hash of the name, 62 bits
//
// The position counts the unnamed commands of an attempt. The content is a hash of the command, and
// of how often the attempt has proposed it before.
//
// Different content at the same position is either another command, because the handler took
// another path, or the same command with a new timestamp or random ID. It counts as the latter if
// the handler has not read the state, and proposes from the same call stack. The site is a hash of
// that stack, or 0 if the handler may have read the state.
const (
	fingerprintBit = 1 << 63
	namedBit       = 1 << 62
	contentMask    = (1<<32 - 1) << 30
	siteMask       = (1<<16 - 1) << 14
	positionMask   = 1<<14 - 1
)

// findResult returns the result for a part that an earlier attempt has already applied, or
// ErrCommandMismatch if that attempt applied a different command at the same position.
func findResult(kept []part, number, level uint64) (r reply, found bool) {
	for _, p := range kept {
		hasFingerprints := p.number&number&fingerprintBit != 0
		switch differing := p.number ^ number; {
		case differing == 0:
			return p.clone(), true
		case level < 2 || (p.number|number)&namedBit != 0:
		case hasFingerprints && differing&contentMask == 0:
			return p.clone(), true
		case differing&positionMask != 0:
		case !hasFingerprints: // one attempt preceded the upgrade to level 2
			return p.clone(), true
		case number&siteMask != 0 && differing&siteMask == 0:
			r, found = p.clone(), true // unless the content of a later part matches
		default:
			r, found = reply{err: ErrCommandMismatch}, true
		}
	}
	return r, found
}

// callSite returns a hash of the call stack, in the position of siteMask and never 0. It is the
// same in all processes of one executable, wherever they have loaded it.
func callSite() uint64 {
	var stack [16]uintptr
	hash := uint64(firstHash)
	for _, pc := range stack[:runtime.Callers(1, stack[:])] {
		hash = mix(hash, uint64(pc-stack[0]))
	}
	return max(mix(hash, 0)&siteMask, positionMask+1)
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

func isNumbered(ctx context.Context) bool { return ctx.Value(callKey{}) != nil }

// appendKind appends the kind of an application command to b, and its commandID if it has one. The
// member must have a group.
func (m *Member) appendKind(ctx context.Context, b, command []byte) ([]byte, error) {
	r, _ := ctx.Value(callKey{}).(*request)
	if r == nil {
		return append(b, kindCommand), nil
	}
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
	if name, named := ctx.Value(commandNameKey{}).(string); named {
		hash, _ := implicitSession(name)
		id.part = hash&^fingerprintBit | namedBit
	} else {
		id.part = r.nextPart(m.identity.Cluster, hashBytes(command), level)
	}
	return id.append(append(b, kindNumbered)), nil
}

// firstGroup returns an ID of this member's group that a recovery does not change.
func (m *Member) firstGroup() uint64 {
	if earlier := m.state.records().members().RestoredFrom; len(earlier) > 0 {
		return earlier[0]
	}
	return m.identity.Cluster
}

// nextPart returns the part number of the request's next unnamed command in a group.
func (r *request) nextPart(group, hash, level uint64) uint64 {
	var position, repeats uint64
	if r.origin != nil { // the context of an idempotency key can be reused for retries
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, earlier := range r.proposed[group] {
			if position++; earlier == hash {
				repeats++
			}
		}
		if r.proposed == nil {
			r.proposed = make(map[uint64][]uint64)
		}
		r.proposed[group] = append(r.proposed[group], hash)
	}
	if level < 2 {
		return position
	}
	number := fingerprintBit | mix(mix(hash, 0), repeats)&contentMask | position&positionMask
	if r.origin != nil && !r.hasRead.Load() && r.untracedReads == untracedReads.Load() {
		number |= callSite()
	}
	return number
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
