package host

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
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
// use of the same idempotency key, may have applied this command in another encoding. This proposal
// was not applied. The error wraps ErrUnknown. WithCommandName resolves the ambiguity.
//
// A command gets the result of an earlier attempt's command with the same name, or of an unnamed
// one with the same bytes. Otherwise it is applied, if each earlier command has already been
// matched or the two have different names. In every other case it fails with this error.
//
// Config.ExactRetries describes the exceptions that apply by default.
var ErrCommandMismatch = fmt.Errorf("%w: an earlier attempt of this request applied a different "+
	"command: use an idempotency key for one command only, and host.WithCommandName in a handler "+
	"whose commands can differ between attempts", ErrUnknown)

// WithCommandName returns a context that identifies one command within an RPC or an idempotency
// key. Of all proposals with that name, the first is applied, and the others return its result even
// if their content differs.
//
// Use names in a handler whose commands can differ between attempts: conditional ones, or ones with
// the time or a random value. Outside an RPC from hostclient or an idempotency key, the name has no
// effect. From feature level 3, a build that sets Config.ExactRetries can add names in a rolling
// deployment. Under an idempotency key, the previous build must have set it too.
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

	// These are the inputs of mayHaveRead.
	hasRead       atomic.Bool
	untracedReads uint64 // when the attempt began

	// needsSameBytes is set if a retry can match one of the commands only by its content, and
	// mismatched if a command has failed with ErrCommandMismatch.
	needsSameBytes, mismatched atomic.Bool

	mu     sync.Mutex
	groups map[uint64]*groupAttempt
}

// groupAttempt is the share of a request that concerns one group.
type groupAttempt struct {
	attempt
	// serial admits one unnamed command at a time, and is nil without Config.ExactRetries. Of
	// concurrent ones, all but the first would have to be proposed again.
	serial chan struct{}
}

func (r *request) attemptOn(m *Member) *groupAttempt {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.groups == nil {
		r.groups = make(map[uint64]*groupAttempt)
	}
	a := r.groups[m.identity.Cluster]
	if a == nil {
		a = new(groupAttempt)
		if m.cfg.ExactRetries {
			a.exact, a.serial = true, make(chan struct{}, 1)
		}
		r.groups[m.identity.Cluster] = a
	}
	return a
}

// maxNumberBytes is the maximum encoded size of a commandID and a partCounts.
const maxNumberBytes = 4*binary.MaxVarintLen64 + 2*binary.MaxVarintLen16

// implicitBit is set in the ID of an implicit session, which its first command creates. Implicit
// sessions hold the results for idempotency keys and for the RPCs of other groups. They have their
// own table, so that they cannot evict the sessions of clients.
const implicitBit = 1 << 63

// implicitSession derives the ID of an implicit session, and 64 more bits, from a name.
func implicitSession(name string) (id, more uint64) {
	sum := sha256.Sum256([]byte(name))
	return binary.BigEndian.Uint64(sum[:]) | implicitBit, binary.BigEndian.Uint64(sum[8:])
}

// proposeNumbered proposes an application command of r, with its commandID. stamp is its prefix.
// The member must have a group.
func (m *Member) proposeNumbered(
	ctx context.Context, r *request, stamp, command []byte,
) (*reply, error) {
	p, err := m.newProposal(ctx, r, stamp, command)
	if err != nil {
		return nil, err
	}
	number := contentPart(p.hash, 0) // the context of an idempotency key can be reused for retries
	name, named := ctx.Value(commandNameKey{}).(string)
	if named {
		number = namedPart(name)
	}
	if r.origin == nil && !m.cfg.ExactRetries {
		return p.send(number, anyParts)
	}
	a := r.attemptOn(m)
	if !a.exact {
		p.site, p.hasRead = callSite(), r.mayHaveRead()
	}
	if named || r.origin == nil {
		return a.propose(number, p)
	}
	if a.exact {
		select {
		case a.serial <- struct{}{}:
			defer func() { <-a.serial }()
		case <-ctx.Done(): // send fails
		}
	}
	if a.exact || p.hasRead {
		r.needsSameBytes.Store(true)
	}
	return a.proposeUnnamed(p)
}

func (m *Member) newProposal(
	ctx context.Context, r *request, stamp, command []byte,
) (proposal, error) {
	id := r.id
	if r.origin != nil && r.origin != m {
		if _, err := r.origin.await(ctx); err != nil {
			return proposal{}, err
		}
		if r.origin.identity.Cluster != m.identity.Cluster {
			name := fmt.Sprint("session ", r.origin.firstGroup(), id.session)
			id.session, _ = implicitSession(name)
		}
	}
	p := proposal{hash: hashBytes(command), level: m.state.records().features().Level}
	if id.session&implicitBit != 0 && p.level < 2 {
		return proposal{}, ErrUpgradePending
	}
	p.send = func(part uint64, examined partCounts) (*reply, error) {
		id.part = part
		framed := append(appendNumbered(stamp, id, examined), command...)
		stamp = slices.Clip(stamp) // the replica may retain the buffer
		return m.replicate(ctx, framed)
	}
	return p, nil
}

// recordError notes the error of one of the request's commands.
func (r *request) recordError(err error) {
	if errors.Is(err, ErrCommandMismatch) {
		r.mismatched.Store(true)
	}
}

// firstGroup returns an ID of this member's group that a recovery does not change.
func (m *Member) firstGroup() uint64 {
	if earlier := m.state.records().members().RestoredFrom; len(earlier) > 0 {
		return earlier[0]
	}
	return m.identity.Cluster
}

// numberCalls is an interceptor that copies an RPC's session number into its context. If the
// commands of a retry do not match, it returns the response of an attempt that has completed.
func (m *Member) numberCalls(
	ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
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
	resp, err := handle(context.WithValue(ctx, callKey{}, r), req)
	switch key := (responseKey{r.id.session, r.id.call, info.FullMethod}); {
	case err == nil && r.needsSameBytes.Load():
		m.servers.responses.store(key, resp)
	case err != nil && r.mismatched.Load():
		if first, ok := m.servers.responses.load(key); ok {
			return first, nil
		}
	}
	return resp, err
}
