package storage

import (
	"context"
	"fmt"
	"sync"
)

// stateLock is a sync.RWMutex whose readers can give up. The readers that have waited for a writer
// precede the next writer, so a stream of commands does not starve them.
type stateLock struct {
	rw     sync.RWMutex
	writer sync.Mutex // held around the write lock, so that no other writer is pending in unlock

	mu      sync.Mutex
	waiting map[chan struct{}]bool // each is closed once rw is read-locked for its reader
}

// lock acquires the write lock.
func (l *stateLock) lock() {
	l.writer.Lock()
	l.rw.Lock()
}

// tryLock acquires the write lock if it is free.
func (l *stateLock) tryLock() bool {
	if !l.writer.TryLock() {
		return false
	}
	if l.rw.TryLock() {
		return true
	}
	l.writer.Unlock()
	return false
}

// unlock passes the lock from a writer to the waiting readers.
func (l *stateLock) unlock() {
	defer l.writer.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rw.Unlock()
	for granted := range l.waiting {
		l.rw.RLock()
		close(granted)
	}
	clear(l.waiting)
}

// readLock acquires a read lock, unless ctx is done while a writer has the lock or waits for it.
func (l *stateLock) readLock(ctx context.Context) error {
	if l.rw.TryRLock() {
		return nil
	}
	granted := l.enqueue()
	select {
	case <-granted:
		return nil
	case <-ctx.Done():
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.waiting[granted] { // granted in the meantime
		return nil
	}
	delete(l.waiting, granted)
	return fmt.Errorf("the state is locked by Apply, Snapshot or Restore: %w", context.Cause(ctx))
}

// enqueue returns a channel that is closed when the caller has a read lock.
func (l *stateLock) enqueue() chan struct{} {
	granted := make(chan struct{})
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rw.TryRLock() { // the writer has left, and would not wake this reader
		close(granted)
		return granted
	}
	if l.waiting == nil {
		l.waiting = make(map[chan struct{}]bool)
	}
	l.waiting[granted] = true
	return granted
}

func (l *stateLock) readUnlock() { l.rw.RUnlock() }
