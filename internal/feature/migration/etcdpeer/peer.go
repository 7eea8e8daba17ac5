package etcdpeer

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// maxQueuedMessages and maxQueuedBytes limit the send queue of one peer. An empty queue accepts
	// a message of any size.
	maxQueuedMessages = 4096
	maxQueuedBytes    = 64 << 20
	// redialInterval is the pause before a stream is opened again, as in etcd.
	redialInterval = 100 * time.Millisecond
	// readBufferBytes is the size of the read buffer of a stream.
	readBufferBytes = 64 << 10
	// warnInterval is the minimum time between two warnings about a peer that stays unreachable.
	warnInterval = time.Minute
)

var (
	errTimeout    = errors.New("timed out waiting for the peer")
	errURLChanged = errors.New("the peer URLs changed")
)

// peer holds the connections and the send queue for another member.
type peer struct {
	t      *Transport
	id     uint64
	ctx    context.Context // canceled when the peer is dropped
	cancel context.CancelFunc

	readers sync.Once
	// queue holds encoded messages. The goroutine of the outgoing messageStream sends them, or
	// runPoster if there is none.
	queue       chan []byte
	queuedBytes atomic.Int64
	// dropped and streamChanged wake runPoster.
	dropped, streamChanged chan struct{}
	// emptied wakes awaitSent.
	emptied chan struct{}

	mu sync.Mutex
	// urls starts with the URL to use next.
	urls []string
	// urlsCtx is canceled when the set of URLs changes.
	urlsCtx    context.Context
	cancelURLs context.CancelCauseFunc
	// outgoing holds the streams that the peer has opened.
	outgoing    map[streamType]*outgoingStream
	activeSince time.Time
	warnedAt    time.Time
}

// outgoingStream is the response to a peer's stream request.
type outgoingStream struct{ cancel context.CancelFunc }

func newPeer(t *Transport, id uint64) *peer {
	p := &peer{
		t: t, id: id, queue: make(chan []byte, maxQueuedMessages),
		dropped: make(chan struct{}, 1), streamChanged: make(chan struct{}, 1),
		emptied: make(chan struct{}, 1), outgoing: map[streamType]*outgoingStream{},
	}
	p.ctx, p.cancel = context.WithCancel(t.ctx)
	t.wait.Go(p.runPoster)
	return p
}

func (p *peer) setURLs(urls []string) {
	urls = slices.Sorted(slices.Values(urls))
	p.mu.Lock()
	defer p.mu.Unlock()
	if slices.Equal(urls, slices.Sorted(slices.Values(p.urls))) {
		return
	}
	if p.cancelURLs != nil {
		p.cancelURLs(errURLChanged)
	}
	p.urls = urls
	p.urlsCtx, p.cancelURLs = context.WithCancelCause(p.ctx)
}

// url returns the URL to use, and a context that is canceled when the URL may be outdated.
func (p *peer) url() (context.Context, string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.urlsCtx, p.urls[0]
}

// failed switches to the next URL, and logs the failure unless one was logged recently.
func (p *peer) failed(url string, err error) {
	p.mu.Lock()
	if p.urls[0] == url {
		p.urls = append(p.urls[1:], url)
	}
	warn := time.Since(p.warnedAt) >= warnInterval && p.ctx.Err() == nil
	if warn {
		p.warnedAt = time.Now()
	}
	p.mu.Unlock()
	if warn {
		p.t.cfg.Logger.Warn("connection to a peer over etcd's protocol failed; retrying",
			"peer-id", formatID(p.id), "url", url, "error", err)
	}
}

func (p *peer) enqueue(frame []byte) {
	size := int64(len(frame))
	if total := p.queuedBytes.Add(size); total <= maxQueuedBytes || total == size {
		select {
		case p.queue <- frame:
			return
		default:
		}
	}
	p.queuedBytes.Add(-size)
	wait.Signal(p.dropped)
}

// release frees the space of a frame from the queue that has been sent or dropped.
func (p *peer) release(frame []byte) {
	if p.queuedBytes.Add(-int64(len(frame))) == 0 {
		wait.Signal(p.emptied)
	}
}

// awaitSent waits until the open stream, if there is one, has sent all queued messages.
func (p *peer) awaitSent(ctx context.Context) {
	for p.queuedBytes.Load() > 0 && p.postQueue() == nil {
		if !wait.On(ctx, p.emptied) {
			return
		}
	}
}

// attach registers a stream that the peer has opened, and closes the one that it replaces.
func (p *peer) attach(kind streamType, cancel context.CancelFunc) (detach func()) {
	s := &outgoingStream{cancel}
	p.mu.Lock()
	defer p.mu.Unlock()
	if old := p.outgoing[kind]; old != nil {
		old.cancel()
	}
	p.outgoing[kind] = s
	wait.Signal(p.streamChanged)
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.outgoing[kind] == s {
			delete(p.outgoing, kind)
			wait.Signal(p.streamChanged)
		}
	}
}

