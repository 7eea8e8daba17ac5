package member_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/leases"
	"github.com/kvorum/kvorum/internal/member/lessor"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// leaseMember is a membertest.Engine whose leadership can change. read, if set, handles reads.
type leaseMember struct {
	*membertest.Engine
	mu       sync.Mutex
	status   core.Status
	changed  chan struct{}
	read     func() error
	Proposed []*pb.InternalRaftRequest
	refusing error
}

func (m *leaseMember) Leadership() core.Status {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.status
}

func (m *leaseMember) LeaderChanged() (group.MemberID, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.status.Leader, m.changed
}

func (m *leaseMember) lead(leader group.MemberID, term group.Term) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.status = core.Status{ID: membertest.FakeID, Leader: leader, Term: term}
	if leader == membertest.FakeID {
		m.status.Role = replica.Leader
	}
	close(m.changed)
	m.changed = make(chan struct{})
}

// answerReads makes read handle reads. With nil, reads succeed.
func (m *leaseMember) answerReads(read func() error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.read = read
}

// refuseAll makes all proposals fail with err. With nil, they succeed.
func (m *leaseMember) refuseAll(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.refusing = err
}

func (m *leaseMember) Read(ctx context.Context) (group.Index, error) {
	m.mu.Lock()
	read := m.read
	m.mu.Unlock()
	if read != nil {
		if err := read(); err != nil {
			return 0, err
		}
	}
	return m.Store.Position().Index, nil
}

func (m *leaseMember) BeginRead() (*replica.Reading, error) {
	r, end := replica.NewReading()
	go func() { end(m.Read(context.Background())) }()
	return r, nil
}

func (m *leaseMember) BeginReadIndex() (*replica.Reading, error) { return m.BeginRead() }

func (m *leaseMember) Submit(command []byte, _ *replica.Proposal) (engine.Proposal, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	req := &pb.InternalRaftRequest{}
	if err := proto.Unmarshal(command, req); err != nil {
		return replica.Proposal{}, err
	}
	m.Proposed = append(m.Proposed, req)
	if m.refusing != nil {
		return replica.Proposal{}, m.refusing
	}
	return m.Engine.Submit(command, nil)
}

// inLeases runs a test in a synctest bubble, with a leader that runs lease expiry.
func inLeases(t *testing.T, test func(t *testing.T, s *membertest.Member, m *leaseMember)) {
	synctest.Test(t, func(t *testing.T) {
		s, fake := membertest.OpenFake(t)
		m := &leaseMember{Engine: fake, changed: make(chan struct{})}
		m.lead(membertest.FakeID, membertest.FakeTerm)
		s.Local.Engine = m
		s.Leases.Start(s.Supervisor())
		synctest.Wait()
		test(t, s, m)
		_ = s.Supervisor().Stop(m.Close)
	})
}

func mustGrant(t *testing.T, s *membertest.Member, id, ttl int64) {
	t.Helper()
	if _, err := s.Leases.LeaseGrant(t.Context(),
		&pb.LeaseGrantRequest{ID: id, TTL: ttl}); err != nil {
		t.Fatal(err)
	}
}

func keepAlive(t *testing.T, s *membertest.Member, id int64) (ttl int64, err error) {
	t.Helper()
	resp, err := s.Leases.LeaseKeepAlive(t.Context(), &pb.LeaseKeepAliveRequest{ID: id})
	if err == nil && resp.ID != id {
		t.Errorf("keep-alive of %d returned ID %d", id, resp.ID)
	}
	return resp.GetTTL(), err
}

func hasLease(s *membertest.Member, id int64) bool {
	_, ok := s.Store.LookUpLease(lease.ID(id))
	return ok
}

