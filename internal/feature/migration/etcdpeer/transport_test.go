package etcdpeer

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

const testCluster = 0xc1

// network connects clients to handlers in memory.
type network struct {
	t     *testing.T
	mu    sync.Mutex
	hosts map[string]*pipeListener
}

func inNetwork(t *testing.T, test func(t *testing.T, n *network)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Second) }) // net/http delays closing some connections
		test(t, &network{t: t, hosts: map[string]*pipeListener{}})
	})
}

type pipeListener struct {
	conns chan net.Conn
	ctx   context.Context
	stop  context.CancelFunc
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error   { l.stop(); return nil }
func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

// serve serves a handler at http://host:1.
func (n *network) serve(host string, h http.Handler) {
	l := &pipeListener{conns: make(chan net.Conn)}
	l.ctx, l.stop = context.WithCancel(context.Background())
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hosts[host+":1"] = l
	server := &http.Server{Handler: h}
	go func() { _ = server.Serve(l) }()
	n.t.Cleanup(func() { _ = server.Close() })
}

func (n *network) client() *Client {
	c := NewClient(nil, net.Dialer{})
	c.http.DialContext = func(_ context.Context, _, addr string) (net.Conn, error) {
		n.mu.Lock()
		l := n.hosts[addr]
		n.mu.Unlock()
		if l != nil {
			near, far := net.Pipe()
			select {
			case l.conns <- far:
				return near, nil
			case <-l.ctx.Done():
			}
		}
		return nil, net.ErrClosed
	}
	n.t.Cleanup(c.Close)
	return c
}

// member is a Transport with a Receiver that records its calls.
type member struct {
	*Transport
	// stuck blocks the Receiver until the request is canceled.
	stuck bool

	mu       sync.Mutex
	messages []*raftpb.Message
	events   []string
}

func urlOf(id uint64) string { return fmt.Sprintf("http://m%d:1", id) }

func newMember(id uint64, client *Client) *member {
	m := new(member)
	m.Transport = New(Config{
		Self: id, Cluster: testCluster, PeerURLs: []string{urlOf(id)}, Client: client, Receiver: m,
		Logger: slog.New(slog.DiscardHandler),
	})
	return m
}

func (n *network) member(id uint64, peers ...uint64) *member {
	m := newMember(id, n.client())
	n.serve(fmt.Sprint("m", id), m)
	n.t.Cleanup(m.Close)
	urls := map[uint64][]string{}
	for _, peer := range peers {
		urls[peer] = []string{urlOf(peer)}
	}
	m.SetPeers(urls, nil)
	return m
}

func (m *member) Receive(ctx context.Context, msg *raftpb.Message) error {
	if m.stuck {
		<-ctx.Done()
		return ctx.Err()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.messages = append(m.messages, msg)
	return nil
}

func (m *member) ReceiveSnapshot(ctx context.Context, msg *raftpb.Message, db io.Reader) error {
	b, err := io.ReadAll(db)
	if err != nil {
		return err
	}
	m.record("snapshot of %d bytes", len(b))
	return m.Receive(ctx, msg)
}

func (m *member) Unreachable(id uint64)  { m.record("unreachable %d", id) }
func (m *member) Disconnected(id uint64) { m.record("disconnected %d", id) }
func (m *member) Removed()               { m.record("removed") }

func (m *member) record(format string, args ...any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if event := fmt.Sprintf(format, args...); !slices.Contains(m.events, event) {
		m.events = append(m.events, event)
	}
}

// expect waits a second, and compares the messages and the sorted events since the last call.
func (m *member) expect(t *testing.T, events string, messages ...*raftpb.Message) {
	t.Helper()
	// The extra millisecond keeps the test's next step from racing with a heartbeat or a redial.
	time.Sleep(time.Second + time.Millisecond)
	synctest.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	slices.Sort(m.events)
	if got := strings.Join(m.events, ", "); got != events {
		t.Errorf("member %d: got events %q, want %q", m.cfg.Self, got, events)
	}
	if !slices.EqualFunc(m.messages, messages, func(a, b *raftpb.Message) bool {
		return proto.Equal(a, b)
	}) {
		t.Errorf("member %d: got %.300v, want %.300v", m.cfg.Self, m.messages, messages)
	}
	m.events, m.messages = nil, nil
}

func message(kind raftpb.MessageType, from, to uint64) *raftpb.Message {
	return &raftpb.Message{Type: &kind, From: &from, To: &to, Term: new(uint64(3))}
}

func appendMessage(from, to, after uint64, data ...string) *raftpb.Message {
	m := message(raftpb.MsgApp, from, to)
	m.Index, m.LogTerm, m.Commit = &after, m.Term, &after
	for i, d := range data {
		m.Entries = append(m.Entries,
			&raftpb.Entry{Index: new(after + 1 + uint64(i)), Term: m.Term, Data: []byte(d)})
	}
	return m
}

func snapshotMessage(from, to uint64) *raftpb.Message {
	m := message(raftpb.MsgSnap, from, to)
	m.Snapshot = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		Index: new(uint64(9)), Term: m.Term, ConfState: &raftpb.ConfState{Voters: []uint64{from}},
	}}
	return m
}

