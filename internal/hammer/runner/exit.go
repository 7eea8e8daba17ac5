package runner

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// ExitViolation is the exit status of a benchmark that found a consistency violation.
const ExitViolation = 3

// errInterrupted is returned if the benchmark was interrupted.
var errInterrupted = errors.New("interrupted: the results cover only part of the run")

// errNoFault is returned if faults were requested, but the benchmark ended before the first.
var errNoFault = errors.New("no fault was injected, because the run ended first: increase " +
	"--duration or --total, or decrease --fault-every")

// errInconclusive is returned if verification could not be completed.
var errInconclusive = usage.Unavailable(
	errors.New("verification is inconclusive: could not confirm that all " +
		"acknowledged writes are still present; see the output above"))

// exitError returns the error that the command exits with, or nil.
func (r *Result) exitError() error {
	var errs []error
	for _, run := range r.Runs {
		if run.Verdict != nil && run.Verdict.Violated() {
			return procgroup.ExitError{Status: ExitViolation}
		}
		errs = append(errs, run.recoveryErr, run.exitErr, run.cleanupErr)
		if run.Verdict != nil && run.Verdict.Inconclusive != "" {
			errs = append(errs, errInconclusive)
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if r.Interrupted {
		return errInterrupted
	}
	for _, run := range r.Runs {
		switch {
		case run.All.Done > 0:
		case run.lastErr != nil: // it selects the exit status
			return fmt.Errorf("no request succeeded; the last one failed with: %w", run.lastErr)
		default:
			return errors.New("no request succeeded: see the errors above")
		}
	}
	return nil
}

// ignoreEPIPE returns nil if err means that the reader closed the pipe, and err otherwise.
func ignoreEPIPE(err error) error {
	if errors.Is(err, syscall.EPIPE) {
		return nil
	}
	return err
}
