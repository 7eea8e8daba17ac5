package sim

import (
	"fmt"
	"time"

	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/raft/driver"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/lab/sim/statemachine"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// member is one simulated machine: a disk and, while it is up, the production Raft core, log writer
// and applier. Tasks on the simulated clock replace the goroutines of replica.Member. They preserve
// the order within each goroutine and interleave freely across goroutines.
type member struct {
	w            *world
	id           group.MemberID
	clockPercent int
	disk         *simdisk.FS

	// incarnation increases whenever the member starts or stops. Tasks of an earlier incarnation
	// never run.
	incarnation int
	up          bool
	paused      bool
	// stalledUntil is the time from which the database applies entries again.
	stalledUntil time.Duration
	// joins is true if the member joins an existing group. It starts empty and receives a snapshot
	// from the leader.
	joins bool
	// hasState is true once the member's state machine has been initialized.
	hasState bool
	// lost is true if the member's disk was ever wiped. wiped is true while the disk lacks data
	// that the member had acknowledged. ended is true once the member has been rejected for that
	// reason.
	lost, wiped, ended bool
	// gone is true if the member has stopped permanently, because it was removed or its machine was
	// lost.
	gone bool
	// forceNew is true if the member must start as the only member of a new cluster.
	forceNew bool
	// reached is the highest index that the member's log ever contained.
	reached uint64
	served  served
	// witnessRecord is the copy of the witness's record that the member has saved.
	witnessRecord group.WitnessRecord
	// deferred holds the tasks that became due while the member was paused.
	deferred []deferredTask

	// captured is the disk image of a crash in the middle of the current task. The crash takes
	// effect when the task ends.
	captured *simdisk.FS
	// mayFail is true if an injected fault may legitimately stop this incarnation with an error.
	mayFail    bool
	corruption corruption
	backup     group.View // the backup in progress, or nil

	log     *raftlog.Log
	state   statemachine.Machine
	hub     *watch.Hub // nil unless the state machine supports watches
	keeper  leaseKeeper
	leases  statemachine.Leasing // the state machine, if it supports leases
	users   statemachine.Guarded // the state machine, if it supports auth
	table   memberTable          // the state machine, if it has a member table
	driver  *driver.Member
	loop    *driver.Loop
	writer  *driver.Writer
	applier *driver.Applier

	readTime time.Duration // by which the clock is ahead; see memberLog.Entries

	// These are true while the corresponding goroutine is scheduled or running.
	loopDue, writerDue, applierDue bool
	// staleTicks belongs to checkLeaderIsRecent.
	staleTicks int
	alarm      time.Time // the loop's timer; zero if it is not set
	receiving  bool      // a snapshot is being received
	// snapshotStaged is true from the receipt of a snapshot until the log writer runs.
	snapshotStaged bool
	settled        <-chan struct{}
	settle         func(ok bool)

	requests  requests
	reads     reads
	changes   changes
	ticks     int
	heard     int         // the tick of the last message from a leader
	durable   group.Index // the last observed durable index of the state machine
	role      core.Role
	committed group.Index // the commit index after the last step
}

func newMember(w *world, id group.MemberID, clockPercent int) *member {
	return &member{
		w: w, id: id, clockPercent: clockPercent,
		disk: simdisk.New(simdisk.Options{LazyRemove: statemachine.RemovedInBackground}),
	}
}

// logDir is the directory of a member's Raft log, next to statemachine.Dir.
const logDir = "log"

// after schedules a task for the current incarnation.
func (m *member) after(delay time.Duration, run func()) {
	incarnation := m.incarnation
	m.w.after(delay, func() {
		if m.incarnation == incarnation {
			m.whenRunning(run)
		}
	})
}

// start boots the member from its disk. This must succeed unless the disk lied about syncs.
func (m *member) start() {
	m.incarnation++
	m.mayFail = false
	err := m.runStep(m.open)
	if m.captured != nil {
		m.close()
		m.crashed(m.captured)
		m.w.counts[CrashesInTask]++
		if m.forceNew {
			m.w.counts[AloneCutShort]++
		}
		m.restartLater()
		return
	}
	if err != nil {
		m.close()
		m.w.fail("member %s failed to restart: %w", m.id, err)
		return
	}
	if m.forceNew {
		m.w.invariants.checkForcedCluster(m)
		m.forceNew = false
	}
	m.up = true
	m.w.trace.note("start", uint64(m.id), uint64(m.driver.Position().Index), m.log.Boot())
	m.w.log.Debug("start", "member", m.id, "boot", m.log.Boot(),
		"applied", m.driver.Position().Index)
	m.w.invariants.started(m)
	m.w.detector.started(m)
	m.role = core.Follower
	m.after(drawTime(m.w.rng, 0, tickInterval), m.tick)
	m.after(drawMean(m.w.rng, m.w.profile.flushEvery), m.flush)
	m.startMaintenance()
	m.poll()
}

func (m *member) open() error {
	var err error
	if err := m.disk.MkdirAll(statemachine.Dir, 0o755); err != nil {
		return err
	}
	if m.state, err = m.w.driver.Open(m.disk, m.founders(), !m.hasState,
		m.openKeeper()); err != nil {
		return fmt.Errorf("failed to open the state machine: %w", err)
	}
	if m.lacksConfiguration() {
		// A server does not start as a voter in this state. Undo the fault, as an operator must.
		m.flipCurrent()
		if err := m.state.Close(); err != nil {
			return err
		}
		return m.open()
	}
	m.reopenedCorrupt()
	m.table, _ = m.state.(memberTable)
	m.openHub()
	m.attachAuthModel()
	if err := m.openLog(); err != nil {
		return err
	}
	m.noteReached(m.log) // includes entries left by a failed append
	m.served.starting(m)
	before := m.state.Position().Index
	cfg := driver.Config{
		ID: m.id, Log: memberLog{observedLog{m.log, m}, m.log, m},
		StateMachine: observedState{m.state, m}, Env: environment{m}, Observer: observer{m},
		ObserveAppend: m.keeper.tracker.Appended, Witness: witnessEnvironment{m},
		WitnessRecord: m.witnessRecord,
		SaveHistory:   m.saveHistory, SavedHistory: readHistory(m.disk),
		ElectionTicks: electionTicks, HeartbeatTicks: heartbeatTicks, StallTicks: stallTicks,
		Limits: m.w.profile.limits(), Logger: m.w.log, Now: m.time, Pipelining: m.pipelining,
	}
	if m.forceNew {
		cfg.Alone = m.forceNewCluster()
	}
	if m.driver, err = driver.New(cfg); err != nil {
		return err
	}
	m.saveHistory(m.driver.History().History().Encode())
	if m.driver.Position().Index != before && !m.forceNew {
		m.w.counts[SnapshotsInstalledAtStart]++
	}
	m.loop, m.writer, m.applier = m.driver.NewLoop(), m.driver.NewWriter(), m.driver.NewApplier()
	return nil
}

// founders returns the initial voters of the member's state machine.
func (m *member) founders() []group.MemberID {
	if m.joins {
		return nil
	}
	return m.w.initial
}

func (m *member) logOptions(fs *simdisk.FS) raftlog.Options {
	return raftlog.Options{
		FS: fs, Dir: logDir,
		Identity:         raftlog.Identity{Cluster: 1, Member: m.id},
		SegmentSizeBytes: m.w.profile.segmentBytes,
		CacheBytes:       m.w.profile.cacheBytes,
		Logger:           m.w.repairLogger(),
	}
}

func (m *member) openLog() error {
	opts := m.logOptions(m.disk)
	exists, err := raftlog.Exists(m.disk, logDir)
	if err != nil {
		return err
	}
	if exists || m.hasState {
		m.log, err = raftlog.Open(opts)
		return err
	}
	pos := m.state.Position()
	if m.joins {
		opts.FirstBoot = 2 + uint64(m.w.now/time.Millisecond)
	}
	m.log, err = raftlog.Create(opts, raftlog.Snapshot{Index: pos.Index, Term: pos.Term})
	return err
}

// noteReached updates m.reached after each change of the log. It reads the log itself, because the
// member's next message may already acknowledge that index even if a crash interrupts everything
// else.
func (m *member) noteReached(log core.Log) {
	if last, err := log.LastIndex(); err == nil {
		m.reached = max(m.reached, last)
	}
}

func (m *member) leader() group.MemberID {
	if !m.up {
		return 0
	}
	return m.driver.Leadership().Leader
}

// waiting returns the number of requests that are waiting for a response.
func (m *member) waiting() int {
	n := len(m.requests.waiting) + len(m.reads.waiting)
	if m.changes.inflight != nil {
		n++
	}
	return n
}
