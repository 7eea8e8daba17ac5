package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/hammer/checker"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// leaseProbes is the number of leases that are left to expire concurrently. probeTTL is their
	// TTL in seconds, the minimum that etcd grants.
	leaseProbes = 8
	probeTTL    = 2
	// suspectAfter is how late a lease must be for Finish to wait for it.
	suspectAfter = time.Second
)

// runProbe repeatedly grants a lease, renews it once, and waits for its key to be deleted.
func (s *Store) runProbe(ctx context.Context, conn *client.Client) {
	for ctx.Err() == nil {
		l, err := s.probe(ctx, conn)
		if err == nil {
			if l.Gone+l.There > 0 {
				s.ended(l)
			}
			continue
		}
		wait.For(ctx, time.Second) // the load reports the same errors
	}
}

// ended records the lifetime of a lease.
func (s *Store) ended(l checker.Lease) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leases = append(s.leases, l)
}

func (s *Store) probe(ctx context.Context, conn *client.Client) (l checker.Lease, err error) {
	l.Renewed = s.now()
	granted, err := conn.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: probeTTL})
	if err != nil {
		return l, err
	}
	l.ID, l.TTL = granted.ID, time.Duration(granted.TTL)*time.Second
	put, err := conn.Put(ctx, &pb.PutRequest{Key: s.leaseKey(l), Lease: l.ID})
	if isGone(err) {
		l.Gone = s.now()
		return l, nil
	}
	if err != nil {
		return l, err
	}
	if !wait.For(ctx, l.TTL/2) {
		return l, ctx.Err()
	}
	asked := s.now()
	kept, err := conn.LeaseKeepAlive(ctx, l.ID)
	if err != nil {
		return l, err
	}
	// A new etcd leader may report that the lease does not exist before it has applied the grant,
	// so only the deletion of the key counts as expiry.
	if kept.TTL > 0 {
		l.Renewed, l.TTL = asked, time.Duration(kept.TTL)*time.Second
	}
	waiting, cancel := context.WithTimeout(ctx, l.TTL+s.lateMax)
	defer cancel()
	l.Gone, err = s.awaitGone(waiting, conn, l, put.Header.GetRevision()+1)
	if l.Gone > 0 || ctx.Err() == nil && waiting.Err() == nil {
		return l, err
	}
	if s.now() > l.Renewed+l.TTL+suspectAfter {
		s.mu.Lock()
		s.overdue = append(s.overdue, l)
		s.mu.Unlock()
	}
	for range 2 { // a member that stalled may respond before it expires overdue leases
		asked = s.now()
		there, term, err := s.keyExists(ctx, conn, l)
		if !there && err == nil { // the lease expired, and only the watch was late
			l.Gone = s.now()
		}
		if !there || err != nil || term != kept.Header.GetRaftTerm() {
			return l, err
		}
		if !wait.For(ctx, probeTTL*time.Second) {
			return l, ctx.Err()
		}
	}
	l.There = asked
	return l, nil
}

// isGone reports whether a write was rejected because its lease has ended. Members decide this in
// log order.
func isGone(err error) bool { return status.Code(err) == codes.NotFound }

func (s *Store) leaseKey(l checker.Lease) []byte {
	return fmt.Appendf(nil, "%slease/%x", s.Prefix, l.ID)
}

// awaitGone watches from the given revision until the lease's key is deleted.
func (s *Store) awaitGone(
	ctx context.Context, conn *client.Client, l checker.Lease, from int64,
) (gone time.Duration, err error) {
	err = conn.Watch(ctx, client.Watch{
		Request: &pb.WatchCreateRequest{Key: s.leaseKey(l), StartRevision: from},
		Tell: func(resp *pb.WatchResponse) error {
			gone = s.now()
			if slices.ContainsFunc(resp.Events, func(e *mvccpb.Event) bool {
				return e.Type == mvccpb.Event_DELETE
			}) {
				return errSeen
			}
			return nil
		},
	})
	if errors.Is(err, errSeen) {
		return gone, nil
	}
	return 0, err
}

// keyExists reports whether the lease's key exists, and returns the Raft term. It includes a write,
// because no lease can expire while the cluster cannot commit writes.
func (s *Store) keyExists(
	ctx context.Context, conn *client.Client, l checker.Lease,
) (there bool, term uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout())
	defer cancel()
	resp, err := conn.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{
		putOp([]byte(s.Prefix+"lease/late"), nil),
		{Request: &pb.RequestOp_RequestRange{
			RequestRange: &pb.RangeRequest{Key: s.leaseKey(l), CountOnly: true},
		}},
	}})
	if err != nil {
		return false, 0, err
	}
	return readBy(resp, 1).GetCount() > 0, resp.Header.GetRaftTerm(), nil
}

// awaitOverdue gives overdue leases another full period to expire, without load or faults, and
// records the first one that does not.
func (s *Store) awaitOverdue(ctx context.Context) {
	began, term := s.now(), uint64(0)
	ctx, cancel := context.WithTimeout(ctx, 2*(probeTTL*time.Second+s.lateMax))
	defer cancel()
	for len(s.overdue) > 0 && ctx.Err() == nil {
		l, asked := s.overdue[0], s.now()
		there, now, err := s.keyExists(ctx, s.conns[0], l)
		switch {
		case err != nil:
		case !there:
			s.overdue = s.overdue[1:]
			continue
		case now != term:
			began, term = asked, now
		case asked-began > l.TTL+s.lateMax:
			l.There, l.Led = asked, began
			s.leases = append(s.leases, l)
			return
		}
		wait.For(ctx, retryDelay)
	}
}
