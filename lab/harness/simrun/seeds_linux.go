package simrun

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/harness/simos"
)

var (
	firstSeed = flag.Uint64("sim.seed", 1, "first seed")
	seeds     = flag.Uint64("sim.seeds", 10, "number of seeds")
	onlyStory = flag.String("sim.story", "", "run this story instead of the generated ones")
	matching  = flag.String("sim.match", "", "skip the stories that do not match a regexp")
	replays   = flag.Uint64("sim.replays", 0, "number of seeds that run twice, and must agree")
	maxShrink = flag.Int("sim.shrink", 20, "maximum number of runs to shrink a failing story")
	logDir    = flag.String("sim.logs", os.TempDir(), "directory for the logs of failed seeds")
	isChild   = flag.Bool("sim.child", false, "run -sim.story in this process, and print its log")
)

const (
	// maxRealTime ends a seed in which a goroutine never blocks, which stops the simulated clock.
	maxRealTime   = 10 * time.Minute
	failureMarker = "\nFAILED: "
)

// Suite is a search for faults.
type Suite struct {
	// First has stories that have found faults. They belong to the seeds from 1, which CI runs.
	First []string
	// Generate returns the story of any other seed.
	Generate func(seed uint64) string
	// Accepts reports whether a story is one of this suite.
	Accepts func(story string) bool
	// Run runs a story as the first process of w, on which kvorum is installed.
	Run func(t testing.TB, w *simos.World, story string)
	// Swept lists the stories whose storage calls the sweep fails, the cheapest first. Run must
	// call StartCallFault.
	Swept []string
	// ExpectedPanic, if set, matches the panics with which the product may end its process after a
	// failed call. A panic ends the whole simulation, so the sweep counts those runs separately.
	ExpectedPanic *regexp.Regexp
}

// Test runs the seeds that the flags select.
func (s Suite) Test(t *testing.T) {
	switch {
	case !simos.Available:
		t.Skip(`requires an overlay of the runtime: run "make suite NAME=sim-machines"`)
	case *isChild:
		s.simulate(t, *firstSeed, *onlyStory)
	case *onlyStory != "" && !s.Accepts(*onlyStory):
		t.Skip("the story belongs to another suite")
	}
	pattern, err := regexp.Compile(*matching)
	harness.Must(t, err)
	if *sweepSites != "" {
		stories := s.Swept
		if *onlyStory != "" {
			stories = []string{*onlyStory}
		}
		s.sweep(t, slices.DeleteFunc(stories, func(s string) bool {
			return !pattern.MatchString(s)
		}))
		return
	}
	inParallel(int(*seeds), func(i int) {
		seed, story := *firstSeed+uint64(i), *onlyStory
		if story == "" && seed-1 < uint64(len(s.First)) {
			story = s.First[seed-1]
		} else if story == "" {
			story = s.Generate(seed)
		}
		if pattern.MatchString(story) {
			check(t, seed, story, uint64(i) < *replays)
		}
	})
}

func check(t *testing.T, seed uint64, story string, replay bool) {
	r, verdict := runChild(t, seed, story, *failCall), "ok"
	if r.failure != "" {
		verdict = "FAIL"
	}
	fmt.Printf("seed %d: %s (%.1f s) %s\n", seed, verdict, r.cpu.Seconds(), story)
	if replay && r.failure == "" {
		if again := runChild(t, seed, story, *failCall); !bytes.Equal(r.log, again.log) {
			t.Errorf("seed %d does not replay: compare %s with %s", seed, r.save(t, seed, "-1"),
				again.save(t, seed, "-2"))
		}
	}
	if r.failure == "" {
		return
	}
	head, steps, _ := strings.Cut(story, ": ")
	harness.Shrink(strings.Split(steps, ", "), *maxShrink, func(fewer []string) bool {
		shorter := head + ": " + strings.Join(fewer, ", ")
		again := runChild(t, seed, shorter, *failCall)
		if again.kind() == r.kind() {
			r, story = again, shorter
		}
		return story == shorter
	})
	t.Errorf("seed %d: %.3000s\nlog: %s\nreplay: "+
		"make suite NAME=sim-machines SEED=%[1]d STORY='%[4]s'", seed,
		r.failure, r.save(t, seed, ""), story)
}

// result is the outcome of a child process.
type result struct {
	log     []byte
	failure string
	cpu     time.Duration
}

var (
	failureStart = regexp.MustCompile(failureMarker + `|\npanic: |\nfatal error: `)
	// details matches the flags, paths and numbers in which two runs with one fault differ.
	details = regexp.MustCompile(`\S*[-/\d]\S*\s*`)
)

func runChild(t *testing.T, seed uint64, story, fault string) (r result) {
	ctx, cancel := context.WithTimeout(t.Context(), maxRealTime)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[0], "-test.run=^"+t.Name()+"$", "-sim.child",
		fmt.Sprint("-sim.seed=", seed), "-sim.story="+story, "-sim.fail="+fault)
	cmd.Env = []string{"GOMAXPROCS=1", "GODEBUG=tlsmlkem=0", "GOCOVERDIR=" +
		os.Getenv("GOCOVERDIR")}
	cmd.SysProcAttr = procs.WithParent()
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // prints the stacks
	var err error
	if r.log, err = cmd.CombinedOutput(); cmd.ProcessState != nil {
		r.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
	if err != nil {
		r.failure = err.Error()
		if at := failureStart.FindIndex(r.log); at != nil {
			r.failure = strings.TrimPrefix(string(r.log[at[0]:]), failureMarker)
		}
	}
	return r
}

// kind is equal for two failures that probably have the same cause.
func (r result) kind() string {
	return fmt.Sprintf("%.80s", details.ReplaceAllString(r.failure, ""))
}

func (r result) save(t *testing.T, seed uint64, suffix string) (path string) {
	path = filepath.Join(*logDir, fmt.Sprint(t.Name(), "-", seed, suffix, ".log"))
	if err := os.WriteFile(path, r.log, 0o600); err != nil {
		t.Error(err)
	}
	return path
}
