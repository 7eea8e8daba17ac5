package elector

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/session"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// Cluster is a Backend that stores an election in a Kvorum or etcd cluster. It is the same election
// that "kvorum elect" and "etcdctl elect" join under that name.
//
// Each candidate has a queue key and a candidate key, both attached to the same lease. The oldest
// queue key leads. The candidate key records the priority and whether the candidate was elected:
//
//	NAME/LEASE              the candidate's ID
//	NAME#candidates/LEASE   {"id":"a","priority":5,"elected":true}
//
// A candidate that reaches the head of the queue while a candidate of higher priority is waiting
// moves to the back. So does a leader when such a candidate appears. A leader whose queue key is
// deleted must step down; its successor waits until the leader's candidate key is gone too.
type Cluster struct {
	Client *client.Client
	// Name is the name of the election.
	Name string
	// TTL is how long an unresponsive leader keeps its leadership. It must be whole seconds.
	TTL time.Duration
	// RequestTimeout limits each request.
	RequestTimeout time.Duration
}

// clusterCandidate is the value of a candidate key.
type clusterCandidate struct {
	ID       string `json:"id"`
	Priority int    `json:"priority"`
	Elected  bool   `json:"elected,omitempty"`
}

// Campaign implements Backend.
func (c Cluster) Campaign(ctx context.Context, self Candidate) (Leadership, error) {
	// The session leaves the queue only to rejoin it at once, so a late request does no harm.
	s, err := session.Open(ctx, c.Client, session.Config{
		TTL: c.TTL, Notice: c.TTL / 4, RequestTimeout: c.RequestTimeout,
	})
	if err != nil {
		return nil, err
	}
	o := &clusterLeadership{
		session: s, leader: Leader{Name: self.ID}, lost: make(chan struct{}),
		resignTimeout: c.RequestTimeout,
	}
	if err := c.waitElected(ctx, o, self); err != nil {
		_ = s.Close() // if this fails, the lease expires
		return nil, err
	}
	hold, end := context.WithCancel(context.WithoutCancel(ctx))
	o.end = end
	o.holding.Go(func() {
		defer close(o.lost)
		o.err = c.hold(hold, o, self)
	})
	return o, nil
}

// waitElected blocks until o is at the head of the queue, no candidate of higher priority is
// waiting, and the previous leader has stepped down.
func (c Cluster) waitElected(ctx context.Context, o *clusterLeadership, self Candidate) error {
	ctx, cancel := o.session.With(ctx)
	defer cancel()
	own := clusterCandidate{ID: self.ID, Priority: self.Priority}
	for {
		turn, err := o.session.Queue(ctx, c.Name, []byte(self.ID))
		if err != nil {
			return err
		}
		// Publish the priority only after joining the queue, so that no leader yields to a
		// candidate that is not waiting.
		if err := c.put(ctx, o.session, turn, own); err != nil {
			return fmt.Errorf("failed to publish the priority: %w", err)
		}
		if err := turn.Wait(ctx, nil); err != nil {
			return err
		}
		now, err := c.listCandidates(ctx, self)
		switch {
		case err != nil:
			return fmt.Errorf("failed to list the other candidates: %w", err)
		case now.elected: // the previous leader has not stepped down yet; see Cluster
			wait.For(ctx, retryAfter)
		case now.higher != nil:
			if err := turn.Leave(ctx); err != nil {
				return err
			}
		default:
			own.Elected = true
			if err := c.put(ctx, o.session, turn, own); err != nil {
				return fmt.Errorf("failed to acquire leadership: %w", err)
			}
			o.turn, o.leader.Token, o.from = turn, turn.Token, now.revision+1
			return nil
		}
	}
}

func (c Cluster) prefix() string { return c.Name + "#candidates/" }

// put writes the candidate key, provided that the queue key still exists. If the queue key was
// deleted, the next candidate may already have checked for an elected leader.
func (c Cluster) put(
	ctx context.Context, s *session.Session, turn *session.Turn, candidate clusterCandidate,
) error {
	value, err := json.Marshal(candidate)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.RequestTimeout)
	defer cancel()
	resp, err := c.Client.Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{{
			Key: turn.Key, Target: pb.Compare_CREATE, Result: pb.Compare_EQUAL,
			TargetUnion: &pb.Compare_CreateRevision{CreateRevision: turn.Token},
		}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{
			Key: fmt.Appendf(nil, "%s%x", c.prefix(), s.Lease()), Value: value, Lease: s.Lease(),
		}}}},
	})
	if err == nil && !resp.Succeeded {
		return session.ErrDeleted
	}
	return err
}

// candidates returns the range of the candidate keys.
func (c Cluster) candidates() (key, end []byte) {
	key = []byte(c.prefix())
	end = []byte(c.prefix())
	end[len(end)-1]++ // the byte after '/'
	return key, end
}

// candidateView summarizes the candidate keys at one revision.
type candidateView struct {
	higher   *clusterCandidate // a candidate of higher priority, or nil
	elected  bool              // some candidate is marked as elected
	revision int64
}

