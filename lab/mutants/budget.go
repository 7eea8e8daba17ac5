package mutants

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/lab/mutants/generate"
)

// Generated mutants are too many to run all tests for each. Every test therefore runs once without
// a mutant, and records which mutants it reaches. A mutant then gets the cheapest tests that reach
// it, up to a budget of CPU time. This requires a Unix shell.

const (
	// maxMemoryKiB limits a test process, because a mutant can allocate without end.
	maxMemoryKiB = 2 << 20
	// waitDiscount is the number of elapsed seconds that cost as much as one second of CPU time.
	waitDiscount = 20
)

// GenerateOptions configures Generate.
type GenerateOptions struct {
	// Targets has the packages and files to mutate, relative to the repository's root.
	Targets []string
	// Conditions also forces conditions and omits assignments.
	Conditions bool
	// With has further packages whose tests run.
	With []string
	// Tests selects the tests, by DIRECTORY.NAME.
	Tests *regexp.Regexp
	// Budget is the CPU time of the tests for one mutant.
	Budget time.Duration
	// Jobs is the number of tests that are measured at the same time, at least 1.
	Jobs int
	// Logf reports progress, and the tests that are excluded.
	Logf func(format string, args ...any)
}

// budget holds the tests for generated mutants.
type budget struct {
	GenerateOptions
	w     *Workspace
	tests []*test
}

// A test is one top-level test function.
type test struct {
	pkg, binary, name string

	baseline outcome // without a mutant
	saved    string  // the file that holds the baseline
	kills    atomic.Int64
}

// An outcome describes one run of a test.
type outcome struct {
	Passed, TimedOut bool
	CPU, Elapsed     time.Duration
	Reached          []string // selectors; set only for a baseline that passed
}

func (t *test) String() string { return t.pkg + "." + t.name }

// cost is the test's share of the budget.
func (t *test) cost() time.Duration { return max(t.baseline.CPU, t.baseline.Elapsed/waitDiscount) }

// Generate returns a workspace with generated mutants, and measures the tests for them.
func Generate(ctx context.Context, o GenerateOptions) (*Workspace, error) {
	root, err := findRoot()
	if err != nil {
		return nil, err
	}
	set, err := generate.Mutants(root, o.Targets, o.Conditions, Variable)
	if err != nil {
		return nil, err
	}
	var all []Mutant
	for i, name := range set.Names {
		all = append(all,
			Mutant{Name: name, Checks: []Check{{Kind: budgeted}}, selector: strconv.Itoa(i + 1)})
	}
	w, err := newWorkspace(root, all, set.Sources)
	if err != nil {
		return nil, err
	}
	w.budget = &budget{GenerateOptions: o, w: w}
	if err := w.budget.prepare(ctx, slices.Concat(set.Packages, o.With)); err != nil {
		return nil, errors.Join(err, w.Close())
	}
	return w, nil
}

// prepare builds the tests of the packages, and measures the selected ones.
func (b *budget) prepare(ctx context.Context, pkgs []string) error {
	var tasks []func(context.Context) error
	for _, pkg := range pkgs {
		pkg = filepath.Clean(pkg)
		if slices.ContainsFunc(b.tests, func(t *test) bool { return t.pkg == pkg }) {
			continue
		}
		b.Logf("building the tests of %s", pkg)
		binary, err := b.w.binary(ctx, target{pkg: pkg, isTest: true})
		if err != nil {
			return err
		}
		content, readErr := os.ReadFile(binary)
		names, state, err := b.w.execute(ctx, pkg, Variable+"=", binary,
			"-test.list=^(Test|Fuzz|Example)")
		if err = errors.Join(readErr, err); err != nil || !state.Success() {
			return errors.Join(fmt.Errorf("failed to list the tests of %s: %s", pkg, names), err)
		}
		// Baselines are kept between runs, for as long as the binary stays the same.
		baselines := filepath.Join(b.w.root, "bin", "mutants",
			fmt.Sprintf("%x-%v", sha256.Sum256(content), b.Budget))
		for name := range strings.FieldsSeq(string(names)) {
			t := &test{pkg: pkg, binary: binary, name: name, saved: filepath.Join(baselines, name)}
			if b.Tests.MatchString(t.String()) {
				b.tests = append(b.tests, t)
				tasks = append(tasks, func(ctx context.Context) error { return b.measure(ctx, t) })
			}
		}
	}
	b.Logf("measuring %d tests without a mutant", len(tasks))
	return inParallel(ctx, b.Jobs, tasks)
}