func TestLeaseExpiresOnTimeWithItsKeys(t *testing.T) {
	inLeases(t, func(t *testing.T, s *membertest.Member, m *leaseMember) {
		mustGrant(t, s, 1, 10)
		if _, err := s.Keys.Put(t.Context(),
			&pb.PutRequest{Key: []byte("k"), Lease: 1}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(9 * time.Second)
		if ttl, err := keepAlive(t, s, 1); ttl != 10 || err != nil {
			t.Fatalf("keep-alive: %d, %v", ttl, err)
		}
		time.Sleep(10*time.Second - 1)
		synctest.Wait()
		if !hasLease(s, 1) || s.Store.Keys() != 1 {
			t.Fatal("the lease expired less than a TTL after the last keep-alive")
		}
		time.Sleep(time.Nanosecond)
		synctest.Wait()
		if hasLease(s, 1) || s.Store.Keys() != 0 {
			t.Error("the lease or its key still exists")
		}
		if ttl, err := keepAlive(t, s, 1); ttl != 0 || err != nil {
			t.Errorf("keep-alive of an expired lease: %d, %v, want 0", ttl, err)
		}
	})
}

// TestExpiryCarriesTheTerm checks that expiry proposals include the term, so that a deposed
// leader's are rejected.
func TestExpiryCarriesTheTerm(t *testing.T) {
	inLeases(t, func(t *testing.T, s *membertest.Member, m *leaseMember) {
		mustGrant(t, s, 1, 10)
		time.Sleep(10 * time.Second)
		synctest.Wait()
		last := m.Proposed[len(m.Proposed)-1]
		want := &pb.InternalRaftRequest{}
		command.SetExtension(want,
			command.Extension{Term: membertest.FakeTerm, Expired: []lease.ID{1}})
		if !proto.Equal(last, want) {
			t.Errorf("proposed %v, want %v", last, want)
		}
	})
}

// TestKeepAliveIsConfirmedByAQuorum checks that a renewal is acknowledged only if a quorum then
// confirms this member's leadership.
func TestKeepAliveIsConfirmedByAQuorum(t *testing.T) {
	inLeases(t, func(t *testing.T, s *membertest.Member, m *leaseMember) {
		mustGrant(t, s, 1, 10)
		m.answerReads(func() error { return replica.ErrTimedOut })
		if ttl, err := keepAlive(t, s, 1); !errors.Is(err, replica.ErrTimedOut) {
			t.Errorf("got %d, %v without a quorum", ttl, err)
		}
		m.answerReads(func() error {
			m.answerReads(nil)
			m.lead(0xb, membertest.FakeTerm+1) // the quorum has a new leader
			return nil
		})
		s.Local.Peers = peersFunc(func(group.MemberID) (grpc.ClientConnInterface, error) {
			return nil, errors.New("unreachable")
		})
		if ttl, err := keepAlive(t, s, 1); !errors.Is(err, local.ErrTimeout) {
			t.Errorf("got %d, %v although the leader changed before the confirmation", ttl,
				err)
		}
	})
}

// TestSlowQuorumRenewsNothing checks that a keep-alive waits for the revocation if the lease
// expires before the quorum responds.
func TestSlowQuorumRenewsNothing(t *testing.T) {
	inLeases(t, func(t *testing.T, s *membertest.Member, m *leaseMember) {
		mustGrant(t, s, 1, 3)
		m.answerReads(func() error {
			m.answerReads(nil)
			m.refuseAll(replica.ErrUnknown) // the revocation's outcome is unknown
			time.Sleep(4 * time.Second)
			return nil
		})
		time.AfterFunc(6*time.Second, func() { m.refuseAll(nil) })
		if ttl, err := keepAlive(t, s, 1); ttl != 0 || err != nil || hasLease(s, 1) {
			t.Errorf("keep-alive: %d, %v, although the revocation was in flight", ttl, err)
		}
	})
}

// TestBadLeasesAreNotProposed checks that IDs and TTLs are validated, generated or raised before
// the proposal.
func TestBadLeasesAreNotProposed(t *testing.T) {
	inLeases(t, func(t *testing.T, s *membertest.Member, m *leaseMember) {
		_, err := s.Leases.LeaseGrant(t.Context(),
			&pb.LeaseGrantRequest{ID: 1, TTL: lease.MaxTTL + 1})
		if !errors.Is(err, store.ErrLeaseTTLTooLarge) || len(m.Proposed) != 0 {
			t.Errorf("too large a TTL: %v after %d proposals", err, len(m.Proposed))
		}
		if _, err := s.Leases.LeaseRevoke(t.Context(), &pb.LeaseRevokeRequest{}); !errors.Is(err,
			store.ErrLeaseNotFound) || len(m.Proposed) != 0 {
			t.Errorf("no id: %v after %d proposals", err, len(m.Proposed))
		}
		resp, err := s.Leases.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: -5})
		// one and a half election timeouts of a second, rounded up
		if err != nil || resp.ID <= 0 || resp.TTL != 2 {
			t.Errorf("granted %v, %v, want a positive id and 2 seconds", resp, err)
		}
		if got := m.Proposed[0].LeaseGrant; got.ID != resp.ID || got.TTL != 2 {
			t.Errorf("proposed %v, want the values in the response", got)
		}
	})
}

