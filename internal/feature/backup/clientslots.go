package backup

import (
	"context"
	"sync"
)

// clientSlots limits what each client does at once, so that its further requests wait only for its
// own. It is safe for concurrent use.
type clientSlots struct {
	each int // the number of slots for each client

	mu      sync.Mutex
	clients map[string]*clientSemaphore
}

type clientSemaphore struct {
	slots chan struct{}
	users int // the holders and the waiters; guarded by clientSlots.mu
}

func newClientSlots(each int) *clientSlots {
	return &clientSlots{each: each, clients: make(map[string]*clientSemaphore)}
}

// acquire waits for a slot. Unless it fails, the caller must call release.
func (s *clientSlots) acquire(ctx context.Context, client string) (release func(), err error) {
	s.mu.Lock()
	c := s.clients[client]
	if c == nil {
		c = &clientSemaphore{slots: make(chan struct{}, s.each)}
		s.clients[client] = c
	}
	c.users++
	s.mu.Unlock()
	leave := func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		c.users--
		if c.users == 0 {
			delete(s.clients, client)
		}
	}
	select {
	case c.slots <- struct{}{}:
		return func() {
			<-c.slots
			leave()
		}, nil
	case <-ctx.Done():
		leave()
		return nil, context.Cause(ctx)
	}
}

// hasSeveralClients reports whether more than one client holds a slot or waits for one.
func (s *clientSlots) hasSeveralClients() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.clients) > 1
}
