package robustness

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/validate"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/mutants"
)

var (
	runsFlag    = flag.Int("runs", 0, "number of runs (0: one for each scenario)")
	seedFlag    = flag.Uint64("seed", 1, "seed of the first run")
	checkFlag   = flag.Duration("check-timeout", time.Minute, "time limit of each run's checker")
	mutantsFlag = flag.Bool("mutants", false, "check that builds with injected bugs fail")
)

// reconnectTime is how long the traffic continues after a fault, at least. A gRPC client waits for
// about a second before it reconnects to a restarted member.
const reconnectTime = 1200 * time.Millisecond

// warmUpTime is how long the traffic runs before a fault, as in etcd. It spans several compactions.
const warmUpTime = time.Second

func TestRobustness(t *testing.T) {
	kvorum := harness.Program(t, "kvorum")
	runs := *runsFlag
	if runs == 0 {
		runs = len(scenarios)
	}
	var passed, failed, undecided, skipped int
	for i := range runs {
		seed := *seedFlag + uint64(i)
		s := scenarios[(seed-1)%uint64(len(scenarios))]
		t.Run(fmt.Sprintf("%s,seed=%d", s.name, seed), func(t *testing.T) {
			outcome := &skipped
			t.Cleanup(func() {
				if t.Failed() {
					outcome = &failed
				}
				*outcome++
			})
			undecided += s.check(t, kvorum, seed)
			outcome = &passed
		})
	}
	t.Logf("runs: %d passed, %d failed, %d skipped; %d more had no verdict and were repeated",
		passed, failed, skipped, undecided)
	if *runsFlag != 0 && skipped > 0 {
		t.Errorf("%d of the requested runs were skipped; some scenarios need root", skipped)
	}
}

// check runs the scenario until the checker reaches a verdict, which must be a pass. It returns the
// number of runs without a verdict, of which nothing was validated.
func (s scenario) check(t *testing.T, kvorum string, seed uint64) (undecided int) {
	const maxRuns = 4
	for ; undecided < maxRuns; undecided++ {
		result := s.run(t, kvorum, seed)
		if !timedOut(result) {
			must(t, result.Error())
			return undecided
		}
		t.Logf("no verdict: the linearizability checker did not finish in %v", *checkFlag)
	}
	t.Fatalf("no verdict in %d runs: increase -check-timeout", maxRuns)
	return undecided
}

// TestMutantsFail checks that the validation rejects builds with the mutants that name it.
func TestMutantsFail(t *testing.T) {
	if !*mutantsFlag {
		t.Skip("SKIPPED: requires -mutants, because it builds kvorum three times")
	}
	const maxRuns = 5 // a run exposes a bug only if the traffic happens to observe it
	all, err := mutants.List()
	harness.Must(t, err)
	for _, m := range all {
		isOurs := func(c mutants.Check) bool { return c.Kind == mutants.Robustness }
		at := slices.IndexFunc(m.Checks, isOurs)
		if at < 0 {
			continue
		}
		name, violation := m.Checks[at].Args[0], m.Checks[at].Args[1]+": Failure"
		t.Run(m.Name, func(t *testing.T) {
			t.Cleanup(func() {
				if t.Skipped() {
					t.Error("the mutant was not tested; its scenario needs root")
				}
			})
			broken := filepath.Join(t.TempDir(), "kvorum")
			harness.Must(t, mutants.Build(t.Context(), mutants.Kvorum, m.Name, broken))
			i := slices.IndexFunc(scenarios, func(s scenario) bool { return s.name == name })
			s := scenarios[i]
			s.workload.Compaction = nil // that traffic panics if the revision decreases
			for seed := range uint64(maxRuns) {
				err := s.run(t, broken, seed).Error()
				t.Logf("run %d: %v", seed+1, err)
				if err != nil && strings.HasPrefix(err.Error(), violation) {
					if err := s.run(t, harness.Program(t, "kvorum"), seed).Error(); err != nil {
						t.Errorf("the run also fails without the mutant: %v", err)
					}
					return
				}
			}
			t.Errorf("none of %d runs reported %q", maxRuns, violation)
		})
	}
}

// run runs the scenario and validates its history. It fails the test if the cluster does not
// recover, or if the members' data differ.
func (s scenario) run(t *testing.T, kvorum string, seed uint64) validate.RobustnessResult {
	rng := rand.New(rand.NewPCG(seed, 0))
	w := s.workload
	if w.name == "" {
		w = exploratory[rng.IntN(len(exploratory))]
	}
	r := s.setup.start(t, kvorum)
	if s.snapshots > 0 {
		r.prepareTruncation()
	}
	r.rng, r.recorder = rng, startRecorder(r.Cluster, w)
	wait.For(r.Ctx, warmUpTime)
	r.awaitWrites(r.Members[0], phaseWrites)
	s.fault(r)
	wait.For(r.Ctx, reconnectTime)
	for _, m := range r.Members {
		r.awaitWrites(m, phaseWrites/int64(len(r.Members)))
	}
	reports := r.recorder.finish()
	r.compareHashes()
	r.Kill(r.Members...)
	must(t, context.Cause(r.Ctx))

	log, err := readLogs(r.dataDirs())
	must(t, err)
	if r.archive {
		must(t, log.addArchive(t.Context(), r.archiveDir()))
	}
	if log.snapshots < s.snapshots {
		t.Errorf("members received %d snapshots, expected at least %d", log.snapshots, s.snapshots)
	}
	return r.validate(w, reports, log)
}

// dataDirs returns the data directories of all current and former members.
func (r *run) dataDirs() (dirs []string) {
	for _, p := range r.Created {
		if !r.logical {
			dirs = append(dirs, p.Dir)
			continue
		}
		pattern := filepath.Join(p.Dir, datadir.ClustersDir, logicalName+"-*", "*")
		found, err := filepath.Glob(pattern)
		must(r.T, err)
		dirs = append(dirs, found...)
	}
	return dirs
}

// compareHashes runs etcd's final comparison of the members' data. It retries, because a request
// that timed out can still be applied.
func (r *run) compareHashes() {
	var processes e2e.EtcdProcessCluster
	for _, m := range r.Members {
		processes.Procs = append(processes.Procs, endpointProcess{url: m.Endpoint()})
	}
	r.Until("the members' hashes match", func(ctx context.Context) error {
		return client.CheckEndOfTestHashKV(ctx, &processes)
	})
}

// endpointProcess presents a member to a function of etcd's framework that needs only its endpoint.
type endpointProcess struct {
	e2e.EtcdProcess
	url string
}

func (p endpointProcess) EndpointsGRPC() []string { return []string{p.url} }