func TestStreamsStayOpenAndKeepOrder(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		a, b := n.member(1, 2), n.member(2, 1)
		b.expect(t, "")
		since := b.ActiveSince(1)
		time.Sleep(10 * ioTimeout) // only link heartbeats
		if since.IsZero() || b.ActiveSince(1) != since {
			t.Errorf("active since %v, and later since %v", since, b.ActiveSince(1))
		}
		var sent []*raftpb.Message
		for i := range uint64(100) {
			sent = append(sent, appendMessage(1, 2, i, "x"), message(raftpb.MsgHeartbeat, 1, 2))
		}
		a.Send(sent)
		a.Close() // sends the queued messages first
		b.expect(t, "disconnected 1", sent...)
		b.Send([]*raftpb.Message{message(raftpb.MsgAppResp, 2, 1)})
		b.expect(t, "unreachable 1")
		if !b.ActiveSince(1).IsZero() {
			t.Error("a closed peer is active")
		}
	})
}

func TestRespondsToUnknownSender(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		leader, joiner := n.member(1), n.member(2)
		leader.learn(2, http.Header{"X-Peerurls": {urlOf(2)}}) // opens no streams
		request, response := message(raftpb.MsgHeartbeat, 1, 2), message(raftpb.MsgAppResp, 2, 1)
		leader.Send([]*raftpb.Message{request})
		joiner.expect(t, "", request)
		joiner.SetPeers(map[uint64][]string{3: {urlOf(3)}}, nil) // an outdated member list
		joiner.Send([]*raftpb.Message{response})
		leader.expect(t, "", response)

		for id := range uint64(2 * maxUnlisted) {
			joiner.learn(10+id, http.Header{"X-Peerurls": {urlOf(10 + id)}})
		}
		joiner.learn(3, http.Header{"X-Peerurls": {urlOf(4)}})
		if _, url := joiner.peer(3).url(); len(joiner.peers) != maxUnlisted+1 || url != urlOf(3) {
			t.Errorf("%d peers, and member 3 is at %s", len(joiner.peers), url)
		}
	})
}

func TestPeerURLUpdate(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		a, old := n.member(1, 2), n.member(2)
		moved := newMember(2, n.client())
		defer moved.Close()
		n.serve("new", moved)
		a.expect(t, "")
		a.SetPeers(map[uint64][]string{2: {"http://down:1", "http://new:1"}}, nil)
		a.expect(t, "")
		m := message(raftpb.MsgHeartbeat, 2, 1)
		moved.Send([]*raftpb.Message{m})
		a.expect(t, "", m)
		if old.peer(1).postQueue() == nil {
			t.Error("the stream from the old URL is still open")
		}
	})
}

func TestRemovedMember(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		a, b := n.member(1, 2), n.member(2, 1)
		b.expect(t, "")
		a.SetPeers(nil, []uint64{2})
		b.expect(t, "disconnected 1, removed")
		b.Send([]*raftpb.Message{message(raftpb.MsgVote, 2, 1)})
		b.expect(t, "removed, unreachable 1")
		a.expect(t, "")

		n.serve("m4", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusForbidden) // a proxy, not a member
		}))
		n.member(3, 4).expect(t, "")
	})
}

