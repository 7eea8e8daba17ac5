package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// peer holds the outgoing side of the connection to another member.
type peer struct {
	t      *GRPC
	id     group.MemberID
	ctx    context.Context
	cancel context.CancelCauseFunc
	wake   chan struct{} // signals that the queue may be non-empty

	mu          sync.Mutex
	urls        []string
	queue       []*raftpb.Message
	bytes       int  // total size of queue
	overflowed  bool // overflow was reported since the queue was last drained
	recheck     bool // a frame is due even if queue is empty; see requestRecheck
	goodURL     int  // index (mod len(urls)) of the last URL that accepted us
	counts      PeerStatus
	rpc         *connRef // used by Conn; nil before the first RPC and after a failure
	rpcFailures int      // number of times rpc was closed after a failure

	cancelSnapshot   context.CancelCauseFunc // cancels the latest outgoing snapshot; may be nil
	snapshotFailures int                     // consecutive failed snapshot transfers
	transfers        int                     // outgoing snapshots in progress
}

func newPeer(t *GRPC, id group.MemberID, urls []string) *peer {
	p := &peer{t: t, id: id, urls: urls, wake: make(chan struct{}, 1)}
	p.ctx, p.cancel = context.WithCancelCause(t.ctx)
	return p
}

func (p *peer) setURLs(urls []string) {
	p.mu.Lock()
	p.urls = urls
	p.mu.Unlock()
}

func (p *peer) status() PeerStatus {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.counts
}

// enqueue queues the messages that fit and drops the rest.
func (p *peer) enqueue(msgs []*raftpb.Message) {
	lost := 0
	p.mu.Lock()
	for _, m := range msgs {
		size := proto.Size(m)
		if len(p.queue) >= p.t.cfg.QueueMessages ||
			len(p.queue) > 0 && p.bytes+size > p.t.cfg.QueueBytes {
			lost++
			continue
		}
		p.queue = append(p.queue, m)
		p.bytes += size
	}
	p.counts.Dropped += uint64(lost)
	notify := lost > 0 && !p.overflowed
	p.overflowed = p.overflowed || notify
	p.mu.Unlock()
	wait.Signal(p.wake)
	if notify {
		p.t.handler.PeerUnreachable(p.id)
	}
}

// drain returns the queued messages and reuses spare, which the caller must no longer use, as the
// new queue.
func (p *peer) drain(spare []*raftpb.Message) []*raftpb.Message {
	clear(spare)
	p.mu.Lock()
	defer p.mu.Unlock()
	msgs := p.queue
	p.queue, p.bytes, p.overflowed = spare[:0], 0, false
	return msgs
}

// runPeer keeps a message stream to the peer open. It does so even between two followers, which
// exchange no messages, because membership changes check which peers are connected.
func (p *peer) runPeer() {
	defer p.t.running.Done()
	live := p.t.detector.track(p.id)
	defer p.t.detector.release(live)
	var down outage
	for failures, quick := 0, 0; ; {
		connected, err := p.stream(failures, live)
		if p.ctx.Err() != nil {
			return
		}
		if connected {
			failures, quick = 0, 0
			if time.Since(p.status().Since) >= backoffMin { // otherwise the peer may be flapping
				quick = quickRedials
			}
			p.t.cfg.Logger.Info("connection to peer closed", "peer", p.id.String(),
				"error", err)
		}
		failures++
		p.disconnected(err, down.recordFailure(p.status().Since, time.Now()))
		delay := time.Duration(failures-1) * quickRedialStep
		if failures > quick {
			delay = backoff(failures-quick, p.t.cfg.Random())
		}
		select {
		case <-time.After(delay):
		case <-live.redial:
		case <-p.ctx.Done():
			return
		}
	}
}

// firstTries is the number of failed attempts to reach a peer that has never been connected before
// a warning is logged. It allows for the members of a cluster starting at different times.
const firstTries = 8

// outage tracks a period during which a peer is unreachable, so that each one is logged once.
type outage struct {
	tries  int       // failed attempts; used only before the first connection
	since  time.Time // when the connection was lost; zero if never connected
	warned bool
}

// recordFailure records a failed attempt or a lost connection and reports whether to log the
// warning now. connected is when the lost connection was established, or zero for a failed attempt.
// A connection that lasts less than outageWarnDelay does not end an outage.
func (a *outage) recordFailure(connected, now time.Time) (warn bool) {
	a.tries++
	if !connected.IsZero() && (a.since.IsZero() || now.Sub(connected) >= outageWarnDelay) {
		a.since, a.warned = now, false
	}
	late := now.Sub(a.since) >= outageWarnDelay
	if a.since.IsZero() {
		late = a.tries >= firstTries
	}
	warn = late && !a.warned
	a.warned = a.warned || late
	return warn
}

