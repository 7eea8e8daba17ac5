package harness

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"testing"
)

// ErrSkipped is returned by Try if the function has skipped its test.
var ErrSkipped = errors.New("skipped")

// Try runs f and its cleanups like a subtest, but returns the failures instead of failing t, and
// discards the log. It is for runs that are expected to fail.
func Try(t testing.TB, f func(testing.TB)) error {
	ctx, cancel := context.WithCancel(t.Context())
	r := &recorder{TB: t, ctx: ctx, cancel: cancel}
	var wg sync.WaitGroup // FailNow ends the calling goroutine
	wg.Go(func() { f(r) })
	wg.Wait()
	cancel()
	for _, cleanup := range slices.Backward(r.cleanups) {
		wg.Go(cleanup)
		wg.Wait()
	}
	if r.err != nil {
		return r.err
	}
	return r.skipped
}

// recorder is the testing.TB of Try.
type recorder struct {
	testing.TB
	ctx     context.Context
	cancel  func()
	skipped error

	mu       sync.Mutex
	err      error
	cleanups []func()
}

func (r *recorder) Context() context.Context { return r.ctx }

func (r *recorder) Cleanup(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cleanups = append(r.cleanups, f)
}

func (r *recorder) Failed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.err != nil
}

// Error keeps the type of an error that is its only argument.
func (r *recorder) Error(args ...any) {
	err := errors.New(fmt.Sprint(args...))
	if len(args) == 1 {
		if original, ok := args[0].(error); ok {
			err = original
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.err = errors.Join(r.err, err)
}

func (r *recorder) Fatal(args ...any) {
	r.Error(args...)
	r.cancel() // the caller need not be the goroutine of f
	runtime.Goexit()
}

func (r *recorder) Skip(args ...any) {
	r.skipped = fmt.Errorf("%w: %s", ErrSkipped, fmt.Sprint(args...))
	runtime.Goexit()
}

func (r *recorder) Errorf(format string, args ...any) { r.Error(fmt.Sprintf(format, args...)) }
func (r *recorder) Fatalf(format string, args ...any) { r.Fatal(fmt.Sprintf(format, args...)) }
func (r *recorder) Skipf(format string, args ...any)  { r.Skip(fmt.Sprintf(format, args...)) }
func (r *recorder) Fail()                             { r.Error("failed") }
func (r *recorder) FailNow()                          { r.Fatal("failed") }
func (r *recorder) SkipNow()                          { r.Skip() }
func (r *recorder) Log(...any)                        {}
func (r *recorder) Logf(string, ...any)               {}
