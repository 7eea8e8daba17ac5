package sim

import (
	cryptorand "crypto/rand"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/lab/sim/serializable"
	"github.com/kvorum/kvorum/lab/sim/statemachine"
	"github.com/kvorum/kvorum/replica/group"
)

// world is the complete state of one run. It is not safe for concurrent use.
type world struct {
	seed    uint64
	rng     *rand.Rand
	profile profile
	driver  statemachine.Driver

	queue
	// members lists every member ever created; ID n is at index n-1. active lists those that have
	// not stopped permanently, in ID order.
	members []*member
	active  []*member
	net     network
	clients []*client
	// open holds the membership changes that may still be applied, and proposed all that were
	// proposed.
	open     []*change
	proposed map[group.Origin]*change
	watchers []*watcher
	holders  []*holder
	initial  []group.MemberID // the initial voters

	// healing is set once fault injection has stopped and all faults have been repaired.
	healing bool
	// stepsAtNow counts the events since the clock last advanced.
	stepsAtNow int
	// stamp is the logical clock for the call and return times in the history.
	stamp   int64
	values  int // counter that makes each written value unique
	history history.History

	detector  detector
	witnesses witnessStore
	burst     burstClients
	leases    map[lease.ID]*leaseRecord
	authModel authModel
	locks     lockService

	stopCoroutines []func()

	invariants invariants
	counts     Counts
	trace      trace
	log        *slog.Logger
	err        error // the first violation ends the run
}

// RunResult is the result of one seed.
type RunResult struct {
	Seed       uint64 `json:"seed"`
	Members    int    `json:"members"`
	RealStore  bool   `json:"real_store"`
	Operations int    `json:"operations"`
	// Trace is a hash of all events, in order. It is the same for every run of the seed with the
	// same binary.
	Trace uint64 `json:"trace"`
	// Violation describes the failure, or is empty if the run passed.
	Violation string `json:"violation,omitempty"`
	Counts    Counts `json:"counts"`
}

// seeding guards the process-wide source of Raft's election timeouts, which each run replaces.
var seeding sync.Mutex

// seedProcess makes Raft draw its election timeouts from the seed until restore is called. It
// blocks until the previous caller has called restore.
func seedProcess(seed uint64) (restore func()) {
	seeding.Lock()
	before := cryptorand.Reader
	var key [32]byte
	binary.LittleEndian.PutUint64(key[:], seed)
	cryptorand.Reader = rand.NewChaCha8(key)
	return func() {
		cryptorand.Reader = before
		seeding.Unlock()
	}
}

// runSeed runs one seed. Runs within a process are serialized.
func runSeed(seed uint64, o Options) RunResult {
	defer seedProcess(seed)()
	w := newWorld(seed, o)
	w.run()
	r := RunResult{
		Seed: seed, Members: len(w.initial), RealStore: w.profile.realStore,
		Operations: len(w.history), Trace: w.trace.sum(), Counts: w.counts,
	}
	if w.err != nil {
		r.Violation = w.err.Error()
	}
	return r
}

