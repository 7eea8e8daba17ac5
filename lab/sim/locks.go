package sim

import (
	"context"
	"errors"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lockqueue"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/driver"
	"github.com/kvorum/kvorum/lab/sim/statemachine"
)

const (
	// lockName is outside the keys of the clients and watchers.
	lockName    = "mutex"
	lockClients = 3
	// lockRetry is the mean delay before a cleanup or an unlock is repeated.
	lockRetry = 200 * time.Millisecond
)

// lockService runs the production lockqueue for clients that compete for one lock, with short
// timeouts and retries through other members. It checks R21: there is one holder at a time, tokens
// increase, a holder keeps its key, and failed requests leave no key.
type lockService struct {
	w        *world
	sessions int64 // the number that have begun
	clients  int   // the number that are still running
	held     bool
	token    int64 // of the latest holder
}

// lockSession is a client's requests with one lease. The lease would outlive the run, so the key
// has none.
type lockSession struct {
	id       int64
	cleanups int // in progress
	// undecidable is set if a key may remain, because no member can tell whether it is held.
	undecidable bool
}

func (s *lockService) begin() {
	for range lockClients {
		s.clients++
		s.w.spawn(func(c coroutine) {
			for !s.w.healing {
				c.sleep(drawMean(s.w.rng, 300*time.Millisecond))
				s.runSession(c)
			}
			s.clients--
		})
	}
}

func (s *lockService) runSession(c coroutine) {
	w := s.w
	s.sessions++
	session, acquired := &lockSession{id: s.sessions}, false
	for attempts := 1 + w.rng.IntN(3); attempts > 0 && !acquired; attempts-- {
		acquired = s.lock(c, session)
	}
	c.await(func() bool { return session.cleanups == 0 })
	left := session.waiter()
	if left.Created = s.createRevision(c, left.Key); left.Created == 0 {
		return
	}
	if !session.undecidable {
		w.fail("a failed lock request left the key %s of revision %d", left.Key, left.Created)
	}
	s.release(c, left)
}

func (s *lockSession) waiter() *lockqueue.Waiter {
	waiter := lockqueue.New([]byte(lockName), s.id)
	waiter.Lease = 0
	return waiter
}

// lock sends one request, as the Lock service executes it. If it succeeds, the client holds the
// lock for a while.
func (s *lockService) lock(c coroutine, session *lockSession) (acquired bool) {
	w, waiter := s.w, session.waiter()
	call := s.newCall(c)
	call.deadline = w.now + drawMean(w.rng, pick(w.rng, 20*time.Millisecond, time.Second))
	if _, err := waiter.Acquire(context.Background(), call, nil, false); err != nil {
		session.cleanups++
		w.spawn(func(c coroutine) {
			call.coroutine, call.deadline = c, 0
			session.cleanUp(call, waiter, err)
			session.cleanups--
		})
		return false
	}
	w.counts[LocksAcquired]++
	if s.held || waiter.Created <= s.token {
		w.fail("the lock was granted with token %d after token %d (still held: %t)", waiter.Created,
			s.token, s.held)
	}
	s.held, s.token = true, waiter.Created
	c.sleep(drawMean(w.rng, 100*time.Millisecond))
	if s.createRevision(c, waiter.Key) != waiter.Created {
		w.fail("the lock holder with token %d lost its key %s", waiter.Created, waiter.Key)
	}
	s.held = false
	s.release(c, waiter)
	return true
}

// cleanUp repeats Leave for as long as the member runs, as request.Pipeline.Cleanup does.
func (s *lockSession) cleanUp(call *lockCall, waiter *lockqueue.Waiter, failure error) {
	w, unknown := call.w, errors.Is(failure, driver.ErrUnknown)
	// A retry that has claimed the key cannot tell whether the first request has succeeded.
	s.undecidable = s.undecidable || call.claimed
	for waiter.Leave(context.Background(), call) != nil {
		if call.ended() || w.healing && !slices.Contains(w.current(), call.m) {
			s.undecidable = true
			return
		}
		call.sleep(drawMean(w.rng, lockRetry))
	}
	if unknown {
		w.counts[LocksAbandoned]++
		_, err := driver.LateResult(failure)
		s.undecidable = s.undecidable || errors.Is(err, driver.ErrUnknown)
	}
}

// createRevision returns the create revision of a key, or 0 if it does not exist.
func (s *lockService) createRevision(c coroutine, key []byte) int64 {
	get := &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}
	req := &pb.TxnRequest{Success: []*pb.RequestOp{{Request: get}}}
	for ; ; c.sleep(drawMean(s.w.rng, lockRetry)) {
		if resp, err := s.newCall(c).Txn(context.Background(), req); err == nil {
			return append(resp.Responses[0].GetResponseRange().Kvs, nil)[0].GetCreateRevision()
		}
	}
}

func (s *lockService) release(c coroutine, waiter *lockqueue.Waiter) {
	for ; ; c.sleep(drawMean(s.w.rng, lockRetry)) {
		if _, err := waiter.Release(context.Background(), s.newCall(c)); err == nil {
			return
		}
	}
}

// finish waits until the clients have completed and checked their last sessions.
func (s *lockService) finish() {
	if !s.w.runWhile(s.w.now+2*healTime, func() bool { return s.clients > 0 }) {
		s.w.fail("no progress: %d lock clients have not finished after healing", s.clients)
	}
}

// lockCall implements lockqueue.Member on one process of a member.
type lockCall struct {
	coroutine
	m        *member
	ended    func() bool   // reports whether that process has exited
	deadline time.Duration // 0 means none
	claimed  bool          // it has proposed to rewrite an existing key
}

func (s *lockService) newCall(c coroutine) *lockCall {
	m := pick(s.w.rng, s.w.active...)
	incarnation := m.incarnation
	return &lockCall{
		coroutine: c, m: m, ended: func() bool { return !m.up || m.incarnation != incarnation },
	}
}

// AwaitDeletion returns early instead of watching.
func (c *lockCall) AwaitDeletion(context.Context, int64, ...[]byte) error {
	c.sleep(drawMean(c.w.rng, 100*time.Millisecond))
	return nil
}

// Txn proposes or reads, and waits for the result until the deadline.
func (c *lockCall) Txn(ctx context.Context, txn *pb.TxnRequest) (resp *pb.TxnResponse, err error) {
	w, m, timeout := c.w, c.m, writeTimeout
	if c.deadline != 0 {
		timeout = c.deadline - w.now
	}
	if c.ended() || !m.serves() || timeout <= 0 {
		return nil, errTimeout
	}
	r := &request{
		op:     history.Operation{Kind: statemachine.KindLock, Node: m.id.String(), Key: lockName},
		caller: w.asRoot(m),
	}
	r.done = func(o history.Operation) {
		switch result, _ := r.result.(*store.Result); {
		case o.Outcome == history.Unknown:
			err = errors.Join(r.err, driver.ErrUnknown)
		case o.Outcome == history.Refused:
			err = errTimeout
		case result == nil:
			resp, err = m.state.(statemachine.StoreMachine).ReadTxn(ctx, txn)
		default:
			resp = result.Response.(*pb.TxnResponse)
		}
	}
	if command.IsReadOnly(txn) {
		m.reads.add(m, r, timeout)
	} else {
		r.command = statemachine.Signed(statemachine.Encode(&pb.InternalRaftRequest{Txn: txn}),
			r.caller)
		m.requests.add(m, r, timeout)
		for _, op := range txn.Success {
			c.claimed = c.claimed || op.GetRequestPut().GetIgnoreValue()
		}
	}
	c.await(func() bool { return r.finished })
	return resp, err
}
