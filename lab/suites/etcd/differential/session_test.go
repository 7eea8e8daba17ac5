package differential

import (
	"context"
	"errors"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/session"
	"github.com/kvorum/kvorum/lab/harness"
)

// TestSessionSettlesALostLock loses the response to a lock request, or delivers the request only
// after the call has returned. The session's user can access nothing but the lock's queue.
func TestSessionSettlesALostLock(t *testing.T) {
	p := ownPair(t, 1)
	for _, s := range []*side{p.etcd, p.subject} {
		other := connectAsLockUser(t, s)
		for name, c := range map[string]lostLock{
			"lost response":                    {},
			"lost response, retried":           {retried: true},
			"lost response, held by a Mutex":   {sameLease: true},
			"delayed request":                  {delayed: true},
			"delayed request, retried":         {delayed: true, retried: true},
			"delayed request, held by a Mutex": {delayed: true, sameLease: true},
		} {
			t.Run(s.name+"/"+name, func(t *testing.T) { c.run(t, other) })
		}
	}
}

type lostLock struct {
	// delayed selects a delayed request instead of a lost response.
	delayed bool
	// retried lets the call succeed, and then releases the lock. Otherwise the call is canceled.
	retried bool
	// sameLease lets etcd's Mutex hold the lock with the session's lease throughout.
	sameLease bool
}

// connectAsLockUser enables authentication, with a user who may use only the lock "l".
func connectAsLockUser(t *testing.T, s *side) *clientv3.Client {
	ctx, c := t.Context(), s.client
	must := func(_ any, err error) { harness.Must(t, err) }
	for _, name := range []string{"root", "worker"} {
		must(c.RoleAdd(ctx, name))
		must(c.UserAdd(ctx, name, "secret"))
		must(c.UserGrantRole(ctx, name, name))
	}
	readWrite := clientv3.PermissionType(clientv3.PermReadWrite)
	must(c.RoleGrantPermission(ctx, "worker", "l/", "l0", readWrite))
	must(c.AuthEnable(ctx))
	return harness.Connect(t, clientv3.Config{
		Endpoints: s.cluster.Addresses(), Username: "worker", Password: "secret",
	})
}

// run checks that the lock is free in the end, unless etcd's Mutex holds it.
func (l lostLock) run(t *testing.T, other *clientv3.Client) {
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	wantTryLock := func(want error, when string) {
		t.Helper()
		if err := tryLock(ctx, other); !errors.Is(err, want) {
			t.Fatalf("%s, another client's TryLock returned %v, want %v", when, err, want)
		}
	}
	_, err := other.Delete(ctx, "l/", clientv3.WithPrefix())
	harness.Must(t, err)
	link := newInterceptingProxy(t, other.Endpoints()[0], "l/")
	c, err := client.Open(client.Config{
		Endpoints: []string{link.address()}, User: "worker", Password: "secret",
	})
	harness.Must(t, err)
	defer c.Close()
	s, err := session.Open(ctx, c, session.Config{TTL: time.Hour, RequestTimeout: stepTimeout})
	harness.Must(t, err)
	defer s.Close()
	var wantInTheEnd error
	if l.sameLease {
		harness.Must(t, tryLock(ctx, other, concurrency.WithLease(clientv3.LeaseID(s.Lease()))))
		wantInTheEnd = concurrency.ErrLocked
	}

	call, giveUp := context.WithCancel(ctx)
	defer giveUp()
	var lock *session.Turn
	returned := make(chan error, 1)
	go func() {
		var err error
		lock, err = s.Lock(call, "l")
		returned <- err
	}()
	var request *interceptedRequest
	select {
	case request = <-link.intercepted:
	case err := <-returned:
		t.Fatalf("Lock returned without sending its request: %v", err)
	}
	if !l.delayed {
		harness.Must(t, request.deliver(ctx))
		wantTryLock(concurrency.ErrLocked, "after the request")
	}
	if !l.retried {
		giveUp()
	}
	request.disconnectClient()
	err = <-returned
	if l.retried {
		harness.Must(t, err)
		wantTryLock(concurrency.ErrLocked, "after the retry")
		harness.Must(t, lock.Leave(ctx))
	} else if !errors.Is(err, context.Canceled) {
		t.Fatalf("Lock returned %v", err)
	}
	if l.delayed {
		harness.Must(t, request.deliver(ctx))
	}
	if l.delayed && !l.sameLease { // the session deletes a late key once its watch has reported it
		poll := harness.Poll{Timeout: stepTimeout, Interval: 10 * time.Millisecond}
		harness.Must(t, poll.Until(ctx, "the lock is free",
			func(ctx context.Context) error { return tryLock(ctx, other) }))
	} else {
		wantTryLock(wantInTheEnd, "in the end")
	}
	harness.Must(t, s.Renew(ctx)) // the session is unaffected
}

// tryLock acquires the lock "l" with etcd's library, and does not release it.
func tryLock(ctx context.Context, c *clientv3.Client, options ...concurrency.SessionOption) error {
	s, err := concurrency.NewSession(c, options...)
	if err != nil {
		return err
	}
	defer s.Orphan()
	return concurrency.NewMutex(s, "l").TryLock(ctx)
}
