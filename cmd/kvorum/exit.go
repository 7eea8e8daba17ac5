package main

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/api/errhint"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// Exit statuses.
const (
	exitFailure = 1
	exitUsage   = usage.ExitStatus
)

// usageError is an error that the user can fix by changing the command line. It results in
// exitUsage.
type usageError = usage.Error

func usageErrorf(format string, args ...any) error { return usage.Errorf(format, args...) }

// reportedError is returned by a command that has already printed the failure. It results in
// exitFailure without another message.
type reportedError struct{}

func (reportedError) Error() string { return "failed" }

// hintedError carries the hint that report prints in place of the one from errhint.For.
type hintedError struct {
	error
	hint string
}

func (e hintedError) Unwrap() error { return e.error }

// restrictHint attaches a hint to err that mentions only flags that are usable with the failed
// command.
func restrictHint(cmd *cobra.Command, err error) error {
	if err == nil || cmd == nil || errors.As(err, new(hintedError)) {
		return err
	}
	return hintedError{err, errhint.Usable(errhint.For(err), func(flag string) bool {
		// A hint may also refer to the flags of a member.
		return cmd.Flag(flag) != nil || config.Lookup(flag) != nil
	})}
}

// report prints err as one line and returns the corresponding exit status.
func report(errOut io.Writer, err error) int {
	if err == nil {
		return 0
	}
	if exit := (procgroup.ExitError{}); errors.As(err, &exit) {
		return exit.Status // the child process has reported its own error
	}
	if !errors.As(err, new(reportedError)) {
		hinted := hintedError{hint: errhint.For(err)}
		errors.As(err, &hinted)
		fmt.Fprintln(errOut, "kvorum: "+oneLine(err.Error()+hinted.hint))
	}
	if errors.As(err, new(*usageError)) {
		return exitUsage
	}
	return exitFailure
}

func oneLine(text string) string { return textutil.OneLine(text) }
