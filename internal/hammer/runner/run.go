package runner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/hammer/checker"
	"github.com/kvorum/kvorum/internal/hammer/workload"
	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

// target is the system under test.
type target struct {
	endpoints []string
	flags     *Flags
	progress  *terminal.Progress
	lab       LabCluster        // nil without a Lab
	names     map[string]string // member names by endpoint
	name      string            // prefix of the progress line if there are several runs
	before    *space            // database size before the first run
}

// loadGC is the GC percentage while no history is recorded. The heap is small then, and a request
// costs 15% less CPU time than at the default of 100.
const loadGC = 400

// run performs one step: it populates the store, runs the load, and checks the history.
func (s target) run(ctx context.Context, st step) (res *Run, err error) {
	if !st.work.Verify {
		defer debug.SetGCPercent(debug.SetGCPercent(loadGC))
	}
	conns, err := s.connections(s.connectionsFor(st.load.Clients))
	if err != nil {
		return nil, err
	}
	defer closeAll(conns)
	dialAll(ctx, conns)
	config, err := s.flags.Config(s.endpoints)
	if err != nil {
		return nil, err
	}
	if s.flags.rest {
		st.work.REST = workload.NewREST(config, st.load.Clients)
		defer st.work.REST.Close()
	}
	store := workload.New(st.work, conns, st.load.Clients)
	defer func() {
		s.progress.Show("%scleaning up", s.name)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		if store.Close(); !s.flags.keep && s.lab == nil { // a lab cluster is deleted with its keys
			if left := s.clean(ctx, store); err != nil {
				err = errors.Join(err, left)
			} else {
				res.cleanupErr = left
			}
		}
	}()
	res = &Run{
		Round: st.round, Clients: st.load.Clients, Connections: len(conns), Rate: st.load.Rate,
		Mix: workload.MixText(st.work.Mix), REST: s.flags.rest,
		Keys: st.work.Keys, Distribution: st.work.Distribution,
		ValueMin: st.work.ValueMin, ValueMax: st.work.ValueMax, Seed: st.work.Seed,
	}
	loading, end := context.WithCancel(ctx)
	defer end()
	left := s.newQuotaGuard(ctx, end)
	store.Admit = left.admit
	if err := store.Fill(ctx, func(done int) {
		s.progress.Show("%swriting keys: %d of %d", s.name, done, st.work.Keys)
	}); errors.Is(err, hammer.ErrStop) {
		return nil, fmt.Errorf("%w: %s; use fewer --keys, or start the members with a larger "+
			"--quota-backend-bytes", err, left.stopReason())
	} else if err != nil {
		return nil, err
	}
	if st.work.Verify {
		watching, err := s.connections(len(s.endpoints))
		if err != nil {
			return nil, err
		}
		defer closeAll(watching)
		members, err := s.pinnedConnections()
		if err != nil {
			return nil, err
		}
		defer closeAll(members)
		store.Observe(context.WithoutCancel(ctx), watching, members) // stopped by Finish
	}
	if err := s.measure(ctx, loading, st, left, res, func(n int) hammer.Client {
		return store.Client(n)
	}); err != nil {
		return nil, err
	}
	res.lastErr = store.LastError()
	if st.work.Verify {
		s.progress.Show("%sverifying", s.name)
		res.verify(context.WithoutCancel(ctx), store)
		res.noteHistoryLimit(st)
	}
	return res, nil
}

