package archive

import (
	"cmp"
	"context"
	"io"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// DefaultTestInterval is the default of RestoreTests.Interval.
const DefaultTestInterval = 24 * time.Hour

const (
	// retryAfterFailure is the delay after a failed restore test.
	retryAfterFailure = 10 * time.Minute
	// retryAfterIOError is shorter, because such errors often pass within seconds.
	retryAfterIOError = time.Minute
	// retryAfterUnfinished is the delay after a test without a recorded result. The test may have
	// crashed the member that ran it, and must not crash the others in quick succession.
	retryAfterUnfinished = time.Hour
	// unfinishedRetry follows the previous failure in Tried.Problem until the retry has a result.
	unfinishedRetry = " (the retry has not finished)"
	// readyInterval is the time between calls of RestoreTests.Ready while it fails.
	readyInterval = 30 * time.Second
)

// RestoreTests configures the periodic restore tests of RecordAndTest. All fields are optional.
type RestoreTests struct {
	// Interval is the time between tests. A negative value disables them.
	Interval time.Duration
	// Run calls Recorder.Restore with a temporary state machine, checks the result, and returns the
	// point that was restored. By default, a test reads and verifies every object that a restore
	// of the latest state needs, and discards the data.
	Run func(context.Context) (Mark, error)
	// Ready postpones a test for as long as it returns an error, such as a lack of disk space.
	// Status reports that error as a failed test.
	Ready func(context.Context) error
	// Retry receives the error of a failed test, and may wait until its cause has passed. If it
	// returns true, the test is repeated. If that happens twice in a row, the recorder first writes
	// a new base snapshot, which leaves less of the log to replay. It does so with exponential
	// backoff, up to Interval.
	Retry func(context.Context, error) bool
}

// RecordAndTest is Record with periodic restore tests. Their results are reported in Status, and
// stored in the archive, so that the schedule survives restarts and leader changes. If a test finds
// a corrupt or missing object, the recorder writes a new base snapshot.
func (r *Recorder) RecordAndTest(ctx context.Context, tests RestoreTests) {
	var running sync.WaitGroup
	defer running.Wait()
	if tests.Run == nil {
		tests.Run = r.readLatest
	}
	if tests.Interval = cmp.Or(tests.Interval, DefaultTestInterval); tests.Interval > 0 {
		running.Go(func() { (&tester{Recorder: r, RestoreTests: tests}).runTests(ctx) })
	}
	r.Record(ctx)
}

// Restore waits until the state at index is archived, and restores it for a test. It first checks
// that a restore without a target would also find the latest state.
func (r *Recorder) Restore(
	ctx context.Context, index group.Index, into State, progress Progress,
) (Mark, error) {
	if err := r.Wait(ctx, index); err != nil {
		return Mark{}, err
	}
	if err := CheckNewest(ctx, r.cfg.Store); err != nil {
		return Mark{}, err
	}
	done, err := Restore(ctx, r.cfg.Store, Point{Index: index}, into, progress)
	if err != nil {
		return Mark{}, err
	}
	return done.At, nil
}

// readLatest is the default of RestoreTests.Run.
func (r *Recorder) readLatest(ctx context.Context) (Mark, error) {
	s := r.Status()
	return r.Restore(ctx, max(s.Archived.Index, s.Base.Index), discardState{}, nil)
}

// discardState is a State that discards its input.
type discardState struct{}

func (discardState) Begin(_ group.Index, _ group.Term, from io.Reader) error {
	_, err := io.Copy(io.Discard, from)
	return err
}

func (discardState) Apply([]*raftpb.Entry) error                   { return nil }
func (discardState) ApplyTo(uint64, []*raftpb.Entry) (bool, error) { return false, nil }

// tester schedules the restore tests of a recorder.
type tester struct {
	*Recorder
	RestoreTests
	// renewBase last requested a base snapshot at renewedAt, and requests none for renewDelay.
	renewedAt  time.Time
	renewDelay time.Duration
}

// runTests runs a test whenever one is due, until ctx is done.
func (t *tester) runTests(ctx context.Context) {
	if t.Wait(ctx, 1) != nil {
		return
	}
	defer func() { // the next writer's tests would not replace the result
		t.report(Tried{})
		t.setUntried(time.Time{})
	}()
	last, err := ReadTried(ctx, t.cfg.Store)
	for err != nil && wait.For(ctx, maxRetryDelay) {
		last, err = ReadTried(ctx, t.cfg.Store)
	}
	if last.On.IsZero() {
		since := time.Now()
		if m, err := Oldest(ctx, t.cfg.Store); err == nil && m.Index != 0 {
			since = m.Time
		}
		t.setUntried(since)
	}
	for ctx.Err() == nil {
		t.report(last)
		if delay := t.nextTestDelay(last); delay > 0 {
			wait.For(ctx, delay)
		} else if t.Wait(ctx, 1) == nil && t.awaitReady(ctx, last) {
			last = t.testAndRepair(ctx, last)
		}
	}
}

// nextTestDelay returns the time until the next restore test. The distance from the last result
// counts in both directions, so that a clock that was far ahead does not suspend the tests.
func (t *tester) nextTestDelay(last Tried) time.Duration {
	from, step := last.On, t.Interval
	switch {
	case last.Begun.IsZero():
	case last.problemKind() == ioError:
		from, step = last.Begun, min(step, retryAfterIOError)
	case last.problemKind() == unfinished:
		from, step = last.Begun, min(step, retryAfterUnfinished)
	default:
		from, step = last.Begun, min(step, retryAfterFailure)
	}
	return step - time.Since(from).Abs()
}

// awaitReady reports a failed test until Ready succeeds, and returns false if ctx is done first.
// The failure is not recorded in the archive, because it must end with its cause.
func (t *tester) awaitReady(ctx context.Context, last Tried) bool {
	for first := true; t.Ready != nil && ctx.Err() == nil; first = false {
		err := t.Ready(ctx)
		if err == nil {
			break
		}
		if first {
			t.cfg.Logger.Error("archive restore test failed", "error", err)
		}
		last = last.failed(err)
		last.Begun = time.Now().UTC()
		t.report(last)
		wait.For(ctx, min(readyInterval, t.Interval))
	}
	return ctx.Err() == nil
}

// testAndRepair runs a restore test. If the test fails because of a corrupt or missing object,
// it has the recorder write a new base snapshot, and runs the test once more.
func (t *tester) testAndRepair(ctx context.Context, last Tried) Tried {
	last, err := t.test(ctx, last)
	if err != nil && t.Retry != nil && t.Retry(ctx, err) {
		if last, err = t.test(ctx, last); err != nil && t.Retry(ctx, err) && t.renewBase(ctx) {
			last, err = t.test(ctx, last)
		}
	}
	if ctx.Err() == nil && t.Repair(err) && t.Wait(ctx, 1) == nil {
		last, _ = t.test(ctx, last) // the result is in last.Problem
	}
	return last
}

// renewBase waits for a base snapshot of the latest state, and reports whether it is a new one.
func (t *tester) renewBase(ctx context.Context) bool {
	index, _ := t.cfg.Source.Applied()
	if t.Status().Base.Index >= index || time.Since(t.renewedAt) < t.renewDelay {
		return false
	}
	t.renewedAt, t.renewDelay = time.Now(), min(max(4*t.renewDelay, retryAfterFailure), t.Interval)
	t.minBase.Store(uint64(index))
	defer t.minBase.Store(0)
	return t.await(ctx, func(s Status) bool { return s.Base.Index >= index }) == nil
}

// test runs one restore test and records the result. It records the start first, so that the next
// leader does not immediately repeat the test.
func (t *tester) test(ctx context.Context, last Tried) (Tried, error) {
	select {
	case t.cfg.Budget.tests <- struct{}{}:
		defer func() { <-t.cfg.Budget.tests }()
	case <-ctx.Done():
		return last, context.Cause(ctx)
	}
	before := last
	last.Begun = time.Now().UTC()
	last = last.retried()
	var at Mark
	err := WriteTried(ctx, t.cfg.Store, last)
	if err == nil {
		base := t.Status().Base
		if at, err = t.Run(ctx); needsRepair(err) && t.Status().Base.Index != base.Index {
			at, err = t.Run(ctx) // retention may have deleted the previous base snapshot
		}
	}
	switch {
	case ctx.Err() != nil:
		return last, err
	case err != nil && t.Ready != nil && t.Ready(ctx) != nil:
		last = before // the test stays due, and awaitReady reports the cause while it lasts
		t.cfg.Logger.Error("archive restore test failed", "error", err)
	case err != nil:
		last = last.failed(err)
		t.cfg.Logger.Error("archive restore test failed", "error", err)
	default:
		unit, number := "index", uint64(at.Index)
		if at.Label != 0 {
			unit, number = "revision", at.Label
		}
		t.cfg.Logger.Info("archive restore test passed", unit, number,
			"took", time.Since(last.Begun).String())
		last, t.renewDelay = Tried{At: at, On: time.Now().UTC()}, 0
	}
	if err := WriteTried(ctx, t.cfg.Store, last); err != nil && ctx.Err() == nil {
		t.cfg.Logger.Warn("failed to record the restore test result in the archive", "error", err)
	}
	t.report(last)
	return last, err
}

// report publishes a result in Status.
func (t *tester) report(last Tried) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.status.Tried = last; !last.On.IsZero() {
		t.status.Untried = time.Time{}
	}
}

func (t *tester) setUntried(since time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.status.Untried = since
}
