package sim

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/lab/sim/statemachine"
	"github.com/kvorum/kvorum/replica/group"
)

// With Options.Mistakes, a run is a sequence of things that operators do to disks. Those create
// several histories, which the invariants of a world cannot describe, so a site has its own
// processes (mistakesprocess.go) and its own oracle (mistakesoracle.go).

// mistakeKind is what an operator does. Most kinds apply to a set of machines.
type mistakeKind int

const (
	mistakeStart mistakeKind = iota
	mistakeStop
	mistakeKill
	mistakeCutPower
	mistakeIsolate
	mistakeHeal
	mistakeCopy
	// The kinds from here on can lead to a second history.
	mistakeRevert
	mistakeUnmount
	mistakeMount
	mistakeSwap
	mistakeForce
	mistakeRevertWitness
	mistakeKinds
	// mistakeDemote prepares a run, and is never drawn.
	mistakeDemote = mistakeKinds
)

var mistakeNames = [...]string{
	"start", "stop", "kill", "cut the power of", "isolate", "reconnect", "copy the disk of",
	"restart with a copy", "restart with an empty disk", "restart with the previous disk",
	"swap the disks of", "force a new cluster on", "revert the witness to a copy from", "demote",
}

// mistake is one step of a sequence.
type mistake struct {
	kind     mistakeKind
	machines []group.MemberID
	choice   int           // selects a copy
	then     time.Duration // until the next step
}

func (m mistake) String() string {
	return fmt.Sprintf("%s %v, wait %v", mistakeNames[m.kind], m.machines, m.then)
}

// site is the state of one run of mistakes. It is not safe for concurrent use.
type site struct {
	queue
	rng      *rand.Rand
	driver   statemachine.Driver
	machines []*machine // ID n is at index n-1
	witness  group.MemberID
	record   group.WitnessRecord
	// recordCopies holds the witness's record at each time that a disk was copied.
	recordCopies []group.WitnessRecord

	oracle oracle
	writes int
	counts Counts
	trace  trace
	log    *slog.Logger
	err    error
}

// machine is a host with a fixed member ID.
type machine struct {
	id       group.MemberID
	mounted  *volume
	previous []*volume // the disks that the operator has taken out, oldest first
	copies   []*volume
	isolated bool
	wanted   bool     // a supervisor restarts the process if it stops by itself
	process  *process // nil while it is down
}

// volume is a disk, with what the oracle knows about its contents.
type volume struct {
	fs      *simdisk.FS
	record  group.WitnessRecord // the saved copy of the witness's record
	force   bool                // a forced new cluster is due
	used    bool
	protect holdings
}

func newVolume() *volume {
	return &volume{fs: simdisk.New(simdisk.Options{LazyRemove: statemachine.RemovedInBackground})}
}

// runMistakes runs the sequence of one seed. If it fails, the violation lists the steps that are
// needed to reproduce a failure.
func runMistakes(seed uint64, o Options) RunResult {
	assert.Enable()
	rng := rand.New(rand.NewPCG(seed, 0x6d697374616b6573))
	members, witness := pick(rng, 1, 2, 2, 3, 3, 3, 5), o.Witness
	if witness = witness || members == 2; o.Members != 0 {
		members = o.Members
	} else if o.Witness {
		members = 2
	}
	realStore := (rng.IntN(16) == 0 && o.Store == StoreDrawn || o.Store == StoreReal) && !witness
	steps := drawMistakes(rng, members, witness)
	images := seed%scenarioPeriod == imagesScenario && members > 2 && !witness
	if images {
		steps = drawImages(rng, members)
	}
	if images && rng.IntN(3) != 0 || seed%scenarioPeriod == learnerScenario && members > 2 {
		steps = slices.Insert(steps, 0,
			mistake{kind: mistakeDemote, machines: []group.MemberID{1}, then: 5 * time.Second})
	}
	run := func(steps []mistake, log *slog.Logger) *site {
		defer seedProcess(seed)()
		s := newSite(seed, members, witness && members > 1, realStore)
		if log != nil {
			s.log = log
		}
		s.oracle.images = images
		s.run(steps)
		return s
	}
	var log *slog.Logger
	if o.Verbose != nil {
		log = slog.New(slog.NewTextHandler(o.Verbose, &slog.HandlerOptions{
			Level: slog.LevelDebug,
			ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
				if a.Key == slog.TimeKey {
					return slog.Attr{}
				}
				return a
			},
		}))
	}
	s := run(steps, log)
	r := RunResult{
		Seed: seed, Members: members, RealStore: realStore, Operations: s.writes,
		Trace: s.trace.sum(), Counts: s.counts,
	}
	if s.err == nil {
		return r
	}
	for i := len(steps) - 1; i >= 0 && !images; i-- { // a partial restore may conflict
		shorter := slices.Delete(slices.Clone(steps), i, i+1)
		if again := run(shorter, nil); again.err != nil {
			steps, s = shorter, again
		}
	}
	var text strings.Builder
	for i, m := range steps {
		fmt.Fprintf(&text, "\n  %d. %s", i+1, m)
	}
	r.Violation = fmt.Sprintf("%v\nshortest sequence found, with %d members:%s", s.err, members,
		&text)
	return r
}