func (c Cluster) listCandidates(ctx context.Context, self Candidate) (now candidateView,
	err error) {
	ctx, cancel := context.WithTimeout(ctx, c.RequestTimeout)
	defer cancel()
	key, end := c.candidates()
	resp, err := c.Client.Range(ctx, &pb.RangeRequest{Key: key, RangeEnd: end})
	if err != nil {
		return candidateView{}, err
	}
	now.revision = resp.GetHeader().GetRevision()
	for _, kv := range resp.Kvs {
		var other clusterCandidate
		now.elected = now.elected || json.Unmarshal(kv.Value, &other) == nil && other.Elected
		if higher := readHigher(kv.Value, self); higher != nil {
			now.higher = higher
		}
	}
	return now, nil
}

// readHigher decodes a candidate key's value. It returns nil unless the candidate's priority is
// higher than that of self.
func readHigher(value []byte, self Candidate) *clusterCandidate {
	var other clusterCandidate
	if json.Unmarshal(value, &other) != nil || other.Priority <= self.Priority {
		return nil
	}
	return &other
}

// hold blocks until leadership is lost, a candidate of higher priority appears, or ctx is canceled,
// and returns the cause.
func (c Cluster) hold(ctx context.Context, o *clusterLeadership, self Candidate) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	watching.Go(func() {
		if higher := c.waitForHigher(ctx, o.from, self); higher != nil {
			cancel(PreemptedError{ID: higher.ID, Priority: higher.Priority})
		}
	})
	return o.turn.Hold(ctx)
}

// waitForHigher waits for a candidate of higher priority. It returns nil if ctx is canceled.
func (c Cluster) waitForHigher(
	ctx context.Context, from int64, self Candidate,
) (higher *clusterCandidate) {
	key, end := c.candidates()
	for ctx.Err() == nil {
		_ = c.Client.Watch(ctx, client.Watch{
			Request:       &pb.WatchCreateRequest{Key: key, RangeEnd: end, StartRevision: from},
			AnswerTimeout: c.RequestTimeout,
			Tell: func(resp *pb.WatchResponse) error {
				for _, e := range resp.Events {
					if higher = readHigher(e.Kv.GetValue(), self); higher != nil {
						return context.Canceled
					}
				}
				return nil
			},
		})
		if higher != nil {
			return higher
		}
		// The watch cannot be resumed, so list the current candidates.
		if !wait.For(ctx, retryAfter) {
			return nil
		}
		now, err := c.listCandidates(ctx, self)
		if now.higher != nil {
			return now.higher
		}
		if err == nil {
			from = now.revision + 1
		}
	}
	return nil
}

// Observe implements Backend. A watch is silent both when nothing changes and when the cluster is
// unreachable, so Observe also reads the leader three times per TTL.
func (c Cluster) Observe(ctx context.Context, notify func(l Leader, until time.Time)) error {
	for ctx.Err() == nil {
		if err := c.observe(ctx, notify); err != nil && ctx.Err() == nil {
			return err
		}
	}
	return ctx.Err()
}

// observe reports the current leader, and then every change for a third of the TTL.
func (c Cluster) observe(ctx context.Context, notify func(l Leader, until time.Time)) error {
	turn, cancel := context.WithCancel(ctx)
	defer cancel()
	var again *time.Timer
	err := session.Observe(turn, c.Client, c.Name, c.RequestTimeout, func(h *session.Holder) error {
		if again == nil { // start the timer only now, because the first response may be slow
			again = time.AfterFunc(c.TTL/3, cancel)
		}
		var l Leader
		if h != nil {
			l = Leader{Name: string(h.Value), Token: h.Token}
		}
		notify(l, time.Now().Add(c.TTL))
		return nil
	})
	if again != nil {
		again.Stop()
	}
	if turn.Err() != nil {
		return nil
	}
	return err
}

// clusterLeadership implements Leadership. Its goroutine runs until Resign is called.
type clusterLeadership struct {
	session *session.Session
	turn    *session.Turn
	leader  Leader
	// from is the first revision to watch for candidates of higher priority.
	from int64
	lost chan struct{}
	// err is the reason why lost was closed. It is set before the channel is closed.
	err     error
	end     context.CancelFunc
	holding sync.WaitGroup
	// resignTimeout is how long Resign keeps retrying.
	resignTimeout time.Duration
}

func (o *clusterLeadership) Leader() Leader        { return o.leader }
func (o *clusterLeadership) Until() time.Time      { return o.session.Until() }
func (o *clusterLeadership) Lost() <-chan struct{} { return o.lost }

func (o *clusterLeadership) Err() error {
	if wait.IsClosed(o.lost) {
		return o.err
	}
	return nil
}

// Resign revokes the lease, which deletes both keys atomically. It retries, so that one failed
// request, for example during a Raft election, does not make the other candidates wait for the full
// TTL.
func (o *clusterLeadership) Resign() error {
	o.end()
	o.holding.Wait()
	for last := time.Now().Add(o.resignTimeout); ; {
		err := o.session.Close()
		if err == nil || !time.Now().Before(last) || !time.Now().Before(o.Until()) {
			return err
		}
		wait.For(context.Background(), retryAfter)
	}
}
