package sim

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

var (
	firstSeed = flag.Uint64("sim.first", 1, "first seed of TestSeeds")
	seedCount = flag.Int("sim.count", testrun.Size(6, 20), "number of seeds of TestSeeds")
)

// workerVariable, set in the environment of this test binary, makes it a worker.
const workerVariable = "KVORUM_SIM_TEST_WORKER"

func TestMain(m *testing.M) {
	if os.Getenv(workerVariable) != "" {
		if err := Worker(os.Stdin, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Setenv(workerVariable, "1") // inherited by child processes
	os.Exit(m.Run())
}

// inProcesses makes o run in one process per CPU.
func inProcesses(t *testing.T, o Options) Options {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	o.Worker, o.Workers = []string{self}, runtime.NumCPU()
	return o
}

func mustRun(t *testing.T, o Options) Report {
	t.Helper()
	r, err := Run(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	for _, seed := range r.Differences {
		t.Errorf("seed %d: the replay differed from the first run", seed)
	}
	return r
}

func wantClean(t *testing.T, o Options, r Report) {
	t.Helper()
	for _, v := range r.Violations {
		t.Errorf("seed %d: %s\nreplay: %s", v.Seed, v.Violation, o.ReplayCommand(v.Seed))
	}
}

// TestSeeds checks that every seed passes, and that the seeds reach every counter that is not too
// rare for their number. The counters are checked from 300 seeds on, as in
// "make suite NAME=test-sim".
func TestSeeds(t *testing.T) {
	o := inProcesses(t, Options{Seed: *firstSeed, Count: *seedCount, KeepGoing: true})
	r := mustRun(t, o)
	wantClean(t, o, r)
	if r.Runs != *seedCount {
		t.Errorf("%d runs, want %d", r.Runs, *seedCount)
	}
	// These occur once in several hundred seeds.
	rare := []Counter{
		TornTails, SnapshotsInstalledAtStart, LeaseOrdersRefused, AutopilotReplacements,
		SnapshotsOverConflict,
	}
	for _, c := range Counters() {
		if r.Counts[c] == 0 && *seedCount >= 300 &&
			(!slices.Contains(rare, c) || *seedCount >= 2000) {
			t.Errorf("never reached in %d seeds: %s", *seedCount, c)
		}
		t.Logf("%10d %s", r.Counts[c], c)
	}
	t.Logf("%d seeds, %d operations", r.Runs, r.Operations)
}

// TestCatchUpThroughASmallInbox checks that the leader never has more in flight than fits in a
// lagging member's inbox, because the excess would have to be sent again.
func TestCatchUpThroughASmallInbox(t *testing.T) {
	for seed := range uint64(100) {
		p := drawProfile(rand.New(rand.NewPCG(seed, 0)), 0, "")
		if l := p.limits(); l.Core.InflightBytes > uint64(l.InboxBytes) {
			t.Errorf("up to %d bytes are sent to an inbox of %d", l.Core.InflightBytes,
				l.InboxBytes)
		}
	}
}

// TestReplay runs seeds twice in this process and again in worker processes. All runs must be
// identical.
func TestReplay(t *testing.T) {
	o := Options{Seed: 1000, Count: testrun.Size(1, 10+*seedCount/150), VerifyReplay: true}
	here := mustRun(t, o)
	o.VerifyReplay = false
	there := mustRun(t, inProcesses(t, o))
	if here.Trace != there.Trace || here.Counts != there.Counts {
		t.Errorf("trace %x in this process, %x in others", here.Trace, there.Trace)
	}
	one := mustRun(t, Options{Seed: o.Seed, Count: 1})
	if other := mustRun(t, Options{Seed: o.Seed + 1, Count: 1}); other.Trace == one.Trace {
		t.Errorf("two seeds have the same trace %x", other.Trace)
	}
}

func TestInvalidOptions(t *testing.T) {
	good := Options{Count: 1}
	if err := good.Validate(); err != nil {
		t.Fatal(err)
	}
	for _, o := range []Options{
		{}, {Count: 1, Members: MaxMembers + 1}, {Count: 1, Members: -1}, {Count: 1, Store: "x"},
		{Count: 1, Scenario: "x"}, {Count: 1, Workers: -1},
	} {
		if _, err := Run(t.Context(), o); err == nil {
			t.Errorf("%+v was not rejected", o)
		}
	}
}

// TestMaxMembers runs a group of the maximum size.
func TestMaxMembers(t *testing.T) {
	testrun.RequireFull(t) // CI runs it with "make suite NAME=test-sim"
	o := Options{Seed: 1, Count: 2, Members: MaxMembers, Store: StoreMemory}
	r := mustRun(t, o)
	wantClean(t, o, r)
}

// TestRunEndsWithItsContext checks that Run stops on cancellation and reports the completed runs,
// with and without workers.
func TestRunEndsWithItsContext(t *testing.T) {
	for _, o := range []Options{
		{Seed: 1, Count: 1000}, inProcesses(t, Options{Seed: 1, Count: 1000}),
	} {
		ctx, cancel := context.WithCancel(t.Context())
		o.Progress = func(done int, _ RunResult) {
			if done == 3 {
				cancel()
			}
		}
		if r, err := Run(ctx, o); err != nil || r.Runs != 3 {
			t.Errorf("%d runs, %v", r.Runs, err)
		}
	}
}

func TestWorkerFails(t *testing.T) {
	o := Options{Count: 2, Workers: 2, Worker: []string{"/does/not/exist"}}
	if _, err := Run(t.Context(), o); !errors.Is(err, ErrWorker) {
		t.Fatalf("got %v, want ErrWorker", err)
	}
	if err := Worker(strings.NewReader("{"), &strings.Builder{}); err == nil {
		t.Fatal("a worker accepted truncated options")
	}
	if err := Worker(strings.NewReader(`{"count":0}`), &strings.Builder{}); err == nil {
		t.Fatal("a worker accepted invalid options")
	}
}

// TestVerboseIsTheSameRun checks that verbose logging does not change a run.
func TestVerboseIsTheSameRun(t *testing.T) {
	o := Options{Seed: 5, Count: 1}
	quiet := mustRun(t, o)
	var b strings.Builder
	o.Verbose = &b
	if loud := mustRun(t, o); loud.Trace != quiet.Trace {
		t.Errorf("trace %x with, %x without a log", loud.Trace, quiet.Trace)
	}
	if !strings.Contains(b.String(), "at=") || !strings.Contains(b.String(), "operation=") {
		t.Errorf("the log has no times or operations:\n%.500s", b.String())
	}
}

// TestQueueOrder checks that events run in time order, and in scheduling order at equal times.
func TestQueueOrder(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	var q queue
	type happened struct {
		at time.Duration
		n  int
	}
	var got []happened
	for n := range 2000 {
		delay := time.Duration(rng.IntN(50))
		at := q.now + delay
		q.after(delay, func() { got = append(got, happened{at, n}) })
		if rng.IntN(3) == 0 {
			q.next()()
		}
	}
	for len(q.heap) > 0 {
		q.next()()
	}
	if q.next() != nil || len(got) != 2000 {
		t.Fatalf("%d events of 2000 happened", len(got))
	}
	for i := 1; i < len(got); i++ {
		a, b := got[i-1], got[i]
		if a.at > b.at || a.at == b.at && a.n > b.n {
			t.Fatalf("event %d of %v happened before event %d of %v", a.n, a.at, b.n, b.at)
		}
	}
}
