package mutants

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

const (
	// testTimeout ends the unit tests of a mutant that hangs.
	testTimeout = time.Minute
	// hammerTimeout and searchTimeout limit the search for a violation.
	hammerTimeout = 3 * time.Minute
	searchTimeout = time.Hour
	// searchSteps is the published bound of the exhaustive search.
	searchSteps = "-explore.steps=1500000"
)

// These match the output of a check that has failed.
var (
	failedTest      = regexp.MustCompile(`(?m)(?:^--- FAIL:|running tests:)\s+(\w+)`)
	failedSeed      = regexp.MustCompile(`(?m)^FAILED seed (\d+) .*\n(.*)`)
	searchViolation = regexp.MustCompile(`violation: (.*)`)
	searchDepth     = regexp.MustCompile(`at depth (\d+),`) // absent if the history itself fails
	hammerViolation = regexp.MustCompile(`(?m)^VIOLATION ([a-z ]+):`)
)

// finding is the result of one run of a check.
type finding struct {
	text string // the failure, or "" if the run passed
	// repeat holds the arguments that limit another run to the part that has failed.
	repeat []string
	cpu    time.Duration
}

// skipReason returns why the check does not run, or "".
func (c Check) skipReason(o Options) string {
	switch {
	case c.rare && !o.FromScratch:
		return "rare: requires --from-scratch"
	case c.Kind == Hammer && slices.Contains(c.Args, "--faults=outage") && os.Geteuid() != 0:
		return "a power loss requires root"
	}
	return ""
}

// probe runs a check once, with a mutant or with none. The arguments in extra take precedence.
func (w *Workspace) probe(
	ctx context.Context, c Check, selector string, extra []string,
) (finding, error) {
	var args []string
	program, timeout := target{pkg: KvorumLab}, searchTimeout
	switch c.Kind {
	case Test:
		program = target{pkg: c.Args[0], isTest: true}
		args = []string{
			onlyTests(c.Args[1]), "-test.failfast", "-test.timeout=" + testTimeout.String(),
		}
	case Search:
		history, shape, _ := strings.Cut(c.Args[0], "/")
		program = target{pkg: "lab/sim/explore", isTest: true}
		args = []string{fmt.Sprintf("-test.run=TestHistories/^%s$/%s", history, shape), searchSteps}
	case Sim:
		// One worker reports the lowest seed that fails.
		args = append([]string{"sim", "--workers=1"}, c.Args...)
	case Hammer:
		server, err := w.binary(ctx, target{pkg: Kvorum, builtIn: selector})
		if err != nil {
			return finding{}, err
		}
		args = append([]string{"hammer", "--server=" + server}, c.Args...)
		selector, timeout = "", hammerTimeout // the checker itself must be intact
	}
	binary, err := w.binary(ctx, program)
	if err != nil {
		return finding{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	out, state, err := w.execute(ctx, program.pkg, Variable+"="+selector,
		slices.Concat([]string{binary}, args, extra)...)
	if err != nil {
		return finding{}, err
	}
	var found finding
	if !state.Success() {
		found = parseFailure(c, out)
		if found.text == "" && ctx.Err() == nil {
			return found, fmt.Errorf("%s without a violation: %s", state, bytes.TrimSpace(out))
		}
	}
	found.cpu = cpuTime(state)
	return found, nil
}

// parseFailure returns the violation in the output of a check that has failed, if there is one.
func parseFailure(c Check, out []byte) finding {
	match := func(pattern *regexp.Regexp, group int) string {
		if groups := pattern.FindSubmatch(out); groups != nil {
			return string(groups[group])
		}
		return ""
	}
	switch c.Kind {
	case Test:
		tests := cmp.Or(match(failedTest, 1), c.Args[1]) // the mutant may crash the process
		found := finding{text: tests, repeat: []string{onlyTests(tests)}}
		if bytes.Contains(out, []byte("test timed out")) {
			found.text += " (timeout)" // the mutant hangs, or the machine is overloaded
		}
		return found
	case Search:
		depth := "-explore.depth=" + cmp.Or(match(searchDepth, 1), "0")
		return finding{text: match(searchViolation, 1), repeat: []string{"-explore.steps=0", depth}}
	case Sim:
		if seed := match(failedSeed, 1); seed != "" {
			text := fmt.Sprintf("seed %s: %s", seed, match(failedSeed, 2))
			return finding{text: text, repeat: onlySeed(seed)}
		}
	case Hammer:
		return finding{text: match(hammerViolation, 1)}
	}
	return finding{}
}

func onlyTests(pattern string) string { return "-test.run=^(" + pattern + ")$" }

func onlySeed(seed string) []string { return []string{"--count=1", "--seed=" + seed} }

// tryRobustness runs the test that has etcd's traffic and validation, and that makes its own
// control run. It therefore passes if it catches the mutant.
func (w *Workspace) tryRobustness(ctx context.Context, m Mutant, r *Result) error {
	test := "TestMutantsFail/" + m.Name
	out, state, err := w.execute(ctx, "lab/suites/etcd/robustness", Variable+"=",
		"go", "test", "-vet=off", "-v", "-timeout=30m", "-run="+test+"$", "-args", "-mutants")
	if err != nil {
		return err
	}
	if !state.Success() || !bytes.Contains(out, []byte("--- PASS: "+test)) {
		return fmt.Errorf("%s did not pass:\n%s", test, out)
	}
	r.Status, r.Detail = Caught, test
	return nil
}

// execute runs a command in the directory of pkg, with one more environment variable. A command
// that has run and failed is no error.
func (w *Workspace) execute(
	ctx context.Context, pkg, variable string, argv ...string,
) (out []byte, state *os.ProcessState, err error) {
	temp, err := os.MkdirTemp("", "mutant") // a process that crashes leaves its files behind
	if err != nil {
		return nil, nil, err
	}
	defer os.RemoveAll(temp)
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir = filepath.Join(w.root, pkg)
	cmd.Env = append(os.Environ(), "TMPDIR="+temp, variable)
	// After an interrupt, hammer stops its servers and undoes its faults.
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = time.Minute
	if out, err = cmd.CombinedOutput(); cmd.ProcessState == nil {
		return nil, nil, err
	}
	return out, cmd.ProcessState, nil
}

func cpuTime(state *os.ProcessState) time.Duration { return state.UserTime() + state.SystemTime() }
