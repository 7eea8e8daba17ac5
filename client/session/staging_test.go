package session

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/util/wait"
)

func mustLock(t *testing.T, s *Session) *Turn {
	t.Helper()
	lock, err := lockWithinAMinute(t, s, "l")
	if err != nil {
		t.Fatal(err)
	}
	return lock
}

func mustLeave(t *testing.T, lock *Turn) {
	t.Helper()
	if err := lock.Leave(t.Context()); err != nil {
		t.Error(err)
	}
}

// deliver applies the oldest delayed request, and lets the session react.
func (s *faultyStore) deliver(t *testing.T) {
	synctest.Wait()
	_, _ = s.store.Txn(t.Context(), <-s.delayed)
	synctest.Wait()
}

func joinLock(s *Session, ctx context.Context, name string, _ []byte) (*Turn, error) {
	return s.Lock(ctx, name)
}

// TestFailedCallLeavesNoKey cancels each kind of call after a fault at each of its requests.
func TestFailedCallLeavesNoKey(t *testing.T) {
	joins := map[string]joinFunc{
		"Lock": joinLock, "Campaign": (*Session).Campaign, "Queue": (*Session).Queue,
	}
	for name, join := range joins {
		for _, faults := range faultAtEachRequest(loseResponse, loseRequest, delayRequest) {
			if name == "Queue" && len(faults) == 3 { // Queue does not read
				continue
			}
			synctest.Test(t, func(t *testing.T) {
				s, cluster := openShared(t, faults...)
				startCall(t, s, join)()
				if len(cluster.delayed) > 0 {
					cluster.deliver(t)
				}
				if queue := cluster.queue(); len(queue) > 0 {
					t.Errorf("%s with faults %v: the queue is %v", name, faults, queue)
				}
			})
		}
	}
}

// TestDelayedRequestLeavesNoKey applies a request after its retry has succeeded, and the lock
// has been released once or several times.
func TestDelayedRequestLeavesNoKey(t *testing.T) {
	for _, faults := range faultAtEachRequest(delayRequest) {
		for _, locks := range []int{1, 3} {
			synctest.Test(t, func(t *testing.T) {
				s, cluster := openShared(t, faults...)
				for range locks {
					mustLeave(t, mustLock(t, s))
				}
				cluster.deliver(t)
				cluster.wantLock(t, nil)
			})
		}
	}
}

func TestDelayedRequestKeepsAHeldLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster := openShared(t, delayRequest)
		startCall(t, s, (*Session).Campaign)()
		mustLock(t, s)
		cluster.deliver(t)
		cluster.wantLock(t, context.DeadlineExceeded)
	})
}

// lockLikeEtcd acquires the free lock "l" as etcd's concurrency.Mutex does, which adopts an
// existing key without writing it. It returns the fencing token.
func (s *store) lockLikeEtcd(lease int64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := fmt.Appendf(nil, "l/%x", lease)
	if s.find(key) < 0 {
		s.putLocked(&pb.PutRequest{Key: key, Lease: lease})
	}
	return s.keys[s.find(key)].CreateRevision
}

func TestLostRequestKeepsLaterLocksOfALibraryThatWasGivenTheLease(t *testing.T) {
	for _, givenFirst := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s, cluster := openFaulty(t, loseRequest)
			if givenFirst {
				s.Lease()
			}
			startCall(t, s, (*Session).Campaign)()
			cluster.lockLikeEtcd(s.Lease())
			synctest.Wait()
			cluster.wantLock(t, context.DeadlineExceeded)
		})
	}
}

// Another library of the same program usually campaigns with the same value, such as the hostname.
func TestLostCampaignKeepsALaterCampaignWithTheSameValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster := openFaulty(t, loseRequest)
		value := []byte("hostname")
		startCall(t, s, func(s *Session, ctx context.Context, n string, _ []byte) (*Turn, error) {
			return s.Campaign(ctx, n, value)
		})()
		put := &pb.PutRequest{Key: s.newTurn("l").Key, Value: value, Lease: s.Lease()}
		_, _ = cluster.store.Txn(t.Context(), &pb.TxnRequest{Success: []*pb.RequestOp{putOp(put)}})
		synctest.Wait()
		cluster.wantLock(t, context.DeadlineExceeded)
	})
}

// TestDelayedRequestKeepsALockOfAnotherAPI uses the session's lease with etcd's Mutex. The
// delayed request is applied before that, after that, or never.
func TestDelayedRequestKeepsALockOfAnotherAPI(t *testing.T) {
	for _, applied := range []string{"before", "after", "never"} {
		synctest.Test(t, func(t *testing.T) {
			s, cluster := openShared(t, delayRequest)
			mustLeave(t, mustLock(t, s))
			if applied == "before" {
				cluster.deliver(t)
			}
			token := cluster.lockLikeEtcd(s.Lease())
			if applied == "after" {
				cluster.deliver(t)
			}
			wait.For(t.Context(), time.Minute)
			cluster.expireStagingLeases(s)
			if queue := cluster.queue(); !slices.Equal(queue, []int64{token}) {
				t.Errorf("applied %s: the queue is %v, want only %d", applied, queue, token)
			}
		})
	}
}

