package sim

import (
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/member/lessor"
	"github.com/kvorum/kvorum/internal/raft/driver"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/sim/statemachine"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// leaseKey is the prefix of the keys attached to leases. Clients and watchers do not use them.
	leaseKey = "lease/"
	// fastestClock is the highest rate of a member's clock, in percent.
	fastestClock = 140
	// expiryRetry is the delay before a leader proposes an expiry command again.
	expiryRetry = 500 * time.Millisecond
)

// leaseRecord is the simulator's record of one lease.
type leaseRecord struct {
	ttl time.Duration
	// since is when the grant or the last successful keep-alive was sent. It is 0 until the grant
	// is acknowledged.
	since time.Duration
	gone  bool // a member has applied its expiry or revocation
	// revoking is set once its holder has requested a revocation.
	revoking bool
}

// leaseKeeper runs the production lessor.Tracker in place of the lessor's goroutines.
type leaseKeeper struct {
	m       *member
	tracker *lessor.Tracker
	expirer *lease.Expirer // part of tracker
	// confirming holds the keep-alives that wait for a read index.
	confirming []*confirmation
	term       group.Term // the expirer's term, or 0 while it is stopped
	busy       bool       // an expiry command is in flight
}

// openKeeper resets the lease keeper when the member starts.
func (m *member) openKeeper() lease.Observer {
	m.keeper = leaseKeeper{m: m}
	m.keeper.tracker = lessor.NewTracker(&m.keeper)
	m.keeper.expirer = m.keeper.tracker.Expirer
	return &m.keeper
}

// LookUpLease, LeaseKeyCount, Applied, Leadership and Now implement lessor.State.

func (k *leaseKeeper) LookUpLease(id lease.ID) (lease.Lease, bool) {
	return k.m.leases.LookUpLease(id)
}

func (k *leaseKeeper) LeaseKeyCount(id lease.ID) int { return k.m.leases.LeaseKeyCount(id) }
func (k *leaseKeeper) Applied() group.Index          { return k.m.state.Position().Index }
func (k *leaseKeeper) Leadership() core.Status       { return k.m.driver.Leadership() }

// Now returns the time on the member's clock, which may run fast or slow.
func (k *leaseKeeper) Now() time.Time {
	return time.Unix(0, 0).Add(k.m.w.now * time.Duration(k.m.clockPercent) / 100)
}

// Granted implements lease.Observer.
func (k *leaseKeeper) Granted(l lease.Lease) { k.tracker.Granted(l) }

// Revoked implements lease.Observer. A lease must not expire before its TTL has elapsed (R20).
func (k *leaseKeeper) Revoked(id lease.ID) {
	k.tracker.Revoked(id)
	w := k.m.w
	l := w.leases[id]
	if l == nil || l.gone || k.m.captured != nil {
		return
	}
	if l.gone = true; l.revoking {
		return
	}
	w.counts[LeasesExpired]++
	if at := l.since + l.ttl*100/fastestClock; l.since != 0 && w.now < at {
		w.fail("lease %d with TTL %v was expired by member %s only %v after its last keep-alive",
			id, l.ttl,
			k.m.id, w.now-l.since)
	}
}

// tick starts and stops the expirer as the member gains and loses leadership, and proposes the
// expiry of leases that are due.
func (k *leaseKeeper) tick() {
	m := k.m
	if m.leases == nil {
		return
	}
	s := m.driver.Leadership()
	leads := s.Role == core.Leader && m.driver.Position().Term == s.Term
	if k.term != 0 && (!leads || s.Term != k.term) {
		k.endTerm(s)
	}
	if !leads {
		return
	}
	if k.term == 0 {
		k.term = s.Term
		k.expirer.Start(k.Now(), uint64(s.Term), electionTicks*tickInterval, m.leases.Leases)
	}
	if k.busy {
		return
	}
	if b := k.expirer.Take(k.Now()); !b.Empty() {
		k.busy = true
		k.proposeExpiry(b)
	}
}

