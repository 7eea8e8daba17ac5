package assert

import (
	"errors"
	"fmt"
	"sync/atomic"
)

// ErrBroken is wrapped by the error for a broken invariant.
var ErrBroken = errors.New("internal error")

var enabled atomic.Bool

// Enable turns on the costly checks of the whole process, and makes a broken invariant panic. Tests
// and simulations call it before they open a member.
func Enable() { enabled.Store(true) }

// Enabled reports whether the costly checks run.
func Enabled() bool { return enabled.Load() }

// Failed returns the error for a broken invariant, or panics with it after Enable. The format
// completes the sentence "expected that", and includes the values.
func Failed(format string, args ...any) error {
	invariant := fmt.Sprintf(format, args...)
	err := fmt.Errorf("%w: expected that %s; report this as a bug", ErrBroken, invariant)
	if Enabled() {
		panic(err)
	}
	return err
}

// That panics after Enable if the invariant does not hold. Callers check Enabled first, so that
// production neither evaluates nor allocates the arguments.
func That(holds bool, format string, args ...any) {
	if !holds {
		_ = Failed(format, args...)
	}
}

// Must returns the result of a call that cannot fail with its arguments, and panics if it has.
func Must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}