// TestFailedCallKeepsAnExistingKey cancels a call while etcd's Mutex holds the lock with the
// session's lease.
func TestFailedCallKeepsAnExistingKey(t *testing.T) {
	for _, faults := range [][]fault{{loseResponse}, {loseRequest}, {noFault, loseResponse}} {
		synctest.Test(t, func(t *testing.T) {
			s, cluster := openShared(t, faults...)
			token := cluster.lockLikeEtcd(s.Lease())
			startCall(t, s, joinLock)()
			if queue := cluster.queue(); !slices.Equal(queue, []int64{token}) {
				t.Errorf("faults %v: the queue is %v, want only %d", faults, queue, token)
			}
		})
	}
}

func (s *store) leaseIDs() []int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.leases))
}

func (s *store) expireStagingLeases(owner *Session) {
	for _, id := range s.leaseIDs() {
		if isStagingLease(id, owner.Lease()) {
			_, _ = s.LeaseRevoke(context.Background(), id)
		}
	}
}

// TestStagingLeaseExpires ends the staging lease before the create request, and before the move.
func TestStagingLeaseExpires(t *testing.T) {
	for _, faults := range [][]fault{{loseRequest}, {noFault, loseRequest}} {
		synctest.Test(t, func(t *testing.T) {
			s, cluster := openShared(t, faults...)
			time.AfterFunc(retryDelay/2, func() { cluster.expireStagingLeases(s) })
			lock := mustLock(t, s)
			cluster.expireStagingLeases(s)
			if queue := cluster.queue(); !slices.Equal(queue, []int64{lock.Token}) {
				t.Errorf("faults %v: the queue is %v, want only %d", faults, queue, lock.Token)
			}
		})
	}
}

func TestStagingLeaseIsReusedAndRevoked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newStore()
		s := opened(t, cluster, Config{})
		s.Lease()
		wantLeases := func(want int, when string) {
			t.Helper()
			if got := len(cluster.leaseIDs()); got != want {
				t.Errorf("%d leases %s, want %d", got, when, want)
			}
		}
		for range 3 {
			mustLeave(t, mustLock(t, s))
		}
		wantLeases(2, "after three locks")
		wait.For(t.Context(), DefaultTTL/2)
		mustLeave(t, mustLock(t, s))
		wantLeases(3, "after half of the TTL")
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		wantLeases(1, "after Close") // the older staging lease is left to expire
	})
}

func TestSharedSessionLocksAtTheLeaseLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newStore()
		cluster.maxLeases = 1
		s := opened(t, cluster, Config{})
		s.Lease()
		mustLock(t, s)
		if len(cluster.events) != 1 || cluster.keys[0].Lease != s.Lease() {
			t.Errorf("the writes are %v", cluster.events)
		}
	})
}

// TestObserveHidesStaging delays the move, so that an observer sees both writes of the key.
func TestObserveHidesStaging(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster := openShared(t, noFault, loseRequest)
		var leases []int64
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		var locking sync.WaitGroup
		defer locking.Wait()
		locking.Go(func() { _, _ = s.Lock(ctx, "l") })
		_ = s.observe(ctx, queuePrefix("l"), func(h *Holder) error {
			if h != nil {
				leases = append(leases, h.Lease)
			}
			return nil
		})
		if len(cluster.events) != 2 || !slices.Equal(leases, []int64{s.Lease()}) {
			t.Errorf("observed the leases %x for the writes %v", leases, cluster.events)
		}
	})
	unrelated := &mvccpb.KeyValue{Key: []byte("l/abc"), Lease: 7}
	if got := holderOf(unrelated).Lease; got != 7 {
		t.Errorf("an unrelated key has lease %x, want 7", got)
	}
}

// lateRevokingStore is unreachable for revocations until a given time.
type lateRevokingStore struct {
	*store
	from time.Time
}

func (s lateRevokingStore) LeaseRevoke(
	ctx context.Context, id int64,
) (*pb.LeaseRevokeResponse, error) {
	if time.Now().Before(s.from) {
		return nil, client.ErrUnreachable
	}
	return s.store.LeaseRevoke(ctx, id)
}

func TestRevocationOutlastsTheCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := lateRevokingStore{newStore(), time.Now().Add(2 * DefaultRequestTimeout)}
		s, err := open(t.Context(), cluster, Config{})
		if err != nil {
			t.Fatal(err)
		}
		s.Lease()
		defer s.Close()
		cluster.unknown = 1
		startCall(t, s, joinLock)()
		before := cluster.queue()
		wait.For(t.Context(), time.Minute)
		if after := cluster.queue(); len(before) != 1 || len(after) != 0 {
			t.Errorf("the queue is %v after the call, and %v a minute later", before, after)
		}
	})
}

