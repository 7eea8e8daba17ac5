package explore

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// process is a member or the witness's store. It is deterministic.
type process interface {
	// step executes an input. An error is a violation.
	step(input, *output) error
	view() *view
}

// view is what the choices and the invariants need to know about a state of a process.
type view struct {
	core.Status
	boot uint64
	// log is Raft's log. storedLast and floor are the bounds of the log on the disk.
	log        []entry
	storedLast point
	floor      group.Index
	// applied and config describe the state machine.
	applied []entry
	config  group.Configuration

	corrupt, missing, unflushed bool
	// These report pending work. installing is set while a pending write has a snapshot.
	writing, applying, holding, installing bool
	writeLags, applyLags                   bool
	// tears is the number of ways in which the oldest pending write can be torn.
	tears int

	canPropose bool
	// waiting is set while any request is in flight, and changing while a configuration change is.
	waiting, changing bool
	reads             byte // the ID of the last read
}

// localState is a distinct state of one process.
type localState struct {
	*view
	fingerprint uint64
	// The state was first reached from parent, by the input via.
	parent *localState
	via    input
	// checkpoint may be nil, except in the initial state.
	checkpoint checkpoint
	edges      []edge
}

// edge is the result of an input.
type edge struct {
	input
	*transition
}

type transition struct {
	to *localState
	output
	err error
}

// automaton remembers the transitions of one process. A state of the group combines states of
// processes, so most steps of a search repeat a transition and need not execute the code again.
type automaton struct {
	live process
	// at is the state that live is in, or nil.
	at      *localState
	initial *localState
	states  map[uint64]*localState
	// packets interns the packets that the process has sent.
	packets map[uint64]*packet
	// checkpointed is a ring of the states that have a checkpoint, and oldest its next victim.
	checkpointed [maxCheckpoints]*localState
	oldest       int
}

// maxCheckpoints limits the memory of an automaton. A checkpoint takes about 10 KiB.
const maxCheckpoints = 1 << 13

func newAutomaton(p process) *automaton {
	initial := &localState{
		view: p.view(), fingerprint: fingerprint(p), checkpoint: newCheckpoint(p),
	}
	return &automaton{
		live: p, at: initial, initial: initial,
		states:  map[uint64]*localState{initial.fingerprint: initial},
		packets: map[uint64]*packet{},
	}
}

// step returns the result of an input in the state from.
func (a *automaton) step(from *localState, in input) *transition {
	for _, e := range from.edges {
		if e.input == in {
			return e.transition
		}
	}
	t := a.execute(from, in)
	from.edges = append(from.edges, edge{in, t})
	return t
}

func (a *automaton) execute(from *localState, in input) *transition {
	a.enter(from)
	t := &transition{}
	a.at = nil
	t.err = a.live.step(in, &t.output)
	if t.err != nil {
		return t
	}
	for i, p := range t.packets {
		t.packets[i] = a.intern(p)
	}
	hash := fingerprint(a.live)
	t.to = a.states[hash]
	if t.to == nil {
		t.to = &localState{view: a.live.view(), fingerprint: hash, parent: from, via: in}
		a.states[hash] = t.to
	}
	a.at = t.to
	return t
}

// enter puts the live process into the state s, and makes sure that s has a checkpoint.
func (a *automaton) enter(s *localState) {
	switch {
	case a.at == s:
	case s.checkpoint != nil:
		s.checkpoint.restore()
	default:
		a.enter(s.parent)
		err := a.live.step(s.via, new(output))
		if err != nil || fingerprint(a.live) != s.fingerprint {
			panic(fmt.Sprintf("repeating %s gave another state (error: %v): the process is not "+
				"deterministic, or a checkpoint is incomplete", s.via.kind, err))
		}
	}
	a.at = s
	if s.checkpoint != nil {
		return
	}
	if victim := a.checkpointed[a.oldest]; victim != nil {
		victim.checkpoint = nil
	}
	s.checkpoint = newCheckpoint(a.live)
	a.checkpointed[a.oldest] = s
	a.oldest = (a.oldest + 1) % maxCheckpoints
}

func (a *automaton) intern(p *packet) *packet {
	hash := fingerprint(p)
	if known := a.packets[hash]; known != nil {
		return known
	}
	p.fingerprint = hash
	if p.message != nil {
		p.message = proto.CloneOf(p.message) // its entries share an array with Raft's log
	}
	a.packets[hash] = p
	return p
}
