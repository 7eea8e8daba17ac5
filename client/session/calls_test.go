package session

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvorum/kvorum/client"
)

// faultyStore injects one fault into each of the next transactions.
type faultyStore struct {
	*store
	faults chan fault
	// delayed receives the requests that delayRequest holds back.
	delayed chan *pb.TxnRequest
}

type fault int

const (
	noFault fault = iota
	loseResponse
	rejectRequest
	delayRequest
	loseRequest
)

func (s *faultyStore) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	select {
	case next := <-s.faults:
		if next == rejectRequest {
			return nil, rpctypes.ErrGRPCNoSpace
		}
		if next == loseRequest {
			return nil, client.ErrUnknown
		}
		if next == delayRequest {
			s.delayed <- r
			return nil, client.ErrUnknown
		}
		if next == loseResponse {
			_, _ = s.store.Txn(ctx, r)
			return nil, client.ErrUnknown
		}
	default:
	}
	return s.store.Txn(ctx, r)
}

// openShared is like openFaulty, with staging leases.
func openShared(t *testing.T, faults ...fault) (*Session, *faultyStore) {
	t.Helper()
	s, cluster := openFaulty(t, faults...)
	s.Lease()
	return s, cluster
}

func openFaulty(t *testing.T, faults ...fault) (*Session, *faultyStore) {
	t.Helper()
	cluster := &faultyStore{
		store: newStore(), faults: make(chan fault, len(faults)),
		delayed: make(chan *pb.TxnRequest, len(faults)),
	}
	for _, f := range faults {
		cluster.faults <- f
	}
	s, err := open(t.Context(), cluster, Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s, cluster
}

// wantLock requests lock "l" with another session.
func (s *faultyStore) wantLock(t *testing.T, want error) {
	t.Helper()
	if _, err := lockWithinAMinute(t, opened(t, s.store, Config{}), "l"); !errors.Is(err, want) {
		t.Errorf("Lock by another session: %v, want %v", err, want)
	}
}

// faultAtEachRequest returns scripts that inject one fault into the create request, the move or the
// first read of a call.
func faultAtEachRequest(faults ...fault) (scripts [][]fault) {
	for _, f := range faults {
		scripts = append(scripts, []fault{f}, []fault{noFault, f}, []fault{noFault, noFault, f})
	}
	return scripts
}

type joinFunc func(*Session, context.Context, string, []byte) (*Turn, error)

// startCall runs join for "l" until it blocks. The returned function cancels the call, which must
// fail.
func startCall(t *testing.T, s *Session, join joinFunc) (cancelCall func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		_, err := join(s, ctx, "l", nil)
		done <- err
	}()
	synctest.Wait()
	return func() {
		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Errorf("canceled call: %v", err)
		}
	}
}

// TestCanceledCallKeepsTheLockOfAConcurrentCall cancels a call at each of its requests.
func TestCanceledCallKeepsTheLockOfAConcurrentCall(t *testing.T) {
	for _, faults := range faultAtEachRequest(loseResponse, loseRequest) {
		for _, join := range []joinFunc{(*Session).Campaign, (*Session).Queue} {
			synctest.Test(t, func(t *testing.T) {
				s, cluster := openFaulty(t, faults...)
				s.exposed.Store(len(faults) == 3) // only then is there a third request
				cancel := startCall(t, s, (*Session).Campaign)
				if _, err := join(s, t.Context(), "l", nil); err != nil {
					t.Fatal(err)
				}
				cancel()
				cluster.wantLock(t, context.DeadlineExceeded)
			})
		}
	}
}

func TestOnlyTheLastCanceledCallDeletesTheKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster := openFaulty(t)
		cluster.wantLock(t, nil)
		cancelFirst := startCall(t, s, (*Session).Campaign)
		cancelSecond := startCall(t, s, (*Session).Campaign)
		key := s.newTurn("l").Key
		if cancelFirst(); cluster.find(key) < 0 {
			t.Error("the second call lost its queue position")
		}
		if cancelSecond(); cluster.find(key) >= 0 {
			t.Error("the key is still queued")
		}
	})
}

// TestFailedCallKeepsALockOfAnotherAPI checks that a lost response is not taken as proof that the
// call created the key: the application may hold the same lock with the session's lease.
func TestFailedCallKeepsALockOfAnotherAPI(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster := openShared(t, loseResponse, rejectRequest, loseResponse)
		cluster.putLocked(&pb.PutRequest{Key: s.newTurn("l").Key, Lease: s.Lease()})
		if _, err := s.Lock(t.Context(), "l"); !errors.Is(err, rpctypes.ErrGRPCNoSpace) {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := s.Queue(ctx, "l", nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
		cluster.wantLock(t, context.DeadlineExceeded)
	})
}

// TestRejectedRetryLeavesNoKey fills the quota between a lost response and the retry.
func TestRejectedRetryLeavesNoKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster := openFaulty(t, loseResponse, rejectRequest)
		if _, err := s.Lock(t.Context(), "l"); !errors.Is(err, rpctypes.ErrGRPCNoSpace) {
			t.Fatal(err)
		}
		cluster.wantLock(t, nil)
	})
}