// measure runs the load and the faults until they are done or loading is canceled, and stores the
// results in res.
func (s target) measure(
	ctx, loading context.Context, st step, left *quotaGuard, res *Run,
	client func(n int) hammer.Client,
) error {
	config, err := s.flags.Config(s.endpoints)
	if err != nil {
		return err
	}
	var user *url.Userinfo
	if config.User != "" {
		user = url.UserPassword(config.User, config.Password)
	}
	uses := StartGauge(s.endpoints, s.names, config.TLS, user, left.observe)
	st.load.Tell = s.progressFunc(st.load)
	elections := func() *uint64 { return nil }
	if !st.faults.None() {
		elections = s.countElections(ctx)
	}
	stopFaults := s.injectFaults(ctx, &st.load, st.faults, left.end)
	res.Result, err = hammer.Run(loading, st.load, func(n int) (hammer.Client, error) {
		return client(n), nil
	})
	res.Faults, res.recoveryErr = stopFaults()
	res.Elections = elections()
	if s.lab != nil && res.recoveryErr == nil {
		res.exitErr = s.lab.Ended()
	}
	res.Processes, res.NoFaults = uses.Stop(), st.noFaults
	res.InterruptedBy = left.stopReason()
	res.Interrupted = ctx.Err() != nil || res.InterruptedBy != ""
	if err != nil {
		return errors.Join(err, res.recoveryErr)
	}
	return nil
}

// clean deletes the run's keys from every cluster that may have received some.
func (s target) clean(ctx context.Context, store *workload.Store) error {
	if len(s.before.clusters) < 2 {
		return store.Clean(ctx)
	}
	conns, err := s.connect(slices.Collect(maps.Values(s.before.clusters)))
	defer closeAll(conns)
	for _, conn := range conns {
		err = errors.Join(err, store.CleanAt(ctx, conn))
	}
	return err
}

// noteHistoryLimit adds a note if the run ended early because the history reached its size limit.
func (r *Run) noteHistoryLimit(st step) {
	asked := r.All.Done + r.All.Refused + r.All.Unknown
	if asked < verifiedLimit(&st.work) || r.Elapsed >= st.load.Duration {
		return
	}
	r.Verdict.Notes = append(r.Verdict.Notes, fmt.Sprintf("the load ended after %v of %v because "+
		"it reached the limit of %d verifiable requests: lower --rate to run longer",
		r.Elapsed.Round(time.Second), st.load.Duration, asked))
}

// verify stops the observers and checks the recorded history.
func (r *Run) verify(ctx context.Context, store *workload.Store) {
	unfinished := finish(ctx, store, r.recoveryErr != nil)
	history := store.History()
	history.RecoveryFailures = r.recoveryFailures(store.At)
	for _, f := range r.Faults {
		history.Disturbed = append(history.Disturbed,
			checker.Span{From: store.At(f.Began), To: store.At(f.Ended)})
	}
	r.Verdict = checker.Check(history)
	switch {
	case errors.Is(r.recoveryErr, ErrLabFull):
		r.Verdict.Inconclusive = r.recoveryErr.Error()
	case errors.Is(unfinished, workload.ErrUnresponsive):
		r.Verdict.Inconclusive = unfinished.Error()
	case unfinished != nil:
		r.Verdict.Notes = append(r.Verdict.Notes, unfinished.Error())
	}
}

// failedClusterTimeout limits the final requests to a cluster whose members did not recover. They
// have already been given time to do so.
const failedClusterTimeout = 3 * time.Second

// finish stops the store's observers.
func finish(ctx context.Context, store *workload.Store, away bool) error {
	if away {
		limited, cancel := context.WithTimeout(ctx, failedClusterTimeout)
		defer cancel()
		ctx = limited
	}
	return store.Finish(ctx)
}

// cleanupTimeout limits the deletion of a run's keys.
const cleanupTimeout = time.Minute

// progressFunc returns the callback that displays a run's progress.
func (s target) progressFunc(load hammer.Load) func(hammer.Interval) {
	also := load.Tell // set by tests
	return func(i hammer.Interval) {
		if also != nil {
			also(i)
		}
		phase := "warming up"
		switch {
		case !i.WarmUp && load.Duration > 0:
			phase = fmt.Sprintf("%.0f of %.0f s", i.At.Seconds(), load.Duration.Seconds())
		case !i.WarmUp:
			phase = fmt.Sprintf("%.0f s", i.At.Seconds())
		}
		s.progress.Show("%s%s: %.0f/s, p50 %s, p99 %s, %d errors", s.name, phase, i.Throughput(),
			short(i.Latency.P50), short(i.Latency.P99), i.Refused+i.Unknown)
	}
}

