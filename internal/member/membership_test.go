package member

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
	"github.com/kvorum/kvorum/replica/transport"
)

// connections is a fake transport that tracks peers and their connection times.
type connections struct {
	transport.Transport
	since map[group.MemberID]time.Time
	set   map[group.MemberID][]string
}

func (c connections) PeerStatus(id group.MemberID) transport.PeerStatus {
	return transport.PeerStatus{Since: c.since[id]}
}
func (c connections) SetPeer(id group.MemberID, urls []string) { c.set[id] = urls }
func (c connections) RemovePeer(id group.MemberID)             { delete(c.set, id) }

// TestClusterMethods exercises etcd's Cluster service and its errors.
func TestClusterMethods(t *testing.T) {
	s, m := newTestServer(t)
	s.Cluster.Manager.MaxLearners = 1
	s.Local.Peers = fakePeers{answer: func(string, any) error { return nil }}
	ctx := t.Context()
	for _, urls := range [][]string{nil, {"h:1"}, {"http://h"}, {"http://h:1/path"}} {
		if _, err := s.Cluster.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: urls}); !errors.Is(err,
			membership.ErrBadURLs) {
			t.Errorf("add %q: %v", urls, err)
		}
	}
	if _, err := s.Cluster.MemberAdd(ctx, &pb.MemberAddRequest{
		PeerURLs: []string{"http://h:2"},
	}); !errors.Is(err, store.ErrPeerURLExists) {
		t.Errorf("add the URL of another: %v", err)
	}
	added, err := s.Cluster.MemberAdd(ctx, &pb.MemberAddRequest{
		PeerURLs: []string{"http://h:4", "http://h:3"}, IsLearner: true,
	})
	if err != nil || !added.Member.IsLearner || len(added.Members) != 3 ||
		!slices.Equal(added.Member.PeerURLs, []string{"http://h:3", "http://h:4"}) {
		t.Fatalf("add a learner: %+v, %v", added, err)
	}
	if h := added.Header; h.ClusterId != testCluster || h.MemberId != uint64(testMember) ||
		h.Revision != 0 {
		t.Errorf("the header is %+v", h)
	}
	if _, err := s.Cluster.MemberAdd(ctx, &pb.MemberAddRequest{
		PeerURLs: []string{"http://h:5"}, IsLearner: true,
	}); !errors.Is(err, store.ErrTooManyLearners) {
		t.Errorf("one learner too many: %v", err)
	}
	id := group.MemberID(added.Member.ID)
	m.progress = []core.Progress{
		{Member: testMember, Match: 100}, {Member: 0xb, Match: 100},
		{Member: id, Match: 89, Learner: true},
	}
	for id, want := range map[group.MemberID]error{
		id: membership.ErrLearnerNotReady, 0xb: store.ErrMemberNotLearner,
		0xdead: store.ErrMemberNotFound,
	} {
		if _, err := s.Cluster.MemberPromote(ctx,
			&pb.MemberPromoteRequest{ID: uint64(id)}); !errors.Is(err,
			want) {
			t.Errorf("promote %s: %v, want %v", id, err, want)
		}
	}
	m.progress[2].Match = 90
	for i := range m.progress {
		m.progress[i].Active = true
	}
	if got, err := s.Cluster.MemberPromote(ctx,
		&pb.MemberPromoteRequest{ID: uint64(id)}); err != nil ||
		len(got.Members) != 3 {
		t.Errorf("promote: %+v, %v", got, err)
	}
	if _, err := s.Cluster.MemberUpdate(ctx, &pb.MemberUpdateRequest{
		ID: 0xdead, PeerURLs: []string{"http://h:7"},
	}); !errors.Is(err, store.ErrMemberNotFound) {
		t.Errorf("update an unknown member: %v", err)
	}
	if _, err := s.Cluster.MemberUpdate(ctx, &pb.MemberUpdateRequest{
		ID: 0xb, PeerURLs: []string{"http://h:3"},
	}); !errors.Is(err, store.ErrPeerURLExists) {
		t.Errorf("update to the URL of another: %v", err)
	}
	if _, err := s.Cluster.MemberUpdate(ctx, &pb.MemberUpdateRequest{
		ID: 0xb, PeerURLs: []string{"http://h:7"},
	}); err != nil {
		t.Errorf("update: %v", err)
	}
	if b, _ := s.Local.LookUp(0xb); b.Name != "b" || b.PeerURLs[0] != "http://h:7" {
		t.Errorf("after the update: %+v", b)
	}
	if got, err := s.Cluster.MemberRemove(ctx, &pb.MemberRemoveRequest{ID: 0xb}); err != nil ||
		len(got.Members) != 2 {
		t.Errorf("remove: %+v, %v", got, err)
	}
	if _, err := s.Cluster.ChangeMembers(ctx, membership.Change{
		New: []store.Member{{ID: 0xb, PeerURLs: []string{"http://h:8"}}},
	}); !errors.Is(err, store.ErrMemberRemoved) {
		t.Errorf("the same id again: %v", err)
	}
	if _, err := s.Cluster.ChangeMembers(ctx, membership.Change{
		If: 1, Remove: []group.MemberID{id},
	}); !errors.Is(err, replica.ErrConfigChanged) {
		t.Errorf("a condition that does not hold: %v", err)
	}
}

