package cmdutil

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/kvorum/kvorum/internal/ops/errhint"
	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// Exit statuses.
const (
	ExitFailure = 1
	ExitUsage   = usage.ExitStatus
)

// ReportedError is returned by a command that has already printed the failure. It results in
// ExitFailure without another message.
type ReportedError struct{}

func (ReportedError) Error() string { return "failed" }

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
	if exit := (procgroup.ExitError{}); errors.As(err, &exit) {
		return exit.Status // the child process has reported its own error
	}
	if !errors.As(err, new(ReportedError)) {
		hinted := HintedError{Hint: errhint.For(err)}
		errors.As(err, &hinted)
		fmt.Fprintln(errOut, "kvorum: "+textutil.OneLine(err.Error()+hinted.Hint))
	}
	if usage.Is(err) {
		return ExitUsage
	}
	return ExitFailure
}