// Run runs the benchmark and prints the result. It returns a procgroup.ExitError if verification
// found a violation.
func (f *Flags) Run(ctx context.Context, version string, out, errOut io.Writer) error {
	steps, err := f.steps()
	if err != nil {
		return err
	}
	page, err := f.openReport()
	if err != nil {
		return err
	}
	defer procgroup.CatchBrokenPipe()()
	progress := terminal.NewProgress(errOut)
	defer progress.End()
	s := target{flags: f, progress: progress, before: &space{}}
	if f.lab == nil {
		s.endpoints = f.endpoints()
	} else {
		progress.Show("starting a cluster")
		if s.lab, err = f.lab.Start(ctx, steps[0].work.Seed, steps[0].faults, errOut); err != nil {
			return err
		}
		_, s.endpoints, _ = s.lab.Members() // never fails
	}
	res, err := s.runAll(ctx, steps, version, errOut)
	progress.End()
	if err == nil {
		if f.rounds > 1 {
			res.Spread = spreadOf(res.Runs, len(steps)/f.rounds)
		}
		err = res.report(out, errOut, f.output, page)
	}
	hasFaults := func(run *Run) bool { return len(run.Faults) > 0 }
	if err == nil && !steps[0].faults.None() && !slices.ContainsFunc(res.Runs, hasFaults) {
		// A passed check would be taken for proof that the cluster survives the faults.
		err = errNoFault
	}
	s.reportGrowth(ctx, errOut)
	if s.lab != nil {
		err = errors.Join(err, s.lab.Stop(res.shouldKeepLogs(ctx, err), errOut))
	}
	return err
}

// runAll runs the steps until all are done or one is interrupted.
func (s target) runAll(
	ctx context.Context, steps []step, version string, errOut io.Writer,
) (*Result, error) {
	if plan := steps[0].faults; !plan.None() {
		if at, ok := s.faultTarget().(UpCluster); ok {
			if err := at.Check(s.endpoints); err != nil {
				return nil, err
			}
		}
		plan, notes, err := plan.For(s.faultTarget())
		if err != nil {
			return nil, err
		}
		if s.names, err = s.faultNames(); err != nil {
			return nil, err
		}
		for i := range steps {
			steps[i].faults, steps[i].noFaults = plan, notes
		}
	}
	res := &Result{
		OK: true, Machine: thisMachine(version), Command: s.flags.reproCommand(steps[0].work.Seed),
	}
	var err error
	if res.Members, err = s.members(ctx); err != nil {
		return nil, err
	}
	if s.lab != nil {
		res.Lab = s.lab.String()
	}
	s.names = namesOf(res.Members)
	if s.lab == nil && s.flags.isUnnamed() {
		s.progress.End()
		fmt.Fprintf(errOut, "No cluster was specified, so the load is sent to %s. Press Ctrl-C "+
			"to stop, and use --endpoints to select another cluster.\n",
			strings.Join(s.endpoints, ", "))
	}
	s.warnLeftoverKeys(ctx, errOut)
	if err := s.checkQuota(ctx, steps, errOut); err != nil {
		return nil, err
	}
	if steps[0].nodes > 0 {
		return s.runKubernetes(ctx, steps, res, errOut)
	}
	for i, st := range steps {
		if len(steps) > 1 {
			s.name = fmt.Sprintf("run %d of %d: ", i+1, len(steps))
		}
		run, err := s.run(ctx, st)
		if err != nil {
			return res.abort(ctx, fmt.Errorf("%s%w", s.name, err))
		}
		if res.add(run); run.Interrupted || run.recoveryErr != nil {
			res.Interrupted = res.Interrupted || i < len(steps)-1
			break
		}
	}
	return res, nil
}
