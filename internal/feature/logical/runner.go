package logical

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/api/portmux"
	"github.com/kvorum/kvorum/internal/lifecycle"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// busyInterval is the time between the steps of a runner that waits for its cluster, and
	// idleInterval that of any other runner with a member.
	busyInterval = 50 * time.Millisecond
	idleInterval = 2 * time.Second
)

// runner runs a machine's part of one logical cluster.
type runner struct {
	env
	catalog   *catalog
	resources *resources
	set       *runnerSet
	divert    portmux.Divert

	wake chan struct{}
	done chan struct{}
	// changed notifies the member of a new entry.
	changed chan struct{}

	entry atomic.Pointer[stored]
	// current is the running member, or nil.
	current atomic.Pointer[instance]
	// progress is the result of the last step.
	progress atomic.Pointer[progress]
	// final is set once a deletion has stopped the member's clients. It outlasts the member.
	final    atomic.Pointer[archiveProgress]
	scrubber scrubber

	portMu sync.Mutex
	port   io.Closer

	// The other fields belong to run.
	// failure is how the member's last run ended, if opening it again would not help by itself.
	failure  lifecycle.Failure
	failedAt time.Time
	// resumed is set from the time that a failed member is opened again until it is ready.
	resumed bool
	// superseded is lifecycle.Facts.Superseded, if the last run has shown it.
	superseded string
	// logged is the last plan that was logged.
	logged string
	// joinToken is joinRequest.Token, or "" if no request is pending.
	joinToken string
	// logRenamed is set once renameKeptLog has run, until a member is opened.
	logRenamed bool
	runState
}

// progress is what a runner has achieved.
type progress struct {
	// version is that of the entry for which the last step ran.
	version uint64
	err     error
}

// instance is one run of a member.
type instance struct {
	*local.Member
	server *member.Server
	node   Member
	dir    string
	// serving is set while the member takes new client connections.
	serving atomic.Bool
	// hasRootPassword is clusterStatus.HasRootPassword.
	hasRootPassword atomic.Bool
	// fatal is canceled, with the cause, if the database fails.
	fatal context.Context
	// stalled is canceled, with the cause, if the database fails or finds the disk full.
	stalled context.Context
	// releaseLeases ends leases.Service.Hold, and releaseSlot a learner's share of maxJoins.
	releaseLeases, releaseSlot func()

	admissions admissions
}

func (r *runner) run() {
	defer close(r.done)
	defer r.releasePort()
	defer r.stop()
	defer r.scrubber.stop()
	idle := wait.NewTicker(idleInterval)
	defer idle.Stop()
	backoff := wait.Backoff{Min: busyInterval, Max: idleInterval}
	for r.ctx.Err() == nil {
		s := r.entry.Load()
		r.releasePort()
		before := r.current.Load()
		busy, err := r.reconcile(s)
		if in := r.current.Load(); in != nil && in != before { // it has yet to admit clients
			busy, err = r.reconcile(s)
		}
		listens, failed := r.openPort(s.Entry)
		if failed != nil {
			err = errors.Join(err, failed)
		}
		r.record(s, err)
		if s.Phase == purged && err == nil && r.set.finish(s) {
			return
		}
		var again <-chan time.Time
		var stopped, stalled <-chan struct{}
		if in := r.current.Load(); in != nil {
			again, stopped, stalled = idle.C, in.node.Done(), in.stalled.Done()
		} else if s.live() && !listens || s.isKept() && s.isHeldBy(r.name) {
			again = idle.C
		}
		switch {
		case err != nil:
			again = time.After(backoff.Next())
		case busy && s.Founders != nil && time.Since(s.Created).Abs() < abandonedTime:
			again = time.After(pollInterval) // a request is waiting for the first election
		case busy && s.isCopying() && time.Since(s.CopyingSince) > maxJoinSlot:
			again = idle.C // it has no clients, and may wait for a machine for days
		case busy:
			again = time.After(busyInterval)
		default:
			backoff.Reset()
		}
		select {
		case <-r.wake:
		case <-again:
		case <-stopped:
		case <-stalled:
		case <-r.ctx.Done():
		}
	}
}

