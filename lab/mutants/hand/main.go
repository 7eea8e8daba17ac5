// Command mutants performs mutation testing. It injects deliberate bugs one at a time, and reports
// which test catches each and whether kvorum hammer or kvorum-lab sim detects it. Each check that
// fails is repeated without the bug, and must then pass. The source is not modified: the go command
// receives a changed copy of the file through -overlay. The simulator has further mutants of its
// own.
//
//	go run ./mutants -C .. [-run REGEXP]
//	go run ./mutants -C .. -run '^stale-reads$' -build /tmp/stale
//
// The second form builds kvorum with one bug for black-box testing, for example with kvorum hammer
// --lab=/tmp/stale --verify.
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

func main() {
	dir := flag.String("C", ".", "the module's `directory`")
	run := flag.String("run", "", "run only the mutants whose names match this `regexp`")
	program := flag.String("build", "",
		"build kvorum with the one mutant that -run selects into this `file`, without testing")
	flag.Parse()
	wanted, err := regexp.Compile(*run)
	switch {
	case err != nil:
	case *program != "":
		err = build(*dir, wanted, *program)
	default:
		err = tryAll(*dir, wanted)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(1)
	}
}

func tryAll(dir string, wanted *regexp.Regexp) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	fmt.Println("| mutant | invariant | bug | caught by test | caught by `kvorum` |\n" +
		"|---|---|---|---|---|")
	var escaped []string
	for _, m := range mutants {
		if !wanted.MatchString(m.name) {
			continue
		}
		inside, outside, err := m.cells(dir)
		if err != nil {
			return fmt.Errorf("%s: %w", m.name, err)
		}
		if inside == nothing || outside == nothing {
			escaped = append(escaped, m.name)
		}
		fmt.Printf("| `%s` | %s | %s | %s | %s |\n", m.name, m.rule, m.mistake, inside, outside)
	}
	if len(escaped) > 0 {
		return fmt.Errorf("surviving mutants: %s", strings.Join(escaped, ", "))
	}
	return nil
}

// nothing is the table cell for a mutant that was not caught.
const nothing = "**nothing**"

// cells runs the tests and the black-box check for a mutant, and returns the table cell for each.
func (m mutant) cells(dir string) (inside, outside string, err error) {
	began := time.Now()
	test, err := m.try(dir)
	inside = nothing
	if test != "" {
		inside = fmt.Sprintf("`%s`, %.0f s", strings.ReplaceAll(test, "|", "`, `"),
			time.Since(began).Seconds())
		err = checkControl(m.control().try(dir))
	}
	switch {
	case err != nil || m.outside == "":
		return inside, "", err
	case m.root && os.Geteuid() != 0:
		return inside, "SKIPPED: requires root", nil
	}
	found, took, err := m.tryOutside(dir)
	if found == "" {
		return inside, nothing, err
	}
	outside = fmt.Sprintf("`%s`: %s, %.0f s", m.outside, found, took.Seconds())
	control := m.control()
	if seed, isSeed := strings.CutPrefix(found, "seed "); isSeed {
		control.outside += " --count=1 --seed=" + seed
	}
	found, _, err = control.tryOutside(dir)
	return inside, outside, checkControl(found, err)
}

// control returns the mutant without its bug.
func (m mutant) control() mutant {
	m.to = m.from
	return m
}

// checkControl fails if a check has reported something without the bug. Its failure with the bug
// then proves nothing.
func checkControl(found string, err error) error {
	if found != "" {
		return fmt.Errorf("the control run without the mutant fails too: %s", found)
	}
	return err
}

// build builds kvorum with one mutant.
func build(dir string, wanted *regexp.Regexp, program string) error {
	dir, err1 := filepath.Abs(dir)
	program, err2 := filepath.Abs(program)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	var one []mutant
	for _, m := range mutants {
		if wanted.MatchString(m.name) {
			one = append(one, m)
		}
	}
	if len(one) != 1 {
		return fmt.Errorf("-run matches %d mutants, but -build requires exactly one", len(one))
	}
	return one[0].build(dir, program)
}

func (m mutant) build(dir, program string) error {
	return m.with(dir, func(overlay string) error {
		cmd := exec.Command("go", "build", "-overlay="+overlay, "-o", program, "./cmd/kvorum")
		cmd.Dir = dir
		if output, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("build: %w: %s", err, output)
		}
		return nil
	})
}

// failedTest matches a test that failed or was running at the timeout.
var failedTest = regexp.MustCompile(`(?m)(?:^\s*--- FAIL:|running tests:)\s+(\w+)`)

// unbuilt matches a package that failed to build.
var unbuilt = regexp.MustCompile(`\[(build|setup) failed\]`)

// try returns the first test that fails with the mutant, or "" if none does.
func (m mutant) try(dir string) (test string, err error) {
	err = m.with(dir, func(overlay string) error {
		cmd := exec.Command("go", "test", "-vet=off", "-count=1", "-timeout=30s",
			"-overlay="+overlay, "-run=^("+m.tests+")$", "./"+m.pkg)
		cmd.Dir = dir
		output, err := cmd.CombinedOutput()
		if err == nil {
			return nil
		}
		if !errors.As(err, new(*exec.ExitError)) { // the go command did not run
			return err
		}
		if unbuilt.Match(output) {
			return fmt.Errorf("does not compile:\n%s", output)
		}
		test = m.tests // fallback if the mutant crashed the test process
		if failed := failedTest.FindSubmatch(output); failed != nil {
			test = string(failed[1])
		}
		if bytes.Contains(output, []byte("test timed out")) &&
			!bytes.Contains(output, []byte("--- FAIL:")) {
			test += " (timeout)" // the mutant hangs, or the machine is overloaded
		}
		return nil
	})
	return test, err
}

// with calls f with an overlay file that applies the mutant.
func (m mutant) with(dir string, f func(overlay string) error) error {
	path := filepath.Join(dir, filepath.FromSlash(m.file))
	source, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if n := bytes.Count(source, []byte(m.from)); n != 1 {
		return fmt.Errorf("%s contains %q %d times instead of once: update the mutant to match "+
			"the code", m.file, m.from, n)
	}
	scratch, err := os.MkdirTemp("", "mutant")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	changed := filepath.Join(scratch, "changed.go")
	overlay := filepath.Join(scratch, "overlay.json")
	table, err := json.Marshal(map[string]any{"Replace": map[string]string{path: changed}})
	if err != nil {
		return err
	}
	source = bytes.Replace(source, []byte(m.from), []byte(m.to), 1)
	if err := errors.Join(os.WriteFile(changed, source, 0o600),
		os.WriteFile(overlay, table, 0o600)); err != nil {
		return err
	}
	return f(overlay)
}
