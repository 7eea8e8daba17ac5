package hoststate

import (
	"sync/atomic"

	"github.com/kvorum/kvorum/replica/group"
)

// Notifier signals changes of the application's state. It allocates only if a caller waits.
// A nil Notifier discards notifications.
type Notifier struct {
	waiting  atomic.Pointer[chan struct{}]
	restored atomic.Uint64
}

// Next returns a channel that is closed at the next notification.
func (n *Notifier) Next() <-chan struct{} {
	for {
		if c := n.waiting.Load(); c != nil {
			return *c
		}
		if c := make(chan struct{}); n.waiting.CompareAndSwap(nil, &c) {
			return c
		}
	}
}

// Awaited reports whether Next has been called since the last notification.
func (n *Notifier) Awaited() bool { return n.waiting.Load() != nil }

// Notify wakes the callers of Next.
func (n *Notifier) Notify() {
	if n == nil {
		return
	}
	if c := n.waiting.Swap(nil); c != nil {
		close(*c)
	}
}

func (n *Notifier) notifyRestored(at group.Index) {
	if n != nil {
		n.restored.Store(uint64(at))
		n.Notify()
	}
}

// LastRestore returns the index of the latest installed snapshot, or 0.
func (n *Notifier) LastRestore() group.Index { return group.Index(n.restored.Load()) }
