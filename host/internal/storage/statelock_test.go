package storage

import (
	"context"
	"sync"
	"testing"
)

func TestStateLockExcludesReadersThatMayGiveUp(t *testing.T) {
	var (
		l             stateLock
		first, second int
		all           sync.WaitGroup
	)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for _, ctx := range []context.Context{t.Context(), canceled, t.Context(), canceled} {
		all.Go(func() {
			for range 2000 {
				if !l.tryLock() {
					l.lock()
				}
				first++
				second++
				l.unlock()
				if l.readLock(ctx) != nil {
					continue
				}
				if first != second {
					t.Error("a reader ran during a write")
				}
				l.readUnlock()
			}
		})
	}
	all.Wait()
	if first != 8000 || len(l.waiting) > 0 || !l.tryLock() {
		t.Errorf("%d writes, %d waiting readers, or a leaked lock", first, len(l.waiting))
	}
}
