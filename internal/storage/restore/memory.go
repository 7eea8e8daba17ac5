package restore

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// ErrMemory ends a restore that would disturb the clients of its process.
var ErrMemory = errors.New("the restore was stopped, because the memory budget is nearly " +
	"exhausted: raise --memory-budget, or run \"kvorum restore\" on another machine")

// memoryInterval is the time between two checks of WatchMemory.
const memoryInterval = 100 * time.Millisecond

// WatchMemory cancels a restore inside a running member as soon as that member has to delay writes
// for lack of memory. The caller must call stop.
func WatchMemory(isShort func() bool, cancel context.CancelCauseFunc) (stop func()) {
	ctx, end := context.WithCancel(context.Background())
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for !isShort() {
			if !wait.For(ctx, memoryInterval) {
				return
			}
		}
		cancel(ErrMemory)
	})
	return func() {
		end()
		watcher.Wait()
	}
}
