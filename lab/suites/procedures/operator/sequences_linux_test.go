package operator

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/harness/simrun"
)

var (
	firstSeed = flag.Uint64("seed", 1, "seed of the first sequence")
	sequences = flag.Int("sequences", 8, "number of sequences, with consecutive seeds")
	workers   = flag.Int("workers", 8, "number of sequences that run at the same time")
	stepsText = flag.String("steps", "", "run this sequence instead of generated ones")
	maxShrink = flag.Int("shrink", 0, "maximum number of runs to shrink each failing sequence")
	keepLogs  = flag.Bool("keep", false, "keep the logs of sequences that pass")
	patience  = flag.Duration("patience", 2*time.Minute, "how long to wait for what must happen")
	settle    = flag.Duration("settle", 4*time.Second, "minimum wait for what may happen")
)

// hostVariable names an existing build of ./hostapp to use instead of building one.
const hostVariable = "HOSTAPP_BIN"

func TestMain(m *testing.M) {
	assert.Enable() // for the members on simulated machines
	harness.MainWithMounts(m)
}

func TestSimulatedMistakes(t *testing.T) {
	simrun.Suite{
		First: []string{
			"autopilot 2: stop a, write, stop b, force a, start a, write, join b, write, " +
				"kill b, write, kill a, recover b, start b, write, join a, write",
			"store 3: write, write, stop abc, unmount abc, start abc, write, stop abc, " +
				"recover c, start c, write, mount a, start a, write",
			"store 3: snapshot a, write, snapshot b, write, snapshot c, write, cut-power abc, " +
				"revert abc, start abc, write, kill ab, revert ab, start-apart ab, write",
		},
		Generate: func(seed uint64) string { return Generate(seed).String() },
		Accepts:  func(story string) bool { return !strings.Contains(story, "+") },
		Run:      runStory, Swept: sweptStories, ExpectedPanic: manifestPanic,
	}.Test(t)
}

func TestSequences(t *testing.T) {
	if testing.Short() || *sequences == 0 {
		t.Skip("starts many processes")
	}
	if !harness.CanMount() {
		t.Logf("skipping the actions %s and %s: mounts require root", Fill, ProtectWitness)
	}
	programs, seeds := build(t), make(chan uint64, *sequences)
	for i := range *sequences {
		seeds <- *firstSeed + uint64(i)
	}
	close(seeds)
	var mu sync.Mutex
	excused := make(map[Excuse]int)
	var wg sync.WaitGroup
	for range min(*workers, *sequences) {
		wg.Go(func() {
			for seed := range seeds {
				t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
					o := runSeed(t, seed, programs)
					mu.Lock()
					defer mu.Unlock()
					for excuse := range o.excused {
						excused[excuse]++
					}
				})
			}
		})
	}
	wg.Wait()
	for _, excuse := range slices.Sorted(maps.Keys(excused)) {
		t.Logf("excused in %d sequences: %s", excused[excuse], excuse)
	}
}

func runSeed(t *testing.T, seed uint64, programs binaries) outcome {
	s := Generate(seed)
	if *stepsText != "" {
		var err error
		s, err = Parse(*stepsText)
		must(t, err)
	}
	t.Log(s)
	o := run(t, s, programs)
	if rule := broken(o.err); rule == StopsCleanly || rule == ElectsNewest {
		t.Logf("%v; running the sequence again, because a slow machine can cause that", o.err)
		must(t, os.RemoveAll(o.logs))
		o = run(t, s, programs)
	}
	if o.err == nil {
		if *keepLogs {
			t.Log("logs:", o.logs)
		} else {
			must(t, os.RemoveAll(o.logs))
		}
		return o
	}
	s.Steps = s.Steps[:o.steps]
	if rule := broken(o.err); rule != "" {
		s.Steps = harness.Shrink(s.Steps, *maxShrink, func(fewer []Step) bool {
			again := run(t, Sequence{s.Config, fewer}, programs)
			must(t, os.RemoveAll(again.logs))
			return broken(again.err) == rule
		})
	}
	t.Errorf("seed %d, step %d: %v\nlogs: %s\nreplay: "+
		"make suite NAME=fault-operator STEPS='%s'", seed,
		o.steps, o.err, o.logs, s)
	return o
}

func build(t *testing.T) (b binaries) {
	b.kvorum, b.etcdutl = harness.Program(t, "kvorum"), harness.Program(t, "etcdutl")
	builder := harness.Builder(t)
	var err error
	if path := os.Getenv(hostVariable); path != "" {
		b.hostapp, err = filepath.Abs(path)
	} else {
		b.hostapp, err = builder.Build(t.Context(), "lab", "hostapp",
			"./suites/procedures/operator/hostapp")
	}
	must(t, err)
	return b
}
