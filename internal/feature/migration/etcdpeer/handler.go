package etcdpeer

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// maxPosts limits the concurrent POST requests with a message. Each etcd member sends up to 4.
	maxPosts = 32
	// maxSnapshots limits the concurrent incoming snapshots. The second lets a new leader start
	// while the transfer from the old leader times out.
	maxSnapshots = 2
	// heartbeatInterval is the time between link heartbeats.
	heartbeatInterval = ioTimeout / 5
)

// Handles reports whether requests for a path belong to Transport.ServeHTTP, or to Unavailable if
// the member has no Transport.
//
// These requests must not pass through a handler that can respond with 403, 404 or 410. etcd
// interprets 403 and 410 as its own removal and exits, and 404 as a missing lease or member.
func Handles(path string) bool {
	return path == raftPath || strings.HasPrefix(path, raftPath+"/") || path == leasePath ||
		path == leaseInternalPath || path == hashPath || strings.HasPrefix(path, promotePath)
}

// Unavailable responds with a status on which etcd retries, or skips this member.
func Unavailable(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "this Kvorum member does not serve this part of etcd's peer protocol now",
		http.StatusServiceUnavailable)
}

// ServeHTTP serves the paths for which Handles is true. It responds with Unavailable to the
// requests that only an etcd leader can serve, and to hash checks: Kvorum's hashes differ from
// etcd's, so any hash would raise a CORRUPT alarm.
func (t *Transport) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !t.enter() {
		Unavailable(w, r)
		return
	}
	defer t.wait.Done()
	switch path := r.URL.Path; {
	case path == probingPath:
		_ = json.NewEncoder(w).Encode(struct {
			OK  bool
			Now time.Time
		}{true, time.Now()})
	case path == raftPath:
		t.servePost(w, r, t.posts, t.receiveMessage)
	case path == snapshotPath:
		t.servePost(w, r, t.snapshots, t.receiveSnapshot)
	case strings.HasPrefix(path, streamPath):
		t.serveStream(w, r)
	default:
		Unavailable(w, r)
	}
}

// enter registers a request that Close must wait for. It returns false after Close.
func (t *Transport) enter() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return false
	}
	t.wait.Add(1)
	return true
}

// admit checks the headers of a Raft request, and responds if it rejects the request.
func (t *Transport) admit(w http.ResponseWriter, r *http.Request, method string) bool {
	h := w.Header()
	h.Set(versionHeader, protocolVersion)
	h.Set(clusterHeader, formatID(t.cfg.Cluster))
	switch {
	case r.Method != method:
		h.Set("Allow", method)
		http.Error(w, "Method Not Allowed", http.StatusMethodNotAllowed)
	case netutil.FromBrowser(r):
		http.Error(w, "browsers may not use the peer protocol", http.StatusBadRequest)
	case r.Header.Get(clusterHeader) != formatID(t.cfg.Cluster):
		http.Error(w, "cluster ID mismatch", http.StatusPreconditionFailed) // etcd matches the text
	case t.cfg.Handshake == nil:
		return true
	default:
		from, _ := parseID(r.Header.Get(fromHeader)) // only names the peer in the error
		err := t.cfg.Handshake.CheckInitialState(group.MemberID(from), r.Header.Get(beganHeader))
		if err == nil {
			return true
		}
		http.Error(w, err.Error(), http.StatusConflict)
	}
	return false
}

// errRemoved is returned for a message from a removed member. The text is etcd's.
var errRemoved = errors.New("cannot process message from removed member")

