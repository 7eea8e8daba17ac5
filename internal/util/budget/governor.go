package budget

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// ErrOutOfMemory is returned for a write that is rejected because the memory budget is nearly used
// up. The write was not applied.
var ErrOutOfMemory = errors.New("memory budget exceeded; nothing was written: delete keys and " +
	"compact the history, or raise --memory-budget")

// ErrDeleteTooLarge is returned for a delete that would exceed the memory budget. A deleted key
// needs more memory than before until the history is compacted. The delete was not applied.
var ErrDeleteTooLarge = errors.New("too many keys to delete at once within the memory budget; " +
	"nothing was deleted: delete smaller ranges, and compact the history after each")

// RejectingStatus is the error in the status of a member while it rejects writes.
const RejectingStatus = "memory budget exceeded: writes that add data are rejected"

// Pressure is the stage of a member's response to a memory shortage. Each stage includes the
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
	// reclaimUpdates is how many calls of Update it may take to reset stalled streams, and for a
	// garbage collection to measure the result. A member makes four calls per second.
	reclaimUpdates = 12
	// maxWriteDelay is the delay of a write at the end of the Throttling stage.
	maxWriteDelay = 100 * time.Millisecond
	// deleteBytes is the memory needed to delete a key: its tombstone, its record in the batch, and
	// its watch event. smallDeleteKeys keys can always be deleted at once.
	deleteBytes     = 500
	smallDeleteKeys = 1000
)

// Governor keeps a member within its memory budget. Its methods are safe for concurrent use, but
// only one goroutine may call Update.
type Governor struct {
	Limits Limits
	// Requests, Bodies and Responses have the sizes of the corresponding Limits.
	Requests, Bodies, Responses *Budget
	// Streams and Watchers have the sizes of the corresponding Limits. Watchers is nil if they are
	// not limited.
	Streams, Watchers *Pool

	excessUpdates     int // consecutive calls of Update above the threshold of Rejecting
	pressure          atomic.Int32
	used, writeDelay  atomic.Int64
	delayed, rejected atomic.Uint64
}

// NewGovernor returns a governor at the Normal stage.
func NewGovernor(l Limits) *Governor {
	g := &Governor{
		Limits: l, Requests: New(l.RequestBytes), Bodies: New(l.BodyBytes),
		Responses: New(l.ResponseBytes), Streams: NewPool("streams", l.Streams),
	}
	g.Responses.spare = New(0)
	if l.Watchers > 0 {
		g.Watchers = NewPool("watchers", l.Watchers)
	}
	return g
}

// Pressure returns the current stage. It is always Normal without a budget.
func (g *Governor) Pressure() Pressure { return Pressure(g.pressure.Load()) }

// Threshold returns the memory use at which a stage begins.
func (l Limits) Threshold(p Pressure) int64 { return l.UsableBytes / 100 * thresholds[p] }

// Update sets the stage from the memory in use, not counting garbage, and returns it. The stage
// rises by at most one per call, so that a milder measure can take effect before the next.
func (g *Governor) Update(usedBytes int64) Pressure {
	l, p := g.Limits, g.Pressure()
	if l.TotalBytes == 0 {
		return Normal
	}
	highest := Rejecting
	if g.awaitsReclaim(usedBytes) {
		highest = Throttling
	}
	if p < highest && usedBytes >= l.Threshold(p+1) {
		p++
	}
	for p > Normal && usedBytes < l.Threshold(p)-l.UsableBytes/100*hysteresis {
		p--
	}
	// The delay grows from 0 at the lower end of the stage to maxWriteDelay at its upper end.
	from := l.Threshold(Throttling) - l.UsableBytes/100*hysteresis
	share := float64(usedBytes-from) / float64(l.Threshold(Rejecting)-from)
	g.writeDelay.Store(int64(min(max(share, 0), 1) * float64(maxWriteDelay)))
	if spare := g.Responses.spare; spare.Used() == 0 { // otherwise usedBytes includes a part of it
		free := l.Threshold(Throttling) - usedBytes - l.ResponseBytes/2
		spare.limit.Store(min(max(free, 0), l.UsableBytes/2))
	}
	g.used.Store(usedBytes)
	g.pressure.Store(int32(p))
	g.Responses.SetPressure(p >= Shrinking)
	return p
}

// awaitsReclaim reports whether it is too early to reject writes, because the excess is memory of
// requests and responses. That memory is freed when they end or their stalled streams are reset.
func (g *Governor) awaitsReclaim(usedBytes int64) bool {
	excess := usedBytes - g.Limits.Threshold(Rejecting)
	if excess < 0 {
		g.excessUpdates = 0
		return false
	}
	g.excessUpdates++
	return g.excessUpdates <= reclaimUpdates && usedBytes < g.Limits.UsableBytes &&
		excess < g.Requests.Used()+g.Bodies.Used()+g.Responses.Used()
}

// AdmitWrite applies the current stage to a write that adds data. It returns nil, possibly after a
// delay, or ErrOutOfMemory, or the cause of ctx.
func (g *Governor) AdmitWrite(ctx context.Context) error {
	if g.Pressure() == Throttling {
		g.delayed.Add(1)
		delay := time.NewTimer(time.Duration(g.writeDelay.Load()))
		defer delay.Stop()
		select {
		case <-delay.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	if g.Pressure() == Rejecting {
		g.rejected.Add(1)
		return ErrOutOfMemory
	}
	return nil
}

// AdmitDelete returns ErrDeleteTooLarge unless there is memory to delete that many keys at once.
func (g *Governor) AdmitDelete(keys int64) error {
	if g.Limits.TotalBytes == 0 || keys <= smallDeleteKeys {
		return nil
	}
	// Concurrent deletes share the free memory. The next Update measures what they have used.
	if g.used.Add(keys*deleteBytes) > g.Limits.UsableBytes {
		g.used.Add(-keys * deleteBytes)
		return ErrDeleteTooLarge
	}
	return nil
}

// Writes returns the numbers of writes that AdmitWrite has delayed and rejected.
func (g *Governor) Writes() (delayed, rejected uint64) {
	return g.delayed.Load(), g.rejected.Load()
}

// cacheDecay is the fraction of its size that a cache loses per Update while it is large enough. At
// four updates per second, the size halves in 90 seconds.
const cacheDecay = 512

// CacheSize returns the next size of a cache that should follow its working set: the cache doubles
// if it is too small, shrinks slowly otherwise, and halves under pressure. The result is between
// minBytes and maxBytes.
func (p Pressure) CacheSize(sizeBytes, minBytes, maxBytes int64, tooSmall bool) int64 {
	switch {
	case p >= Shrinking:
		sizeBytes /= 2
	case tooSmall:
		sizeBytes *= 2
	default:
		sizeBytes -= sizeBytes / cacheDecay
	}
	return min(max(sizeBytes, minBytes), maxBytes)
}
