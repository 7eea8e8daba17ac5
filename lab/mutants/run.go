package mutants

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// Status is the outcome of a check.
type Status string

// The outcomes, as the report prints them.
const (
	Caught    Status = "caught"
	Survived  Status = "survived"
	Unreached Status = "unreached" // no test executes a generated mutant so that it matters
	Skipped   Status = "skipped"   // the check is not meant to run here
	Invalid   Status = "invalid"   // the check did not work, or failed without the mutant too
)

// Result is the outcome of one check of one mutant.
type Result struct {
	Mutant string
	Kind   Kind
	Status Status
	Detail string
	// CPU is the time of the runs with the mutant, without builds and without the control.
	CPU time.Duration
}

// Options configures Run.
type Options struct {
	// Jobs is the number of checks that run at the same time, at least 1.
	Jobs int
	// FromScratch ignores the recorded seeds, and includes the rare mutants.
	FromScratch bool
}

// Run runs the checks of the mutants, which are among w.Mutants. It calls report after each, from
// one goroutine at a time. It returns an error only if ctx is canceled or a build fails.
func (w *Workspace) Run(ctx context.Context, all []Mutant, o Options, report func(Result)) error {
	var checks []func(context.Context) error
	var mu sync.Mutex
	for _, m := range all {
		for _, c := range m.Checks {
			checks = append(checks, func(ctx context.Context) error {
				r := Result{Mutant: m.Name, Kind: c.Kind}
				if err := w.try(ctx, m, c, o, &r); errors.Is(err, errBuild) || ctx.Err() != nil {
					return err
				} else if err != nil {
					r.Status, r.Detail = Invalid, err.Error()
				}
				mu.Lock()
				defer mu.Unlock()
				report(r)
				return nil
			})
		}
	}
	return inParallel(ctx, o.Jobs, checks)
}

// try runs one check, and fills in its result.
func (w *Workspace) try(ctx context.Context, m Mutant, c Check, o Options, r *Result) error {
	if reason := c.skipReason(o); reason != "" {
		r.Status, r.Detail = Skipped, reason
		return nil
	}
	switch c.Kind {
	case budgeted:
		return w.budget.try(ctx, m, r)
	case Robustness:
		return w.tryRobustness(ctx, m, r)
	}
	attempts := [][]string{nil}
	if c.seed != "" && !o.FromScratch {
		attempts = slices.Insert(attempts, 0, onlySeed(c.seed))
	}
	for i, args := range attempts {
		found, err := w.probe(ctx, c, m.selector, args)
		if r.CPU += found.cpu; err != nil {
			return err
		}
		if found.text == "" {
			continue
		}
		r.Status, r.Detail = Caught, found.text
		if i > 0 {
			r.Detail = fmt.Sprintf("(replace the outdated seed %s) %s", c.seed, found.text)
		}
		control, err := w.probe(ctx, c, "", found.repeat)
		if control.text != "" {
			return fmt.Errorf("the check also fails without the mutant: %s", control.text)
		}
		return err
	}
	r.Status = Survived
	return nil
}

// inParallel calls the tasks in order, in the given number of goroutines, until one fails.
func inParallel(ctx context.Context, jobs int, tasks []func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	slots := make(chan struct{}, jobs)
	for _, task := range tasks {
		if slots <- struct{}{}; ctx.Err() != nil {
			break
		}
		wg.Go(func() {
			if err := task(ctx); err != nil {
				cancel(err)
			}
			<-slots
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}
