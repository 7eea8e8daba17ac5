package elector

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// Config configures an Elector.
type Config struct {
	Candidate
	Backend Backend
	// Task is the leader-only work, and may be nil. It is called each time this instance is
	// elected. It must return promptly when its context is canceled, and before Term.Until. If it
	// returns before either, the Elector stops.
	Task func(ctx context.Context, t Term) error
	// Health, if not nil, returns an error while this instance must not lead. It is called every
	// HealthEvery, both before and after an election. A candidate or leader becomes unhealthy after
	// HealthFailures consecutive failures; 0 is treated as 1.
	Health         func(ctx context.Context) error
	HealthEvery    time.Duration
	HealthFailures int
	Log            *slog.Logger
}

// Term is one period of leadership.
type Term struct {
	Leader
	// Until returns the time by which the task must have stopped. Each renewal extends it.
	Until func() time.Time
}

// Reasons why this instance's period of leadership (a Term, not a Raft term) ends.
var (
	// ErrLost means that leadership was not renewed in time or was preempted by a candidate of
	// higher priority. It is wrapped together with the cause.
	ErrLost = errors.New("leadership lost")
	// ErrUnhealthy means that Config.Health failed.
	ErrUnhealthy = errors.New("this instance is unhealthy")
	// errTaskExited ends a term whose task returned without being canceled.
	errTaskExited = errors.New("the leader task exited")
)

const (
	// retryAfter is the delay after a failed request to the backend.
	retryAfter = 500 * time.Millisecond
	// repeatAfter is how long a repeated warning with the same reason is suppressed.
	repeatAfter = time.Minute
)

// Elector takes part in an election on behalf of one instance. Use New to create one.
type Elector struct {
	cfg Config

	mu     sync.Mutex
	leader Leader // as last reported by the backend
	// until is the time at which leader expires unless it is observed again.
	until      time.Time
	leadership Leadership // nil unless this instance is the leader
	// over is true if the term has ended but leadership is still held until the task stops.
	over bool
	// changed is closed and replaced whenever leader or leadership changes.
	changed chan struct{}
}

// New returns an Elector. It is idle until Run is called.
func New(cfg Config) *Elector {
	return &Elector{cfg: cfg, changed: make(chan struct{})}
}

// State is this instance's view of the election.
type State struct {
	Leader
	// Leads is true if this instance is certain to be the leader at the time of the call.
	Leads bool `json:"leads"`
}

// State returns the current state and a channel that is closed when the state changes.
func (e *Elector) State() (State, <-chan struct{}) {
	e.mu.Lock()
	defer e.mu.Unlock()
	s := State{Leader: e.leader}
	if e.leadership != nil {
		s.Leader = e.leadership.Leader()
		s.Leads = !e.over && time.Now().Before(e.leadership.Until())
	}
	// An application compares the name with its own to decide whether it leads. The name may also
	// be that of another instance on this host, of an earlier run, or of a term that has ended.
	if !s.Leads && s.Name == e.cfg.ID {
		s.Leader = Leader{}
	}
	return s, e.changed
}

// set applies a state change and wakes the goroutines that wait for one.
func (e *Elector) set(change func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	change()
	close(e.changed)
	e.changed = make(chan struct{})
}

// Run campaigns and leads repeatedly until ctx is canceled. If the task returns without being
// canceled, Run returns the task's error.
func (e *Elector) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var observer sync.WaitGroup
	defer observer.Wait()
	defer cancel()
	observer.Go(func() { e.runObserver(ctx) })
	warning := repeatedWarning{log: e.cfg.Log, text: "not the leader; will campaign again"}
	for {
		err := e.once(ctx)
		switch {
		case errors.Is(err, errTaskExited):
			return errors.Unwrap(err)
		case ctx.Err() != nil:
			return nil
		case err != nil:
			warning.warn(err)
			wait.For(ctx, retryAfter)
		}
	}
}

// runObserver keeps State up to date until ctx is canceled.
func (e *Elector) runObserver(ctx context.Context) {
	warning := repeatedWarning{log: e.cfg.Log,
		text: "failed to determine the current leader; retrying"}
	duplicateID := time.AfterFunc(duplicateIDDelay, e.warnOfDuplicateID)
	defer duplicateID.Stop()
	expiry := time.AfterFunc(duplicateIDDelay, e.expireLeader)
	defer expiry.Stop()
	for ctx.Err() == nil {
		err := e.cfg.Backend.Observe(ctx, func(l Leader, until time.Time) {
			if e.observed(l, until) {
				duplicateID.Reset(duplicateIDDelay)
			}
			expiry.Reset(time.Until(until))
		})
		if ctx.Err() == nil {
			warning.warn(err)
			wait.For(ctx, retryAfter)
		}
	}
}

// observed records an observation of the leader, and reports whether the leader has changed.
func (e *Elector) observed(l Leader, until time.Time) bool {
	if !time.Now().Before(until) {
		l = Leader{}
	}
	e.mu.Lock()
	same := l == e.leader
	e.until = until
	e.mu.Unlock()
	if !same {
		e.cfg.Log.Info("leader", "name", l.Name, "token", l.Token)
		e.set(func() { e.leader = l })
	}
	return !same
}

