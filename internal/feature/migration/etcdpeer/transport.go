package etcdpeer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/replica/group"
)

// Paths on the peer port.
const (
	raftPath          = "/raft"
	probingPath       = "/raft/probing"
	snapshotPath      = "/raft/snapshot"
	streamPath        = "/raft/stream/"
	versionPath       = "/version"
	membersPath       = "/members"
	promotePath       = "/members/promote/"
	hashPath          = "/members/hashkv"
	leasePath         = "/leases"
	leaseInternalPath = "/leases/internal"
)

// HTTP headers. IDs are in hex.
const (
	beganHeader      = "X-Kvorum-Began" // etcd ignores it
	clusterHeader    = "X-Etcd-Cluster-ID"
	fromHeader       = "X-Server-From"
	toHeader         = "X-Raft-To"
	peerURLsHeader   = "X-PeerURLs"
	versionHeader    = "X-Server-Version"
	minVersionHeader = "X-Min-Cluster-Version"
)

const (
	// protocolVersion is the version in versionHeader. etcd uses it only to select the stream
	// types, which are the same in all supported versions.
	protocolVersion = "3.5.0"
	// minClusterVersion is the lowest cluster version of every supported etcd.
	minClusterVersion = "3.0.0"
	// ioTimeout is how long a connection may make no progress, as in etcd.
	ioTimeout = 5 * time.Second
	// snapshotTimeout replaces ioTimeout for a snapshot, which the peer has to read or sync.
	snapshotTimeout = 30 * time.Second
	// flushTimeout limits how long Close waits for queued messages to be sent.
	flushTimeout = 200 * time.Millisecond
	// maxUnlisted limits the peers that are not in the latest call to SetPeers.
	maxUnlisted = 64
)

// Receiver processes what a Transport receives. Its methods are called concurrently, and never from
// Send or SetPeers. They must return promptly once ctx is canceled.
type Receiver interface {
	// Receive processes a message other than MsgSnap. It may block to slow the sender down.
	Receive(ctx context.Context, m *raftpb.Message) error
	// ReceiveSnapshot stores the database durably and then processes the MsgSnap.
	ReceiveSnapshot(ctx context.Context, m *raftpb.Message, database io.Reader) error
	// Unreachable reports that a message to a member was dropped.
	Unreachable(id uint64)
	// Disconnected reports that the stream from a member was closed or timed out.
	Disconnected(id uint64)
	// Removed reports that a peer has rejected this member because it was removed from the cluster.
	Removed()
}

// Config configures a Transport. All fields except MaxRequestBytes are required.
type Config struct {
	Self, Cluster uint64
	// PeerURLs are this member's advertised peer URLs.
	PeerURLs []string
	Client   *Client
	Receiver Receiver
	// MaxRequestBytes is --max-request-bytes. A very large value raises the message size limit.
	MaxRequestBytes int
	Logger          *slog.Logger
	// Handshake may be nil.
	Handshake Handshake
}

// Handshake compares the data with which two Kvorum members were bootstrapped, before they exchange
// Raft messages. Its methods are safe for concurrent use.
type Handshake interface {
	// EncodeInitialState returns what CheckInitialState receives on the peer.
	EncodeInitialState() string
	CheckInitialState(from group.MemberID, encoded string) error
}

// Transport exchanges Raft messages with the members of an etcd cluster. Messages can be lost or
// reordered, but are never duplicated. It is safe for concurrent use.
type Transport struct {
	cfg        Config
	limitBytes int
	ctx        context.Context // canceled by Close, while holding mu
	cancel     context.CancelFunc
	wait       sync.WaitGroup // tracks goroutines and requests
	// posts and snapshots are semaphores for the incoming requests.
	posts, snapshots chan struct{}

	mu      sync.Mutex // taken before peer.mu
	peers   map[uint64]*peer
	listed  map[uint64]bool // the members in the latest call to SetPeers
	removed map[uint64]bool
}

