package sim

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/lab/mutants/sourcepatch"
)

var upstreamSeeds = flag.Int("sim.upstream", 0,
	"number of seeds that TestUpstreamBugs may try for each bug; 0 skips the test")

// maxSearchTime limits the CPU time that it may take to find one upstream bug.
const maxSearchTime = time.Hour

// TestUpstreamBugs searches for each upstream bug from the first seed on, and prints the number of
// seeds and the CPU time that it took. CI runs only the recorded seeds, in TestSourceMutants.
func TestUpstreamBugs(t *testing.T) {
	if *upstreamSeeds == 0 {
		t.Skip("slow; run make suite NAME=sim-upstream")
	}
	binary := buildMutants(t)
	fmt.Println("| Mutant | Seeds | CPU time | Violation |\n|---|--:|--:|---|")
	for _, b := range upstreamBugs {
		t.Run(b.name, func(t *testing.T) {
			found, seeds, cpu := search(t, binary, b.name)
			violation, _, _ := strings.Cut(found.Violation, "\n")
			fmt.Printf("| `%s` | %d | %.1f s | %.160s |\n", b.name, seeds, cpu.Seconds(), violation)
			if violation == "" || cpu > maxSearchTime {
				t.Fatalf("not found within %d seeds and %v", *upstreamSeeds, maxSearchTime)
			}
			// A seed that also fails without the bug has found something else.
			control := Options{Seed: found.Seed, Count: 1}
			wantClean(t, control, mustRun(t, control))
		})
	}
}

// search runs seeds in one process of the patched binary until one fails. It returns the last run,
// the number of runs and the CPU time of the process.
func search(t *testing.T, binary, mutant string) (last RunResult, seeds int, cpu time.Duration) {
	t.Helper()
	options, err := json.Marshal(workerOptions{Seed: *firstSeed, Count: *upstreamSeeds})
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(binary)
	cmd.SysProcAttr = procgroup.DieWithParent()
	cmd.Env = slices.Concat(workerEnv, os.Environ(),
		[]string{sourcepatch.Variable + "=" + mutant})
	cmd.Stdin, cmd.Stderr = bytes.NewReader(options), os.Stderr
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	for results := json.NewDecoder(out); last.Violation == "" && seeds < *upstreamSeeds; seeds++ {
		if err := results.Decode(&last); err != nil {
			t.Errorf("the worker failed after %d seeds: %v", seeds, err)
			break
		}
	}
	_ = cmd.Process.Kill()
	_ = cmd.Wait() // reports the kill
	return last, seeds, cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
}

// TestUpstreamBugsAreDocumented checks that the manual has a row for each bug.
func TestUpstreamBugsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/internals/upstream-bugs.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range upstreamBugs {
		if !bytes.Contains(page, []byte("| `"+b.name+"` |")) {
			t.Errorf("upstream-bugs.md has no row for %s: run make suite NAME=sim-upstream", b.name)
		}
	}
}
