package member_test

import (
	"bytes"
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"net"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/cluster/rpcext"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/access"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// crashingCluster is a cluster whose members can be restarted.
type crashingCluster struct {
	*membertest.Cluster
	members []*membertest.Member
}

func newCrashingPair(t *testing.T) *crashingCluster {
	l := membertest.NewCluster(t)
	onDisk := func(cfg *member.Config) { cfg.FS = simdisk.New(simdisk.Options{}) }
	p := &crashingCluster{l, l.Bootstrap(onDisk, onDisk)}
	// A starting member proposes entries. One that follows the test's last entry would store the
	// commit that cutPower must lose.
	for _, m := range p.members {
		<-m.Ready()
	}
	membertest.WaitFor(t, "the feature level, whose rise is flushed", func() bool {
		return p.members[0].Local.FeatureLevel() == level.Max
	})
	return p
}

// cutPower stops both members, and restarts the first. That member has lost the unsynced record of
// the last entry's commit.
func (p *crashingCluster) cutPower() *membertest.Member {
	for _, m := range p.members {
		m.Config.FS = m.Config.FS.(*simdisk.FS).Crash(rand.New(rand.NewPCG(1, 2)), simdisk.Loss{})
	}
	for _, m := range p.members {
		membertest.MustSucceed(p.T)(nil, m.Close())
	}
	return p.restart(0)
}

func (p *crashingCluster) restart(i int) *membertest.Member {
	cfg := p.members[i].Config
	cfg.PeerListeners = []net.Listener{p.ListenAt(cfg.PeerListeners[0].Addr().String())}
	return p.Open(cfg)
}

func (p *crashingCluster) propose(requests ...*pb.InternalRaftRequest) {
	for _, req := range requests {
		membertest.MustSucceed(p.T)(nil, p.members[0].Requests.Propose(p.T.Context(), req))
	}
}

var (
	addRoot = []*pb.InternalRaftRequest{
		{AuthUserAdd: &pb.AuthUserAddRequest{Name: auth.Root}},
		{AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root}},
	}
	enableAuth = &pb.InternalRaftRequest{AuthEnable: new(pb.AuthEnableRequest)}
	putKey     = &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("key")}}
)

// staleVersion returns the version of the key of putKey, as a member without a quorum serves it.
func staleVersion(ctx context.Context, m *membertest.Member, who auth.Caller) (int64, error) {
	ctx, cancel := context.WithTimeout(auth.WithCaller(ctx, who), 300*time.Millisecond)
	defer cancel()
	resp, err := m.Keys.Range(ctx, &pb.RangeRequest{Key: putKey.Put.Key, Serializable: true})
	if err != nil || len(resp.Kvs) == 0 {
		return 0, err
	}
	return resp.Kvs[0].Version, nil
}

func TestSurvivorServesAllButItsUnconfirmedEntries(t *testing.T) {
	t.Parallel()
	p := newCrashingPair(t)
	p.propose(putKey, putKey, putKey)
	survivor := p.cutPower()
	version, err := staleVersion(t.Context(), survivor, auth.Caller{})
	unconfirmed := survivor.Local.Status().Unconfirmed
	if err != nil || version < 2 || version+int64(unconfirmed) < 3 {
		t.Fatalf("version %d with %d unconfirmed entries, error %v", version, unconfirmed, err)
	}
	err = survivor.Snapshots.Snapshot(t.Context(), func(r *pb.SnapshotResponse) error {
		if got := rpcext.UnconfirmedOf(r); got != uint64(unconfirmed) {
			t.Errorf("the snapshot reports %d unconfirmed entries, want %d", got, unconfirmed)
		}
		return nil
	})
	membertest.MustSucceed(t)(nil, err)
	p.restart(1)
	<-survivor.Ready()
	if got := survivor.Local.Status().Unconfirmed; got != 0 {
		t.Errorf("%d unconfirmed entries with a leader", got)
	}
}

func TestSurvivorRemembersAuthentication(t *testing.T) {
	t.Parallel()
	p := newCrashingPair(t)
	p.propose(addRoot...)
	p.propose(enableAuth)
	token, err := p.members[0].Requests.Command(auth.Internal(t.Context()), &pb.InternalRaftRequest{
		Authenticate: &pb.InternalAuthenticateRequest{Name: auth.Root, SimpleToken: "old"},
	})
	membertest.MustSucceed(t)(token, err)
	root := auth.Caller{Token: token.(*pb.AuthenticateResponse).Token, HasToken: true}
	membertest.MustSucceed(t)(staleVersion(t.Context(), p.members[0], root))
	p.propose(putKey, putKey)
	survivor := p.cutPower()
	_, err = staleVersion(t.Context(), survivor, auth.Caller{})
	if !errors.Is(err, auth.ErrUserEmpty) {
		t.Errorf("a client without credentials got %v", err)
	}
	if _, err := staleVersion(t.Context(), survivor, root); !errors.Is(err, auth.ErrInvalidToken) {
		t.Errorf("a replayed token, which may have expired, got %v", err)
	}
}