// measure runs a test without a mutant, unless an earlier run has saved the baseline.
func (b *budget) measure(ctx context.Context, t *test) (err error) {
	if text, err := os.ReadFile(t.saved); err == nil {
		return json.Unmarshal(text, &t.baseline)
	}
	path := t.saved + ".reached"
	if err := writeFile(path, nil); err != nil {
		return err
	}
	t.baseline, err = b.run(ctx, t, b.Budget, b.Budget*waitDiscount,
		generate.ReachedVariable+"="+path)
	text, readErr := os.ReadFile(path)
	if err = errors.Join(err, readErr); err != nil {
		return err
	}
	if t.baseline.Passed {
		t.baseline.Reached = strings.Fields(string(text))
	} else {
		b.Logf("excluded %s: it exceeds the budget or fails without a mutant", t)
	}
	text, err = json.Marshal(t.baseline)
	return errors.Join(err, writeFile(t.saved, text))
}

// try tests a mutant with the cheapest tests that reach it, up to the budget.
func (b *budget) try(ctx context.Context, m Mutant, r *Result) error {
	tests := slices.DeleteFunc(slices.Clone(b.tests), func(t *test) bool {
		return !slices.Contains(t.baseline.Reached, m.selector)
	})
	if len(tests) == 0 {
		r.Status = Unreached
		return nil
	}
	slices.SortFunc(tests, func(a, b *test) int { return cmp.Compare(a.cost(), b.cost()) })
	n, spent := 1, tests[0].cost()
	for ; n < len(tests) && spent+tests[n].cost() <= b.Budget; n++ {
		spent += tests[n].cost()
	}
	// Tests that have caught other mutants run first.
	slices.SortStableFunc(tests[:n], func(a, b *test) int {
		return cmp.Compare(a.cost()/time.Duration(1+a.kills.Load()),
			b.cost()/time.Duration(1+b.kills.Load()))
	})
	for _, t := range tests[:n] {
		if err := b.runMutant(ctx, t, m, r); err != nil || r.Status == Caught {
			t.kills.Add(1)
			return err
		}
	}
	r.Status, r.Detail = Survived, fmt.Sprintf("%d of %d tests", n, len(tests))
	return nil
}

// runMutant runs a test with a mutant, and updates r if the test catches it. A timeout counts only
// if the machine is fast enough to run the test without the mutant in a quarter of that time.
// Otherwise the timeout is doubled.
func (b *budget) runMutant(ctx context.Context, t *test, m Mutant, r *Result) error {
	cpu := time.Second + 4*t.baseline.CPU
	for timeout := 2*time.Second + 5*t.baseline.Elapsed; ; timeout *= 2 {
		o, err := b.run(ctx, t, cpu, timeout, Variable+"="+m.selector)
		switch r.CPU += o.CPU; {
		case err != nil || o.Passed:
			return err
		case !o.TimedOut: // the test has failed, or exceeded its CPU time or memory
			r.Status, r.Detail = Caught, t.String()
			return nil
		}
		switch o, err := b.run(ctx, t, cpu, timeout, Variable+"="); {
		case err != nil:
			return err
		case !o.Passed:
			b.Logf("ignored %s for one mutant: it also failed without the mutant", t)
			return nil
		case o.Elapsed < timeout/4:
			r.Status, r.Detail = Caught, t.String()+" (timeout)"
			return nil
		}
	}
}

// run runs a test in a new process, with limits and an additional environment variable.
func (b *budget) run(
	ctx context.Context, t *test, cpu, timeout time.Duration, variable string,
) (outcome, error) {
	limits := fmt.Sprintf(`ulimit -t %d && ulimit -d %d && exec "$@"`,
		(cpu+time.Second-1)/time.Second, maxMemoryKiB)
	start := time.Now()
	_, state, err := b.w.execute(ctx, t.pkg, variable, "sh", "-c", limits, "sh", t.binary,
		"-test.short", "-test.failfast", onlyTests(t.name), "-test.timeout="+timeout.String())
	if err = cmp.Or(err, ctx.Err()); err != nil { // an interrupted test has shown nothing
		return outcome{}, err
	}
	elapsed := time.Since(start)
	return outcome{
		Passed: state.Success(), TimedOut: state.Exited() && elapsed >= timeout,
		CPU: cpuTime(state), Elapsed: elapsed,
	}, nil
}
