package admission

import (
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/raft/sizing"
	"github.com/kvorum/kvorum/internal/util/budget"
)

// Pressure is the stage of the response to a memory shortage. Each stage includes the
// measures of the stages before it.
type Pressure int32

// The stages of memory pressure.
const (
	Normal     Pressure = iota
	Shrinking           // caches shrink to their minimum, and stalled streams are reset
	Throttling          // writes that add data are delayed
	Rejecting           // writes that add data are rejected
)

func (p Pressure) String() string {
	return [...]string{"normal", "shrinking", "throttling", "rejecting"}[p]
}

// thresholds holds the percentage of Limits.UsableBytes at which each stage begins. The garbage
// collector needs the rest: it runs more often the less is left.
var thresholds = [...]int64{Shrinking: 62, Throttling: 74, Rejecting: 84}

const (
	// hysteresis is how many percentage points below its threshold a stage ends.
	hysteresis = 4
	// reclaimUpdates is how many calls of update it may take to reset stalled streams, and for a
	// garbage collection to measure the result. There are four calls per second.
	reclaimUpdates = 12
	// maxWriteDelay is the delay of a write at the end of the Throttling stage.
	maxWriteDelay = 100 * time.Millisecond
	// A delete is never rejected if it has at most smallDeleteKeys keys and needs at most
	// smallDeleteBytes. It is the way out of a shortage.
	smallDeleteKeys  = 1000
	smallDeleteBytes = 4 << 20
)

// Budgets holds the memory of the requests in flight. The sizes are those of sizing.Limits.
type Budgets struct {
	Requests, Bodies, Responses *budget.Budget
	// Backlog counts only the part of Responses that waits for the clients to read it.
	Backlog *budget.Budget
}

func (b Budgets) used() int64 { return b.Requests.Used() + b.Bodies.Used() + b.Responses.Used() }

// governor keeps a process within its memory budget. The limits of the components add up to more,
// and leases have none, so the governor watches the total. Its methods are safe for concurrent use,
// but only one goroutine may call update.
type governor struct {
	limits  atomic.Pointer[sizing.Limits]
	budgets Budgets

	excessUpdates    int // consecutive calls of update above the threshold of Rejecting
	pressure         atomic.Int32
	used, writeDelay atomic.Int64
}

func (g *governor) init(l sizing.Limits) {
	g.limits.Store(&l)
	g.budgets = Budgets{
		Requests: budget.New(l.RequestBytes), Bodies: budget.New(l.BodyBytes),
		Responses: budget.NewWithSpare(l.ResponseBytes), Backlog: budget.New(l.ResponseBytes),
	}
}

// Limits returns the current limits, which change with the memory budget.
func (g *governor) Limits() sizing.Limits { return *g.limits.Load() }

// resize applies another memory budget. It must be called by the goroutine that calls update.
func (g *governor) resize(l sizing.Limits) {
	g.limits.Store(&l)
	g.budgets.Requests.Resize(l.RequestBytes)
	g.budgets.Bodies.Resize(l.BodyBytes)
	g.budgets.Responses.Resize(l.ResponseBytes)
	g.budgets.Backlog.Resize(l.ResponseBytes)
	if l.TotalBytes == 0 { // no update will follow, so the last stage would remain
		g.pressure.Store(int32(Normal))
		g.budgets.Responses.SetPressure(false)
		g.budgets.Responses.SetSpare(0)
	}
}

// Pressure returns the current stage. It is always Normal without a budget.
func (g *governor) Pressure() Pressure { return Pressure(g.pressure.Load()) }

// IsShortOfMemory reports whether the writes of any cluster are delayed or rejected.
func (g *governor) IsShortOfMemory() bool { return g.Pressure() >= Throttling }

// Threshold returns the memory use at which a stage begins.
func (p Pressure) Threshold(l sizing.Limits) int64 { return l.UsableBytes / 100 * thresholds[p] }

// update sets the stage from the memory in use, not counting garbage, and returns it. The stage
// rises by at most one per call, so that a milder measure can take effect before the next.
func (g *governor) update(usedBytes int64) Pressure {
	l, p := g.Limits(), g.Pressure()
	highest := Rejecting
	if g.awaitsReclaim(usedBytes) {
		highest = Throttling
	}
	if p < highest && usedBytes >= (p+1).Threshold(l) {
		p++
	}
	for p > Normal && usedBytes < p.Threshold(l)-l.UsableBytes/100*hysteresis {
		p--
	}
	// The delay grows from 0 at the lower end of the stage to maxWriteDelay at its upper end.
	from := Throttling.Threshold(l) - l.UsableBytes/100*hysteresis
	share := float64(usedBytes-from) / float64(Rejecting.Threshold(l)-from)
	g.writeDelay.Store(int64(min(max(share, 0), 1) * float64(maxWriteDelay)))
	free := Throttling.Threshold(l) - usedBytes - l.ResponseBytes/2
	g.budgets.Responses.SetSpare(min(max(free, 0), l.UsableBytes/2))
	g.used.Store(usedBytes)
	g.pressure.Store(int32(p))
	g.budgets.Responses.SetPressure(p >= Shrinking)
	return p
}

// awaitsReclaim reports whether it is too early to reject writes, because the excess is memory of
// requests and responses. That memory is freed when they end or their stalled streams are reset.
func (g *governor) awaitsReclaim(usedBytes int64) bool {
	excess := usedBytes - Rejecting.Threshold(g.Limits())
	if excess < 0 {
		g.excessUpdates = 0
		return false
	}
	g.excessUpdates++
	return g.excessUpdates <= reclaimUpdates && usedBytes < g.Limits().UsableBytes &&
		excess < g.budgets.used()
}

// reserveDelete returns ErrDeleteTooLarge unless there is memory for a delete.
func (g *governor) reserveDelete(cost mvcc.DeleteCost, isWatched bool) error {
	// The budget may have been removed since the delete was admitted.
	l := g.Limits()
	if isSmall(cost) || l.TotalBytes == 0 {
		return nil
	}
	needed := bytesToDelete(l, cost, isWatched)
	// Concurrent deletes share the free memory. The next update measures what they have used.
	if g.used.Add(needed) > l.UsableBytes {
		g.used.Add(-needed)
		return ErrDeleteTooLarge
	}
	return nil
}

// canRevoke reports whether there is memory to revoke a lease. Any member can have watchers by
// the time the lease expires.
func (g *governor) canRevoke(cost mvcc.DeleteCost) bool {
	l := g.Limits()
	return isSmall(cost) || l.TotalBytes == 0 ||
		g.used.Load()+bytesToDelete(l, cost, true) <= l.UsableBytes
}

// isSmall includes any single key, which could not be deleted in parts.
func isSmall(cost mvcc.DeleteCost) bool {
	return cost.Keys <= 1 || (cost.Keys <= smallDeleteKeys && cost.WriteBytes <= smallDeleteBytes)
}

func bytesToDelete(l sizing.Limits, cost mvcc.DeleteCost, isWatched bool) int64 {
	needed := cost.WriteBytes
	if isWatched {
		// The watchers read the events again, one after the other, and up to their limit.
		needed += min(needed, l.ResponseBytes)
	}
	// A large response would otherwise borrow the same free memory.
	return needed + cost.ResponseBytes
}
