package store

import "sync/atomic"

// metadataReader reads the replicated state other than keys, such as members, leases and alarms.
// That state is in memory, so reads never fail. It is safe for concurrent use.
type metadataReader struct{ db *database }

// cell holds a value that is only ever replaced as a whole, so it can be read concurrently. Each
// Apply call works on its own cells, which it copies from the open database (see generation) at the
// start and back at the end.
type cell[T any] struct {
	value   atomic.Pointer[T]
	changed bool // set has been called
}

func (c *cell[T]) load() T { return *c.value.Load() }

func (c *cell[T]) set(v T) {
	c.value.Store(&v)
	c.changed = true
}

// copyFrom copies the value of another cell without marking c as changed.
func (c *cell[T]) copyFrom(of *cell[T]) { c.value.Store(of.value.Load()) }
