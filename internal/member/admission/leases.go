package admission

import (
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/lease"
)

// ErrTooManyLeases is returned for a grant that Member.MaxLeases does not allow.
var ErrTooManyLeases = errors.New("too many leases; the lease was not granted: revoke unused " +
	"leases, attach several keys to one lease, or raise --max-leases")

const (
	// A client may hold up to leaseShare times the leases that are still free. Unlike a Pool's,
	// this reserve lies within the limit, because the operator has set that.
	leaseShare = 8
	// manyLeases is the number of leases from which a client is reported as a possible leak.
	manyLeases = 100_000
)

// leases counts the leases that each client was granted through this member, so that a client that
// leaks leases reaches the limit before the others do. The replicated state records no owner, so a
// restart or a snapshot resets the counts. Cluster.mu guards it.
type leases struct {
	owners   map[lease.ID]*leaseOwner
	clients  map[Principal]*leaseOwner
	granting int // grants in flight
	warning  warning
}

type leaseOwner struct {
	client Principal
	leases int
}

// leaseClaim is a grant in flight. owner is nil if the ID was already in use.
type leaseClaim struct {
	id    lease.ID
	owner *leaseOwner
}

func (c *Cluster) admitLease(t *Ticket) error {
	grant, ok := t.Message.(*pb.LeaseGrantRequest)
	if !ok || t.flow == nil {
		return nil
	}
	l, limit, existing := &c.leases, c.member.MaxLeases, c.member.Store.LeaseCount()
	c.mu.Lock()
	defer c.mu.Unlock()
	owner := l.clients[t.principal.client()]
	if owner == nil {
		owner = &leaseOwner{client: t.principal.client()}
	}
	warn := func(message, verb string) {
		if l.warning.isDue() {
			c.member.Logger.Warn(message, "client", owner.client.String(),
				"held-by-client", owner.leases, "leases", existing,
				"advice", "check the client for a leak, or "+verb+" --max-leases")
		}
	}
	switch {
	case limit > 0 && owner.leases/leaseShare >= limit-existing-l.granting:
		c.stats.RefusedLeases++
		warn("rejected a lease grant: too many leases", "raise")
		return ErrTooManyLeases
	case limit == 0 && owner.leases >= manyLeases:
		warn("one client holds many leases", "set")
	}
	t.claim = l.claim(lease.ID(grant.ID), owner)
	return nil
}

func (l *leases) claim(id lease.ID, owner *leaseOwner) *leaseClaim {
	if l.granting++; l.owners[id] != nil {
		return &leaseClaim{id: id}
	}
	if l.owners == nil {
		l.owners, l.clients = map[lease.ID]*leaseOwner{}, map[Principal]*leaseOwner{}
	}
	l.owners[id], l.clients[owner.client] = owner, owner
	owner.leases++
	return &leaseClaim{id, owner}
}

// releaseLeaseLocked ends a grant. A lease whose grant has an unknown outcome is charged to no
// client.
func (c *Cluster) releaseLeaseLocked(t *Ticket, o Outcome) {
	if l := &c.leases; t.claim != nil {
		if l.granting--; o.Cost == 0 && l.owners[t.claim.id] == t.claim.owner {
			l.forget(t.claim.id)
		}
	}
}

func (l *leases) forget(id lease.ID) {
	if owner := l.owners[id]; owner != nil {
		delete(l.owners, id)
		if owner.leases--; owner.leases == 0 {
			delete(l.clients, owner.client)
		}
	}
}

// LeaseRevoked must be called for each lease that was revoked or has expired.
func (c *Cluster) LeaseRevoked(id lease.ID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leases.forget(id)
}

// SnapshotInstalled resets the lease counts, because a snapshot does not report revoked leases.
func (c *Cluster) SnapshotInstalled() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leases.owners, c.leases.clients = nil, nil
}
