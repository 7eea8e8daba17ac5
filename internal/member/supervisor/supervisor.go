package supervisor

import (
	"context"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/raft/leadertask"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// Member reports the events for which tasks wait. Its methods must be safe for concurrent use. None
// is called before Start.
type Member interface {
	leadertask.Member
	// AwaitCutover blocks while the member follows an etcd leader. It returns false if ctx is done
	// first.
	AwaitCutover(ctx context.Context) bool
}

// Component passes the tasks of one feature to a Supervisor. It must not block.
type Component func(*Supervisor)

// Task is the body of a goroutine. ctx is canceled when the task must return.
type Task func(ctx context.Context)

// Supervisor runs the tasks of one member. Its methods are safe for concurrent use, except that
// only a Component may call BeforeStop and AfterStop.
type Supervisor struct {
	member  Member
	stopped <-chan struct{}
	ctx     context.Context
	cancel  context.CancelCauseFunc
	started chan struct{}
	running sync.WaitGroup
	// stopping orders TryGo and the cancellation of ctx.
	stopping sync.Mutex

	beforeStop, afterStop []func()
}

// New returns the Supervisor of a member that may not be open yet. stopped is closed when the
// member has stopped, or has failed to open.
func New(member Member, stopped <-chan struct{}) *Supervisor {
	s := &Supervisor{member: member, stopped: stopped, started: make(chan struct{})}
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	return s
}

// Start starts the components in order. It must be called once, when the member is open.
func (s *Supervisor) Start(components ...Component) {
	for _, start := range components {
		start(s)
	}
	close(s.started)
}

// Started is closed once all components have started.
func (s *Supervisor) Started() <-chan struct{} { return s.started }

// Go runs a task.
func (s *Supervisor) Go(task Task) { s.running.Go(func() { task(s.ctx) }) }

// TryGo is like Go, for callers that can outlive Stop, such as requests. It does nothing and
// returns false once the tasks have been canceled.
func (s *Supervisor) TryGo(task Task) bool {
	s.stopping.Lock()
	defer s.stopping.Unlock()
	if s.ctx.Err() != nil {
		return false
	}
	s.Go(task)
	return true
}

// GoAfterCutover runs a task that a member of an etcd cluster must not run, as soon as the member
// uses Kvorum's protocol.
func (s *Supervisor) GoAfterCutover(task Task) {
	s.Go(func(ctx context.Context) {
		if s.member.AwaitCutover(ctx) {
			task(ctx)
		}
	})
}

// GoWhileLeader runs a task each time the member becomes the leader after the cutover. The task's
// context is also canceled when the member loses leadership.
func (s *Supervisor) GoWhileLeader(task Task) {
	s.GoAfterCutover(func(ctx context.Context) {
		leadertask.Run(ctx, s.member, func(ctx context.Context, _ group.Term) { task(ctx) })
	})
}

// GoEvery runs a task after each interval until the member stops. Runs do not overlap. The
// members of a process run theirs at the same time; see package wait.
func (s *Supervisor) GoEvery(interval time.Duration, task Task) {
	s.Go(func(ctx context.Context) {
		tick := wait.NewTicker(interval)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				task(ctx)
			case <-ctx.Done():
				return
			case <-s.stopped:
				return
			}
		}
	})
}

// GoWhenStarted calls f in a new goroutine once all components have started, unless the member
// stops first. It is for the transport's callbacks, which can run before the member is open, and
// which would deadlock if they closed the member themselves.
func (s *Supervisor) GoWhenStarted(f func()) {
	s.running.Go(func() {
		select {
		case <-s.started:
			f()
		case <-s.stopped:
		}
	})
}

// BeforeStop registers a function that needs the running member. It must limit its own duration.
func (s *Supervisor) BeforeStop(f func()) { s.beforeStop = append(s.beforeStop, f) }

// AfterStop registers a function that releases a resource that tasks or requests use.
func (s *Supervisor) AfterStop(f func()) { s.afterStop = append(s.afterStop, f) }

// Stop stops all tasks, and returns the error of closeMember. It must be called at most once, and
// not by a task.
func (s *Supervisor) Stop(closeMember func() error) error {
	for _, f := range s.beforeStop {
		f()
	}
	s.stopping.Lock()
	s.cancel(replica.ErrStopped)
	s.stopping.Unlock()
	err := closeMember()
	s.running.Wait()
	for _, f := range s.afterStop {
		f()
	}
	return err
}