// disconnected drops the queued messages, since it is unknown when they could be sent, and notifies
// the Handler.
func (p *peer) disconnected(err error, warn bool) {
	lost := p.drain(nil)
	p.mu.Lock()
	if p.counts.Active() {
		p.counts.Disconnects++
	}
	p.counts.Since = time.Time{}
	p.counts.Dropped += uint64(len(lost))
	p.mu.Unlock()
	if warn && !errors.Is(err, ErrRemoved) { // removal requires no operator action
		p.t.cfg.Logger.Warn("peer is unreachable; retrying", "peer", p.id.String(), "error", err)
	}
	p.t.handler.PeerUnreachable(p.id)
	if p.t.cfg.Refused != nil &&
		(errors.Is(err, ErrRefused) || errors.Is(err, ErrRemoved) || errors.Is(err, ErrWiped) ||
			errors.Is(err, ErrLeftBehind)) {
		p.t.cfg.Refused(p.id, err)
	}
}

// requestRecheck makes the connected peers check this member's admission again, and repeats that
// with a growing delay. A peer checks only when a frame arrives, and a removed member has nothing
// to send, so it would otherwise get no confirmation of its removal for removedLinger. The first
// checks may pass, because a peer confirms only a removal that is on its disk.
func (t *GRPC) requestRecheck(delay time.Duration) {
	if delay > removedLinger {
		return
	}
	time.AfterFunc(delay, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.closed {
			return
		}
		for _, p := range t.peers {
			p.mu.Lock()
			p.recheck = true
			p.mu.Unlock()
			wait.Signal(p.wake)
		}
		t.requestRecheck(2 * delay)
	})
}

// firstRecheckDelay is about the time that the peers need to flush a membership change.
const firstRecheckDelay = 10 * time.Millisecond

// sendRecheck sends a frame without messages, if requestRecheck has been called.
func (p *peer) sendRecheck(s grpc.ClientStream) error {
	p.mu.Lock()
	due := p.recheck
	p.recheck = false
	p.mu.Unlock()
	if !due {
		return nil
	}
	frame, err := appendFrame(nil, nil)
	if err != nil {
		return err
	}
	return s.SendMsg(mem.SliceBuffer(frame))
}

// stream connects to the peer and sends queued messages until an error occurs. connected reports
// whether the peer had accepted the stream.
func (p *peer) stream(try int, live *liveness) (connected bool, err error) {
	began := time.Now()
	conn, err := p.connect(try)
	if err != nil {
		return false, err
	}
	defer conn.release()
	ctx, cancel := context.WithCancelCause(p.ctx)
	defer cancel(nil)
	s, err := p.open(ctx, cancel, conn, &messagesStream)
	if err != nil {
		p.mu.Lock()
		urls := len(p.urls)
		p.mu.Unlock()
		p.t.detector.failed(live, conn.refused(err), time.Since(began), urls)
		if time.Since(began) >= dialDeadline {
			conn.abandon()
		}
		return false, err
	}
	p.t.detector.connected(live)
	defer p.t.detector.disconnected(live)
	p.mu.Lock()
	p.counts.Since = time.Now()
	p.goodURL = try
	p.mu.Unlock()
	p.t.cfg.Logger.Info("connected to peer", "peer", p.id.String())
	p.t.running.Add(1)
	go func() { // wait for the peer to close the stream
		defer p.t.running.Done()
		_, err := receive(s)
		cancel(fmt.Errorf("peer closed the stream: %w", decodeRejection(err)))
	}()
	var msgs []*raftpb.Message
	for {
		msgs = p.drain(msgs)
		err := p.sendAll(s, msgs)
		if len(msgs) == 0 {
			err = p.sendRecheck(s)
		}
		if err != nil {
			return true, errors.Join(err, context.Cause(ctx))
		}
		select {
		case <-p.wake:
		case <-ctx.Done():
			return true, context.Cause(ctx)
		}
	}
}

// sendAll sends messages in frames of up to targetFrameBytes, or of one larger message.
func (p *peer) sendAll(s grpc.ClientStream, msgs []*raftpb.Message) error {
	for len(msgs) > 0 {
		n, size := 0, 0
		for ; n < min(len(msgs), maxFrameMessages); n++ {
			next := proto.Size(msgs[n])
			if n > 0 && size+next > targetFrameBytes {
				break
			}
			size += next
		}
		buf := framePool.Get(size + 16*n + 16)
		var err error
		if *buf, err = appendFrame((*buf)[:0], msgs[:n]); err != nil {
			return err
		}
		frame := mem.NewBuffer(buf, framePool)
		size = frame.Len()
		if size > maxFrameBytes {
			return fmt.Errorf("frame too large: %d bytes, the maximum is %d", size, maxFrameBytes)
		}
		err = s.SendMsg(frame)
		frame.Free()
		if err != nil {
			return err
		}
		p.mu.Lock()
		p.counts.SentBytes += uint64(size)
		p.mu.Unlock()
		msgs = msgs[n:]
	}
	return nil
}