// lossyStore delays, drops or fails to answer a third of the writes, once lossy is set.
type lossyStore struct {
	*store
	mu       sync.Mutex
	random   *rand.Rand
	inFlight sync.WaitGroup
	lossy    atomic.Bool
}

func (s *lossyStore) intN(n int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.random.IntN(n)
}

func (s *lossyStore) duration(limit time.Duration) time.Duration {
	return time.Duration(s.intN(int(limit/time.Millisecond))) * time.Millisecond
}

func (s *lossyStore) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	return send(s, func() (*pb.TxnResponse, error) { return s.store.Txn(ctx, r) })
}

func (s *lossyStore) LeaseGrant(
	ctx context.Context, r *pb.LeaseGrantRequest,
) (*pb.LeaseGrantResponse, error) {
	return send(s, func() (*pb.LeaseGrantResponse, error) { return s.store.LeaseGrant(ctx, r) })
}

func (s *lossyStore) LeaseRevoke(ctx context.Context, id int64) (*pb.LeaseRevokeResponse, error) {
	return send(s, func() (*pb.LeaseRevokeResponse, error) { return s.store.LeaseRevoke(ctx, id) })
}

func send[R any](s *lossyStore, apply func() (*R, error)) (*R, error) {
	if !s.lossy.Load() {
		return apply()
	}
	switch s.intN(9) {
	case 0:
		s.inFlight.Go(func() {
			wait.For(context.Background(), s.duration(10*time.Second))
			_, _ = apply()
		})
	case 1:
		_, _ = apply()
	case 2:
	default:
		defer wait.For(context.Background(), s.duration(100*time.Millisecond))
		return apply()
	}
	return nil, client.ErrUnknown
}

// TestLocksOnALossyNetwork checks that a held lock is never released, and that no key remains
// once all requests have arrived.
func TestLocksOnALossyNetwork(t *testing.T) {
	for seed := range uint64(400) {
		synctest.Test(t, func(t *testing.T) {
			cluster := &lossyStore{store: newStore(), random: rand.New(rand.NewPCG(seed, 0))}
			var workers sync.WaitGroup
			var sessions []*Session
			for range 2 {
				s, err := open(t.Context(), cluster, Config{})
				if err != nil {
					t.Fatal(err)
				}
				defer s.Close()
				s.exposed.Store(seed%2 == 0)
				sessions = append(sessions, s)
			}
			cluster.lossy.Store(true)
			defer cluster.lossy.Store(false)
			for _, s := range sessions {
				for range 2 {
					workers.Go(func() {
						for range 10 {
							if err := cluster.lockOnce(t.Context(), s); err != nil {
								t.Errorf("seed %d: %v", seed, err)
							}
						}
					})
				}
			}
			workers.Wait()
			wait.For(t.Context(), time.Minute)
			cluster.inFlight.Wait()
			if keys := cluster.queue(); len(keys) > 0 {
				t.Errorf("seed %d: keys with the tokens %v remain", seed, keys)
			}
		})
	}
}

func (s *lossyStore) lockOnce(ctx context.Context, session *Session) error {
	short, cancel := context.WithTimeout(ctx, s.duration(3*time.Second))
	defer cancel()
	lock, err := session.Lock(short, "l")
	if errors.Is(err, context.DeadlineExceeded) {
		return nil
	}
	if err != nil {
		return err
	}
	defer lock.Leave(short) // the session completes a release that fails
	wait.For(ctx, s.duration(time.Second))
	if queue := s.queue(); slices.Index(queue, lock.Token) != 0 {
		return fmt.Errorf("the holder has token %d, but the queue is %v", lock.Token, queue)
	}
	return nil
}

// queue returns the tokens in the queue of lock "l".
func (s *store) queue() (tokens []int64) {
	all := &pb.RangeRequest{Key: []byte("l/"), RangeEnd: []byte("l0")}
	resp, _ := s.Range(context.Background(), all)
	for _, kv := range resp.Kvs {
		tokens = append(tokens, kv.CreateRevision)
	}
	return tokens
}

func TestLostCampaignKeepsTheLeadershipOfAnotherLibrary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster := openShared(t, loseRequest)
		value := []byte("host-a")
		startCall(t, s, func(s *Session, ctx context.Context, _ string, _ []byte) (*Turn, error) {
			return s.Campaign(ctx, "l", value)
		})()
		cluster.mu.Lock()
		cluster.putLocked(&pb.PutRequest{Key: s.newTurn("l").Key, Value: value, Lease: s.Lease()})
		cluster.mu.Unlock()
		synctest.Wait()
		cluster.wantLock(t, context.DeadlineExceeded)
	})
}