// TestAddressBook checks that the transport's peers follow the member table.
func TestAddressBook(t *testing.T) {
	c := connections{set: make(map[group.MemberID][]string)}
	var b addressBook
	b.update(store.MemberTable{Rows: []store.Member{{ID: 9}}}) // before start
	b.start(c, store.MemberTable{
		Rows: []store.Member{{ID: 1, PeerURLs: []string{"a"}}, {ID: 2, PeerURLs: []string{"b"}}},
	})
	b.update(store.MemberTable{
		Rows: []store.Member{{ID: 2, PeerURLs: []string{"c"}}, {ID: 3, PeerURLs: []string{"d"}}},
	})
	if got := fmt.Sprint(c.set); got != "map[2:[c] 3:[d]]" {
		t.Errorf("the peers are %s", got)
	}
}

// live is a cluster of real members over loopback.
type live struct {
	t *testing.T
	n int
}

type liveMember struct {
	*Server
	cfg Config
}

func (l *live) config(listener net.Listener) Config {
	l.n++
	return Config{
		Name: fmt.Sprint("m", l.n), DataDir: "data", FS: vfs.NewMem(),
		PeerListeners: []net.Listener{listener},
		Tuning:        Tuning{TickInterval: 20 * time.Millisecond},
		Store:         store.Options{Deterministic: true},
		Limits:        replica.Limits{SegmentBytes: 64 << 10},
	}
}

// listen opens a listener on a free port. An idle connection reserves the port until the end of the
// test, so that the kernel does not assign it to another socket while the listener is closed.
func (l *live) listen() (net.Listener, string) {
	l.t.Helper()
	listener := l.listenAt("127.0.0.1:0")
	dialed, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		l.t.Fatal(err)
	}
	accepted, err := listener.Accept()
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() { _, _ = dialed.Close(), accepted.Close() })
	return listener, "http://" + listener.Addr().String()
}

func (l *live) listenAt(address string) net.Listener {
	l.t.Helper()
	listener, err := net.Listen("tcp", address)
	if err != nil {
		l.t.Fatal(err)
	}
	return listener
}

func (l *live) open(cfg Config) *liveMember {
	l.t.Helper()
	s, err := Open(cfg)
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() { _ = s.Close() })
	return &liveMember{s, cfg}
}

func (l *live) first() *liveMember {
	listener, url := l.listen()
	cfg := l.config(listener)
	cfg.InitialCluster = map[string][]string{cfg.Name: {url}}
	m := l.open(cfg)
	<-m.Ready()
	return m
}

// join starts member id with an empty state.
func (l *live) join(
	at *liveMember, id group.MemberID, listener net.Listener, url string,
) *liveMember {
	l.t.Helper()
	cfg := l.config(listener)
	cfg.InitialCluster = map[string][]string{cfg.Name: {url}}
	cfg.InitialIDs, cfg.ClusterID = map[string]uint64{cfg.Name: uint64(id)}, at.Local.ClusterID()
	dir, err := datadir.Open(cfg.FS, cfg.DataDir)
	if err != nil {
		l.t.Fatal(err)
	}
	if err := errors.Join(
		store.Create(store.Options{FS: cfg.FS, Dir: datadir.StatePath(cfg.FS, cfg.DataDir)},
			group.Position{}, at.Local.Members()),
		func() error {
			log, err := raftlog.Create(raftlog.Options{
				FS: cfg.FS, Dir: datadir.LogPath(cfg.FS, cfg.DataDir), SegmentSizeBytes: 64 << 10,
				Logger:   cfg.WithDefaults().Logger,
				Identity: raftlog.Identity{Cluster: at.Local.ClusterID(), Member: id},
			}, raftlog.Snapshot{})
			if err != nil {
				return err
			}
			return log.Close()
		}(),
		dir.Write(datadir.Identity{Cluster: at.Local.ClusterID(), Member: id, Name: cfg.Name}),
		dir.Close(),
	); err != nil {
		l.t.Fatal(err)
	}
	return l.open(cfg)
}

