package etcd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/internal/api/etcd/v3electionpb"
	"github.com/kvorum/kvorum/internal/api/etcd/v3lockpb"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/lockqueue"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/replica"
)

// queueFixture is a real single-member cluster in memory, with clients for the tested services.
type queueFixture struct {
	pb.KVClient
	pb.LeaseClient
	v3lockpb.LockClient
	v3electionpb.ElectionClient
	member *member.Server
}

func openQueueFixture(t *testing.T) *queueFixture {
	t.Helper()
	m, err := member.Open(member.Config{
		FS: vfs.NewMem(), DataDir: "data",
		Tuning: member.Tuning{TickInterval: 10 * time.Millisecond},
		Limits: replica.Limits{SegmentBytes: 64 << 10},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	<-m.Ready()
	conn, _, _ := open(t, MemberOf(m))
	return &queueFixture{
		pb.NewKVClient(conn), pb.NewLeaseClient(conn), v3lockpb.NewLockClient(conn),
		v3electionpb.NewElectionClient(conn), m,
	}
}

func (r *queueFixture) grant(t *testing.T) int64 {
	t.Helper()
	resp, err := r.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 600})
	if err != nil {
		t.Fatal(err)
	}
	return resp.ID
}

// awaitKeys blocks until there are n keys under prefix. It uses a watch, so it needs no polling.
func (r *queueFixture) awaitKeys(t *testing.T, prefix string, n int64) {
	t.Helper()
	for {
		resp, err := r.Range(t.Context(), &pb.RangeRequest{
			Key: []byte(prefix), RangeEnd: []byte(prefix + "\xff"), CountOnly: true,
		})
		if err != nil {
			t.Fatal(err)
		}
		if resp.Count == n {
			return
		}
		spec := watch.Spec{
			Key: []byte(prefix), End: []byte(prefix + "\xff"), Start: resp.Header.Revision + 1,
		}
		once := func(mvcc.Event, int64) (bool, error) { return false, nil }
		if err := follow(t.Context(), MemberOf(r.member), spec, once); err != nil {
			t.Fatal(err)
		}
	}
}

type locked struct {
	resp *v3lockpb.LockResponse
	err  error
}

func (r *queueFixture) lockLater(ctx context.Context, name string, lease int64) <-chan locked {
	got := make(chan locked, 1)
	go func() {
		resp, err := r.Lock(ctx, &v3lockpb.LockRequest{Name: []byte(name), Lease: lease})
		got <- locked{resp, err}
	}()
	return got
}

func mustLock(t *testing.T, l locked) *v3lockpb.LockResponse {
	t.Helper()
	if l.err != nil {
		t.Fatal(l.err)
	}
	return l.resp
}

// exists reports whether key exists with the given create revision.
func (r *queueFixture) exists(t *testing.T, key []byte, revision int64) bool {
	t.Helper()
	resp, err := r.Range(t.Context(), &pb.RangeRequest{Key: key})
	if err != nil {
		t.Fatal(err)
	}
	return len(resp.Kvs) == 1 && resp.Kvs[0].CreateRevision == revision
}

// TestLockHasAFencingToken checks that a lock's fencing token (the create revision of its key)
// increases from one holder to the next, and that Unlock with a stale token does not release the
// lock.
func TestLockHasAFencingToken(t *testing.T) {
	r := openQueueFixture(t)
	one, other := r.grant(t), r.grant(t)
	first := mustLock(t, <-r.lockLater(t.Context(), "l", one))
	if !r.exists(t, first.Key, first.CreateRevision) ||
		string(first.Key) != fmt.Sprintf("l/%x", one) {
		t.Fatalf("the lock is %v", first)
	}
	if again := mustLock(t, <-r.lockLater(t.Context(), "l",
		one)); again.CreateRevision != first.CreateRevision {
		t.Errorf("locked twice with one lease: %d, then %d", first.CreateRevision,
			again.CreateRevision)
	}
	next := r.lockLater(t.Context(), "l", other)
	r.awaitKeys(t, "l/", 2)
	if _, err := r.Unlock(t.Context(), &v3lockpb.UnlockRequest{
		Key: first.Key, CreateRevision: first.CreateRevision - 1,
	}); err != nil {
		t.Fatal(err)
	}
	if !r.exists(t, first.Key, first.CreateRevision) {
		t.Fatal("a stale token released the lock")
	}
	if _, err := r.Unlock(t.Context(), &v3lockpb.UnlockRequest{
		Key: first.Key, CreateRevision: first.CreateRevision,
	}); err != nil {
		t.Fatal(err)
	}
	second := mustLock(t, <-next)
	if second.CreateRevision <= first.CreateRevision ||
		second.Header.Revision < second.CreateRevision {
		t.Errorf("token %d at revision %d after token %d", second.CreateRevision,
			second.Header.Revision, first.CreateRevision)
	}
	if _, err := r.Unlock(t.Context(), &v3lockpb.UnlockRequest{Key: second.Key}); err != nil ||
		r.exists(t, second.Key, second.CreateRevision) {
		t.Errorf("unlock without a token: %v", err)
	}
}

