package session

import (
	"context"
	"slices"
	"sync"
)

// localQueues orders the callers of Lock. A session has only one key in a lock's queue, so its
// callers use that key one at a time, in the order of their arrival.
type localQueues struct {
	mu sync.Mutex
	// callers has a channel for each caller, by lock name. Invariant: only the first is closed.
	callers map[string][]chan struct{}
}

// enter blocks until all earlier callers have left. leave is idempotent.
func (q *localQueues) enter(ctx context.Context, name string) (leave func(), _ error) {
	admitted := q.add(name)
	leave = sync.OnceFunc(func() { q.remove(name, admitted) })
	select {
	case <-admitted:
		return leave, nil
	case <-ctx.Done():
		leave()
		return nil, context.Cause(ctx)
	}
}

func (q *localQueues) add(name string) chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	admitted := make(chan struct{})
	if len(q.callers[name]) == 0 {
		close(admitted)
	}
	q.callers[name] = append(q.callers[name], admitted)
	return admitted
}

// remove hands the key directly to the next caller. If the waiters competed for it instead, the
// holder's next Lock would win, because that goroutine is already running.
func (q *localQueues) remove(name string, caller chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	at := slices.Index(q.callers[name], caller)
	rest := slices.Delete(q.callers[name], at, at+1)
	if len(rest) == 0 {
		delete(q.callers, name)
		return
	}
	q.callers[name] = rest
	if at == 0 {
		close(rest[0])
	}
}
