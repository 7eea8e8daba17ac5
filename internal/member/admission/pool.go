package admission

import (
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

// reserveShare is the size of a pool's reserve, as a fraction of its limit.
const reserveShare = 4

// Pool is a number of slots, such as connections or streams. Any principal can take slots up to the
// limit. Beyond it lies a reserve, into which a principal reaches further the less it holds. The
// cause of a shortage is therefore refused first, and the operator last. It is safe for concurrent
// use.
type Pool struct {
	name, cause, advice string
	base                atomic.Int64 // the lowest limit, or 0 if there is no limit
	warning             warning

	mu          sync.Mutex
	limit, used int64
	held        [3]map[Principal]int64 // by Principal.levels
	refused     map[uint64]uint64      // by cluster
}

// NewPool returns a pool in which a lone client gets limit slots. name is the plural of what they
// hold.
func NewPool(name string, limit int64) *Pool {
	p := &Pool{
		name: name, cause: "too many are open", advice: "spread them over more members",
		held: [...]map[Principal]int64{{}, {}, {}}, refused: map[uint64]uint64{},
	}
	p.setBase(limit)
	return p
}

// setBase sets the limit, which resize may raise.
func (p *Pool) setBase(limit int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.base.Store(limit)
	p.limit = limit
}

func newMemoryPool(name string, limit int64) *Pool {
	p := NewPool(name, limit)
	p.cause, p.advice = "too many for the memory budget", "raise --memory-budget"
	return p
}

// levels returns the principal's cluster, client and connection.
func (p Principal) levels() [3]Principal {
	return [...]Principal{{Cluster: p.Cluster}, p.client(), p}
}

// Acquire takes a slot, or logs a refusal to log, which may be nil.
func (p *Pool) Acquire(who Principal, log *slog.Logger) bool {
	p.mu.Lock()
	used, limit := p.used, p.limit
	if limit == 0 || used < limit ||
		float64(used-limit) < p.reachLocked(who)*float64(limit)/reserveShare {
		p.addLocked(who, 1)
		p.mu.Unlock()
		return true
	}
	p.refused[who.Cluster]++
	byClient, byConn := p.held[1][who.client()], p.held[2][who]
	p.mu.Unlock()
	if log != nil && p.warning.isDue() {
		log.Warn("refused new "+p.name+": "+p.cause, "client", who.String(),
			"held-by-connection", byConn, "held-by-host", byClient, "open", used, "limit", limit,
			"advice", "check the client for a leak, or "+p.advice)
	}
	return false
}

// reachLocked returns the fraction of the reserve that is open to a principal. Each of its levels
// opens up to a quarter, in proportion to the slots that others hold. The last quarter is only for
// the root's clients.
func (p *Pool) reachLocked(who Principal) float64 {
	var others [3]float64
	for i, level := range who.levels() {
		others[i] = 1 - float64(p.held[i][level])/float64(max(p.used, 1))
	}
	sum := others[0] + others[1] + others[2]
	if who.Cluster == Root {
		sum += others[1]
	}
	return sum / 4
}

func (p *Pool) reach(who Principal) float64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reachLocked(who)
}

// Release returns a slot that Acquire has taken.
func (p *Pool) Release(who Principal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.addLocked(who, -1)
}

func (p *Pool) addLocked(who Principal, n int64) {
	p.used += n
	for i, level := range who.levels() {
		if p.held[i][level] += n; p.held[i][level] == 0 {
			delete(p.held[i], level)
		}
	}
}

// slotHeadroom is the ratio of the memory that sizing.Limits plans for a slot to its actual size.
const slotHeadroom = 3

// resize raises the limit by the slots that fit into the free memory. It never lowers the limit
// below the slots in use, which would close the reserve. free and most are fractions of the budget:
// the memory that is free now, and the memory that can be free.
func (p *Pool) resize(free, most float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	base := p.base.Load()
	slots := float64(base * slotHeadroom)
	p.limit = max(base, min(min(p.used, p.limit)+int64(free*slots), int64(most*slots)))
}

// Usage describes a cluster's use of a pool.
type Usage struct {
	// Used counts the cluster's slots. Limit applies to all clusters together.
	Used, Limit int64
	Refused     uint64
	// Exhausted is set if the pool is full, and the cluster holds at least an equal share.
	Exhausted bool
}

// Usage returns the use by a cluster.
func (p *Pool) Usage(cluster uint64) Usage {
	p.mu.Lock()
	defer p.mu.Unlock()
	own := p.held[0][Principal{Cluster: cluster}]
	return Usage{
		own, p.limit, p.refused[cluster],
		p.limit > 0 && p.used >= p.limit && own*int64(len(p.held[0])) >= p.used,
	}
}

// Slots is one connection's access to a pool.
type Slots struct {
	pool *Pool
	who  Principal
	log  *slog.Logger
	// counted is set if the pool had a limit at first. It never changes, so that Release returns
	// only what Acquire has taken.
	counted bool
}

// Acquire takes a slot, and reports whether there was one.
func (s *Slots) Acquire() bool { return !s.counted || s.pool.Acquire(s.who, s.log) }

// Release returns a slot.
func (s *Slots) Release() {
	if s.counted {
		s.pool.Release(s.who)
	}
}

// Streams returns the slots for the streams of a new connection from a remote address.
func (c *Cluster) Streams(remote string) *Slots {
	return c.slots(c.streams, auth.NewClient(auth.GRPC, remote, ""))
}

// Watchers returns the slots for the watchers of a client's new stream.
func (c *Cluster) Watchers(client auth.Client) *Slots { return c.slots(c.watchers, client) }

func (c *Cluster) slots(p *Pool, client auth.Client) *Slots {
	who := principalOf(c.id, "", client)
	if !who.Host.IsValid() {
		who.Conn = c.unnamedConns.Add(1)
	}
	return &Slots{p, who, c.member.Logger, p.base.Load() != 0}
}
