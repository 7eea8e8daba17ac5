package host

import (
	"sync/atomic"

	"google.golang.org/protobuf/proto"
)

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

func (k responseKey) index() uint64 { return (mix(k.session, 0) + k.call) % maxRecentResponses }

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