// record publishes the result of a step, and logs an error unless it was also the previous one.
func (r *runner) record(s *stored, err error) {
	old := r.progress.Swap(&progress{s.Version, err}).err
	if err == nil || r.ctx.Err() != nil || old != nil && old.Error() == err.Error() {
		return
	}
	level := slog.LevelWarn
	if errors.As(err, new(waiting)) {
		level = slog.LevelInfo
	}
	r.log.Log(r.ctx, level, "failed to reconcile the logical cluster; retrying", "error", err)
}

// waiting is an error that is expected while a cluster changes.
type waiting struct{ error }

// openPort opens the cluster's client port. Of several machines with one address, as under "kvorum
// up", the first has it and forwards.
func (r *runner) openPort(e *Entry) (listens bool, err error) {
	r.portMu.Lock()
	defer r.portMu.Unlock()
	if r.port == nil && e.ownsPort() && r.entry.Load().ownsPort() {
		r.port, err = r.cfg.Listen(e.Port, r.divert)
	}
	if err != nil && r.sharesAddress(e.Port) {
		err = nil
	}
	return r.port != nil, err
}

// releasePort closes the port if the cluster has given it up, or if the machine stops.
func (r *runner) releasePort() {
	r.portMu.Lock()
	defer r.portMu.Unlock()
	if r.port != nil && (!r.entry.Load().ownsPort() || r.ctx.Err() != nil) {
		_ = r.port.Close()
		r.port = nil
	}
}

// reap handles a member that has stopped on its own.
func (r *runner) reap() error {
	in := r.current.Load()
	if in == nil || !wait.IsClosed(in.node.Done()) && in.stalled.Err() == nil {
		return nil
	}
	r.stop()
	if in.fatal.Err() != nil {
		return nil // stop has recorded the failure
	}
	r.resumed = r.resumed && !wait.IsClosed(in.Ready())
	return r.handle(in.node.Err(), true)
}

// handle records the error with which a member stopped or, unless ran is set, failed to start. It
// returns the errors after which the member is simply opened again.
func (r *runner) handle(err error, ran bool) error {
	if !errors.Is(err, member.ErrRemoved) && !lifecycle.IsDamage(err) {
		return err
	}
	r.fail(err, ran)
	return nil
}

func (r *runner) fail(err error, ran bool) {
	if !errors.Is(err, member.ErrRemoved) {
		r.log.Warn("the member cannot run on its data directory", "error", err)
	}
	r.failure, r.failedAt = lifecycle.Failure{Err: err, Ran: ran, Repeated: r.resumed}, time.Now()
}

// stop closes the member, if there is one.
func (r *runner) stop() {
	in := r.current.Swap(nil)
	if in == nil {
		return
	}
	in.serving.Store(false)
	in.releaseSlot()
	r.runState = runState{}
	var err error
	if !unlessFatal(in.fatal, func() { err = in.node.Close() }) {
		// A request may be stuck in the database, and would keep the member from ever stopping.
		go func() { _ = in.node.Server().Close() }()
		r.fail(context.Cause(in.fatal), true)
	} else if err != nil {
		r.log.Warn("failed to close the member of a logical cluster", "error", err)
	}
}

func (r *runner) open(cfg member.Config) error {
	if err := cfg.FS.MkdirAll(cfg.DataDir, 0o700); err != nil { // datadir.Open syncs it
		return err
	}
	r.failure, r.superseded, r.logRenamed = lifecycle.Failure{}, "", false
	r.scrubber.corrupt.Store(false) // the member scrubs its own files
	cfg.Store.FileCache = r.resources.tables.get()
	in := &instance{dir: cfg.DataDir, fatal: confineFailure(&cfg), releaseSlot: func() {}}
	in.stalled = r.outlastFullDisk(in.fatal, &cfg)
	hold := make(chan struct{})
	in.releaseLeases = sync.OnceFunc(func() { close(hold) })
	wiring := r.wiring(hold)
	in.admissions.last = make(map[string]addedLearner)
	var err error
	if !unlessFatal(in.fatal, func() { in.node, err = r.cfg.Open(r.ctx, cfg, wiring) }) {
		r.fail(context.Cause(in.fatal), false)
		return r.failure.Err
	}
	if err != nil {
		_ = r.handle(err, false)
		return err
	}
	in.server = in.node.Server()
	in.Member = in.server.Local
	r.logged = ""
	r.final.Store(nil)
	r.current.Store(in)
	return nil
}
