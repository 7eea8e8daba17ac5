package main

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// maxMemoryKiB limits a test process, because a mutant can allocate without end.
	maxMemoryKiB = 2 << 20
	// waitDiscount is the number of elapsed seconds that cost as much as one second of CPU time.
	waitDiscount = 20
)

// A test is one top-level test function.
type test struct {
	pkg, binary, name string // pkg is a directory, relative to the module's

	baseline outcome // without a mutant
	saved    string  // the file that holds the baseline
	kills    atomic.Int64
}

// An outcome describes one run of a test.
type outcome struct {
	Passed, TimedOut bool
	CPU, Elapsed     time.Duration
	Reached          []string // mutant IDs; set only for a baseline that passed
}

func (t *test) String() string { return t.pkg + "." + t.name }

// buildTests builds a test binary for each package, and returns the selected tests.
func buildTests(scratch, overlay string, pkgs []string, selected *regexp.Regexp) ([]*test, error) {
	var tests []*test
	for _, pkg := range pkgs {
		pkg = filepath.Clean(pkg)
		if slices.ContainsFunc(tests, func(t *test) bool { return t.pkg == pkg }) {
			continue
		}
		log.Printf("building the tests of %s", pkg)
		dir, binary := filepath.Join(*root, pkg), filepath.Join(scratch, pkg+".test")
		_, err := output(dir, "go", "test", "-c", "-vet=off", "-ldflags=-s",
			"-overlay="+overlay, "-o", binary)
		if err != nil {
			return nil, err
		}
		names, err := output(dir, binary, "-test.list=^(Test|Fuzz|Example)")
		content, readErr := os.ReadFile(binary)
		if err = errors.Join(err, readErr); err != nil {
			return nil, err
		}
		baselines := filepath.Join(scratch, fmt.Sprintf("%x-%v", sha256.Sum256(content), *budget))
		for _, name := range strings.Fields(names) {
			t := &test{pkg: pkg, binary: binary, name: name, saved: filepath.Join(baselines, name)}
			if selected.MatchString(t.String()) {
				tests = append(tests, t)
			}
		}
	}
	return tests, nil
}

// measure runs the test without a mutant, unless an earlier run has saved the baseline.
func (t *test) measure() (err error) {
	if text, err := os.ReadFile(t.saved); err == nil {
		return json.Unmarshal(text, &t.baseline)
	}
	path := t.saved + ".reached"
	if err := writeFile(path, nil); err != nil {
		return err
	}
	t.baseline, err = t.run(*budget, *budget*waitDiscount, "MUTANTS_REACHED="+path)
	text, readErr := os.ReadFile(path)
	if err = errors.Join(err, readErr); err != nil {
		return err
	}
	if t.baseline.Passed {
		t.baseline.Reached = strings.Fields(string(text))
	} else {
		log.Printf("excluded %s: it exceeds the budget or fails without a mutant", t)
	}
	text, err = json.Marshal(t.baseline)
	return errors.Join(err, writeFile(t.saved, text))
}

// cost is the test's share of the budget.
func (t *test) cost() time.Duration { return max(t.baseline.CPU, t.baseline.Elapsed/waitDiscount) }

// try tests a mutant with the cheapest tests that reach it, up to the budget.
func (m *mutant) try(all []*test) (result, detail string, err error) {
	if !m.compiled {
		return skipped, "", nil
	}
	id := strconv.Itoa(m.id)
	tests := slices.DeleteFunc(slices.Clone(all), func(t *test) bool {
		return !slices.Contains(t.baseline.Reached, id)
	})
	if len(tests) == 0 {
		return unreached, "", nil
	}
	slices.SortFunc(tests, func(a, b *test) int { return cmp.Compare(a.cost(), b.cost()) })
	n, spent := 1, tests[0].cost()
	for ; n < len(tests) && spent+tests[n].cost() <= *budget; n++ {
		spent += tests[n].cost()
	}
	// Tests that have killed other mutants run first.
	slices.SortStableFunc(tests[:n], func(a, b *test) int {
		return cmp.Compare(a.cost()/time.Duration(1+a.kills.Load()),
			b.cost()/time.Duration(1+b.kills.Load()))
	})
	for _, t := range tests[:n] {
		if result, err := t.runMutant(m); err != nil || result != survived {
			t.kills.Add(1)
			return result, t.String(), err
		}
	}
	return survived, fmt.Sprintf("%d of %d tests", n, len(tests)), nil
}

// runMutant runs the test with a mutant. A timeout counts only if the machine is fast enough to run
// the test without the mutant in a quarter of that time. Otherwise the timeout is doubled.
func (t *test) runMutant(m *mutant) (result string, err error) {
	cpu := time.Second + 4*t.baseline.CPU
	for timeout := 2*time.Second + 5*t.baseline.Elapsed; ; timeout *= 2 {
		switch o, err := t.run(cpu, timeout, fmt.Sprint("MUTANT=", m.id)); {
		case err != nil || o.Passed:
			return survived, err
		case !o.TimedOut:
			return killed, nil
		}
		switch o, err := t.run(cpu, timeout, "MUTANT=0"); {
		case err != nil || o.Passed && o.Elapsed < timeout/4:
			return hung, err
		case !o.Passed:
			log.Printf("ignored %s for one mutant: it also failed without the mutant", t)
			return survived, nil
		}
	}
}

// run runs the test in a new process, with limits and an additional environment variable.
func (t *test) run(cpu, timeout time.Duration, variable string) (outcome, error) {
	temp, err := os.MkdirTemp("", "mutant")
	if err != nil {
		return outcome{}, err
	}
	defer os.RemoveAll(temp)
	limits := fmt.Sprintf(`ulimit -t %d && ulimit -d %d && exec "$@"`,
		(cpu+time.Second-1)/time.Second, maxMemoryKiB)
	cmd := exec.Command("sh", "-c", limits, "sh", t.binary, "-test.short", "-test.failfast",
		"-test.run=^"+t.name+"$", "-test.timeout="+timeout.String())
	cmd.Dir = filepath.Join(*root, t.pkg)
	cmd.Env = append(os.Environ(), "TMPDIR="+temp, variable)
	start := time.Now()
	if err := cmd.Run(); cmd.ProcessState == nil {
		return outcome{}, err
	}
	state, elapsed := cmd.ProcessState, time.Since(start)
	return outcome{Passed: state.Success(), TimedOut: state.Exited() && elapsed >= timeout,
		CPU: state.UserTime() + state.SystemTime(), Elapsed: elapsed}, nil
}
