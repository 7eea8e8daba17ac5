package diagnostics

import (
	"cmp"
	"context"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"
)

// Stream holds the counters of one watch stream.
type Stream struct {
	id     uint64
	client string
	since  time.Time

	watchers              atomic.Int64
	messages, events, out atomic.Uint64

	mu       sync.Mutex
	known    bool // key and end are set
	key, end []byte

	// sent holds the byte counter at the last two samples, newest first. It is guarded by
	// Recorder.mu.
	sent [2]uint64
}

// sampleEvery is the minimum interval at which Costs samples the byte counters.
const sampleEvery = 3 * time.Second

// Cost is the traffic of a watch stream.
type Cost struct {
	// ID identifies the stream within a member.
	ID     uint64
	Client string
	Since  time.Time
	// Watchers is the current number of watchers. Key and End are the range of the first one.
	Watchers int64
	Key, End []byte
	// Messages, Events and Bytes count what has been sent on the stream.
	Messages, Events, Bytes uint64
}

// recentCost is a Cost with the bytes sent since the second-to-last sample.
type recentCost struct {
	Cost
	recent uint64
}

// Costs returns up to limit open watch streams, those with the most recent traffic first.
func (n *Recorder) Costs(limit int) []Cost {
	n.mu.Lock()
	sample := time.Since(n.sampled) >= sampleEvery
	if sample {
		n.sampled = time.Now()
	}
	all := make([]recentCost, 0, len(n.streams))
	for s := range n.streams {
		c := s.cost()
		all = append(all, recentCost{c, c.Bytes - s.sent[1]})
		if sample {
			s.sent = [2]uint64{c.Bytes, s.sent[0]}
		}
	}
	n.mu.Unlock()
	slices.SortFunc(all, func(a, b recentCost) int {
		return cmp.Or(cmp.Compare(b.recent, a.recent), cmp.Compare(b.Bytes, a.Bytes),
			cmp.Compare(a.ID, b.ID))
	})
	out := make([]Cost, min(len(all), limit))
	for i := range out {
		out[i] = all[i].Cost
	}
	return out
}

func (s *Stream) cost() Cost {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Cost{
		ID: s.id, Client: s.client, Since: s.since, Watchers: s.watchers.Load(),
		Key: s.key, End: s.end,
		Messages: s.messages.Load(), Events: s.events.Load(), Bytes: s.out.Load(),
	}
}

// Stream is a gRPC stream interceptor that counts the traffic of watch streams.
func (n *Recorder) Stream(
	srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler,
) error {
	if info.FullMethod != pb.Watch_Watch_FullMethodName {
		return handle(srv, stream)
	}
	ctx := stream.Context()
	s := &Stream{since: time.Now(), client: cutText(ClientOf(ctx, func(name string) []string {
		return metadata.ValueFromIncomingContext(ctx, name)
	}))}
	n.mu.Lock()
	n.lastID++
	s.id = n.lastID
	n.streams[s] = struct{}{}
	n.mu.Unlock()
	defer func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.streams, s)
	}()
	return handle(srv, &countedStream{stream, s})
}

type countedStream struct {
	grpc.ServerStream
	stream *Stream
}

// eventBatch is a watch response that contains only events.
type eventBatch interface {
	EventCount() int
	EventBytes() int
}

// SendMsg implements grpc.ServerStream.
func (c *countedStream) SendMsg(m any) error {
	s := c.stream
	switch m := m.(type) {
	case eventBatch:
		s.events.Add(uint64(m.EventCount()))
		s.out.Add(uint64(m.EventBytes()))
	case *pb.WatchResponse:
		switch {
		case m.Created && !m.Canceled:
			s.watchers.Add(1)
		case m.Canceled && !m.Created:
			s.watchers.Add(-1)
		}
		s.out.Add(uint64(proto.Size(m)))
	}
	s.messages.Add(1)
	return c.ServerStream.SendMsg(m)
}

// RecvMsg implements grpc.ServerStream.
func (c *countedStream) RecvMsg(m any) error {
	err := c.ServerStream.RecvMsg(m)
	if req, ok := m.(*pb.WatchRequest); ok && err == nil {
		c.stream.recordRange(req.GetCreateRequest())
	}
	return err
}

// recordRange records the key range of the stream's first watcher.
func (s *Stream) recordRange(req *pb.WatchCreateRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if req != nil && !s.known {
		s.known, s.key, s.end = true, cut(req.Key), cut(req.RangeEnd)
	}
}

const (
	// forwardedFor is the metadata key in which the JSON gateway passes the client address. Only
	// the last address is the one that the gateway saw; a client can forge those before it.
	forwardedFor = "x-forwarded-for"
	// inProcess is the network of the gateway's connection. External clients cannot use it.
	inProcess = "bufconn"
)

// ClientOf describes the caller by its address, preceded by the common name of its client
// certificate if there is one. header returns the request's metadata values for a key.
func ClientOf(ctx context.Context, header func(name string) []string) string {
	p, ok := peer.FromContext(ctx)
	if !ok || p.Addr == nil {
		return "unknown"
	}
	if via := header(forwardedFor); len(via) > 0 && p.Addr.Network() == inProcess {
		last := via[len(via)-1]
		return last[strings.LastIndexByte(last, ' ')+1:] + " over HTTP"
	}
	address := p.Addr.String()
	if _, isTCP := p.Addr.(*net.TCPAddr); !isTCP {
		address = "this machine"
	}
	if info, ok := p.AuthInfo.(credentials.TLSInfo); ok {
		for _, chain := range info.State.VerifiedChains {
			if len(chain) > 0 && chain[0].Subject.CommonName != "" {
				return chain[0].Subject.CommonName + " at " + address
			}
		}
	}
	return address
}