// TestLeaseIsCheckedAfterWaiting checks that a waiter whose lease is revoked does not get the
// lock, and fails immediately.
func TestLeaseIsCheckedAfterWaiting(t *testing.T) {
	r := openQueueFixture(t)
	holder, waiter := r.grant(t), r.grant(t)
	first := mustLock(t, <-r.lockLater(t.Context(), "l", holder))
	next := r.lockLater(t.Context(), "l", waiter)
	r.awaitKeys(t, "l/", 2)
	if _, err := r.LeaseRevoke(t.Context(), &pb.LeaseRevokeRequest{ID: waiter}); err != nil {
		t.Fatal(err)
	}
	if got := <-next; status.Code(got.err) != codes.Unknown ||
		status.Convert(got.err).Message() != "mutex: session is expired" {
		t.Errorf("got %v, %v without a lease", got.resp, got.err)
	}
	if !r.exists(t, first.Key, first.CreateRevision) {
		t.Error("the holder has lost the lock")
	}
	if got := <-r.lockLater(t.Context(), "l",
		waiter); status.Convert(got.err).Message() != "etcdserver: requested lease not found" {
		t.Errorf("Lock with a revoked lease: %v", got.err)
	}
	// The same applies to candidates in an election.
	elected, err := r.Campaign(t.Context(), &v3electionpb.CampaignRequest{
		Name: []byte("e"), Lease: holder,
	})
	if err != nil {
		t.Fatal(err)
	}
	waiter = r.grant(t)
	done := make(chan error, 1)
	go func() {
		_, err := r.Campaign(t.Context(), &v3electionpb.CampaignRequest{
			Name: []byte("e"), Lease: waiter,
		})
		done <- err
	}()
	r.awaitKeys(t, "e/", 2)
	if _, err := r.LeaseRevoke(t.Context(), &pb.LeaseRevokeRequest{ID: waiter}); err != nil {
		t.Fatal(err)
	}
	if err := <-done; status.Convert(err).Message() != "election: session is expired" ||
		!r.exists(t, elected.Leader.Key, elected.Leader.Rev) {
		t.Errorf("elected without a lease: %v", err)
	}
}

// waitHookMember is a member that calls a function when a request starts to wait for another key.
type waitHookMember struct {
	WatchService
	hook func()
}

func (m waitHookMember) NewWatch(ctx context.Context) *watch.Stream {
	defer m.hook()
	return m.WatchService.NewWatch(ctx)
}

func (r *queueFixture) withWaitHook(hook func()) *Member {
	m := MemberOf(r.member)
	m.Watches = waitHookMember{m.Watches, hook}
	return m
}

func TestWaiterThatGivesUpLeavesTheQueue(t *testing.T) {
	r := openQueueFixture(t)
	mustLock(t, <-r.lockLater(t.Context(), "l", 0)) // the server grants the lease
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	conn, _, _ := open(t, r.withWaitHook(cancel))
	resp, err := v3lockpb.NewLockClient(conn).Lock(ctx,
		&v3lockpb.LockRequest{Name: []byte("l"), Lease: r.grant(t)})
	if status.Code(err) != codes.Canceled {
		t.Errorf("got %v, %v", resp, err)
	}
	r.awaitKeys(t, "l/", 1)
	list, err := r.LeaseLeases(t.Context(), &pb.LeaseLeasesRequest{})
	if err != nil || len(list.Leases) != 2 {
		t.Errorf("leases %v, %v", list, err)
	}
}