func newWorld(seed uint64, o Options) *world {
	assert.Enable()
	w := &world{
		seed:      seed,
		rng:       rand.New(rand.NewPCG(seed, 0x6b766f72756d)),
		leases:    map[lease.ID]*leaseRecord{},
		proposed:  map[group.Origin]*change{},
		authModel: newAuthModel(),
		log:       slog.New(slog.DiscardHandler),
	}
	w.profile = drawProfile(w.rng, o.Members, o.Store)
	drawMembership(rand.New(rand.NewPCG(seed, 0x6d656d62657273)), &w.profile)
	drawPipelining(rand.New(rand.NewPCG(seed, 0x706970656c696e65)), &w.profile)
	// A separate random source keeps the other runs unchanged.
	w.profile.tenants = rand.New(rand.NewPCG(seed, 0x74656e616e7473)).IntN(2) == 0
	drawWitness(rand.New(rand.NewPCG(seed, 0x7769746e657373)), &w.profile, o)
	if o.Scenario == "" && w.profile.tenants && w.profile.realStore && w.profile.operators > 0 &&
		w.profile.lossAt == 0 && !w.profile.witness.enabled {
		w.profile.autopilot = true
		w.profile.faults = append(w.profile.faults, faultWipe)
	}
	if o.Scenario == "" {
		drawCongestion(rand.New(rand.NewPCG(seed, 0x636f6e67657374)), &w.profile)
		drawCorruption(rand.New(rand.NewPCG(seed, 0x636f7272757074)), &w.profile, o)
		drawQuiet(rand.New(rand.NewPCG(seed, 0x7175696574)), &w.profile)
		drawLateTasks(rand.New(rand.NewPCG(seed, 0x6c617465)), &w.profile)
		drawMaintenance(rand.New(rand.NewPCG(seed, 0x75706b656570)), &w.profile)
		drawPastReads(rand.New(rand.NewPCG(seed, 0x70617374)), &w.profile)
		w.profile.stallsDatabases = true
		w.profile.flipsBits = true
	} else {
		scenarios[o.Scenario](&w.profile)
	}
	w.profile.tenants = w.profile.tenants && w.profile.realStore
	// A forced new cluster can lose a lock, and a witness does not affect the protocol.
	w.profile.locks = w.profile.realStore && o.Scenario == "" && w.profile.lossAt == 0 &&
		!w.profile.corrupts && !w.profile.witness.enabled &&
		rand.New(rand.NewPCG(seed, 0x6c6f636b73)).IntN(2) == 1
	w.driver = statemachine.Memory{}
	if w.profile.realStore {
		w.driver = statemachine.Store{Repairable: w.profile.corrupts}
		w.counts[RealStores]++
	}
	if o.Verbose != nil {
		w.log = slog.New(slog.NewTextHandler(o.Verbose, &slog.HandlerOptions{
			Level: slog.LevelDebug, ReplaceAttr: w.replaceTime,
		}))
	}
	w.net = network{w: w, cuts: map[link]int{}, queues: map[link]linkQueue{}}
	for i := range w.profile.members {
		m := w.addMachine(w.profile.clockPercent[i])
		w.initial = append(w.initial, m.id)
	}
	w.invariants = newInvariants(w.initial)
	for i := range w.profile.clients {
		w.clients = append(w.clients, &client{w: w, id: i, seen: map[string]history.KV{}})
	}
	for i := range w.profile.watchers {
		w.watchers = append(w.watchers, &watcher{w: w, id: i})
	}
	for range w.profile.holders {
		w.holders = append(w.holders, &holder{w: w})
	}
	return w
}

// replaceTime replaces the real time in a log record with the simulated time.
func (w *world) replaceTime(_ []string, a slog.Attr) slog.Attr {
	if a.Key == slog.TimeKey {
		return slog.Duration("at", w.now)
	}
	return a
}

// run executes the whole run: faults and load, then healing, then the final checks.
func (w *world) run() {
	defer w.failOnPanic() // a member that has broken an invariant may break another as it stops
	defer w.stopAll()
	defer w.failOnPanic()
	w.log.Debug("profile", "profile", fmt.Sprintf("%+v", w.profile))
	for _, m := range w.active {
		m.start()
	}
	for _, c := range w.clients {
		c.think()
	}
	for _, x := range w.watchers {
		x.follow()
	}
	for _, h := range w.holders {
		h.begin()
	}
	if w.profile.users {
		(&admin{w: w}).begin()
	}
	if w.profile.tenants {
		tenantAdmin{w}.schedule()
	}
	if w.profile.pastReads {
		pastReader{w}.schedule()
	}
	if w.profile.autopilot {
		pilot{w}.schedule()
	}
	for range w.profile.operators {
		(&operator{w: w}).begin()
	}
	if w.burst.w = w; w.profile.crowded {
		w.burst.schedule()
	}
	if w.locks.w = w; w.profile.locks {
		w.locks.begin()
	}
	w.detector.begin(w)
	w.witnesses.begin(w)
	stalls := w.beginDatabaseStalls()
	w.scheduleFault()
	if at := w.profile.lossAt; at != 0 {
		w.after(at, w.loseAllButOne)
	}
	w.runUntil(faultTime)
	w.heal()
	w.settleMembership()
	w.locks.finish()
	w.checkProgress()
	w.checkLeases()
	w.checkWatchers()
	w.checkHistory()
	w.detector.checkFailover()
	w.drillWitness()
	stalls.runDrill()
}

// runUntil runs events until the clock reaches end or a violation occurs.
func (w *world) runUntil(end time.Duration) {
	for w.err == nil && len(w.heap) > 0 && w.heap[0].at <= end {
		w.step()
	}
	w.now = max(w.now, end)
}

// maxStepsPerInstant limits the number of events without the clock advancing. More indicate a busy
// loop.
const maxStepsPerInstant = 100_000

