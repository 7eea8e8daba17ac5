package driver

import "sync"

// Mailbox is a multi-producer, single-consumer FIFO queue that never blocks producers. Producers
// bound its size: the protocol's limits bound appends and applies, and Limits.InboxBytes bounds
// messages.
type Mailbox[T any] struct {
	mu     sync.Mutex // guards items and closed
	items  []T
	closed bool
	wake   chan struct{} // signals that items may be non-empty
}

func newMailbox[T any]() *Mailbox[T] {
	return &Mailbox[T]{wake: make(chan struct{}, 1)}
}

// Wake returns a channel that signals the consumer to check the mailbox. Wake-ups may be spurious.
func (m *Mailbox[T]) Wake() <-chan struct{} { return m.wake }

// put adds an item, or drops it if the mailbox is closed.
func (m *Mailbox[T]) put(item T) {
	m.mu.Lock()
	if !m.closed {
		m.items = append(m.items, item)
	}
	m.mu.Unlock()
	m.poke()
}

// poke wakes the consumer without adding an item.
func (m *Mailbox[T]) poke() {
	select {
	case m.wake <- struct{}{}:
	default: // a signal is pending, and the consumer takes all items after it
	}
}

// take removes and returns all items. It reuses spare, which the caller must no longer use, as the
// new queue.
func (m *Mailbox[T]) take(spare []T) []T {
	clear(spare)
	m.mu.Lock()
	defer m.mu.Unlock()
	items := m.items
	m.items = spare[:0]
	return items
}

// Len returns the number of queued items.
func (m *Mailbox[T]) Len() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.items)
}

// close drops all items, and any that are put later, because the consumer has exited.
func (m *Mailbox[T]) close() {
	m.mu.Lock()
	m.closed = true
	m.items = nil
	m.mu.Unlock()
}