// New creates a transport without peers.
func New(cfg Config) *Transport {
	t := &Transport{
		cfg: cfg, limitBytes: max(minMessageLimit, min(cfg.MaxRequestBytes, 1<<30)+2<<20),
		peers: map[uint64]*peer{},
		posts: make(chan struct{}, maxPosts), snapshots: make(chan struct{}, maxSnapshots),
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

// Close sends the messages that are queued for open streams, closes all connections, and waits for
// the calls to the Receiver. It does not close the Client. It may be called more than once.
func (t *Transport) Close() {
	t.mu.Lock()
	peers := slices.Collect(maps.Values(t.peers))
	t.mu.Unlock()
	ctx, cancel := context.WithTimeout(t.ctx, flushTimeout)
	defer cancel()
	for _, p := range peers {
		p.awaitSent(ctx)
	}
	t.mu.Lock()
	t.cancel()
	t.mu.Unlock()
	t.wait.Wait()
}

// SetPeers sets the peer URLs of the members, and the IDs of all removed members. It ignores this
// member's own ID.
//
// A peer that is in neither list stays connected: a member that replays old membership changes must
// not lose its connection to the current leader.
func (t *Transport) SetPeers(members map[uint64][]string, removed []uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return
	}
	t.listed, t.removed = map[uint64]bool{}, map[uint64]bool{}
	for _, id := range removed {
		t.removed[id] = true
		t.dropLocked(id)
	}
	for id, urls := range members {
		if id == t.cfg.Self || t.removed[id] || len(urls) == 0 {
			continue
		}
		t.listed[id] = true
		t.setURLsLocked(id, urls).startReaders()
	}
	t.evictLocked(maxUnlisted)
}

// learn returns the peer that sent a request, or nil. It adds an unknown sender with the URLs in
// the request, so that a member with an outdated member list can respond to a new leader.
func (t *Transport) learn(id uint64, h http.Header) *peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.listed[id] || t.removed[id] || id == t.cfg.Self || t.ctx.Err() != nil {
		return t.peers[id]
	}
	urls, err := netutil.ParseURLs(h.Get(peerURLsHeader))
	if err != nil {
		return t.peers[id]
	}
	if t.peers[id] == nil {
		t.evictLocked(maxUnlisted - 1)
	}
	return t.setURLsLocked(id, netutil.URLStrings(urls))
}

func (t *Transport) setURLsLocked(id uint64, urls []string) *peer {
	if t.peers[id] == nil {
		t.peers[id] = newPeer(t, id)
	}
	t.peers[id].setURLs(urls)
	return t.peers[id]
}

// evictLocked drops unlisted peers until at most keep of them remain.
func (t *Transport) evictLocked(keep int) {
	for id := range t.peers {
		if !t.listed[id] && len(t.peers)-len(t.listed) > keep {
			t.dropLocked(id)
		}
	}
}

func (t *Transport) dropLocked(id uint64) {
	if p := t.peers[id]; p != nil {
		p.cancel()
		delete(t.peers, id)
	}
}

func (t *Transport) peer(id uint64) *peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.peers[id]
}

func (t *Transport) isRemoved(id uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.removed[id]
}

// Send queues messages without blocking, and does not retain them. It drops a message for an
// unknown member, and any MsgSnap, which requires SendSnapshot.
func (t *Transport) Send(messages []*raftpb.Message) {
	for _, m := range messages {
		if p := t.peer(m.GetTo()); p != nil && m.GetType() != raftpb.MsgSnap {
			p.enqueue(mustEncode(m))
		}
	}
}

// SendSnapshot sends a MsgSnap and its database, and returns once the peer has stored it. It fails
// if the transfer stalls, or if the transport is closed.
func (t *Transport) SendSnapshot(ctx context.Context, m *raftpb.Message, database io.Reader) error {
	p := t.peer(m.GetTo())
	if p == nil {
		return fmt.Errorf("cannot send a snapshot to unknown member %x", m.GetTo())
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(p.ctx, func() { cancel(nil) })()
	stalled := time.AfterFunc(snapshotTimeout, func() { cancel(errTimeout) })
	defer stalled.Stop()
	body := io.MultiReader(bytes.NewReader(mustEncode(m)), database)
	return p.post(ctx, snapshotPath, "application/octet-stream",
		readerFunc(func(b []byte) (int, error) {
			stalled.Reset(snapshotTimeout)
			return body.Read(b)
		}))
}

// ActiveSince returns when the current stream from a member was opened, or the zero time if there
// is none.
func (t *Transport) ActiveSince(id uint64) time.Time {
	p := t.peer(id)
	if p == nil {
		return time.Time{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.activeSince
}

// setHeaders adds the headers that identify the sender of a Raft request.
func (t *Transport) setHeaders(req *http.Request, to uint64) {
	req.Header.Set(clusterHeader, formatID(t.cfg.Cluster))
	if h := t.cfg.Handshake; h != nil {
		req.Header.Set(beganHeader, h.EncodeInitialState())
	}
	req.Header.Set(fromHeader, formatID(t.cfg.Self))
	req.Header.Set(toHeader, formatID(to))
	req.Header.Set(versionHeader, protocolVersion)
	req.Header.Set(minVersionHeader, minClusterVersion)
	req.Header.Set(peerURLsHeader, strings.Join(t.cfg.PeerURLs, ","))
}

func formatID(id uint64) string { return strconv.FormatUint(id, 16) }

func parseID(text string) (uint64, error) {
	id, err := strconv.ParseUint(text, 16, 64)
	if err != nil || id == 0 {
		return 0, errors.New("expected a nonzero ID in hex")
	}
	return id, nil
}

// readerFunc adapts a function to io.Reader.
type readerFunc func([]byte) (int, error)

// Read calls the function.
func (f readerFunc) Read(b []byte) (int, error) { return f(b) }