// url returns one of the peer's URLs. Successive values of try rotate through them.
func (p *peer) url(try int) (string, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.urls) == 0 {
		return "", ErrNoAddress
	}
	return p.urls[try%len(p.urls)], nil
}

// dial creates a connection of its own to one of the peer's URLs.
func (p *peer) dial(try int) (*grpc.ClientConn, error) {
	peerURL, err := p.url(try)
	if err != nil {
		return nil, err
	}
	return p.t.cfg.dial(peerURL, nil)
}

// dial creates a connection to a peer URL. It does not block.
func (c *Config) dial(peerURL string, outcome *attempt) (*grpc.ClientConn, error) {
	u, err := url.Parse(peerURL)
	if err != nil {
		return nil, fmt.Errorf("invalid peer URL: %w", err)
	}
	creds := insecure.NewCredentials()
	if u.Scheme == "https" || u.Scheme == "unixs" {
		if c.ClientTLS == nil {
			return nil, fmt.Errorf(
				"peer URL %s requires TLS, but this member has no peer TLS configuration", u)
		}
		creds = credentials.NewTLS(c.ClientTLS())
		if c.WrapTLS != nil {
			creds = wrappingCredentials{creds, c.WrapTLS}
		}
	}
	if outcome != nil {
		creds = observedCredentials{creds, outcome}
	}
	opts := []grpc.DialOption{
		grpc.WithTransportCredentials(creds), callOptions(), experimental.WithBufferPool(framePool),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time: keepAliveTime, Timeout: keepAliveTimeout,
		}),
		grpc.WithInitialWindowSize(1 << 20), grpc.WithWriteBufferSize(256 << 10),
		grpc.WithDisableServiceConfig(), grpc.WithNoProxy(),
	}
	network, address := "tcp", u.Host
	if u.Scheme == "unix" || u.Scheme == "unixs" {
		network, address = "unix", u.Host+u.Path
	}
	dial := c.Dial // a shared connection must not keep its first member in memory
	opts = append(opts,
		grpc.WithContextDialer(func(ctx context.Context, address string) (_ net.Conn, err error) {
			defer func() { outcome.record(err) }()
			ctx, cancel := context.WithTimeout(ctx, connectDeadline)
			defer cancel()
			if dial != nil && network == "tcp" {
				return dial(ctx, address)
			}
			return netutil.Dial(ctx, new(net.Dialer), network, address)
		}))
	return grpc.NewClient("passthrough:///"+address, opts...)
}

// open opens a stream and waits until the peer accepts it.
func (p *peer) open(
	ctx context.Context, cancel context.CancelCauseFunc, conn grpc.ClientConnInterface,
	desc *grpc.StreamDesc,
) (grpc.ClientStream, error) {
	late := time.AfterFunc(dialDeadline, func() {
		cancel(fmt.Errorf("no response within %v", dialDeadline))
	})
	defer late.Stop()
	s, err := conn.NewStream(metadata.NewOutgoingContext(ctx, p.t.header(p.id)), desc,
		"/"+serviceName+"/"+desc.StreamName)
	if err != nil {
		return nil, decodeRejection(err)
	}
	md, err := s.Header()
	if err == nil && md == nil {
		_, err = receive(s) // closed without a header; fetch the status
	}
	if err != nil {
		return nil, decodeRejection(err)
	}
	return s, nil
}

func decodeRejection(err error) error {
	kind := map[codes.Code]error{
		codes.FailedPrecondition: ErrRefused, codes.PermissionDenied: ErrRemoved,
		codes.DataLoss: ErrWiped,
		codes.NotFound: ErrLeftBehind,
	}[status.Code(err)]
	if kind != nil {
		return fmt.Errorf("%w: %s", kind,
			strings.TrimPrefix(status.Convert(err).Message(), kind.Error()+": "))
	}
	return err
}

// withPosition returns a copy of the MsgSnap m that describes the snapshot at pos. The view being
// sent may be newer than the snapshot that Raft requested.
func withPosition(m *raftpb.Message, pos group.Position) *raftpb.Message {
	c := proto.Clone(m).(*raftpb.Message)
	c.Snapshot = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		Index: new(uint64(pos.Index)), Term: new(uint64(pos.Term)),
		ConfState: pos.Config.ConfState(),
	}}
	return c
}
