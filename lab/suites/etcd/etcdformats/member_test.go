package etcdformats

import (
	"context"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/feature/migration/etcdpeer"
	"github.com/kvorum/kvorum/lab/harness"
)

// member is a minimal Raft follower that consists of a Transport and a Writer. It has no state
// machine and never campaigns.
type member struct {
	*etcddir.Writer
	t         testing.TB
	transport *etcdpeer.Transport
	stop      func()

	removed, disconnected atomic.Bool

	mu   sync.Mutex
	node *raft.RawNode
}

func openWriter(m *harness.Member) (*etcddir.Writer, error) {
	return etcddir.OpenWriter(etcddir.WriterOptions{
		FS: vfs.Default, Path: m.Dir, SegmentBytes: 8 << 10,
	})
}

// startMember runs a member with the directory and the peer address of a stopped etcd process.
func (c *trial) startMember(at *harness.Member) *member {
	t := c.T
	w, err := openWriter(at)
	must(t, err)
	m := &member{Writer: w, t: t}
	cluster, self := w.Identity()
	m.node, err = raft.NewRawNode(&raft.Config{
		ID: self, ElectionTick: 10, HeartbeatTick: 1, Storage: m, MaxInflightMsgs: 1,
		MaxSizePerMsg: 1 << 20, Logger: &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)},
	})
	must(t, err)
	m.transport = etcdpeer.New(etcdpeer.Config{
		Self: self, Cluster: cluster, PeerURLs: []string{"http://" + at.Peer}, Client: c.peers,
		Receiver: m, Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
	})
	m.transport.SetPeers(map[uint64][]string{c.firstID: {c.firstURL}}, nil)
	listener, err := net.Listen("tcp", at.Peer)
	must(t, err)
	mux := http.NewServeMux()
	mux.Handle("/", m.transport)
	mux.HandleFunc("/version", func(w http.ResponseWriter, _ *http.Request) {
		etcdpeer.WriteVersion(w, c.version, etcdpeer.Marker{Cluster: cluster, Member: self})
	})
	server := &http.Server{Handler: mux}
	go func() { _ = server.Serve(listener) }()
	m.stop = sync.OnceFunc(func() {
		m.transport.Close()
		_ = server.Close()
		m.check(w.Close())
	})
	t.Cleanup(m.stop)
	return m
}

func (m *member) check(err error) {
	if err != nil {
		m.t.Error(err)
	}
}

func (m *member) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	return m.HardState(), raftpb.EnsureConfState(m.LastSnapshot().Config), nil
}

func (m *member) Snapshot() (*raftpb.Snapshot, error) {
	return nil, raft.ErrSnapshotTemporarilyUnavailable
}

func (m *member) Receive(_ context.Context, msg *raftpb.Message) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if msg.GetType() == raftpb.MsgTimeoutNow {
		return nil
	}
	err := m.node.Step(msg)
	for m.node.HasReady() {
		rd := m.node.Ready()
		if !raft.IsEmptySnap(rd.Snapshot) {
			m.check(m.InstallSnapshot(rd.Snapshot, rd.HardState))
		}
		m.check(m.Append(rd.HardState, rd.Entries, rd.MustSync))
		m.transport.Send(rd.Messages)
		m.node.Advance(rd)
	}
	return err
}

func (m *member) ReceiveSnapshot(ctx context.Context, msg *raftpb.Message, db io.Reader) error {
	if err := m.Writer.ReceiveSnapshot(msg.Snapshot.Metadata.GetIndex(), db); err != nil {
		return err
	}
	return m.Receive(ctx, msg)
}

func (m *member) Unreachable(uint64)  {}
func (m *member) Disconnected(uint64) { m.disconnected.Store(true) }
func (m *member) Removed()            { m.removed.Store(true) }
