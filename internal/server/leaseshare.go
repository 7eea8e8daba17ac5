package server

import (
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/server/fairness"
	"github.com/kvorum/kvorum/internal/util/budget"
)

// ErrTooManyLeases is returned for a grant that Config.MaxLeases does not allow.
var ErrTooManyLeases = errors.New("too many leases; the lease was not granted: revoke unused " +
	"leases, attach several keys to one lease, or raise --max-leases")

const (
	// manyLeases is the number of leases from which a client is reported as a possible leak.
	manyLeases = 100_000
	// leaseWarningInterval is the minimum time between two warnings about leases.
	leaseWarningInterval = time.Minute
)

// leaseShares counts the leases that each client was granted through this member, so that a client
// that leaks leases reaches the limit before the others do. The replicated state records no owner,
// so a restart or a snapshot resets the counts. It is safe for concurrent use.
type leaseShares struct {
	limit int // of all leases in the cluster; 0 if there is none
	log   *slog.Logger

	mu       sync.Mutex
	owners   map[lease.ID]*leaseOwner
	clients  map[fairness.Key]*leaseOwner
	granting int // grants between acquire and finish
	refused  uint64
	warned   time.Time
}

type leaseOwner struct {
	key    fairness.Key
	leases int
}

// leaseClaim is a grant in flight. owner is nil if the ID was already in use.
type leaseClaim struct {
	id    lease.ID
	owner *leaseOwner
}

// acquire charges a new lease to a client, given the number of leases that exist. Unless it returns
// an error, finish must follow.
func (s *leaseShares) acquire(key fairness.Key, id lease.ID, existing int) (*leaseClaim, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	owner := s.clients[key]
	if owner == nil {
		owner = &leaseOwner{key: key}
	}
	free := s.limit - existing - s.granting
	switch {
	case s.limit > 0 && budget.ExceedsShare(int64(owner.leases), int64(free)):
		s.refused++
		s.warnLocked("rejected a lease grant: too many leases", owner, existing,
			"check the client for a leak, or raise --max-leases")
		return nil, ErrTooManyLeases
	case s.limit == 0 && owner.leases >= manyLeases:
		s.warnLocked("one client holds many leases", owner, existing,
			"check the client for a leak, or set --max-leases")
	}
	s.granting++
	if s.owners[id] != nil {
		return &leaseClaim{id: id}, nil
	}
	if s.owners == nil {
		s.owners, s.clients = map[lease.ID]*leaseOwner{}, map[fairness.Key]*leaseOwner{}
	}
	s.owners[id], s.clients[key] = owner, owner
	owner.leases++
	return &leaseClaim{id, owner}, nil
}

func (s *leaseShares) warnLocked(message string, o *leaseOwner, existing int, advice string) {
	if time.Since(s.warned) < leaseWarningInterval {
		return
	}
	s.warned = time.Now()
	client := o.key.User
	if o.key.Addr.IsValid() {
		client = o.key.Addr.Addr().String()
	}
	s.log.Warn(message, "client", client, "held-by-client", o.leases, "leases", existing,
		"advice", advice)
}

// finish ends a grant. A lease whose grant has an unknown outcome is charged to no client.
func (s *leaseShares) finish(c *leaseClaim, granted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.granting--; !granted && s.owners[c.id] == c.owner {
		s.releaseLocked(c.id)
	}
}

// release is called for each lease that was revoked or has expired.
func (s *leaseShares) release(id lease.ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.releaseLocked(id)
}

func (s *leaseShares) releaseLocked(id lease.ID) {
	owner := s.owners[id]
	if owner == nil {
		return
	}
	delete(s.owners, id)
	if owner.leases--; owner.leases == 0 {
		delete(s.clients, owner.key)
	}
}

// RefusedLeases returns the number of grants that failed with ErrTooManyLeases.
func (s *Server) RefusedLeases() uint64 {
	s.leaseShares.mu.Lock()
	defer s.leaseShares.mu.Unlock()
	return s.leaseShares.refused
}

// storeObserver passes the changes of the store to the watch hub.
type storeObserver struct {
	*watch.Hub
	leases *leaseShares
}

// Installed also resets the lease counts, because a snapshot does not report revoked leases.
func (o storeObserver) Installed(revision int64) {
	o.Hub.Installed(revision)
	o.leases.mu.Lock()
	defer o.leases.mu.Unlock()
	o.leases.owners, o.leases.clients = nil, nil
}