// endTerm stops the expirer. After a leadership transfer, its deadlines reach every member after a
// random delay, so they also arrive at the wrong leaders.
func (k *leaseKeeper) endTerm(now core.Status) {
	w, h := k.m.w, k.expirer.HandOver(k.Now())
	transferred := now.Transferred == k.term
	k.term, k.busy = 0, false
	if !transferred {
		return
	}
	for _, to := range w.active {
		to.after(drawMean(w.rng, time.Second), func() {
			if to.up && to.leases != nil {
				// A member that is not the leader rejects the deadlines.
				_ = to.keeper.expirer.Inherit(to.keeper.Now(), h, electionTimeout)
			}
		})
	}
}

// proposeExpiry proposes a batch of expirations, and retries for as long as the term lasts.
func (k *leaseKeeper) proposeExpiry(b lease.Batch) {
	m := k.m
	req := &pb.InternalRaftRequest{}
	command.SetExtension(req, command.Extension{
		Term: group.Term(b.Term), Expired: b.Expired, GrantIndexes: b.GrantIndexes,
	})
	statemachine.Sign(req, m.w.asRoot(m))
	r := &request{
		op:      history.Operation{Kind: statemachine.KindLease, Node: m.id.String()},
		command: statemachine.Encode(req),
	}
	r.done = func(o history.Operation) {
		switch {
		case !m.up || k.term != group.Term(b.Term):
			return
		case o.Outcome != history.Done:
			m.after(expiryRetry, func() {
				if k.term == group.Term(b.Term) {
					k.proposeExpiry(b)
				}
			})
			return
		case !o.Succeeded:
			// Either a new term has begun, which this member will soon learn, or the auth revision
			// has changed.
			m.w.counts[LeaseOrdersRefused]++
			m.after(expiryRetry, func() {
				if k.term == group.Term(b.Term) {
					k.proposeExpiry(b)
				}
			})
			return
		}
		k.busy = false
		k.expirer.Settle(k.Now(), b, expiryRetry)
	}
	m.requests.add(m, r, writeTimeout)
}

// confirmation is a keep-alive that waits for its read index.
type confirmation struct {
	reading driver.Reading
	end     func()
}

// keepAlive renews a lease at the leader, as lessor.Lessor.KeepAlive does: first with only a read
// index, and then with one that has been applied. It calls done exactly once.
func (k *leaseKeeper) keepAlive(id lease.ID, applied bool, done func(kept, gone bool)) {
	m := k.m
	renewal, c := k.tracker.BeginRenewal(id), &confirmation{}
	begin := m.driver.BeginReadIndex
	if applied {
		begin = m.driver.BeginRead
	}
	if renewal.Blocked() || begin(&c.reading) != nil {
		done(false, false)
		return
	}
	c.end = func() {
		c.end = nil
		index, err := c.reading.Result()
		if err != nil {
			done(false, false)
		} else if ttl, ok := k.tracker.EndRenewal(renewal, index); ok || applied {
			done(ok && ttl > 0, ok && ttl == 0)
		} else {
			k.keepAlive(id, true, done)
		}
	}
	m.w.after(readTimeout, func() {
		if c.end != nil {
			c.end = nil
			_, _ = c.reading.GiveUp(errTimeout)
			done(false, false)
		}
	})
	k.confirming = append(k.confirming, c)
	m.poll()
}

// collect ends the keep-alives that have their read index.
func (k *leaseKeeper) collect() {
	waiting := k.confirming
	k.confirming = nil
	for _, c := range waiting {
		switch {
		case c.end == nil:
		case wait.IsClosed(c.reading.Done()):
			c.end()
		default:
			k.confirming = append(k.confirming, c)
		}
	}
}

// holder is a client that repeatedly grants a lease, attaches a key, renews the lease a few times
// and lets it expire.
type holder struct {
	w *world
	// lease is the current lease, and left the number of remaining keep-alives.
	lease lease.ID
	left  int
}

