package lessor

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// following is member 1. Its RPCs return a fixed result.
type following struct {
	Member // other methods are not called
	grpc.ClientConnInterface

	leader  group.MemberID
	results []*pb.LeaseCheckpoint
	err     error
}

func (following) ID() group.MemberID        { return 1 }
func (m following) Leadership() core.Status { return core.Status{Leader: m.leader} }

func (m following) LeaderChanged() (group.MemberID, <-chan struct{}) { return m.leader, nil }

func (m following) Conn(group.MemberID) (grpc.ClientConnInterface, error) { return m, nil }

func (following) Within(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithCancel(ctx)
}

func (m following) Invoke(_ context.Context, _ string, _, resp any, _ ...grpc.CallOption) error {
	resp.(*pb.LeaseCheckpointRequest).Checkpoints = m.results
	return m.err
}

func TestOutcomesOfABatchRPC(t *testing.T) {
	one := []*pb.LeaseCheckpoint{{ID: 1, Remaining_TTL: 60}}
	for name, c := range map[string]struct {
		member following
		want   error
	}{
		"renewed":           {following{leader: 2, results: one}, nil},
		"failed":            {following{leader: 2, results: one, err: io.EOF}, lease.ErrNotLeader},
		"too many results":  {following{leader: 2, results: append(one, nil)}, lease.ErrNotLeader},
		"no leader":         {following{results: one}, lease.ErrNotLeader},
		"became the leader": {following{leader: 1, results: one}, lease.ErrNotLeader},
	} {
		l := New(Config{Member: c.member})
		b, index := l.renewals.enqueue(1)
		l.sendBatch(t.Context(), b)
		if ttl, err := b.ttl(index); !errors.Is(err, c.want) || err == nil && ttl != 60 {
			t.Errorf("%s: got %d, %v", name, ttl, err)
		}
	}
}

func TestCanceledRPCIsNotRetried(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	l := New(Config{Member: following{leader: 2, err: io.EOF}})
	err := l.callLeader(ctx, 2, "KeepAllAlive", nil, &pb.LeaseCheckpointRequest{})
	if !errors.Is(err, context.Canceled) || errors.Is(err, lease.ErrNotLeader) {
		t.Errorf("got %v", err)
	}
}

// lagging is a leader that has not applied its read index. It records how it confirms reads.
type lagging struct {
	leading
	indexErr error  // returned by BeginReadIndex
	catchUp  func() // applies the outstanding entries; may be nil
	calls    []string
}

func (m *lagging) BeginReadIndex() (*replica.Reading, error) {
	m.calls = append(m.calls, "index")
	if m.indexErr != nil {
		return nil, m.indexErr
	}
	m.indexErr = io.EOF // ends a loop that never catches up
	r, end := replica.NewReading()
	end(99, nil)
	return r, nil
}

func (m *lagging) CatchUp(context.Context) error {
	if m.calls = append(m.calls, "catch up"); m.catchUp != nil {
		m.catchUp()
	}
	return nil
}

// newLagging returns a leader whose lease 1 has a TTL of 60 s and one key.
func newLagging(t *testing.T) (*lagging, *Lessor) {
	m := &lagging{leading: newLeading(t)}
	l := New(Config{Member: m})
	m.apply(t, &pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: 1, TTL: 60}})
	m.apply(t, &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("k"), Lease: 1}})
	l.tracker.Expirer.Start(time.Now(), 1, time.Hour, m.store.Leases)
	return m, l
}

func TestKeepAliveCatchesUpOnlyIfNecessary(t *testing.T) {
	for name, c := range map[string]struct {
		id, ttl  int64
		revoked  bool
		indexErr error
		calls    []string
	}{
		"renewed": {id: 1, ttl: 60, calls: []string{"index"}},
		"failed index request": {
			id: 1, ttl: 60, indexErr: io.EOF, calls: []string{"index", "catch up"},
		},
		"unknown lease":      {id: 2, calls: []string{"catch up"}},
		"pending revocation": {id: 1, revoked: true, calls: []string{"index", "catch up"}},
	} {
		m, l := newLagging(t)
		m.indexErr = c.indexErr
		if c.revoked {
			appendRevocation(t, l.tracker, 1, 50)
			m.catchUp = func() {
				m.apply(t, &pb.InternalRaftRequest{LeaseRevoke: &pb.LeaseRevokeRequest{ID: 1}})
			}
		}
		resp, err := l.KeepAlive(t.Context(), &pb.LeaseKeepAliveRequest{ID: c.id})
		if err != nil || resp.GetTTL() != c.ttl || !slices.Equal(m.calls, c.calls) {
			t.Errorf("%s: got %v, %v after %q", name, resp, err, m.calls)
		}
	}
}

func TestPendingRenewalOnTheLeader(t *testing.T) {
	for cause, want := range map[error]int64{nil: 60, context.Canceled: 0} {
		m, l := newLagging(t)
		r := PendingRenewal{lessor: l, local: l.tracker.BeginRenewal(1)}
		r.reading, _ = m.BeginReadIndex()
		if ttl, ok := r.End(cause); ttl != want || ok != (cause == nil) {
			t.Errorf("cause %v: got %d, %t", cause, ttl, ok)
		}
	}
}

func TestTimeToLiveListsKeysOnlyOnRequest(t *testing.T) {
	_, l := newLagging(t)
	for want, keys := range []bool{false, true} {
		resp, err := l.TimeToLive(t.Context(), &pb.LeaseTimeToLiveRequest{ID: 1, Keys: keys})
		if err != nil || resp.GetGrantedTTL() != 60 || len(resp.GetKeys()) != want {
			t.Errorf("keys requested: %t; got %v, %v", keys, resp, err)
		}
	}
}
