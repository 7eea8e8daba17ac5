package budget

import "sync"

// A response holds its memory until the client has read it, so slow readers can keep a budget full
// for minutes. The budget therefore tracks which host holds what. The host that has filled it
// waits, while the others continue in a reserve beyond the limit.

const (
	// A host is light while it holds at most 1/lightShare of the limit.
	lightShare = 16
	// hostReserveShare is the size of the reserve for light hosts, as a fraction of the limit. It
	// is less than the reserve of small requests, which large ones must not starve.
	hostReserveShare = 5
)

// holding is the memory of one client host.
type holding struct {
	// builtBytes is held by reservations above SmallBytes, and by AddFor. Counting the small ones
	// would make every request take the lock.
	builtBytes int64
	// streamBytes is held by the host's open streams, of which there are streams.
	streamBytes, streams int64
}

// hosts holds the memory of each host that has any.
type hosts struct {
	mu          sync.Mutex
	byName      map[string]holding
	streamBytes int64 // of all hosts
}

func (h *hosts) add(host string, change holding) {
	if change == (holding{}) {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.addLocked(host, change)
}

func (h *hosts) addLocked(host string, change holding) {
	sum := h.byName[host]
	sum.builtBytes += change.builtBytes
	sum.streamBytes += change.streamBytes
	sum.streams += change.streams
	h.streamBytes += change.streamBytes
	if sum == (holding{}) {
		delete(h.byName, host)
		return
	}
	h.byName[host] = sum
}

// AddFor is like Add for memory that a client host holds.
func (b *Budget) AddFor(host string, n int64) {
	b.hosts.add(host, holding{builtBytes: n})
	b.Add(n)
}

// limitForHostLocked is like limitFor, for a request whose host already holds hostBytes.
func (b *Budget) limitForHostLocked(totalBytes, hostBytes int64) int64 {
	limit := b.Limit()
	if hostBytes > limit/lightShare {
		return b.limitFor(totalBytes)
	}
	// A host can exceed the limit, because a response that has been admitted may overdraw. That
	// must not use up the reserve of the others.
	var excess int64
	for _, h := range b.hosts.byName {
		excess += max(h.builtBytes+h.streamBytes-limit, 0)
	}
	return max(b.limitFor(totalBytes), limit+limit/hostReserveShare) + excess
}

// tryGrow takes the bytes by which a host's reservation grows. The reservation has totalBytes
// afterward, including what it has borrowed.
func (b *Budget) tryGrow(host string, fromBytes, toBytes, totalBytes int64) bool {
	if toBytes <= SmallBytes && b.tryAcquire(toBytes-fromBytes, b.limitFor(totalBytes)) {
		return true
	}
	b.hosts.mu.Lock()
	defer b.hosts.mu.Unlock()
	limit := b.limitForHostLocked(totalBytes, b.hosts.byName[host].builtBytes)
	if !b.tryAcquire(toBytes-fromBytes, limit) {
		return false
	}
	b.hosts.addLocked(host, growth(fromBytes, toBytes))
	return true
}

// growth returns the change of a holding when one of its reservations changes its size.
func growth(fromBytes, toBytes int64) (change holding) {
	if toBytes > SmallBytes {
		change.builtBytes += toBytes
	}
	if fromBytes > SmallBytes {
		change.builtBytes -= fromBytes
	}
	return change
}
