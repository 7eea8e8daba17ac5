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
		if c == Mistakes || c == Conflicts {
			continue // see TestMistakes
		}
		if r.Counts[c] == 0 && *seedCount >= 300 &&
			(!slices.Contains(rare, c) || *seedCount >= 2000) {
			t.Errorf("never reached in %d seeds: %s", *seedCount, c)
		}
		t.Logf("%10d %s", r.Counts[c], c)
	}
	t.Logf("%d operations", r.Operations)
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

// recordedSeeds holds a seed that catches each mutant whose search is slow. A change to the
// simulator or to the code under test can outdate a seed, which costs time but fails no test.
var recordedSeeds = map[string]uint64{
	"abandoned-lock":          4,
	"abandoned-retry":         2,
	"amplified-retry":         30,
	"changing-report":         3,
	"commit-index-read":       4,
	"eager-expiry":            2,
	"eager-leave":             4,
	"eager-truncation":        3,
	"early-cut":               3,
	"early-prevote-lost":      7,
	"early-promotion":         488,
	"endless-wait":            5,
	"etcd-13766":              9,
	"etcd-14370":              13,
	"etcd-14571":              14,
	"etcd-14685":              10,
	"etcd-15220":              8,
	"etcd-15271":              9,
	"etcd-17247":              8,
	"etcd-17529":              8,
	"etcd-18089":              71,
	"etcd-18667":              8,
	"etcd-20221-progress":     15,
	"etcd-20271":              2,
	"expired-forward":         24,
	"forced-failover":         7,
	"forgotten-install":       8,
	"forgotten-vote":          17,
	"handshake-only":          671,
	"isolated-failover":       2,
	"kept-tail":               3,
	"late-members":            2,
	"late-own-vote":           62,
	"late-report":             422,
	"late-sync":               11,
	"leader-commit-read":      12,
	"local-time":              2,
	"lost-boot":               52,
	"lost-event":              9,
	"lost-sessions":           2,
	"lying-state-sync":        2,
	"minority-report":         2,
	"old-term-report":         27,
	"one-history":             52,
	"outdated-election":       66,
	"overtaking-apply":        2,
	"overtaking-progress":     4,
	"reused-id":               2,
	"same-term":               90,
	"stays-down":              7,
	"taken-back":              4,
	"unasked-apply":           10,
	"unchecked-upgrade":       1,
	"unclaimed-lock":          4,
	"unconfirmed-read":        43,
	"unordered-batch":         2,
	"unproven-replacement":    12,
	"unranked-candidates":     20,
	"unrenewed-lease":         9,
	"unsaved-commit":          523,
	"unseen-grant":            56,
	"witness-check-releases":  1,
	"witness-deadlock":        7,
	"witness-early-start":     16,
	"witness-hasty":           4,
	"witness-ignores-peer":    36,
	"witness-late-release":    7,
	"witness-low-mark":        4,
	"witness-old-disk":        2,
	"witness-read-only-check": 2,
	"witness-recreated":       11,
	"witness-rollback":        10,
	"witness-stale-mark":      16,
	"witness-takeover":        37,
	"witness-uncompared":      21,
	"witness-unconditional":   2,
	"witness-unengaged-read":  176,
	"witness-unfenced":        18,
	"witness-unknown":         9,
	"witness-unsynced":        40,
	"witness-while-stopping":  25,
	"wrong-answer":            3,
}

// mustCatch returns a run among o's seeds that catches a mutant. It tries the recorded seed first.
func mustCatch(t *testing.T, name, bug string, o Options) RunResult {
	t.Helper()
	var r Report
	if seed, ok := recordedSeeds[name]; ok {
		if seed < o.Seed || seed >= o.Seed+uint64(o.Count) {
			t.Fatalf("recorded seed %d is not among the mutant's %d seeds", seed, o.Count)
		}
		one := o
		one.Seed, one.Count = seed, 1
		if r = mustRun(t, one); len(r.Violations) == 0 {
			t.Logf("seed %d no longer catches the mutant: update recordedSeeds", seed)
		}
	}
	if len(r.Violations) == 0 {
		r = mustRun(t, o)
	}
	if len(r.Violations) == 0 {
		t.Fatalf("%s: not caught in %d seeds", bug, r.Runs)
	}
	v := r.Violations[0]
	t.Logf("%s: caught by seed %d: %.200s", bug, v.Seed, v.Violation)
	return v
}

// TestMutants checks that each mutant is caught within its number of seeds, and that the failing
// seed passes without the bug.
func TestMutants(t *testing.T) {
	testrun.RequireFull(t) // CI runs it with "make suite NAME=test-sim"
	if len(mutants) < 8 {
		t.Errorf("only %d mutants", len(mutants))
	}
	for _, m := range mutants {
		t.Run(m.name, func(t *testing.T) {
			o := Options{Seed: 1, Count: m.seeds, Mutant: m.name}
			v := mustCatch(t, m.name, m.bug, inProcesses(t, o))
			o.Seed, o.Count, o.control = v.Seed, 1, true
			wantClean(t, o, mustRun(t, o))
		})
	}
}

func TestInvalidOptions(t *testing.T) {
	good := Options{Count: 1}
	if err := good.Validate(); err != nil {
		t.Fatal(err)
	}
	for _, o := range []Options{
		{}, {Count: 1, Members: MaxMembers + 1}, {Count: 1, Members: -1}, {Count: 1, Store: "x"},
		{Count: 1, Mutant: "x"}, {Count: 1, Workers: -1},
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