// TestCheckpointsGoThroughTheLog checks that checkpoints are replicated, and that a keep-alive
// clears them before it is acknowledged.
func TestCheckpointsGoThroughTheLog(t *testing.T) {
	inLeases(t, func(t *testing.T, s *membertest.Member, m *leaseMember) {
		mustGrant(t, s, 1, 3600)
		time.Sleep(lease.CheckpointInterval)
		synctest.Wait()
		if l, _ := s.Store.LookUpLease(1); l.Remaining != 3300 {
			t.Fatalf("after 5 minutes: %+v", l)
		}
		// A new leader, even the same member, resumes from the checkpoint.
		m.lead(0xb, membertest.FakeTerm+1)
		synctest.Wait()
		m.lead(membertest.FakeID, membertest.FakeTerm+2)
		synctest.Wait()
		if left, _, err := s.Leases.Lessor.Remaining(1); left != 3301*time.Second || err != nil {
			t.Errorf("a new leader grants %v, %v, want the remaining TTL plus an election timeout",
				left,
				err)
		}
		m.lead(membertest.FakeID, membertest.FakeTerm)
		synctest.Wait()
		if ttl, err := keepAlive(t, s, 1); ttl != 3600 || err != nil {
			t.Fatalf("keep-alive: %d, %v", ttl, err)
		}
		if l, _ := s.Store.LookUpLease(1); l.Remaining != 0 {
			t.Errorf("after the keep-alive: %+v: a new leader would expire it early", l)
		}
	})
}

// TestExpiryStartsAfterFirstEntryOfTerm checks that a new leader tracks leases only once it has
// applied the proposals of earlier leaders.
func TestExpiryStartsAfterFirstEntryOfTerm(t *testing.T) {
	inLeases(t, func(t *testing.T, s *membertest.Member, m *leaseMember) {
		mustGrant(t, s, 1, 10)
		m.lead(0xb, membertest.FakeTerm+1)
		synctest.Wait()
		m.answerReads(func() error { return replica.ErrTimedOut })
		m.lead(membertest.FakeID, membertest.FakeTerm+2)
		synctest.Wait()
		if left, _, err := s.Leases.Lessor.Remaining(1); !errors.Is(err, lease.ErrNotLeader) {
			t.Errorf("expiry is already running: %v left, %v", left, err)
		}
		m.answerReads(nil)
		time.Sleep(lessor.OrderRetry)
		synctest.Wait()
		if left, _, err := s.Leases.Lessor.Remaining(1); left != 11*time.Second || err != nil {
			t.Errorf("%v left, %v, want the full TTL plus an election timeout", left, err)
		}
	})
}

// TestExpiryIsRetriedUntilDecided checks that a lease cannot be renewed while the outcome of its
// revocation is unknown.
func TestExpiryIsRetriedUntilDecided(t *testing.T) {
	inLeases(t, func(t *testing.T, s *membertest.Member, m *leaseMember) {
		mustGrant(t, s, 1, 10)
		m.refuseAll(fmt.Errorf("%w: no answer", replica.ErrUnknown))
		time.Sleep(10 * time.Second)
		synctest.Wait()
		var ttl int64
		var err error
		var asked sync.WaitGroup
		asked.Go(func() { ttl, err = keepAlive(t, s, 1) })
		synctest.Wait()
		m.refuseAll(nil)
		asked.Wait()
		if ttl != 0 || err != nil || hasLease(s, 1) {
			t.Errorf("renewed a lease that was being revoked: %d, %v", ttl, err)
		}
	})
}

