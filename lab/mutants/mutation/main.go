// Command mutation tests the mutants that Gremlins (github.com/go-gremlins/gremlins) generates for
// a set of packages, and prints one line for each mutant. It requires Unix.
//
//	go run ./mutation -C .. [-with PACKAGES] PACKAGE... > report
//	go run ./mutation -C .. [-with PACKAGES] -retry report PACKAGE...
//	go run ./mutation -C .. -conditions -require 90 FILE.go... > report
//
// Gremlins' own runner compiles each mutant, and runs all tests of its package. This command
// compiles all mutants into one test binary per package, selects a mutant through the environment,
// and runs only the tests that reach it, including those of other packages. The source is not
// modified: the go command receives changed copies of the files through -overlay.
//
// Gremlins mutates only operators, so it leaves code with named conditions almost untouched. With
// -conditions, this command also forces each condition to true and to false, and omits each
// assignment to a field.
package main

import (
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

var (
	root  = flag.String("C", ".", "the module's `directory`")
	with  = flag.String("with", "", "also run the tests of these space-separated `packages`")
	run   = flag.String("run", ".", "run only the tests whose DIRECTORY.NAME matches this `regexp`")
	retry = flag.String("retry", "", "test only the mutants that this `report` lists as not killed")
	jobs  = flag.Int("jobs", 2, "the `number` of tests that run at the same time")

	conditions = flag.Bool("conditions", false, "also force conditions and omit assignments")
	require    = flag.Int("require", 0, "fail unless the tests detect this `percentage` of mutants")

	budget = flag.Duration("budget", time.Second, "the CPU `time` of the tests for one mutant")
)

// The results, as the report prints them.
const (
	killed    = "killed"    // a test failed, or exceeded its CPU time or memory
	hung      = "hung"      // a test timed out, and then passed quickly without the mutant
	survived  = "survived"  // the tests that fit the budget passed
	unreached = "unreached" // no test executes the mutant with operands that change the result
	skipped   = "skipped"   // the mutant cannot be selected at run time; see rewrite
)

func main() {
	log.SetFlags(log.Ltime)
	flag.Parse()
	if err := testAll(flag.Args()); err != nil {
		log.Fatal(err)
	}
}

func testAll(args []string) (err error) {
	if len(args) == 0 || *jobs < 1 {
		return errors.New("expected at least one package or file, and one job")
	}
	if *root, err = filepath.Abs(*root); err != nil {
		return err
	}
	// Binaries and baselines are kept between runs. The underscore hides the sources from "./...".
	scratch := filepath.Join(*root, "bin", "_mutation")
	patterns, files := splitArgs(args)
	mutants, overlay, err := generate(scratch, patterns, files)
	if err != nil {
		return err
	}
	if *retry != "" {
		if mutants, err = notKilled(mutants, *retry); err != nil {
			return err
		}
	}
	selected, err := regexp.Compile(*run)
	if err != nil {
		return err
	}
	tests, err := buildTests(scratch, overlay, append(patterns, strings.Fields(*with)...), selected)
	if err != nil {
		return err
	}
	log.Printf("measuring %d tests without a mutant", len(tests))
	if err := inParallel(tests, (*test).measure); err != nil {
		return err
	}
	log.Printf("testing %d mutants", len(mutants))
	var tested, detected atomic.Int64
	err = inParallel(mutants, func(m *mutant) error {
		result, detail, err := m.try(tests)
		if err != nil {
			return err
		}
		fmt.Printf("%s\t%s\t%s\n", result, m, detail)
		if result != skipped {
			tested.Add(1)
		}
		if result == killed || result == hung {
			detected.Add(1)
		}
		return nil
	})
	log.Printf("the tests detect %d of %d mutants", detected.Load(), tested.Load())
	if err == nil && 100*detected.Load() < int64(*require)*tested.Load() {
		return fmt.Errorf("that is less than %d %%: add cases for the others", *require)
	}
	return err
}

// splitArgs returns the packages that the arguments refer to, and the absolute paths of the
// arguments that are files.
func splitArgs(args []string) (patterns, files []string) {
	for _, arg := range args {
		if strings.HasSuffix(arg, ".go") {
			files = append(files, filepath.Join(*root, arg))
			arg = "./" + filepath.Dir(arg)
		}
		if !slices.Contains(patterns, arg) {
			patterns = append(patterns, arg)
		}
	}
	return patterns, files
}

// notKilled returns the mutants that an earlier report lists as survived or unreached.
func notKilled(mutants []*mutant, report string) ([]*mutant, error) {
	text, err := os.ReadFile(report)
	return slices.DeleteFunc(mutants, func(m *mutant) bool {
		return !strings.Contains(string(text), survived+"\t"+m.String()) &&
			!strings.Contains(string(text), unreached+"\t"+m.String())
	}), err
}

// inParallel calls f for each item, in -jobs goroutines.
func inParallel[T any](items []T, f func(T) error) error {
	var wg sync.WaitGroup
	slots := make(chan struct{}, *jobs)
	errs := make([]error, len(items))
	for i, item := range items {
		slots <- struct{}{}
		wg.Go(func() {
			errs[i] = f(item)
			<-slots
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// output runs a program in dir and returns its standard output.
func output(dir, program string, args ...string) (string, error) {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return string(out), nil
}

// writeFile writes a file, and creates its directory if necessary.
func writeFile(path string, data []byte) error {
	return errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, data, 0o600))
}