// TestLateCleanupKeepsTheLock lets a request give up only after another request with the same
// lease has acquired the lock, as happens when a client retries because its member is paused.
func TestLateCleanupKeepsTheLock(t *testing.T) {
	for late, name := range []string{"the first request gives up", "the retry gives up"} {
		t.Run(name, func(t *testing.T) {
			r, ctx := openQueueFixture(t), t.Context()
			holder := mustLock(t, <-r.lockLater(ctx, "l", 0))
			lease := r.grant(t)
			var failed *lockqueue.Waiter
			if late == 0 {
				failed = r.interruptedWaiter(t, lease)
			}
			// The other request continues once both are queued.
			next, err := r.lockWithHook(ctx, lease, func() {
				if failed == nil {
					failed = r.interruptedWaiter(t, lease)
				}
				r.unlock(t, holder)
			})
			if err != nil {
				t.Fatal(err)
			}
			r.leave(t, failed)
			if !r.exists(t, next.Key, next.CreateRevision) {
				t.Error("the holder lost the lock")
			}
		})
	}
}

// TestCleanupDeletesAnUnusedKey checks the cases in which no request can hold the lock.
func TestCleanupDeletesAnUnusedKey(t *testing.T) {
	r, ctx := openQueueFixture(t), t.Context()
	holder := mustLock(t, <-r.lockLater(ctx, "l", 0))
	lease := r.grant(t)
	r.interruptedWaiter(t, lease)
	retry := r.interruptedWaiter(t, lease)
	if r.leave(t, retry); r.exists(t, retry.Key, retry.Created) {
		t.Error("a retry left its key behind the holder's")
	}
	only := r.interruptedWaiter(t, lease)
	if _, err := r.Unlock(ctx, &v3lockpb.UnlockRequest{Key: holder.Key}); err != nil {
		t.Fatal(err)
	}
	if r.leave(t, only); r.exists(t, only.Key, only.Created) {
		t.Error("a request left its key first in the queue")
	}
}

// interruptedWaiter returns a request for lock "l" that has waited, and has not left the queue.
func (r *queueFixture) interruptedWaiter(t *testing.T, lease int64) *lockqueue.Waiter {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	p := lockqueue.New([]byte("l"), lease)
	_, err := p.Acquire(ctx, queueMember{r.withWaitHook(cancel)}, nil, false)
	if !errors.Is(err, context.Canceled) {
		t.Fatalf("wait returned %v", err)
	}
	return p
}

func (r *queueFixture) leave(t *testing.T, w *lockqueue.Waiter) {
	t.Helper()
	if err := w.Leave(t.Context(), queueMember{MemberOf(r.member)}); err != nil {
		t.Fatal(err)
	}
}

func (r *queueFixture) unlock(t *testing.T, held *v3lockpb.LockResponse) {
	t.Helper()
	if _, err := r.Unlock(t.Context(), &v3lockpb.UnlockRequest{Key: held.Key}); err != nil {
		t.Fatal(err)
	}
}

// lockWithHook requests lock "l", and calls hook when the request first waits.
func (r *queueFixture) lockWithHook(
	ctx context.Context, lease int64, hook func(),
) (*v3lockpb.LockResponse, error) {
	s := lockServer{member: r.withWaitHook(sync.OnceFunc(hook))}
	return s.Lock(ctx, &v3lockpb.LockRequest{Name: []byte("l"), Lease: lease})
}

// TestRetrySurvivesLateCleanup cleans up a failed request while its retry waits.
func TestRetrySurvivesLateCleanup(t *testing.T) {
	r := openQueueFixture(t)
	holder, lease := mustLock(t, <-r.lockLater(t.Context(), "l", 0)), r.grant(t)
	failed := r.interruptedWaiter(t, lease)
	got, err := r.lockWithHook(t.Context(), lease, func() {
		r.leave(t, failed)
		r.unlock(t, holder)
	})
	if err != nil || !r.exists(t, got.Key, got.CreateRevision) {
		t.Errorf("got %v, %v", got, err)
	}
}

// txnHookMember is a member that calls a function after each transaction.
type txnHookMember struct {
	KeyService
	hook func()
}

func (m txnHookMember) Txn(ctx context.Context, req *pb.TxnRequest) (*pb.TxnResponse, error) {
	defer m.hook()
	return m.KeyService.Txn(ctx, req)
}