// expireLeader clears the leader if it has not been observed for too long.
func (e *Elector) expireLeader() {
	e.mu.Lock()
	gone, due := e.leader, !time.Now().Before(e.until)
	e.mu.Unlock()
	if !due || gone == (Leader{}) {
		return
	}
	e.cfg.Log.Warn("leader is unresponsive: it has failed, or this instance cannot reach the "+
		"election backend", "name", gone.Name, "token", gone.Token)
	e.set(func() {
		if e.leader == gone {
			e.leader = Leader{}
		}
	})
}

// duplicateIDDelay is how long an instance waits after an election before it can be sure that it
// did not win, and that a leader with its ID is therefore another instance.
const duplicateIDDelay = 2 * time.Second

// warnOfDuplicateID warns if another instance leads under this instance's ID, because State then
// names no leader.
func (e *Elector) warnOfDuplicateID() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.leadership == nil && e.leader.Name == e.cfg.ID && e.cfg.ID != "" {
		e.cfg.Log.Warn("the leader has this instance's ID but is another instance, or an earlier "+
			"run that did not shut down gracefully; give each instance a unique --id",
			"name", e.leader.Name, "token", e.leader.Token)
	}
}

// repeatedWarning rate-limits the warning for an operation that is retried.
type repeatedWarning struct {
	log    *slog.Logger
	text   string
	reason string // the last reason that was logged
	at     time.Time
}

// warn logs the warning, unless the same reason was logged within the last repeatAfter.
func (c *repeatedWarning) warn(reason error) {
	if reason.Error() == c.reason && time.Since(c.at) < repeatAfter {
		return
	}
	c.reason, c.at = reason.Error(), time.Now()
	c.log.Warn(c.text, "reason", reason)
}

// once waits until this instance is healthy and elected, and then leads for one term.
func (e *Elector) once(ctx context.Context) error {
	if err := e.waitHealthy(ctx); err != nil {
		return err
	}
	campaign, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var watch sync.WaitGroup
	defer watch.Wait()
	defer stop(nil)
	watch.Go(func() { e.runHealth(campaign, stop) })
	leadership, err := e.cfg.Backend.Campaign(campaign, e.cfg.Candidate)
	if err != nil {
		if cause := context.Cause(campaign); cause != nil {
			return cause
		}
		return fmt.Errorf("campaign failed: %w", err)
	}
	return e.lead(campaign, stop, leadership)
}

// waitHealthy blocks until this instance is healthy or ctx is canceled.
func (e *Elector) waitHealthy(ctx context.Context) error {
	for warning := false; e.cfg.Health != nil; wait.For(ctx, e.cfg.HealthEvery) {
		err := e.cfg.Health(ctx)
		if err == nil || ctx.Err() != nil {
			break
		}
		if !warning {
			e.cfg.Log.Warn("health check failed; not campaigning until it passes", "reason", err)
			warning = true
		}
	}
	return ctx.Err()
}

// runHealth cancels the campaign or the term when this instance becomes unhealthy.
func (e *Elector) runHealth(ctx context.Context, stop context.CancelCauseFunc) {
	if e.cfg.Health == nil {
		return
	}
	for failed := 0; wait.For(ctx, e.cfg.HealthEvery); {
		err := e.cfg.Health(ctx)
		if err == nil || ctx.Err() != nil {
			failed = 0
			continue
		}
		if failed++; failed >= e.cfg.HealthFailures {
			stop(fmt.Errorf("%w: %w", ErrUnhealthy, err))
			return
		}
		e.cfg.Log.Warn("health check failed", "failures", failed, "reason", err)
	}
}

// lead runs the task until it returns or leadership is lost, and then resigns. Canceling ctx ends
// the term; stop cancels ctx.
func (e *Elector) lead(ctx context.Context, stop context.CancelCauseFunc,
	leadership Leadership) error {
	e.set(func() { e.leadership = leadership })
	e.cfg.Log.Info("leading", "token", leadership.Leader().Token)
	var task sync.WaitGroup
	if e.cfg.Task != nil {
		task.Go(func() {
			err := e.cfg.Task(ctx, Term{Leader: leadership.Leader(), Until: leadership.Until})
			if !time.Now().Before(leadership.Until()) {
				stop(ErrLost) // the clock jumped or the process stalled, and the task noticed first
			}
			stop(taskError{err}) // has no effect if the term has already ended
		})
	}
	select {
	case <-leadership.Lost():
		stop(fmt.Errorf("%w: %w", ErrLost, leadership.Err()))
	case <-ctx.Done():
	}
	e.set(func() { e.over = true })
	cause := context.Cause(ctx)
	e.cfg.Log.Info("no longer leading", "reason", cause)
	task.Wait()
	e.set(func() {
		e.leadership, e.over = nil, false
		if e.leader == leadership.Leader() {
			e.leader = Leader{}
		}
	})
	if err := leadership.Resign(); err != nil {
		e.cfg.Log.Warn("failed to resign leadership; it will expire with the lease", "reason", err)
	}
	return cause
}

// taskError matches errTaskExited and wraps the task's result, which may be nil.
type taskError struct{ err error }

func (d taskError) Error() string {
	if d.err == nil {
		return errTaskExited.Error()
	}
	return d.err.Error()
}

func (d taskError) Is(target error) bool { return target == errTaskExited }
func (d taskError) Unwrap() error        { return d.err }
