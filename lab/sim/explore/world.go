package explore

import (
	"errors"
	"fmt"
	"math/bits"
	"slices"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// model holds what all states of a group share.
type model struct {
	setup *setup
	// automata is indexed by slot. It has nil for a slot that is not in use.
	automata [maxSlots]*automaton
	all      slots
	// steps counts the steps that have been checked, in all worlds.
	steps int
}

// world is a state of the group. Its slices and pointers are shared between worlds, so a step
// replaces them instead of modifying them.
type world struct {
	*model
	states [maxSlots]*localState
	// network holds the packets in transit, sorted by link, and within a link by age.
	network []*packet
	ledger  *ledger
	// changes is the number of configuration changes that have been proposed.
	changes uint8
}

func newWorld(s *setup) (world, error) {
	w := world{model: &model{setup: s}, ledger: newLedger()}
	add := func(id slot, p process) {
		w.automata[id] = newAutomaton(p)
		w.states[id] = w.automata[id].initial
		w.all = w.all.with(id)
	}
	addsWitness := func(r group.Reconfiguration) bool { return r.AddWitness != 0 }
	if s.config.Witness != 0 || slices.ContainsFunc(s.changes, addsWitness) {
		add(witnessSlot, newWitnessStore())
	}
	for id := slot(1); int(id) <= s.members; id++ {
		m, err := newMember(id, s)
		if err != nil {
			return w, err
		}
		add(id, m)
	}
	return w, nil
}

// members returns the states of the members, without the witness's store.
func (w *world) members() []*localState { return w.states[1 : 1+w.setup.members] }

func (w *world) fingerprint() uint64 {
	h := mix(w.ledger.fingerprint, uint64(w.changes))
	for _, s := range w.states {
		if s != nil {
			h = mix(h, s.fingerprint)
		}
	}
	for _, p := range w.network {
		h = mix(h, p.fingerprint)
	}
	return h
}

// take executes a choice, and checks the invariants.
func (w *world) take(c choice) error {
	if c.kind == run {
		return w.run(c.members, nil)
	}
	t := w.transition(c)
	if c.kind == deliver {
		first := c.at
		for first > 0 && linkOf(w.network[first-1]) == linkOf(c.packet) {
			first--
		}
		w.network = slices.Concat(w.network[:first], reliable(w.network[first:c.at]),
			w.network[c.at+1:])
	}
	w.send(t.packets)
	return w.advance(c, t)
}

// transition returns the effect of c, which must not be a run, on its process.
func (w *world) transition(c choice) *transition {
	if c.kind == duplicate {
		c.kind = deliver
	}
	return w.automata[c.slot].step(w.states[c.slot], c.input)
}

// errViolation is wrapped by every error that reports a broken invariant.
var errViolation = errors.New("violation")

// advance is the part of take that does not concern the network.
func (w *world) advance(c choice, t *transition) error {
	w.steps++
	if t.err != nil {
		return fmt.Errorf("%w: process %d stops: %w", errViolation, c.slot, t.err)
	}
	if c.kind == reconfigure {
		w.changes++
	}
	before := w.states[c.slot]
	w.states[c.slot] = t.to
	if c.slot == witnessSlot {
		return nil
	}
	if err := w.check(c.slot, before.view, t.reads); err != nil {
		return fmt.Errorf("%w: %w", errViolation, err)
	}
	return nil
}

// reliable returns the packets that can be delayed but not lost: snapshots and their results. The
// transport reports the loss of a snapshot, and Raft then sends it again.
func reliable(packets []*packet) (kept []*packet) {
	for _, p := range packets {
		if _, result := p.event.(core.SnapshotSent); result || p.isSnapshot() {
			kept = append(kept, p)
		}
	}
	return kept
}

func linkOf(p *packet) int { return int(p.from)*maxSlots + int(p.to) }

func (w *world) send(packets []*packet) {
	if len(packets) == 0 {
		return
	}
	network := make([]*packet, len(w.network), len(w.network)+len(packets))
	copy(network, w.network)
	for _, p := range packets {
		at := len(network)
		for at > 0 && linkOf(network[at-1]) > linkOf(p) {
			at--
		}
		network = slices.Insert(network, at, p)
	}
	w.network = network
}

// maxRunSteps is far more than any run needs.
const maxRunSteps = 2000

// run does the pending work of a set of members, and delivers the packets between them. If observe
// is not nil, it is called after each step, and ends the run by returning false.
func (w *world) run(members slots, observe func(choice) bool) error {
	for range maxRunSteps {
		c, pending := w.nextWork(members)
		if !pending {
			return nil
		}
		err := w.take(c)
		if observe != nil && !observe(c) {
			return err
		}
		if err != nil {
			return err
		}
	}
	return fmt.Errorf("%w: the members exchange messages forever, without any tick", errViolation)
}

// nextWork returns the next step of a run. Local work comes first, so that few steps are pending at
// any time.
func (w *world) nextWork(members slots) (c choice, pending bool) {
	for id, s := range w.states {
		c = choice{slot: slot(id)}
		switch {
		case !members.has(c.slot):
			continue
		case s.holding:
			c.kind = resume
		case s.writing:
			c.kind = write
		case s.applying:
			c.kind = apply
		default:
			continue
		}
		return c, true
	}
	for at, p := range w.network {
		if members.has(p.from) && members.has(p.to) && w.states[p.to].accepts(p) {
			return choice{slot: p.to, input: input{kind: deliver, packet: p}, at: at}, true
		}
	}
	return c, false
}

// runSets returns the sets for which a run is a choice: the whole group, and its smallest
// majorities.
func (m *model) runSets() []slots {
	sets := []slots{m.all}
	majority := bits.OnesCount8(uint8(m.all))/2 + 1
	for set := slots(1); set < m.all; set++ {
		if set&^m.all == 0 && bits.OnesCount8(uint8(set)) == majority {
			sets = append(sets, set)
		}
	}
	return sets
}
