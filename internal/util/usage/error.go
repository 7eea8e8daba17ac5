package usage

import (
	"errors"

	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/progname"
)

// Error is a usage error: the user can fix it by changing a flag, an argument or a file.
type Error struct{ Err error }

// Error implements error.
func (e *Error) Error() string { return e.Err.Error() }

// Unwrap returns the wrapped error.
func (e *Error) Unwrap() error { return e.Err }

// Errorf is like fmt.Errorf, but returns an *Error.
func Errorf(format string, args ...any) error {
	return &Error{progname.Errorf(format, args...)}
}

// Is reports whether err is a usage error. An Error is none if its cause is a full or failing disk:
// the flag that names a file is not wrong because one read of that file has failed.
func Is(err error) bool {
	marked, ok := errors.AsType[*Error](err)
	return ok && !diskerr.IsTemporary(marked)
}

// ExitStatus is the exit status after a usage error. Retrying the same command
// will not help.
const ExitStatus = 2
