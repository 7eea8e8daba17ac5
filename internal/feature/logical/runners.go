package logical

import (
	"sync"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// runnerSet has a runner for each entry on which the machine has to act. Its methods are safe for
// concurrent use.
type runnerSet struct {
	tasks     *tasks
	newRunner func(*Entry) *runner

	mu   sync.Mutex // orders notify and finish; it is acquired after catalog.mu
	byID sync.Map
}

// notify passes an entry to its runner, which it starts if necessary.
func (set *runnerSet) notify(s stored) {
	set.mu.Lock()
	defer set.mu.Unlock()
	if r := set.runner(s.ID); r != nil {
		r.entry.Store(&s)
		if !s.ownsPort() { // another cluster may need it before the current step has ended
			set.tasks.spawn(r.releasePort)
		}
		wait.Signal(r.wake)
		wait.Signal(r.changed)
		return
	}
	if s.Phase == purged && !s.erase {
		return
	}
	r := set.newRunner(s.Entry)
	r.entry.Store(&s)
	r.progress.Store(new(progress))
	set.byID.Store(s.ID, r)
	if !set.tasks.spawn(r.run) {
		close(r.done)
	}
}

// finish unregisters a runner, unless it has received another entry than s.
func (set *runnerSet) finish(s *stored) bool {
	set.mu.Lock()
	defer set.mu.Unlock()
	r := set.runner(s.ID)
	return r.entry.Load() == s && set.byID.CompareAndDelete(s.ID, r)
}

// runner returns the runner of a cluster, or nil.
func (set *runnerSet) runner(id uint64) *runner {
	found, _ := set.byID.Load(id)
	r, _ := found.(*runner)
	return r
}

// instance returns the machine's running member of a cluster, or nil.
func (set *runnerSet) instance(id uint64) *instance {
	if r := set.runner(id); r != nil {
		return r.current.Load()
	}
	return nil
}

// all yields each runner with the ID of its cluster.
func (set *runnerSet) all(yield func(uint64, *runner) bool) {
	set.byID.Range(func(id, r any) bool { return yield(id.(uint64), r.(*runner)) })
}

func (set *runnerSet) isEmpty() bool {
	for range set.all {
		return false
	}
	return true
}