func TestSilentStreamTimesOut(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		n.serve("m2", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		}))
		a := n.member(1, 2)
		a.expect(t, "")
		time.Sleep(ioTimeout)
		a.expect(t, "disconnected 2")
	})
}

func TestQueueIsBounded(t *testing.T) {
	large := appendMessage(1, 2, 0, strings.Repeat("x", maxQueuedBytes/8))
	for count, m := range map[int]*raftpb.Message{
		2 * maxQueuedMessages: message(raftpb.MsgHeartbeat, 1, 2), 9: large,
	} {
		inNetwork(t, func(t *testing.T, n *network) {
			stalled := make(chan struct{})
			defer close(stalled)
			n.serve("m2", http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-stalled }))
			a := n.member(1, 2)
			a.Send(slices.Repeat([]*raftpb.Message{m}, count))
			p := a.peer(2)
			if queued := p.queuedBytes.Load(); queued > maxQueuedBytes ||
				queued >= int64(count*len(mustEncode(m))) {
				t.Errorf("%d bytes are queued", queued)
			}
			time.Sleep(ioTimeout)
			a.expect(t, "unreachable 2")
			if queued := p.queuedBytes.Load(); queued != 0 {
				t.Errorf("%d bytes are still queued after the timeout", queued)
			}
		})
	}
}

func TestSnapshot(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		a, b := n.member(1, 2), n.member(2)
		m := snapshotMessage(1, 2)
		if err := a.SendSnapshot(t.Context(), m, bytes.NewReader(make([]byte, 1<<20))); err != nil {
			t.Fatal(err)
		}
		b.expect(t, "snapshot of 1048576 bytes", m)

		errs := make(chan error)
		for range maxSnapshots + 1 {
			stalled, more := io.Pipe()
			time.AfterFunc(snapshotTimeout+time.Second, func() { _ = more.Close() })
			go func() { errs <- a.SendSnapshot(t.Context(), m, stalled) }()
		}
		for range maxSnapshots + 1 {
			if <-errs == nil {
				t.Error("a stalled transfer succeeded")
			}
		}
		b.expect(t, "")
	})
}

func post(path string, body []byte) *http.Request {
	r := httptest.NewRequest(http.MethodPost, path, bytes.NewReader(body))
	r.Header.Set(clusterHeader, "c1")
	return r
}

func postMessage(m *raftpb.Message) *http.Request {
	return post(raftPath, mustEncode(m)[lengthBytes:])
}

func with(r *http.Request, header, value string) *http.Request {
	r.Header.Set(header, value)
	return r
}

func streamRequest(path string) *http.Request {
	r := with(post(streamPath+path, nil), toHeader, "1")
	r.Method = http.MethodGet
	return r
}