// TestRetrySurvivesEarlyCleanup cleans up a failed request just after its retry has found the key.
func TestRetrySurvivesEarlyCleanup(t *testing.T) {
	r := openQueueFixture(t)
	holder, lease := mustLock(t, <-r.lockLater(t.Context(), "l", 0)), r.grant(t)
	failed := r.interruptedWaiter(t, lease)
	r.unlock(t, holder)
	s := lockServer{member: MemberOf(r.member)}
	s.member.Keys = txnHookMember{r.member.Keys, sync.OnceFunc(func() { r.leave(t, failed) })}
	got, err := s.Lock(t.Context(), &v3lockpb.LockRequest{Name: []byte("l"), Lease: lease})
	if err != nil || !r.exists(t, got.Key, got.CreateRevision) {
		t.Errorf("got %v, %v", got, err)
	}
}

// TestStaleRetryDoesNotLockAgain lets a retry wait until a later one has locked and unlocked.
func TestStaleRetryDoesNotLockAgain(t *testing.T) {
	r := openQueueFixture(t)
	holder, lease := mustLock(t, <-r.lockLater(t.Context(), "l", 0)), r.grant(t)
	r.interruptedWaiter(t, lease)
	if got, err := r.lockWithHook(t.Context(), lease, func() {
		r.unlock(t, holder)
		r.unlock(t, mustLock(t, <-r.lockLater(t.Context(), "l", lease)))
	}); err == nil {
		t.Errorf("the stale request acquired %v", got)
	}
}

func TestNoCleanupAfterClose(t *testing.T) {
	r := openQueueFixture(t)
	if err := r.member.Close(); err != nil {
		t.Fatal(err)
	}
	<-r.member.Requests.Cleanup(func(context.Context) error {
		t.Error("a cleanup ran on a closed member")
		return nil
	})
}

// TestCleanupNeedsNoCredentials enables authentication while an anonymous request waits.
func TestCleanupNeedsNoCredentials(t *testing.T) {
	r, root := openQueueFixture(t), auth.Internal(t.Context())
	mustLock(t, <-r.lockLater(t.Context(), "l", 0))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, failure := r.lockWithHook(ctx, r.grant(t), func() {
		defer cancel()
		grant := &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}
		if err := errors.Join(
			second(r.member.Accounts.UserAdd(root,
				&pb.AuthUserAddRequest{Name: "root", Password: "p"})),
			second(r.member.Accounts.UserGrantRole(root, grant)),
			second(r.member.Accounts.AuthEnable(root, &pb.AuthEnableRequest{})),
		); err != nil {
			t.Fatal(err)
		}
	})
	resp, err := r.member.Keys.Range(root,
		&pb.RangeRequest{Key: []byte("l/"), RangeEnd: []byte("l0")})
	if failure == nil || err != nil || len(resp.Kvs) != 1 {
		t.Errorf("after the error %v, the queue is %v, %v", failure, resp, err)
	}
}

func TestFailedRequestRevokesItsOwnLease(t *testing.T) {
	r := openQueueFixture(t)
	s := lockServer{member: MemberOf(r.member)}
	s.member.Keys = readTimeoutMember{r.member.Keys}
	_, failure := s.Lock(t.Context(), &v3lockpb.LockRequest{Name: []byte("l")})
	list, err := r.LeaseLeases(t.Context(), &pb.LeaseLeasesRequest{})
	if failure == nil || err != nil || len(list.Leases) > 0 {
		t.Errorf("after the error %v, the leases are %v, %v", failure, list, err)
	}
}

// readTimeoutMember is a member on which read-only transactions time out.
type readTimeoutMember struct{ KeyService }

func (m readTimeoutMember) Txn(ctx context.Context, req *pb.TxnRequest) (*pb.TxnResponse, error) {
	if len(req.Compare) == 0 {
		return nil, replica.ErrTimedOut
	}
	return m.KeyService.Txn(ctx, req)
}

// TestFailedRetryKeepsTheLock checks that a holder keeps its lock or leadership when a repeated
// request fails.
func TestFailedRetryKeepsTheLock(t *testing.T) {
	r := openQueueFixture(t)
	lock := &v3lockpb.LockRequest{Name: []byte("l"), Lease: r.grant(t)}
	held := mustLock(t, <-r.lockLater(t.Context(), "l", lock.Lease))
	timingOut := MemberOf(r.member)
	timingOut.Keys = readTimeoutMember{r.member.Keys}
	if _, err := (&lockServer{member: timingOut}).Lock(t.Context(),
		lock); err == nil {
		t.Fatal("Lock succeeded, want a timeout")
	}
	if !r.exists(t, held.Key, held.CreateRevision) {
		t.Error("the holder lost the lock")
	}
	campaign := &v3electionpb.CampaignRequest{Name: []byte("e"), Lease: lock.Lease}
	elected, err := r.Campaign(t.Context(), campaign)
	if err != nil {
		t.Fatal(err)
	}
	_, err = (&electionServer{member: timingOut}).Campaign(t.Context(), campaign)
	if err == nil || !r.exists(t, elected.Leader.Key, elected.Leader.Rev) {
		t.Errorf("the leader lost its leadership: %v", err)
	}
}

