package auth

import (
	"context"
	"net/netip"
	"slices"
	"sync"
)

// passwordQueue admits bcrypt calls. Clients take turns, so that one client's logins delay each of
// another's by only one call. It is safe for concurrent use.
type passwordQueue struct {
	mu                  sync.Mutex
	free                int
	waiting, maxWaiting int
	clients             []*passwordClient // those that have waiters; the first is next
}

// passwordKey identifies a client. The user is not authenticated yet, so the name alone would let
// any host delay that user's logins.
type passwordKey struct {
	host netip.Addr
	hash string // of the password that is being checked; identifies the user
}

type passwordClient struct {
	key     passwordKey
	waiters []chan error
}

// acquire waits until a bcrypt call may run. If too many are waiting, the latest call of the client
// with the most fails with ErrBusy.
func (q *passwordQueue) acquire(ctx context.Context, hash []byte) error {
	key := passwordKey{CallerFrom(ctx).Client.Addr.Addr(), string(hash)}
	q.mu.Lock()
	if q.free > 0 {
		q.free--
		q.mu.Unlock()
		return nil
	}
	i := slices.IndexFunc(q.clients, func(c *passwordClient) bool { return c.key == key })
	if i < 0 {
		i, q.clients = len(q.clients), append(q.clients, &passwordClient{key: key})
	}
	own, admitted := q.clients[i], make(chan error, 1)
	own.waiters = append(own.waiters, admitted)
	if q.waiting++; q.waiting > q.maxWaiting {
		longest := own
		for _, c := range q.clients {
			if len(c.waiters) > len(longest.waiters) {
				longest = c
			}
		}
		q.dequeueLocked(longest, len(longest.waiters)-1) <- ErrBusy
	}
	q.mu.Unlock()
	select {
	case err := <-admitted:
		return err
	case <-ctx.Done():
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if i := slices.Index(own.waiters, admitted); i >= 0 {
		q.dequeueLocked(own, i)
		return context.Cause(ctx)
	}
	return <-admitted
}

// release ends a call that acquire has admitted.
func (q *passwordQueue) release() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.clients) == 0 {
		q.free++
		return
	}
	next := q.clients[0]
	q.clients = append(slices.Delete(q.clients, 0, 1), next)
	q.dequeueLocked(next, 0) <- nil
}

func (q *passwordQueue) dequeueLocked(c *passwordClient, i int) chan<- error {
	waiter := c.waiters[i]
	q.waiting--
	if c.waiters = slices.Delete(c.waiters, i, i+1); len(c.waiters) == 0 {
		q.clients = slices.DeleteFunc(q.clients, func(other *passwordClient) bool {
			return other == c
		})
	}
	return waiter
}
