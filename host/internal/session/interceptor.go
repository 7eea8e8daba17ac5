package session

import (
	"context"
	"strconv"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/host/internal/digest"
)

// Interceptor creates a Request for each RPC that has a session number.
type Interceptor struct {
	Origin Origin

	responses recentResponses
}

// Intercept copies an RPC's session number into its context. If the
// commands of a retry do not match, it returns the response of an attempt that has completed.
func (in *Interceptor) Intercept(
	ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (any, error) {
	texts := metadata.ValueFromIncomingContext(ctx, hostpb.SessionKey)
	if len(texts) == 0 {
		return handle(ctx, req)
	}
	var h Header
	fields := strings.Split(texts[0], "/")
	bad := len(texts) != 1 || len(fields) != 3
	for i, field := range []*uint64{&h.Session, &h.Call, &h.Answered} {
		if bad {
			break
		}
		n, err := strconv.ParseUint(fields[i], 10, 64)
		*field, bad = n, err != nil
	}
	if bad || h.Answered > h.Call || h.Session&implicitBit != 0 {
		return nil, status.Errorf(codes.InvalidArgument,
			"metadata %s %.100q: expected session/call/answered, with answered <= call",
			hostpb.SessionKey, texts)
	}
	ctx, r := WithRequest(ctx, h, in.Origin)
	resp, err := handle(ctx, req)
	switch key := (responseKey{h.Session, h.Call, info.FullMethod}); {
	case err == nil && r.needsSameBytes.Load():
		in.responses.store(key, resp)
	case err != nil && r.mismatched.Load():
		if first, ok := in.responses.load(key); ok {
			return first, nil
		}
	}
	return resp, err
}

// Limits of recentResponses.
const (
	maxRecentResponses     = 1024
	maxRecentResponseBytes = 4 << 10
)

// recentResponses holds the responses of handlers that have completed on this member. If a response
// is lost and the retry's commands do not match, nothing remains to be applied, so the first
// response is correct. It is a cache: after a miss, the outcome is unknown.
type recentResponses [maxRecentResponses]atomic.Pointer[recentResponse]

type recentResponse struct {
	key     responseKey
	message proto.Message
}

type responseKey struct {
	session, call uint64
	method        string
}

func (k responseKey) index() uint64 {
	return (digest.Mix(k.session, 0) + k.call) % maxRecentResponses
}

func (c *recentResponses) store(key responseKey, response any) {
	if m, ok := response.(proto.Message); ok && proto.Size(m) <= maxRecentResponseBytes {
		c[key.index()].Store(&recentResponse{key, proto.Clone(m)})
	}
}

func (c *recentResponses) load(key responseKey) (proto.Message, bool) {
	if r := c[key.index()].Load(); r != nil && r.key == key {
		return proto.Clone(r.message), true
	}
	return nil, false
}