// step runs the next event.
func (w *world) step() {
	before := w.now
	w.next()()
	if w.now > before {
		w.stepsAtNow = 0
	} else if w.stepsAtNow++; w.stepsAtNow > maxStepsPerInstant {
		w.fail("%d events ran without the clock advancing: a member is in a busy loop",
			w.stepsAtNow)
	}
}

// runWhile runs events while cond is true, at most until end. It reports whether cond became false
// without a violation.
func (w *world) runWhile(end time.Duration, cond func() bool) bool {
	for w.err == nil && cond() {
		if len(w.heap) == 0 || w.heap[0].at > end {
			return false
		}
		w.step()
	}
	return w.err == nil
}

// fail records the first violation.
func (w *world) fail(format string, args ...any) {
	if w.err == nil {
		w.err = fmt.Errorf("after %v: %w", w.now, fmt.Errorf(format, args...))
	}
}

// heal repairs all faults. From now on, the network and the disks are reliable and all members run.
func (w *world) heal() {
	w.healing = true
	w.trace.note("heal", 0, uint64(w.now), 0)
	w.net.heal()
	w.profile.witness.failPercent, w.witnesses.missing = 0, 0
	for _, m := range slices.Clone(w.active) {
		m.resume()
		m.disarm()
		if !m.up && !m.ended {
			m.start()
		}
	}
}

// checkProgress verifies that a write and a read succeed on every member, and that all members
// converge, within healTime.
func (w *world) checkProgress() {
	if w.err != nil {
		return
	}
	end := w.now + healTime
	for _, m := range w.current() {
		probe := &client{
			w: w, id: len(w.clients) + int(m.id), seen: map[string]history.KV{}, only: m,
			retry: true,
		}
		for _, what := range []opKind{opPut, opRange} {
			done := false
			probe.call(what, func(history.Operation) { done = true })
			if !w.runWhile(end, func() bool { return !done }) {
				w.fail("no progress: a %s on member %s did not succeed within %v of healing (its "+
					"leader is %s)",
					[...]string{opPut: "write", opRange: "read"}[what], m.id, healTime, m.leader())
				return
			}
		}
	}
	if !w.runWhile(end, func() bool { return !w.converged() }) {
		w.fail("no progress: the members did not converge within %v of healing: %s",
			healTime, w.positions())
	}
}

// current returns the members of the latest configuration.
func (w *world) current() []*member {
	var out []*member
	for _, id := range w.invariants.configs.now().Members() {
		out = append(out, w.members[id-1])
	}
	return out
}

// converged reports whether all members have applied all committed entries and no request is
// pending.
func (w *world) converged() bool {
	for _, m := range w.current() {
		if !m.up || uint64(m.driver.Position().Index) != w.invariants.lastCommitted ||
			m.applierDue || m.corruption.present ||
			m.driver.Applies.Len() > 0 {
			return false
		}
	}
	// A removed member may still have a pending write that the others have applied.
	return !slices.ContainsFunc(w.members, func(m *member) bool { return m.up && m.waiting() > 0 })
}

func (w *world) positions() string {
	var s string
	for _, m := range w.active {
		if m.up {
			s += fmt.Sprintf("member %s at entry %d with %d waiting; ", m.id,
				m.driver.Position().Index, m.waiting())
		}
	}
	return s + fmt.Sprintf("committed %d", w.invariants.lastCommitted)
}

// checkHistory checks the clients' history.
func (w *world) checkHistory() {
	if w.err != nil {
		return
	}
	for _, m := range w.current() {
		kvs, err := m.state.Read(lowestKey, highestKey)
		if err != nil {
			w.fail("failed to read the final state of member %s: %w", m.id, err)
			return
		}
		if err := serializable.Acknowledged(w.history, kvs, m.state.Revision()); err != nil {
			w.fail("final state of member %s: %w", m.id, err)
			return
		}
		w.burst.check(m)
	}
	if err := serializable.All(w.history); err != nil {
		w.fail("%w", err)
	}
}

// failOnPanic turns a panic into the run's violation. It must be deferred directly.
func (w *world) failOnPanic() {
	if p := recover(); p != nil {
		w.fail("panic: %v\n%s", p, debug.Stack())
	}
}

// stopAll releases the members' resources.
func (w *world) stopAll() {
	for _, stop := range w.stopCoroutines {
		stop()
	}
	for _, m := range w.members {
		if m.up {
			m.halt()
		}
	}
}

// addMachine adds a machine with an empty disk.
func (w *world) addMachine(clockPercent int) *member {
	m := newMember(w, group.MemberID(len(w.members)+1), clockPercent)
	w.members = append(w.members, m)
	w.active = append(w.active, m)
	return m
}
