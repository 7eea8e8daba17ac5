package hoststate

import (
	"errors"
	"fmt"

	"github.com/kvorum/kvorum/replica"
)

// ErrVersion is documented as host.ErrVersion.
var ErrVersion = errors.New("this program is older than its group")

// ErrDiverged is documented as host.ErrDiverged.
var ErrDiverged = errors.New("state divergence detected")

// ErrLocalFailure is documented as host.ErrLocalFailure.
var ErrLocalFailure = errors.New("local failure")

// ErrLeadershipLost is documented as host.ErrLeadershipLost.
var ErrLeadershipLost = errors.New("leadership was lost before the command was replicated")

// ErrEventsLost is documented as host.ErrEventsLost.
var ErrEventsLost = errors.New("events are no longer available")

var errNoCommand = errors.New("empty command")

var errMalformedCommand = errors.New("malformed command")

// BadChange returns an error that matches ErrBadChange but has only the given message.
func BadChange(format string, args ...any) error {
	return &changeError{fmt.Errorf(format, args...)}
}

type changeError struct{ error }

// Unwrap returns ErrBadChange and the formatted error.
func (e *changeError) Unwrap() []error { return []error{replica.ErrBadChange, e.error} }