// postQueue returns the queue, or nil if a stream sends its messages.
func (p *peer) postQueue() <-chan []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.outgoing[messageStream] != nil {
		return nil
	}
	return p.queue
}

func (p *peer) runPoster() {
	for {
		select {
		case <-p.ctx.Done():
			return
		case <-p.streamChanged:
		case <-p.dropped:
			p.t.cfg.Receiver.Unreachable(p.id)
		case frame := <-p.postQueue():
			ctx, cancel := context.WithTimeoutCause(p.ctx, ioTimeout, errTimeout)
			body := bytes.NewReader(frame[lengthBytes:])
			err := p.post(ctx, raftPath, "application/protobuf", body)
			cancel()
			p.release(frame)
			if err != nil {
				p.discardQueue() // otherwise each message would wait for its own timeout
				wait.Signal(p.dropped)
			}
		}
	}
}

func (p *peer) discardQueue() {
	for range len(p.queue) {
		select {
		case frame := <-p.postQueue():
			p.release(frame)
		default:
			return
		}
	}
}

// post sends a message or a snapshot.
func (p *peer) post(ctx context.Context, path, contentType string, body io.Reader) (err error) {
	_, url := p.url()
	defer func() {
		if err != nil {
			p.failed(url, err)
		}
	}()
	req, err := newRequest(ctx, http.MethodPost, url, path, body)
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", contentType)
	p.t.setHeaders(req, p.id)
	r, err := p.t.cfg.Client.do(req, maxResponseBytes)
	if err != nil || r.status == http.StatusNoContent {
		return err
	}
	return p.rejected(r)
}

// rejected returns the error for a failed Raft request, and reports this member's removal. The
// cluster ID shows that the status comes from a member and not from a proxy.
func (p *peer) rejected(r *response) error {
	if (r.status == http.StatusForbidden || r.status == http.StatusGone) &&
		r.header.Get(clusterHeader) == formatID(p.t.cfg.Cluster) {
		p.t.cfg.Receiver.Removed()
	}
	return r.unexpected()
}

func (p *peer) startReaders() {
	p.readers.Do(func() {
		p.t.wait.Go(func() { p.runReader(messageStream) })
		p.t.wait.Go(func() { p.runReader(appendStream) })
	})
}

func (p *peer) runReader(kind streamType) {
	for {
		ctx, url := p.url()
		if err := p.readStream(ctx, url, kind); ctx.Err() == nil {
			p.failed(url, err)
		}
		if !wait.For(p.ctx, redialInterval) {
			return
		}
	}
}

// readStream opens a stream and passes its messages to the Receiver until an error occurs.
func (p *peer) readStream(urlCtx context.Context, url string, kind streamType) error {
	cfg := &p.t.cfg
	ctx, cancel := context.WithCancelCause(urlCtx)
	defer cancel(nil)
	req, err := newRequest(ctx, http.MethodGet, url,
		streamPath+string(kind)+"/"+formatID(cfg.Self), nil)
	if err != nil {
		return err
	}
	p.t.setHeaders(req, p.id)
	silence := time.AfterFunc(ioTimeout, func() { cancel(errTimeout) })
	defer silence.Stop()
	resp, err := cfg.Client.http.RoundTrip(req)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		r, err := readResponse(req, resp, maxResponseBytes)
		if err != nil {
			return err
		}
		return p.rejected(r)
	}
	defer resp.Body.Close()
	if kind == messageStream {
		p.setActive(time.Now())
		cfg.Logger.Info("connected to a peer over etcd's protocol", "peer-id", formatID(p.id),
			"url", url)
		defer func() {
			p.setActive(time.Time{})
			if urlCtx.Err() == nil {
				cfg.Receiver.Disconnected(p.id)
			}
		}()
	}
	body := readerFunc(func(b []byte) (int, error) {
		silence.Reset(ioTimeout)
		defer silence.Stop() // time spent in the Receiver does not count
		return resp.Body.Read(b)
	})
	return p.receive(ctx, &decoder{
		from: bufio.NewReaderSize(body, readBufferBytes), stream: kind,
		limitBytes: p.t.limitBytes, self: cfg.Self, peer: p.id,
	})
}

func (p *peer) receive(ctx context.Context, d *decoder) error {
	for {
		m, err := d.next()
		if err != nil {
			return err
		}
		if m == nil {
			continue
		}
		if err := validate(m, d.self, false); err != nil {
			return err
		}
		if p.t.isRemoved(m.GetFrom()) {
			continue
		}
		// Raft tolerates the loss of a message that the Receiver rejects.
		if err := p.t.cfg.Receiver.Receive(ctx, m); err != nil && ctx.Err() != nil {
			return err
		}
	}
}

func (p *peer) setActive(since time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.activeSince, p.warnedAt = since, time.Time{}
}