func TestTimeToLive(t *testing.T) {
	inLeases(t, func(t *testing.T, s *membertest.Member, m *leaseMember) {
		mustGrant(t, s, 1, 10)
		for _, key := range []string{"b", "a"} {
			if _, err := s.Keys.Put(t.Context(), &pb.PutRequest{
				Key: []byte(key), Lease: 1,
			}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(2500 * time.Millisecond)
		resp, err := s.Leases.LeaseTimeToLive(t.Context(),
			&pb.LeaseTimeToLiveRequest{ID: 1, Keys: true})
		if err != nil || resp.TTL != 7 || resp.GrantedTTL != 10 ||
			fmt.Sprintf("%s", resp.Keys) != "[a b]" ||
			resp.Header.MemberId != uint64(membertest.FakeID) {
			t.Errorf("%v, %v", resp, err)
		}
		resp, err = s.Leases.LeaseTimeToLive(t.Context(),
			&pb.LeaseTimeToLiveRequest{ID: 2, Keys: true})
		if err != nil || resp.TTL != -1 || resp.GrantedTTL != 0 || resp.ID != 2 {
			t.Errorf("unknown lease: %v, %v", resp, err)
		}
		mustGrant(t, s, -4, 10)
		list, err := s.Leases.LeaseLeases(t.Context(), &pb.LeaseLeasesRequest{})
		if err != nil || len(list.Leases) != 2 || list.Leases[0].ID != -4 ||
			list.Leases[1].ID != 1 {
			t.Errorf("list: %v, %v", list, err)
		}
	})
}

// TestLockLeases checks that a lock lease is one with a key ending in its ID and at most
// leases.MaxLockKeys keys, and that KnownLeases lists those first.
func TestLockLeases(t *testing.T) {
	inLeases(t, func(t *testing.T, s *membertest.Member, m *leaseMember) {
		put := func(key string, id int64) {
			t.Helper()
			_, err := s.Keys.Put(t.Context(), &pb.PutRequest{Key: []byte(key), Lease: id})
			if err != nil {
				t.Fatal(err)
			}
		}
		for _, id := range []int64{-1, 0x1f, 0x20, 0x21, 0x22} {
			mustGrant(t, s, id, 60)
		}
		put("lock/1f", 0x1f)
		put("other", 0x1f)
		put("lock/1f0", 0x20) // ends with a different ID
		put("elect/ffffffffffffffff", -1)
		put("many/21", 0x21)
		for i := range leases.MaxLockKeys {
			put(fmt.Sprint("many/of/", i), 0x21)
		}
		for limit, want := range map[int]string{100: "[-1 31]", 1: "[-1]"} {
			if got, err := s.Leases.LockLeases(t.Context(), limit); err != nil ||
				fmt.Sprint(got) != want {
				t.Errorf("at most %d: %v, %v, want %s", limit, got, err, want)
			}
		}
		m.answerReads(func() error { return replica.ErrNoLeader })
		known, all, err := s.Leases.KnownLeases(t.Context(), 4)
		var got []string
		for _, l := range known {
			got = append(got, fmt.Sprint(l.ID, l.TTL, len(l.Keys), l.KeyCount))
		}
		want := fmt.Sprintf("[-1 60 1 1 31 60 2 2 32 60 1 1 33 60 0 %d]", leases.MaxLockKeys+1)
		if fmt.Sprint(got) != want || all != 5 || err != nil {
			t.Errorf("known are %v of %d, %v, want %s", got, all, err, want)
		}
	})
}

type peersFunc func(group.MemberID) (grpc.ClientConnInterface, error)

func (f peersFunc) Conn(id group.MemberID) (grpc.ClientConnInterface, error) { return f(id) }

// loopback calls a Server's peer services directly. It fails the first failures calls and records
// all calls.
type loopback struct {
	methods  map[string]grpc.MethodDesc
	server   any
	failures int
	gone     atomic.Bool // calls hang
	calls    []string
}

func (l *loopback) RegisterService(d *grpc.ServiceDesc, impl any) {
	if l.methods == nil {
		l.methods = make(map[string]grpc.MethodDesc)
	}
	for _, m := range d.Methods {
		l.methods["/"+d.ServiceName+"/"+m.MethodName] = m
	}
	if s, ok := impl.(*member.Server); ok {
		l.server = s
	}
}

func (l *loopback) NewStream(
	context.Context, *grpc.StreamDesc, string, ...grpc.CallOption,
) (grpc.ClientStream, error) {
	return nil, errors.New("no streams")
}

func (l *loopback) Invoke(
	ctx context.Context, method string, args, reply any, _ ...grpc.CallOption,
) error {
	l.calls = append(l.calls, method)
	if l.gone.Load() {
		<-ctx.Done()
		return status.FromContextError(ctx.Err()).Err()
	}
	time.Sleep(time.Millisecond)
	if l.failures > 0 {
		l.failures--
		return status.Error(codes.Unavailable, "unreachable")
	}
	decode := func(v any) error {
		proto.Merge(v.(proto.Message), args.(proto.Message))
		return nil
	}
	pass := func(
		ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
	) (any, error) {
		return handle(ctx, req)
	}
	resp, err := l.methods[method].Handler(l.server, ctx, decode, pass)
	if err == nil {
		proto.Merge(reply.(proto.Message), resp.(proto.Message))
	}
	return err
}

// TestFollowerForwardsToLeader checks that a follower batches keep-alives, and retries when the
// leader is unreachable or changes.
func TestFollowerForwardsToLeader(t *testing.T) {
	inLeases(t, func(t *testing.T, leader *membertest.Member, m *leaseMember) {
		mustGrant(t, leader, 1, 10)
		way := &loopback{failures: 2}
		leader.RegisterPeerServices(way)
		follower, fake := membertest.OpenFake(t, membertest.WithID(0xb))
		fm := &leaseMember{Engine: fake, changed: make(chan struct{})}
		fm.lead(membertest.FakeID, membertest.FakeTerm)
		follower.Local.Engine = fm
		follower.Local.Peers = peersFunc(func(id group.MemberID) (grpc.ClientConnInterface, error) {
			if id != membertest.FakeID {
				t.Errorf("called member %s", id)
			}
			return way, nil
		})
		follower.Supervisor().Go(follower.Leases.Lessor.Run)
		defer func() { _ = follower.Supervisor().Stop(fm.Close) }()
		time.Sleep(5 * time.Second)
		if ttl, err := keepAlive(t, follower, 1); ttl != 10 || err != nil || len(way.calls) != 3 {
			t.Errorf("keep-alive at a follower: %d, %v after %q", ttl, err, way.calls)
		}
		way.calls = nil
		mustGrant(t, leader, 2, 7)
		var together sync.WaitGroup
		for i := range int64(300) {
			together.Go(func() {
				if ttl, err := keepAlive(t, follower, i%3); ttl != []int64{0, 10, 7}[i%3] ||
					err != nil {
					t.Errorf("keep-alive of %d with others: %d, %v", i%3, ttl, err)
				}
			})
		}
		together.Wait()
		if len(way.calls) > 100 {
			t.Errorf("the leader was called %d times for 300 concurrent keep-alives",
				len(way.calls))
		}
		resp, err := follower.Leases.LeaseTimeToLive(t.Context(), &pb.LeaseTimeToLiveRequest{ID: 1})
		if err != nil || resp.TTL < 9 || resp.Header.MemberId != 0xb {
			t.Errorf("time to live at a follower: %v, %v", resp, err)
		}
		// The leader stops responding. Later the follower sees a new term, in this test with the
		// same leader address.
		way.gone.Store(true)
		began := time.Now()
		time.AfterFunc(time.Second, func() {
			way.gone.Store(false)
			fm.lead(membertest.FakeID, membertest.FakeTerm+1)
		})
		if ttl, err := keepAlive(t, follower, 1); ttl != 10 || err != nil ||
			time.Since(began) > 2*time.Second {
			t.Errorf("keep-alive while the leader changed: %d, %v after %v", ttl, err,
				time.Since(began))
		}
		m.lead(0xc, membertest.FakeTerm+1)
		synctest.Wait()
		var waiting sync.WaitGroup
		waiting.Go(func() {
			if ttl, err := keepAlive(t, follower, 77); ttl != 0 || err != nil {
				t.Errorf("after the change of leaders: %d, %v", ttl, err)
			}
		})
		time.Sleep(time.Second)
		m.lead(membertest.FakeID, membertest.FakeTerm+2)
		waiting.Wait()
		fm.lead(0, membertest.FakeTerm+3)
		if _, err := keepAlive(t, follower, 1); !errors.Is(err, replica.ErrNoLeader) {
			t.Errorf("without a leader: %v", err)
		}
	})
}