func TestElection(t *testing.T) {
	r := openQueueFixture(t)
	ctx := t.Context()
	name := []byte("e")
	if _, err := r.Leader(ctx, &v3electionpb.LeaderRequest{
		Name: name,
	}); status.Convert(err).Message() != "election: no leader" {
		t.Errorf("Leader without candidates: %v", err)
	}
	watching, err := r.Observe(ctx, &v3electionpb.LeaderRequest{Name: name})
	if err != nil {
		t.Fatal(err)
	}
	seen := func(want string) {
		t.Helper()
		got, err := watching.Recv()
		if err != nil || string(got.Kv.Value) != want || got.Header.Revision < got.Kv.ModRevision {
			t.Fatalf("observed %v, %v, want %s", got, err, want)
		}
	}
	one, err := r.Campaign(ctx, &v3electionpb.CampaignRequest{
		Name: name, Lease: r.grant(t), Value: []byte("one"),
	})
	if err != nil || !r.exists(t, one.Leader.Key, one.Leader.Rev) {
		t.Fatalf("campaign: %v, %v", one, err)
	}
	seen("one")
	if _, err := r.Proclaim(ctx, &v3electionpb.ProclaimRequest{
		Leader: one.Leader, Value: []byte("one again"),
	}); err != nil {
		t.Fatal(err)
	}
	seen("one again")
	lease := r.grant(t)
	elected := make(chan error, 1)
	var other *v3electionpb.CampaignResponse
	go func() {
		var err error
		other, err = r.Campaign(ctx, &v3electionpb.CampaignRequest{
			Name: name, Lease: lease, Value: []byte("other"),
		})
		elected <- err
	}()
	r.awaitKeys(t, "e/", 2)
	if _, err := r.Resign(ctx, &v3electionpb.ResignRequest{Leader: one.Leader}); err != nil {
		t.Fatal(err)
	}
	if err := <-elected; err != nil || other.Leader.Rev <= one.Leader.Rev {
		t.Fatalf("elected %v after %v: %v", other, one, err)
	}
	seen("other")
	if _, err := r.Proclaim(ctx, &v3electionpb.ProclaimRequest{
		Leader: one.Leader, Value: []byte("stale"),
	}); status.Convert(err).Message() != "election: not leader" {
		t.Errorf("Proclaim by a deposed leader: %v", err)
	}
	// A repeated Campaign changes only the value.
	again, err := r.Campaign(ctx, &v3electionpb.CampaignRequest{
		Name: name, Lease: lease, Value: []byte("still other"),
	})
	if err != nil || again.Leader.Rev != other.Leader.Rev {
		t.Errorf("repeated Campaign: %v, %v", again, err)
	}
	seen("still other")
	if got, err := r.Leader(ctx, &v3electionpb.LeaderRequest{Name: name}); err != nil ||
		string(got.Kv.Value) != "still other" {
		t.Errorf("leader %v, %v", got, err)
	}
	for _, err := range []error{
		second(r.Proclaim(ctx, &v3electionpb.ProclaimRequest{})),
		second(r.Resign(ctx, &v3electionpb.ResignRequest{})),
	} {
		if status.Code(err) != codes.Unknown ||
			status.Convert(err).Message() != `"leader" field must be provided` {
			t.Errorf("without a leader key: %v", err)
		}
	}
}

func second[R any](_ R, err error) error { return err }

func TestObserveEndsWithItsClient(t *testing.T) {
	r := openQueueFixture(t)
	ctx, cancel := context.WithCancel(t.Context())
	stream, err := r.Observe(ctx, &v3electionpb.LeaderRequest{Name: []byte("e")})
	if err != nil {
		t.Fatal(err)
	}
	cancel()
	if _, err := stream.Recv(); errors.Is(err, io.EOF) || status.Code(err) != codes.Canceled {
		t.Errorf("ended with %v", err)
	}
}