// drawMistakes draws a sequence. Each enables only some kinds, so that rare combinations occur.
func drawMistakes(rng *rand.Rand, members int, witness bool) (steps []mistake) {
	kinds := []mistakeKind{mistakeStart, mistakeStart, mistakeKill, mistakeCopy, mistakeRevert}
	for kind := range mistakeKinds {
		if rng.IntN(2) == 0 && (kind != mistakeRevertWitness || witness) &&
			(kind != mistakeForce && kind != mistakeSwap || rng.IntN(3) == 0) {
			kinds = append(kinds, kind)
		}
	}
	for range 4 + rng.IntN(12) {
		m := mistake{
			kind: pick(rng, kinds...), choice: rng.IntN(1000),
			then: pick[time.Duration](rng, 0, 0, 50, 700, 3000, 3000, 7000) * time.Millisecond,
		}
		for _, i := range rng.Perm(members)[:pick(rng, 1, 1, 1+rng.IntN(members), members)] {
			m.machines = append(m.machines, group.MemberID(i+1))
		}
		steps = append(steps, m)
	}
	return steps
}

func newSite(seed uint64, members int, witness, realStore bool) *site {
	s := &site{
		rng: rand.New(rand.NewPCG(seed, 0x73697465)), driver: statemachine.Memory{},
		log: slog.New(slog.DiscardHandler),
	}
	s.oracle = oracle{s: s, before: map[string]string{}}
	if realStore {
		s.driver = statemachine.Store{}
		s.counts[RealStores]++
	}
	if witness {
		s.witness = group.WitnessID(1)
		s.record = group.WitnessRecord{Witness: s.witness, Sequence: 1}
		s.counts[WitnessRuns]++
	}
	for i := range members {
		s.machines = append(s.machines, &machine{id: group.MemberID(i + 1), mounted: newVolume()})
	}
	return s
}

// settleTime is how long a site runs after the last step, with everything started and connected.
const settleTime = 14 * time.Second

func (s *site) run(steps []mistake) {
	defer func() {
		if p := recover(); p != nil {
			s.fail("panic: %v\n%s", p, debug.Stack())
		}
		for _, m := range s.machines {
			s.halt(m, simdisk.KeepAll)
		}
	}()
	var all []group.MemberID
	for _, m := range s.machines {
		all = append(all, m.id)
	}
	s.write()
	for _, m := range slices.Concat(
		[]mistake{{kind: mistakeStart, machines: all, then: 3 * time.Second}}, steps,
		[]mistake{
			{kind: mistakeHeal, machines: all},
			{kind: mistakeStart, machines: all, then: settleTime},
		},
	) {
		s.log.Debug("step", "at", s.now, "step", m.String())
		s.trace.note("mistake", uint64(m.kind), uint64(len(m.machines)), uint64(s.now))
		s.commit(m)
		for end := s.now + m.then; s.err == nil && len(s.heap) > 0 && s.heap[0].at <= end; {
			s.next()()
		}
		s.oracle.checkStates()
	}
	s.oracle.checkOutcome()
}

// commit executes a step.
func (s *site) commit(step mistake) {
	if step.kind >= mistakeRevert && step.kind != mistakeDemote {
		s.counts[Mistakes]++
		s.oracle.note(step.kind)
	}
	switch step.kind {
	case mistakeCopy:
		s.recordCopies = append(s.recordCopies, s.record)
	case mistakeRevertWitness:
		if n := len(s.recordCopies); n > 0 {
			s.record = s.recordCopies[step.choice%n]
		}
		return
	case mistakeSwap:
		a, b := s.machines[step.machines[0]-1], s.machines[step.choice%len(s.machines)]
		s.halt(a, simdisk.KeepAll)
		s.halt(b, simdisk.KeepAll)
		if a.mounted.used && b.mounted.used {
			a.mounted, b.mounted = b.mounted, a.mounted
		}
		s.start(a)
		s.start(b)
		return
	}
	for _, id := range step.machines {
		s.commitOn(s.machines[id-1], step)
	}
}

func (s *site) commitOn(m *machine, step mistake) {
	replace := func(next *volume) {
		s.halt(m, simdisk.KeepAll)
		m.previous, m.mounted = append(m.previous, m.mounted), next
		s.start(m)
	}
	switch step.kind {
	case mistakeStart:
		s.start(m)
	case mistakeStop:
		m.wanted = false
		s.stop(m)
	case mistakeKill:
		m.wanted = false
		s.halt(m, simdisk.KeepAll)
	case mistakeCutPower:
		m.wanted = false
		s.halt(m, simdisk.DrawLoss(s.rng))
	case mistakeIsolate, mistakeHeal:
		m.isolated = step.kind == mistakeIsolate
		s.oracle.changed()
	case mistakeCopy:
		if m.process != nil {
			s.oracle.protectSettled(m.process)
		}
		m.copies = append(m.copies, s.clone(m.mounted))
	case mistakeRevert:
		if n := len(m.copies); n > 0 {
			replace(s.clone(m.copies[step.choice%n]))
		}
	case mistakeUnmount:
		replace(newVolume())
	case mistakeMount:
		if n := len(m.previous); n > 0 {
			next := m.previous[n-1]
			m.previous = m.previous[:n-1]
			replace(next)
		}
	case mistakeDemote:
		s.demote(m)
	case mistakeForce:
		s.halt(m, simdisk.KeepAll)
		m.mounted.force = m.mounted.used
		s.start(m)
	}
}

// clone returns a snapshot of a disk.
func (s *site) clone(v *volume) *volume {
	c := *v
	c.fs = v.fs.Crash(s.rng, simdisk.KeepAll)
	return &c
}

// fail records the first violation.
func (s *site) fail(format string, args ...any) {
	if s.err == nil {
		s.err = fmt.Errorf("after %v: %w", s.now, fmt.Errorf(format, args...))
	}
}