func TestUnconfirmedChangeOfAccessFailsClosed(t *testing.T) {
	t.Parallel()
	p := newCrashingPair(t)
	p.propose(addRoot...)
	p.propose(enableAuth)
	survivor := p.cutPower()
	if survivor.Local.AuthEnabled() {
		t.Fatal("the entry's commit has reached the disk, so the test proves nothing")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	_, readErr := staleVersion(t.Context(), survivor, auth.Caller{})
	_, accountsErr := survivor.Auth.KnownAccounts(ctx)
	for route, err := range map[string]error{
		"stale read": readErr,
		"users":      accountsErr,
		"snapshot": survivor.Snapshots.Snapshot(ctx,
			func(*pb.SnapshotResponse) error { return nil }),
	} {
		if !errors.Is(err, access.ErrUnconfirmed) {
			t.Errorf("%s: got %v", route, err)
		}
	}
	p.restart(1)
	<-survivor.Ready()
	_, err := staleVersion(t.Context(), survivor, auth.Caller{})
	if !errors.Is(err, auth.ErrUserEmpty) {
		t.Errorf("with a leader, a client without credentials got %v", err)
	}
}

func TestUnconfirmedUserClosesNothingWithoutAuthentication(t *testing.T) {
	t.Parallel()
	p := newCrashingPair(t)
	p.propose(putKey)
	p.propose(addRoot...)
	if version, err := staleVersion(t.Context(), p.cutPower(), auth.Caller{}); version != 1 {
		t.Errorf("version %d, error %v", version, err)
	}
}

// A member that was down cannot know the age of the tokens that it receives while it catches up.
func TestReplayedTokenOpensAStreamOnlyIfTheLeaderAcceptsIt(t *testing.T) {
	t.Parallel()
	l := membertest.NewCluster(t)
	unchanged := func(*member.Config) {}
	p := &crashingCluster{l, l.Bootstrap(unchanged, unchanged, unchanged)}
	p.propose(addRoot...)
	p.propose(enableAuth)
	<-p.members[2].Ready()
	p.members[2].StopGracefully(t)
	login := func(prefix string) auth.Caller {
		resp, err := p.members[0].Requests.Command(auth.Internal(t.Context()),
			&pb.InternalRaftRequest{
				Authenticate: &pb.InternalAuthenticateRequest{Name: auth.Root, SimpleToken: prefix},
			})
		membertest.MustSucceed(t)(nil, err)
		return auth.Caller{Token: resp.(*pb.AuthenticateResponse).Token, HasToken: true}
	}
	expired := login(auth.NewTokenPrefix())
	for _, m := range p.members[:2] {
		membertest.MustSucceed(t)(nil, m.Local.Barrier(t.Context()))
		m.Auth.ExpireReplayedTokens(uint64(m.Store.Position().Index), 0)
	}
	valid := login(auth.NewTokenPrefix())
	started := p.restart(2)
	<-started.Ready()
	// A fast leader sends both tokens before Open gets this far.
	started.AwaitReplay()
	for who, want := range map[*auth.Caller]error{&expired: auth.ErrInvalidToken, &valid: nil} {
		stream := started.Auth.NewStreamAccess(auth.WithCaller(t.Context(), *who))
		if err := stream.Allow((*auth.State).RequireUser); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestFailingRequestClosesNothing(t *testing.T) {
	t.Parallel()
	p := newCrashingPair(t)
	p.propose(putKey)
	err := p.members[0].Requests.Propose(t.Context(), enableAuth)
	if !errors.Is(err, auth.ErrRootUserNotExist) {
		t.Fatal(err)
	}
	if version, err := staleVersion(t.Context(), p.cutPower(), auth.Caller{}); version != 1 {
		t.Errorf("version %d, error %v", version, err)
	}
}

// The replay ends before the entry that enables authentication, because the member stops at an
// entry that it cannot decode.
func TestFailedReplayFailsClosed(t *testing.T) {
	t.Parallel()
	p := newCrashingPair(t)
	p.propose(putKey)
	p.propose(addRoot...)
	p.propose(enableAuth, putKey, putKey)
	membertest.MustSucceed(t)(nil, p.members[1].Close())
	m := p.members[0]
	m.Config.FS = m.Config.FS.(*simdisk.FS).Crash(rand.New(rand.NewPCG(1, 2)), simdisk.Loss{})
	membertest.MustSucceed(t)(nil, m.Close())
	spoilEntry(t, m, func(data []byte) bool { return bytes.Contains(data, []byte(auth.Root)) })

	cfg := m.Config
	cfg.PeerListeners = []net.Listener{p.ListenAt(cfg.PeerListeners[0].Addr().String())}
	s, err := membertest.Open(cfg)
	membertest.MustSucceed(t)(s, err)
	defer s.Close()
	if s.Err() == nil || s.Local.AuthEnabled() {
		t.Fatal("the replay has succeeded, so the test proves nothing")
	}
	_, err = s.Auth.BeginAdmin(t.Context(), "Shutdown")
	if !errors.Is(err, access.ErrUnconfirmed) {
		t.Errorf("a client without credentials got %v", err)
	}
}

// spoilEntry makes the first matching entry of a stopped member undecodable. Its checksum is valid.
func spoilEntry(t *testing.T, m *membertest.Member, matches func(data []byte) bool) {
	log, err := raftlog.Open(raftlog.Options{
		FS: m.Config.FS, Dir: datadir.LogPath(m.Config.FS, m.Config.DataDir),
		SegmentSizeBytes: 64 << 10,
		Identity:         raftlog.Identity{Cluster: m.Local.ClusterID(), Member: m.Local.ID()},
	})
	membertest.MustSucceed(t)(log, err)
	first, _ := log.FirstIndex()
	last, _ := log.LastIndex()
	entries, err := log.Entries(first, last+1, math.MaxUint64)
	membertest.MustSucceed(t)(entries, err)
	at := slices.IndexFunc(entries, func(e *raftpb.Entry) bool { return matches(e.GetData()) })
	spoiled := proto.CloneOf(entries[at])
	spoiled.Data = []byte{0xff}
	membertest.MustSucceed(t)(nil, log.Append(raftlog.Batch{
		Entries: append([]*raftpb.Entry{spoiled}, entries[at+1:]...), Sync: true,
	}))
	membertest.MustSucceed(t)(nil, log.Close())
}
