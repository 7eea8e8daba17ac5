package cmdutil

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/kvorum/kvorum/internal/ops/errhint"
	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// The exit statuses of all commands. ExitStatusHelp describes them.
const (
	ExitFailure     = 1
	ExitUsage       = usage.ExitStatus
	ExitViolation   = 3
	ExitUnavailable = 4
	ExitDenied      = 5
)

// ExitStatusHelp is the table of exit statuses in "kvorum help exit-status" and in the manual.
const ExitStatusHelp = `| Status | Meaning | Examples |
|---|---|---|
| 0 | Success | |
| 1 | A definite no, or a local failure | Missing key, failed condition or check, held lock |
| 2 | Usage error | Invalid flag; unusable address or data directory |
| 3 | Violation | Found by hammer, migrate check or migrate status |
| 4 | Unavailable, or outcome unknown | No connection, no leader, timeout, rate limit |
| 5 | Denied | Wrong password, missing permission, rejected certificate |

After status 4, a write may have been applied. A check, such as status, exits with 1 if the members
report a problem, and with 4 if none responds. A TLS connection that is closed without a reason
counts as 4. A member (serve, etcd) exits only with 0, 1 or 2. The commands lock, elect and elector
pass on the status of their COMMAND. As in a shell, that is 126 if it cannot start, 127 if it is not
found, and 128+N if signal N kills it.
`

// ReportedError is returned by a command that has already printed the failure. It results in no
// further message. Cause determines the exit status, which is ExitFailure if Cause is nil.
type ReportedError struct{ Cause error }

func (ReportedError) Error() string { return "failed" }

func (e ReportedError) Unwrap() error { return e.Cause }

// StatusError is printed like Err, but results in the given exit status.
type StatusError struct {
	Err    error
	Status int
}

func (e StatusError) Error() string { return e.Err.Error() }

func (e StatusError) Unwrap() error { return e.Err }

// ReserveFailure gives err the status ExitUsage instead of ExitFailure. It is for a command whose
// ExitFailure is a result, as with diff(1).
func ReserveFailure(err error) error {
	if err == nil || exitStatus(err) != ExitFailure {
		return err
	}
	return StatusError{Err: err, Status: ExitUsage}
}

// HintedError carries the hint that report prints in place of the one from errhint.For.
type HintedError struct {
	Err  error
	Hint string
}

func (e HintedError) Error() string { return e.Err.Error() }

func (e HintedError) Unwrap() error { return e.Err }

// ExitAfterTempFailure returns store.Options.Fatal for a database in the temporary directory dir.
// It exits, because its caller may hold locks that are never released.
func ExitAfterTempFailure(errOut io.Writer, dir string) func(error) {
	return func(err error) {
		_ = os.RemoveAll(dir) // the error below matters more
		os.Exit(Report(errOut, HintedError{err, ": check the disk of " + os.TempDir() +
			" for errors and free space, or set TMPDIR to another directory"}))
	}
}

// Report prints err as one line and returns the corresponding exit status.
func Report(errOut io.Writer, err error) int {
	if err == nil {
		return 0
	}
	if exit, ok := errors.AsType[procgroup.ExitError](err); ok {
		return exit.Status // the child process has reported its own error
	}
	if !errors.As(err, new(ReportedError)) {
		hinted := HintedError{Hint: errhint.For(err)}
		errors.As(err, &hinted)
		fmt.Fprintln(errOut, progname.Name()+": "+textutil.OneLine(err.Error()+hinted.Hint))
	}
	return exitStatus(err)
}

// exitStatus classifies err by the errors that it wraps. It never matches the whole text, which
// can contain a user's keys.
func exitStatus(err error) int {
	explicit, isExplicit := errors.AsType[StatusError](err)
	switch {
	case usage.Is(err):
		return ExitUsage
	case isExplicit:
		return explicit.Status
	case procgroup.ShellStatus(err) != 0:
		return procgroup.ShellStatus(err)
	case errhint.IsDenied(err):
		return ExitDenied
	case errhint.IsUnavailable(err):
		return ExitUnavailable
	}
	return ExitFailure
}