func (t *Transport) servePost(
	w http.ResponseWriter, r *http.Request, slots chan struct{},
	receive func(*http.Request, *deadlines) error,
) {
	if !t.admit(w, r, http.MethodPost) {
		return
	}
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	default:
		http.Error(w, "too many concurrent requests", http.StatusServiceUnavailable)
		return
	}
	conn := newDeadlines(t.ctx, w)
	defer conn.release()
	switch err := receive(r, conn); {
	case err == nil:
		w.WriteHeader(http.StatusNoContent)
	case errors.Is(err, errRemoved):
		http.Error(w, err.Error(), http.StatusForbidden)
	case errors.Is(err, errMalformed):
		http.Error(w, err.Error(), http.StatusBadRequest)
	default:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

func (t *Transport) receiveMessage(r *http.Request, conn *deadlines) error {
	if r.ContentLength > int64(t.limitBytes) {
		return tooLarge(t.limitBytes)
	}
	b, err := io.ReadAll(io.LimitReader(conn.reader(r.Body, ioTimeout), int64(t.limitBytes)+1))
	if err != nil {
		return err
	}
	if len(b) > t.limitBytes {
		return tooLarge(t.limitBytes)
	}
	m, err := decodeMessage(b)
	if err == nil {
		err = t.accept(r, m, false)
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(t.ctx, ioTimeout)
	defer cancel()
	return t.cfg.Receiver.Receive(ctx, m)
}

func (t *Transport) receiveSnapshot(r *http.Request, conn *deadlines) error {
	body := conn.reader(r.Body, snapshotTimeout)
	m, err := (&decoder{from: body, limitBytes: minMessageLimit}).message()
	if err == nil {
		err = t.accept(r, m, true)
	}
	if err != nil {
		return err
	}
	log := t.cfg.Logger.With("peer-id", formatID(m.GetFrom()),
		"index", m.GetSnapshot().GetMetadata().GetIndex())
	log.Info("receiving a snapshot in etcd's format")
	if err := t.cfg.Receiver.ReceiveSnapshot(t.ctx, m, body); err != nil {
		log.Warn("failed to receive a snapshot; the leader will send it again", "error", err)
		return err
	}
	return nil
}

// accept validates a posted message, and learns the URLs of its sender.
func (t *Transport) accept(r *http.Request, m *raftpb.Message, hasDatabase bool) error {
	// A forwarded request names its creator, whose removal must not stop the forwarding member.
	from, err := parseID(r.Header.Get(fromHeader))
	if err != nil {
		from = m.GetFrom()
	}
	if t.isRemoved(from) {
		return errRemoved
	}
	if err := validate(m, t.cfg.Self, hasDatabase); err != nil {
		return err
	}
	if t.isRemoved(m.GetFrom()) {
		return errors.New("the message was created by a removed member")
	}
	t.learn(from, r.Header)
	return nil
}

// serveStream serves GET /raft/stream/TYPE/ID, on which this member sends messages to member ID.
func (t *Transport) serveStream(w http.ResponseWriter, r *http.Request) {
	if !t.admit(w, r, http.MethodGet) {
		return
	}
	name, id, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, streamPath), "/")
	kind := streamType(name)
	from, err := parseID(id)
	switch {
	case err != nil || kind != messageStream && kind != appendStream:
		http.Error(w, "invalid path", http.StatusNotFound)
		return
	case t.isRemoved(from):
		http.Error(w, "removed member", http.StatusGone)
		return
	case r.Header.Get(toHeader) != formatID(t.cfg.Self):
		http.Error(w, "to field mismatch", http.StatusPreconditionFailed)
		return
	}
	p := t.learn(from, r.Header)
	if p == nil {
		http.Error(w, "error sender not found", http.StatusNotFound)
		return
	}
	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()
	defer p.attach(kind, cancel)()
	conn := newDeadlines(ctx, w)
	defer conn.release()
	w.Header().Set("Connection", "close") // the connection's deadlines may have been moved

	// The messageStream can carry MsgApp too, so the appendStream needs only heartbeats.
	var queue chan []byte
	if kind == messageStream {
		queue = p.queue
	}
	ticker := time.Tick(heartbeatInterval)
	for err := conn.write(kind.heartbeat(), true); err == nil; {
		select {
		case <-ctx.Done():
			return
		case <-r.Context().Done():
			return
		case <-ticker:
			err = conn.write(kind.heartbeat(), true)
		case frame := <-queue:
			err = conn.write(frame, len(queue) == 0)
			p.release(frame)
		}
	}
	wait.Signal(p.dropped)
}

// deadlines limits how long each read and write of a request may take, and interrupts them when a
// context is canceled.
type deadlines struct {
	w       http.ResponseWriter
	control *http.ResponseController
	stop    func() bool

	mu   sync.Mutex
	done bool // the context was canceled, or the handler has returned
}

func newDeadlines(ctx context.Context, w http.ResponseWriter) *deadlines {
	d := &deadlines{w: w, control: http.NewResponseController(w)}
	d.stop = context.AfterFunc(ctx, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		if !d.done {
			d.done = true
			_, _ = d.control.SetReadDeadline(time.Now()), d.control.SetWriteDeadline(time.Now())
		}
	})
	return d
}

// release must be called before the handler returns.
func (d *deadlines) release() {
	d.stop()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.done = true
}

func (d *deadlines) extend(set func(time.Time) error, timeout time.Duration) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.done {
		return context.Canceled
	}
	if err := set(time.Now().Add(timeout)); !errors.Is(err, http.ErrNotSupported) {
		return err
	}
	return nil
}

func (d *deadlines) reader(body io.Reader, timeout time.Duration) io.Reader {
	return readerFunc(func(b []byte) (int, error) {
		if err := d.extend(d.control.SetReadDeadline, timeout); err != nil {
			return 0, err
		}
		return body.Read(b)
	})
}

func (d *deadlines) write(frame []byte, flush bool) error {
	if err := d.extend(d.control.SetWriteDeadline, ioTimeout); err != nil {
		return err
	}
	if _, err := d.w.Write(frame); err != nil || !flush {
		return err
	}
	return d.control.Flush()
}
