package applications

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
)

var (
	applicationsFlag = flag.String("applications", "", "regexp of the applications to run")
	faultsFlag       = flag.String("faults", "", "regexp of the faults (default all)")
	setupsFlag       = flag.String("setups", "", "regexp of the setups (default all)")
)

const (
	jobInterval = time.Second
	jobTimeout  = 20 * time.Second
)

// patience limits the start of an application, and its recovery from a fault.
var patience = harness.Poll{Timeout: 2 * time.Minute, Attempt: jobTimeout, Interval: jobInterval}

// outcome is what the user of an application notices during one fault.
type outcome struct {
	jobs, failed, incidents int
	// lastError is that of the last failed job. broken is set if the application did not recover.
	lastError, broken error
}

func (o outcome) String() string {
	return fmt.Sprintf("%d of %d jobs failed, %d incidents (%v)", o.failed, o.jobs, o.incidents,
		cmp.Or(o.broken, o.lastError))
}

// cell identifies an outcome.
type cell struct{ setup, server, application, fault string }

// results holds the outcomes of all runs. It is safe for concurrent use.
type results struct {
	mu       sync.Mutex
	outcomes map[cell]outcome
}

func (r *results) record(at cell, o outcome) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.outcomes[at] = o
}

func TestApplications(t *testing.T) {
	if *applicationsFlag == "" {
		t.Skip("needs -applications; see doc.go")
	}
	selected := matching(t, *applicationsFlag, applications, application.String)
	for _, a := range selected {
		install(t, a.programs...)
	}
	all := &results{outcomes: make(map[cell]outcome)}
	for _, s := range matching(t, *setupsFlag, setups, func(s setup) string { return s.name }) {
		t.Run(s.name, func(t *testing.T) {
			for _, server := range []string{kvorum, etcd} {
				t.Run(server, func(t *testing.T) {
					t.Parallel() // so that both have the same load on the machine
					exercise(startLab(t, s, server), selected, all)
				})
			}
		})
	}
	for _, problem := range all.problems() {
		t.Error(problem)
	}
	t.Log("\n" + all.table())
	if *writeDocsFlag {
		writeDocs(t, all.table())
	}
}

// matching returns the rows of a table whose names match a flag.
func matching[T any](t testing.TB, pattern string, table []T, name func(T) string) []T {
	re, err := regexp.Compile(pattern)
	harness.Must(t, err)
	rows := slices.DeleteFunc(slices.Clone(table), func(row T) bool {
		return !re.MatchString(name(row))
	})
	if len(rows) == 0 {
		t.Fatalf("nothing matches %q", pattern)
	}
	return rows
}

// exercise takes the applications through the faults.
func exercise(l *lab, selected []application, all *results) {
	for _, a := range selected {
		if a.cannot == nil || !a.cannot(l.setup) {
			l.workers = append(l.workers, &worker{name: a.String(), instance: a.start(l.host(a))})
		}
	}
	// The comparison follows the cleanup, so keep the logs in case it fails.
	defer func() { l.KeepDir = l.server == kvorum && all.noticed(l.setup.name) }()
	var jobs sync.WaitGroup
	defer jobs.Wait()
	ctx, stop := context.WithCancel(l.Ctx)
	defer stop()
	l.eachWorker(func(w *worker) {
		if w.prepare != nil {
			w.broken = patience.Until(ctx, "the application is set up", w.prepare)
		}
		jobs.Go(func() { w.runJobs(ctx) })
		w.awaitRecovery(ctx, 0)
	})
	for _, w := range l.workers {
		if err := w.takeOutcome().broken; err != nil {
			l.T.Errorf("%s does not start: %v", w.name, err)
		}
	}
	chosen := matching(l.T, *faultsFlag, allFaults, func(f fault) string { return f.name })
	for round, f := range chosen {
		if f.needsMigration && l.setup.migrateFrom == "" {
			continue
		}
		began := time.Now()
		f.inject(l)
		l.eachWorker(func(w *worker) {
			w.awaitRecovery(ctx, round+1)
			w.checkKept(ctx)
			o := w.takeOutcome()
			all.record(cell{l.setup.name, l.server, w.name, f.name}, o)
			if o.broken != nil || o.failed+o.incidents > 0 {
				l.T.Logf("%s, %s, %s: %v", l.server, w.name, f.name, o)
			}
		})
		l.T.Logf("%s: %s took %s", l.server, f.name, time.Since(began).Round(time.Second))
	}
}