// begin grants a lease.
func (h *holder) begin() {
	w := h.w
	w.after(drawMean(w.rng, time.Second), func() {
		if w.healing {
			return
		}
		h.lease, h.left = lease.ID(len(w.leases)+1), w.rng.IntN(8)
		l := &leaseRecord{ttl: time.Duration(1+w.rng.IntN(4)) * time.Second}
		w.leases[h.lease] = l
		asked := w.now
		h.command(&pb.InternalRaftRequest{
			LeaseGrant: &pb.LeaseGrantRequest{ID: int64(h.lease), TTL: int64(l.ttl / time.Second)},
		}, func(ok bool) {
			if !ok {
				h.begin()
				return
			}
			l.since = asked
			h.keepAlive(func(bool) { // the leader may not have applied the grant yet
				key := fmt.Appendf(nil, "%s%d", leaseKey, h.lease)
				put := &pb.PutRequest{Key: key, Lease: int64(h.lease)}
				h.command(&pb.InternalRaftRequest{Put: put}, func(bool) { h.keep() })
			})
		})
	})
}

// command sends a command to a random member.
func (h *holder) command(req *pb.InternalRaftRequest, done func(ok bool)) {
	w := h.w
	m := pick(w.rng, w.active...)
	if m.up {
		statemachine.Sign(req, w.asRoot(m))
	}
	r := &request{
		op:      history.Operation{Kind: statemachine.KindLease, Node: m.id.String()},
		command: statemachine.Encode(req),
	}
	r.done = func(o history.Operation) {
		w.after(drawTime(w.rng, 0, time.Millisecond), func() {
			done(o.Outcome == history.Done && o.Succeeded)
		})
	}
	if !m.serves() {
		w.after(drawTime(w.rng, 0, 100*time.Millisecond), func() { r.finish(w, history.Refused) })
		return
	}
	m.requests.add(m, r, writeTimeout)
}

// keep sends the remaining keep-alives. It then revokes the lease or lets it expire.
func (h *holder) keep() {
	w := h.w
	l := w.leases[h.lease]
	w.after(drawMean(w.rng, l.ttl/3), func() {
		switch h.left--; {
		case w.healing || h.left < 0 && w.rng.IntN(2) == 0:
			h.begin()
		case h.left < 0:
			l.revoking = true
			revoke := &pb.LeaseRevokeRequest{ID: int64(h.lease)}
			h.command(&pb.InternalRaftRequest{LeaseRevoke: revoke}, func(bool) {
				h.keepAlive(func(bool) { h.begin() })
			})
		default:
			h.keepAlive(func(gone bool) {
				if gone {
					h.begin()
				} else {
					h.keep()
				}
			})
		}
	})
}

// keepAlive sends a keep-alive to a random member in the leader role, and checks the response.
func (h *holder) keepAlive(done func(gone bool)) {
	w, id := h.w, h.lease
	var leaders []*member
	for _, m := range w.active {
		if m.up && !m.paused && m.role == core.Leader {
			leaders = append(leaders, m)
		}
	}
	if len(leaders) == 0 {
		done(false)
		return
	}
	l := w.leases[id]
	asked, wasGone := w.now, l.gone
	pick(w.rng, leaders...).keeper.keepAlive(id, false, func(kept, gone bool) {
		switch {
		case kept && (wasGone || l.gone && !l.revoking):
			w.fail("a keep-alive for lease %d succeeded after the lease had ended", id)
		case kept:
			w.counts[LeasesKept]++
			l.since = max(l.since, asked)
		case gone && !l.gone && w.profile.lossAt == 0: // a forced new cluster can lose a grant
			w.fail("a keep-alive did not find lease %d, whose grant was acknowledged", id)
		}
		w.after(drawTime(w.rng, 0, time.Millisecond), func() { done(gone) })
	})
}

// checkLeases verifies that all leases expire, and that their keys are deleted, once keep-alives
// stop.
func (w *world) checkLeases() {
	if w.err != nil || len(w.holders) == 0 {
		return
	}
	left := func() bool {
		return slices.ContainsFunc(w.current(), func(m *member) bool {
			return len(m.leases.Leases()) > 0
		})
	}
	if !w.runWhile(w.now+healTime, left) && w.err == nil {
		w.fail("leases remain %v after the last keep-alive: %v", healTime,
			w.current()[0].state.(statemachine.Leasing).Leases())
		return
	}
	for _, m := range w.current() {
		if kvs, err := m.state.Read(leaseKey, leaseKey+"\xff"); err != nil || len(kvs) > 0 {
			w.fail("member %s still has keys of expired leases: %v (%v)", m.id, kvs, err)
		}
	}
}
