package migration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/membershippb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/feature/migration/etcdpeer"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/replica/group"
)

const testCluster = 0xc1

func mustDo(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// eventually polls until done returns true.
func eventually(t *testing.T, what string, done func() bool) {
	t.Helper()
	poll, timeout := time.NewTicker(2*time.Millisecond), time.After(time.Minute)
	defer poll.Stop()
	for !done() {
		select {
		case <-poll.C:
		case <-timeout:
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}

func targetOn(fs vfs.FS) Target {
	return Target{
		FS: fs, DataDir: "d", Name: "a", SegmentBytes: 32 << 10,
		Store:  store.Options{MemTableBytes: 1 << 20},
		Rules:  Rules{MinLeaseTTL: 2, MaxLearners: 1},
		Logger: slog.New(slog.DiscardHandler),
	}
}

// changeOf returns a membership change as etcd encodes it.
func changeOf(kind raftpb.ConfChangeType, id group.MemberID, url string) *raftpb.ConfChange {
	context, _ := json.Marshal(etcdsnap.Member{
		ID: uint64(id), PeerURLs: []string{url}, IsLearner: kind == raftpb.ConfChangeAddLearnerNode,
	})
	return &raftpb.ConfChange{Type: kind.Enum(), NodeId: new(uint64(id)), Context: context}
}

func encode(m proto.Message) []byte {
	data, _ := proto.Marshal(m)
	return data
}

// etcdDirectory returns the files of an etcd member that has bootstrapped a cluster and committed
// the given requests. Member i+1 has the URL urls[i].
func etcdDirectory(t *testing.T, id group.MemberID, urls []string, requests ...[]byte) *vfs.MemFS {
	t.Helper()
	fs := vfs.NewCrashableMem()
	mustDo(t, etcddir.Create(fs, "d", "", testCluster, uint64(id)))
	var entries []*raftpb.Entry
	add := func(term uint64, kind raftpb.EntryType, data []byte) {
		entries = append(entries, &raftpb.Entry{
			Index: new(uint64(len(entries) + 1)), Term: &term, Type: &kind, Data: data,
		})
	}
	for i, url := range urls {
		add(1, raftpb.EntryConfChange,
			encode(changeOf(raftpb.ConfChangeAddNode, group.MemberID(i+1), url)))
	}
	add(2, raftpb.EntryNormal, encode(&pb.InternalRaftRequest{
		ClusterVersionSet: &membershippb.ClusterVersionSetRequest{Ver: "3.6.0"},
	}))
	for _, data := range requests {
		add(2, raftpb.EntryNormal, data)
	}
	wal, err := etcddir.OpenWriter(targetOn(fs).WriterOptions())
	mustDo(t, err)
	hard := &raftpb.HardState{
		Term: new(uint64(2)), Vote: new(uint64(1)), Commit: new(uint64(len(entries))),
	}
	mustDo(t, wal.Append(hard, entries, true), wal.Close())
	return fs
}

// openStore prepares a directory for following, and opens it.
func openStore(t *testing.T, fs vfs.FS, join *Join) (*datadir.Dir, *store.Store) {
	t.Helper()
	following, err := targetOn(fs).PrepareFollower(join)
	if mustDo(t, err); !following {
		t.Fatal("the directory does not follow etcd")
	}
	dir, err := datadir.Open(fs, "d")
	mustDo(t, err)
	s, err := store.Open(store.Options{FS: fs, Dir: dir.StatePath(), MemTableBytes: 1 << 20})
	mustDo(t, err)
	return dir, s
}

// testMember is a member with a peer port on loopback and a disk in memory.
type testMember struct {
	*Follower
	t       *testing.T
	id      group.MemberID
	url     string
	fs      *vfs.MemFS
	serving atomic.Pointer[Follower]
	// configure, if set, adjusts the configuration at each start.
	configure func(*FollowerConfig)
	join      *Join
	stable    bool // see newStableCluster
}

func newTestMember(t *testing.T, id group.MemberID) *testMember {
	m := &testMember{t: t, id: id}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch member := m.serving.Load(); {
		case member == nil:
			etcdpeer.Unavailable(w, r)
		case etcdpeer.Handles(r.URL.Path):
			member.Transport().ServeHTTP(w, r)
		default:
			etcdpeer.WriteVersion(w, "3.6.0", member.Marker())
		}
	}))
	m.url = server.URL
	t.Cleanup(server.Close)
	return m
}