func (l *lab) eachWorker(f func(*worker)) {
	var all sync.WaitGroup
	for _, w := range l.workers {
		all.Go(func() { f(w) })
	}
	all.Wait()
}

// worker repeats the job of one running application.
type worker struct {
	instance
	name string
	// resting is held during each job, and by a fault that needs the application to rest.
	resting sync.Mutex
	// broken is set once the application has failed to recover. It is not waited for again.
	broken error

	mu              sync.Mutex
	begun           int
	acknowledged    []int
	current         outcome
	incidentsBefore int
}

func (w *worker) runJobs(ctx context.Context) {
	for n := 1; wait.For(ctx, jobInterval); n++ {
		w.resting.Lock()
		w.mu.Lock()
		w.begun = n
		w.mu.Unlock()
		limited, cancel := context.WithTimeout(ctx, jobTimeout)
		err := w.job(limited, n)
		cancel()
		w.mu.Lock()
		w.current.jobs++
		if err == nil {
			w.acknowledged = append(w.acknowledged, n)
		} else {
			w.current.failed++
			w.current.lastError = fmt.Errorf("%.300s", strings.TrimSpace(err.Error()))
		}
		w.mu.Unlock()
		w.resting.Unlock()
	}
}

// awaitRecovery waits until a new job has succeeded, and a change has reached the application.
func (w *worker) awaitRecovery(ctx context.Context, round int) {
	if w.broken != nil {
		return
	}
	w.mu.Lock()
	before := w.begun
	w.mu.Unlock()
	w.broken = patience.Until(ctx, "a job succeeds", func(context.Context) error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if n := len(w.acknowledged); n == 0 || w.acknowledged[n-1] <= before {
			return fmt.Errorf("the last error is: %v", w.current.lastError)
		}
		return nil
	})
	if w.broken == nil && w.follows != nil {
		w.broken = patience.Until(ctx, "a change takes effect", func(ctx context.Context) error {
			return w.follows(ctx, round)
		})
	}
}

// checkKept checks that the application still has the result of every acknowledged job.
func (w *worker) checkKept(ctx context.Context) {
	if w.broken != nil || w.kept == nil {
		return
	}
	w.mu.Lock()
	want := slices.Clone(w.acknowledged)
	w.mu.Unlock()
	var have []int
	w.broken = patience.Until(ctx, "the results are listed", func(ctx context.Context) (err error) {
		have, err = w.kept(ctx)
		return err
	})
	lost := slices.DeleteFunc(want, func(n int) bool { return slices.Contains(have, n) })
	if w.broken == nil && len(lost) > 0 {
		w.broken = fmt.Errorf("the results of the acknowledged jobs %v are lost", lost)
	}
}

// takeOutcome returns what has happened since the last call.
func (w *worker) takeOutcome() outcome {
	w.mu.Lock()
	defer w.mu.Unlock()
	o := w.current
	w.current = outcome{}
	if w.incidents != nil {
		total := w.incidents()
		o.incidents = total - w.incidentsBefore
		w.incidentsBefore = total
	}
	o.broken = w.broken
	return o
}

// noticed reports whether an outcome on Kvorum is worse than no failure at all.
func (r *results) noticed(setup string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for at, o := range r.outcomes {
		if at.setup == setup && at.server == kvorum && isWorse(o, outcome{}) {
			return true
		}
	}
	return false
}

// problems lists the faults that an application noticed on Kvorum, but not on etcd.
func (r *results) problems() (problems []string) {
	for at, got := range r.outcomes {
		if at.server != kvorum {
			continue
		}
		at.server = etcd
		if onEtcd := r.outcomes[at]; isWorse(got, onEtcd) {
			problems = append(problems, fmt.Sprintf("%s, %s, %s: %v on Kvorum, but %v on etcd",
				at.setup, at.application, at.fault, got, onEtcd))
		}
	}
	slices.Sort(problems)
	return problems
}

// isWorse implements the rules in doc.go.
func isWorse(got, onEtcd outcome) bool {
	if got.broken != nil {
		return true
	}
	return (got.incidents > 0 && onEtcd.incidents == 0) || (got.failed > 1 && onEtcd.failed == 0)
}