func TestRequestStatus(t *testing.T) {
	m := newMember(1, NewClient(nil, net.Dialer{}))
	defer m.Close()
	m.SetPeers(nil, []uint64{9})
	valid, ofRemoved := message(raftpb.MsgHeartbeat, 2, 1), message(raftpb.MsgVote, 9, 1)
	gap := appendMessage(2, 1, 5, "a", "b")
	gap.Entries[1].Index = new(uint64(9))
	oversized := postMessage(valid)
	oversized.ContentLength = minMessageLimit + 1
	for name, c := range map[string]struct {
		r    *http.Request
		want int
	}{
		"valid":            {postMessage(valid), 204},
		"other cluster":    {with(postMessage(valid), clusterHeader, "c2"), 412},
		"browser":          {with(postMessage(valid), "Origin", "http://page"), 400},
		"oversized":        {oversized, 400},
		"garbage":          {post(raftPath, []byte{0xff}), 400},
		"other recipient":  {postMessage(message(raftpb.MsgHeartbeat, 2, 3)), 400},
		"no sender":        {postMessage(message(raftpb.MsgHeartbeat, 0, 1)), 400},
		"local message":    {postMessage(message(raftpb.MsgHup, 2, 1)), 400},
		"empty proposal":   {postMessage(message(raftpb.MsgProp, 2, 1)), 400},
		"gap":              {postMessage(gap), 400},
		"no database":      {postMessage(snapshotMessage(2, 1)), 400},
		"not a snapshot":   {post(snapshotPath, mustEncode(valid)), 400},
		"empty snapshot":   {post(snapshotPath, mustEncode(message(raftpb.MsgSnap, 2, 1))), 400},
		"removed sender":   {postMessage(ofRemoved), 403},
		"removed creator":  {with(postMessage(ofRemoved), fromHeader, "2"), 500},
		"removed stream":   {streamRequest("message/9"), 410},
		"unknown stream":   {streamRequest("message/2"), 404},
		"stream type":      {streamRequest("other/2"), 404},
		"stream recipient": {with(streamRequest("message/2"), toHeader, "3"), 412},
		"method":           {post(streamPath+"message/2", nil), 405},
		"probe":            {post(probingPath, nil), 200},
		"hash check":       {post(hashPath, nil), 503},
		"lease renewal":    {post(leasePath, nil), 503},
		"time to live":     {post(leaseInternalPath, nil), 503},
		"promotion":        {post(promotePath+"2", nil), 503},
	} {
		w := httptest.NewRecorder()
		if m.ServeHTTP(w, c.r); w.Code != c.want || !Handles(c.r.URL.Path) {
			t.Errorf("%s: got status %d, want %d: %s", name, w.Code, c.want, w.Body)
		}
	}
	if len(m.messages) != 1 {
		t.Errorf("received %v", m.messages)
	}
}

func TestConcurrentRequestsAreLimited(t *testing.T) {
	for path, limit := range map[string]int{raftPath: maxPosts, snapshotPath: maxSnapshots} {
		synctest.Test(t, func(t *testing.T) {
			m := newMember(1, NewClient(nil, net.Dialer{}))
			m.stuck = true
			serve := func() int {
				r, w := postMessage(message(raftpb.MsgHeartbeat, 2, 1)), httptest.NewRecorder()
				if path == snapshotPath {
					r = post(path, mustEncode(snapshotMessage(2, 1)))
				}
				m.ServeHTTP(w, r)
				return w.Code
			}
			for range limit {
				go serve()
			}
			synctest.Wait()
			if status := serve(); status != http.StatusServiceUnavailable {
				t.Errorf("%s: status %d above the limit", path, status)
			}
			m.Close()
			if status := serve(); status != http.StatusServiceUnavailable {
				t.Errorf("%s: status %d after Close", path, status)
			}
		})
	}
}

// FuzzRequest checks that the handler passes only valid messages to the Receiver.
func FuzzRequest(f *testing.F) {
	f.Add(raftPath, "2", urlOf(2), mustEncode(appendMessage(2, 1, 5, "a"))[lengthBytes:])
	f.Add(snapshotPath, "2", "unix://a,x", append(mustEncode(snapshotMessage(2, 1)), "db"...))
	f.Add(streamPath+"msgapp/2", "", urlOf(2), []byte{})
	f.Fuzz(func(t *testing.T, path, from, urls string, body []byte) {
		m := newMember(1, nil) // nothing is sent, so there is no need for a client
		defer m.Close()
		ctx, cancel := context.WithCancel(t.Context())
		cancel() // ends a stream at once
		r := with(with(post("/", body), fromHeader, from), peerURLsHeader, urls).WithContext(ctx)
		if r.URL.Path = path; strings.HasPrefix(path, streamPath) {
			with(r, toHeader, "1").Method = http.MethodGet
		}
		w := httptest.NewRecorder()
		m.ServeHTTP(w, r)
		if (w.Code == http.StatusNoContent) != (len(m.messages) == 1) || w.Code == 403 {
			t.Fatalf("status %d for %v", w.Code, m.messages)
		}
		for _, msg := range m.messages {
			if err := validate(msg, 1, path == snapshotPath); err != nil {
				t.Fatal(err)
			}
		}
	})
}