// newCluster creates three members from etcd directories, without starting them.
func newCluster(t *testing.T, requests ...[]byte) (all []*testMember) {
	var urls []string
	for id := range group.MemberID(3) {
		all = append(all, newTestMember(t, id+1))
		urls = append(urls, all[id].url)
	}
	for _, m := range all {
		m.fs = etcdDirectory(t, m.id, urls, requests...)
	}
	return all
}

// newStableCluster is like newCluster, with an election timeout that is long enough for a stalled
// goroutine not to cause a leader change. Member 1 campaigns without waiting for that timeout.
func newStableCluster(t *testing.T) []*testMember {
	all := newCluster(t)
	for _, m := range all {
		m.stable = true
	}
	return all
}

// start starts the member. By default, it holds the cutover.
func (m *testMember) start() {
	m.t.Helper()
	dir, s := openStore(m.t, m.fs, m.join)
	cfg := FollowerConfig{
		Target: targetOn(m.fs), Dir: dir, ID: m.id,
		Cluster: testCluster, Store: s, TickInterval: 10 * time.Millisecond, ElectionTicks: 20,
		WaitTicks: 6000, Hold: true, PeerURLs: []string{m.url},
		Client: etcdpeer.NewClient(nil, net.Dialer{}),
	}
	if m.stable {
		cfg.ElectionTicks = 500
	}
	if m.configure != nil {
		m.configure(&cfg)
	}
	var err error
	m.Follower, err = OpenFollower(cfg)
	mustDo(m.t, err)
	m.serving.Store(m.Follower)
	m.t.Cleanup(m.stop)
	if m.stable && m.id == 1 {
		mustDo(m.t, m.post(m.ctx, func(c *followerCore) { c.election.quietUntil = 0 }))
	}
}

func (m *testMember) stop() {
	if m.serving.Swap(nil) != nil {
		_ = m.Close() // the tests check Err
		m.cfg.Client.Close()
		mustDo(m.t, m.cfg.Store.Close(), m.cfg.Dir.Close())
	}
}

// cutPower stops the member and discards its unsynced writes.
func (m *testMember) cutPower() {
	m.serving.Load().transport.Close()
	m.fs = m.fs.CrashClone(vfs.CrashCloneCfg{})
	m.stop()
}

func startAll(all ...*testMember) {
	for _, m := range all {
		m.start()
	}
}

func await(t *testing.T, p engine.Proposal) *store.Result {
	t.Helper()
	<-p.Done()
	result, err := p.Result()
	mustDo(t, err)
	return result.(*store.Result)
}

func (m *testMember) do(req *pb.InternalRaftRequest) *store.Result {
	m.t.Helper()
	p, err := m.Submit(req, 0)
	mustDo(m.t, err)
	return await(m.t, p)
}

func put(key string, valueBytes int) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{
		Put: &pb.PutRequest{Key: []byte(key), Value: make([]byte, valueBytes)},
	}
}

// putMany writes n keys concurrently.
func (m *testMember) putMany(n int) {
	m.t.Helper()
	var all []engine.Proposal
	for i := range n {
		p, err := m.Submit(put(fmt.Sprint("k", i%100), 10), 0)
		mustDo(m.t, err)
		all = append(all, p)
	}
	for _, p := range all {
		mustDo(m.t, await(m.t, p).Err)
	}
}

// summarizeStore returns the replicated contents of a store in a comparable form.
func summarizeStore(t *testing.T, s *store.Store) string {
	t.Helper()
	hash, err := s.HashAt(context.Background(), 0, mvcc.HashRetained)
	mustDo(t, err)
	version, _ := s.ClusterVersion()
	users, table := s.Auth().Table(), s.MemberTable()
	return fmt.Sprintf("%+v\n%v\n%v %v %v\n%v %v %v %v\n%+v", hash, s.Leases(), s.Alarms(0),
		version, s.Downgrade(), users.Enabled, users.Revision, users.Users, users.Roles, table)
}

// checkEqual waits for the members to catch up, and compares their contents.
func checkEqual(t *testing.T, all ...*testMember) {
	t.Helper()
	var want string
	for i, m := range all {
		_, err := m.Read(t.Context())
		mustDo(t, err)
		if got := summarizeStore(t, m.cfg.Store); i == 0 {
			want = got
		} else if got != want {
			t.Fatalf("member %d has\n%s\nmember %d has\n%s", m.id, got, all[0].id, want)
		}
	}
}
