package lessor

import (
	"context"
	"errors"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// renewals batches the keep-alives that this member forwards to the leader. While one RPC is in
// flight, the next batch fills. It is safe for concurrent use.
type renewals struct {
	wake chan struct{} // signaled when the queue may be non-empty

	mu    sync.Mutex
	queue []*renewalBatch // new leases go into the last batch
	ended bool
}

// renewalBatch is a set of leases that are renewed in one RPC.
type renewalBatch struct {
	leases  []*pb.LeaseCheckpoint
	done    chan struct{}         // closed when the RPC has finished
	results []*pb.LeaseCheckpoint // in the order of leases; nil if the RPC failed
}

// renewIndividually is the TTL returned for a lease that cannot be renewed in a batch because it
// has to wait. It must be renewed with KeepAlive.
const renewIndividually = -1

var errRenewIndividually = errors.New("lease must be renewed individually")

func newRenewals() *renewals { return &renewals{wake: make(chan struct{}, 1)} }

// enqueue adds a lease to the next batch and returns the batch and the lease's index in it. The
// batch is nil if the member is stopping.
func (r *renewals) enqueue(id int64) (*renewalBatch, int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended {
		return nil, 0
	}
	n := len(r.queue)
	if n == 0 || len(r.queue[n-1].leases) == maxRenewals {
		r.queue = append(r.queue, &renewalBatch{done: make(chan struct{})})
		n++
		wait.Signal(r.wake)
	}
	b := r.queue[n-1]
	b.leases = append(b.leases, &pb.LeaseCheckpoint{ID: id})
	return b, len(b.leases) - 1
}

// take dequeues the oldest batch, or returns nil.
func (r *renewals) take() *renewalBatch {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.queue) == 0 {
		return nil
	}
	b := r.queue[0]
	r.queue[0] = nil
	if r.queue = r.queue[1:]; len(r.queue) > 0 {
		wait.Signal(r.wake)
	}
	return b
}

func (r *renewals) end() {
	r.mu.Lock()
	r.ended = true
	r.mu.Unlock()
	for b := r.take(); b != nil; b = r.take() {
		close(b.done)
	}
}

// ttl returns the result for one lease. The TTL is 0 if the lease does not exist. The error is
// lease.ErrNotLeader if the RPC failed, or errRenewIndividually.
func (b *renewalBatch) ttl(index int) (int64, error) {
	if b.results == nil {
		return 0, lease.ErrNotLeader
	}
	if b.results[index].Remaining_TTL == renewIndividually {
		return 0, errRenewIndividually
	}
	return b.results[index].Remaining_TTL, nil
}

// Run sends the batches to the leader until ctx is done.
func (l *Lessor) Run(ctx context.Context) {
	defer l.renewals.end()
	for wait.On(ctx, l.renewals.wake) {
		b := l.renewals.take()
		if b == nil {
			continue
		}
		l.sendBatch(ctx, b)
		if len(b.leases) >= busyRenewals {
			time.Sleep(renewalPause)
		}
	}
}

// After a batch of at least busyRenewals leases, the next one is delayed by renewalPause so that it
// can grow. An RPC costs both members far more than an additional lease.
const (
	// maxRenewals limits the size of a batch.
	maxRenewals  = 1 << 14
	busyRenewals = 16
	renewalPause = 2 * time.Millisecond
)

func (l *Lessor) sendBatch(ctx context.Context, b *renewalBatch) {
	defer close(b.done)
	ctx, cancel := l.member.Within(ctx)
	defer cancel()
	leader := l.member.Leadership().Leader
	if leader == 0 || leader == l.member.ID() {
		return
	}
	resp := &pb.LeaseCheckpointRequest{}
	err := l.callLeader(ctx, leader, "KeepAllAlive",
		&pb.LeaseCheckpointRequest{Checkpoints: b.leases}, resp)
	if err == nil && len(resp.Checkpoints) == len(b.leases) {
		b.results = resp.Checkpoints
	}
}