// TestReplaceOverServers grows a cluster from one member to two and replaces the second in one
// step. The replaced member must stop with ErrRemoved and refuse to restart.
func TestReplaceOverServers(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	l := &live{t: t}
	a := l.first()
	a.mustPut(t, "k", "1")
	listener, url := l.listen()
	added, err := a.Cluster.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{url}})
	if err != nil {
		t.Fatal(err)
	}
	a.mustPut(t, "k", "2") // does not wait for the new member
	b := l.join(a, group.MemberID(added.Member.ID), listener, url)
	if _, err := waitVoter(ctx, a, b.Local.ID()); err != nil {
		t.Fatal(err)
	}
	listener, url = l.listen()
	row, _, err := a.Cluster.MemberReplace(ctx, b.Local.ID(), []string{url}, "")
	if err != nil {
		t.Fatal(err)
	}
	c := l.join(a, row.ID, listener, url)
	table, err := waitVoter(ctx, a, c.Local.ID())
	if err != nil {
		t.Fatal(err)
	}
	if !table.Removed(b.Local.ID()) || len(table.Config.Voters) != 2 ||
		table.Config.Contains(b.Local.ID()) {
		t.Errorf("after the swap: %+v", table)
	}
	select {
	case <-b.Done():
	case <-ctx.Done():
		t.Fatal("the replaced member is still running")
	}
	if err := b.Err(); !errors.Is(err, ErrRemoved) {
		t.Errorf("the replaced member stopped with %v", err)
	}
	if err := b.Close(); err != nil && !errors.Is(err, ErrRemoved) {
		t.Error(err)
	}
	b.cfg.PeerListeners = nil
	if s, err := Open(b.cfg); !errors.Is(err, ErrRemoved) {
		t.Errorf("restart of the replaced member: %v, %v", s, err)
	}
	got, err := c.Keys.Range(ctx, &pb.RangeRequest{Key: []byte("k")})
	if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "2" {
		t.Errorf("at the new member: %+v, %v", got, err)
	}
}

// TestReturnUnderALeaderThatWasAddedMeanwhile restarts a learner whose member table has only a
// member that has since been replaced.
func TestReturnUnderALeaderThatWasAddedMeanwhile(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	l := &live{t: t}
	a := l.first()
	own, url := l.listen()
	row, _, err := a.Cluster.Manager.Add(ctx, "", []string{url}, true)
	if err != nil {
		t.Fatal(err)
	}
	b := l.join(a, row.ID, own, url)
	<-b.Ready()
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	listener, url := l.listen()
	if row, _, err = a.Cluster.MemberReplace(ctx, a.Local.ID(), []string{url}, ""); err != nil {
		t.Fatal(err)
	}
	c := l.join(a, row.ID, listener, url)
	if _, err := waitVoter(ctx, c, row.ID); err != nil {
		t.Fatal(err)
	}
	b.cfg.PeerListeners = []net.Listener{l.listenAt(own.Addr().String())}
	for b = l.open(b.cfg); b.Local.Barrier(ctx) != nil; {
		if ctx.Err() != nil {
			t.Fatal("the member has not caught up")
		}
	}
}

// waitVoter waits until a member is a voter or ctx is done, and returns the member table. It
// returns store.ErrMemberNotFound if id is not a member.
func waitVoter(ctx context.Context, s *liveMember, id group.MemberID) (store.MemberTable, error) {
	for {
		table := s.Cluster.Manager.MemberTable()
		m, found := table.Lookup(id)
		switch {
		case !found:
			return table, store.ErrMemberNotFound
		case !m.IsLearner && !table.Config.IsJoint():
			return table, nil
		}
		select {
		case <-time.After(s.Cluster.Manager.Tick):
		case <-ctx.Done():
			return table, context.Cause(ctx)
		case <-s.Local.Done():
			return table, replica.ErrStopped
		}
	}
}
