package migration

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// Limits on the requests that have not completed. Further ones fail with replica.ErrOverloaded.
const (
	maxProposals     = 16384
	maxProposalBytes = 128 << 20
	maxReads         = 65536
)

// idBits is the size of the counter in a request ID. As in etcd, the upper 16 bits are the lowest
// bits of the member ID. The counter starts at a random value in its lower half.
const idBits = 48

func isOwnID(self group.MemberID, id uint64) bool { return id>>idBits == uint64(uint16(self)) }

// headerField is the number of InternalRaftRequest.Header.
const headerField = 100

// requestQueue holds the requests that the core has not seen yet. It is safe for concurrent use.
type requestQueue struct {
	prefix  uint64
	counter atomic.Uint64
	wake    chan struct{}
	// The requests that have not completed, including those in the core.
	proposalCount, proposalBytes, readCount atomic.Int64

	mu        sync.Mutex
	proposals []*Proposal
	reads     []func(group.Index, error)
	stopped   error
}

func (q *requestQueue) init(self group.MemberID) {
	q.prefix, q.wake = uint64(self)<<idBits, make(chan struct{}, 1)
	q.counter.Store(rand.Uint64N(1 << (idBits - 1)))
}

func (q *requestQueue) nextID() uint64 { return q.prefix | q.counter.Add(1) }

// add calls push with the lock held, unless the member has stopped or is overloaded.
func (q *requestQueue) add(push func() (fits bool)) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.stopped != nil {
		return q.stopped
	}
	if !push() {
		return replica.ErrOverloaded
	}
	wait.Signal(q.wake)
	return nil
}

// moveTo passes the queued requests to the core. If stopped is not nil, later requests fail.
func (q *requestQueue) moveTo(c *followerCore, stopped error) {
	q.mu.Lock()
	proposals, reads := q.proposals, q.reads
	q.proposals, q.reads, q.stopped = nil, nil, stopped
	q.mu.Unlock()
	for _, p := range proposals {
		c.propose(p)
	}
	for _, finish := range reads {
		c.read(finish)
	}
}

// Submit proposes a request in etcd's format, without blocking. The request must not have any of
// Kvorum's extensions, and must not be a read. Submit neither modifies nor retains it.
//
// The result is a *store.Result, whose Err is set if etcd rejects the request. An error wraps
// replica.ErrUnknown if the request may have been applied.
//
// Unless term is 0, the request is applied only if this member appends it as the leader of that
// term (invariant R19). Otherwise it fails with store.ErrLeaderChanged.
func (m *Follower) Submit(req *pb.InternalRaftRequest, term group.Term) (engine.Proposal, error) {
	if len(req.ProtoReflect().GetUnknown()) > 0 {
		return nil, fmt.Errorf("%w: etcd does not support this request", store.ErrInvalidRequest)
	}
	data, err := proto.Marshal(req)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", store.ErrInvalidRequest, err)
	}
	// A decoder merges this second header into the first. ID is its field 1.
	id := m.requests.nextID()
	header := protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), id)
	data = protowire.AppendTag(data, headerField, protowire.BytesType)
	return m.submit(id, raftpb.EntryNormal, protowire.AppendBytes(data, header), term)
}

// ProposeChange proposes a membership change in etcd's format, and waits until it is applied. It
// sets the ID of change. It returns an error of package store if etcd rejects the change.
func (m *Follower) ProposeChange(ctx context.Context, change *raftpb.ConfChange) error {
	change.Id = new(m.requests.nextID())
	data, err := proto.Marshal(change)
	if err != nil {
		return fmt.Errorf("%w: %w", store.ErrInvalidRequest, err)
	}
	p, err := m.submit(change.GetId(), raftpb.EntryConfChange, data, 0)
	if err != nil {
		return err
	}
	wait.On(ctx, p.Done())
	result, err := p.GiveUp(context.Cause(ctx))
	if errors.Is(err, replica.ErrUnknown) && errors.Is(context.Cause(m.ctx), replica.ErrRemoved) {
		return fmt.Errorf("%w: %w", replica.ErrUnknown, replica.ErrRemoved)
	}
	if err != nil {
		return err
	}
	return result.(*store.Result).Err
}

func (m *Follower) submit(
	id uint64, kind raftpb.EntryType, data []byte, leaderTerm group.Term,
) (engine.Proposal, error) {
	q, size := &m.requests, int64(len(data))
	p := &Proposal{
		id: id, kind: kind, data: data, leaderTerm: leaderTerm, done: make(chan struct{}),
		leaderless: func() bool { return m.Leadership().Leader == 0 },
		release: func() {
			q.proposalCount.Add(-1)
			q.proposalBytes.Add(-size)
		},
	}
	if err := q.add(func() bool {
		if n := q.proposalCount.Load(); n >= maxProposals ||
			n > 0 && q.proposalBytes.Load()+size > maxProposalBytes {
			return false
		}
		q.proposalCount.Add(1)
		q.proposalBytes.Add(size)
		q.proposals = append(q.proposals, p)
		return true
	}); err != nil {
		return nil, err
	}
	return p, nil
}

// BeginRead is like replica.Member.BeginRead.
func (m *Follower) BeginRead() (*replica.Reading, error) {
	q := &m.requests
	r, end := replica.NewReading()
	if err := q.add(func() bool {
		if q.readCount.Load() >= maxReads {
			return false
		}
		q.readCount.Add(1)
		q.reads = append(q.reads, func(index group.Index, err error) {
			q.readCount.Add(-1)
			end(index, err)
		})
		return true
	}); err != nil {
		return nil, err
	}
	return r, nil
}

// Read is like replica.Member.Read.
func (m *Follower) Read(ctx context.Context) (group.Index, error) {
	r, err := m.BeginRead()
	if err != nil {
		return 0, err
	}
	select {
	case <-r.Done():
		return r.Result()
	case <-ctx.Done():
		if m.Leadership().Leader == 0 {
			return 0, fmt.Errorf("%w: %w", replica.ErrNoLeader, context.Cause(ctx))
		}
		return 0, context.Cause(ctx)
	}
}
