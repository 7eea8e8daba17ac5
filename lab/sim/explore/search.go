package explore

import (
	"fmt"
	"math"
	"math/bits"
	"strings"
)

// unlimited is the value of a bound that does not apply.
const unlimited = math.MaxUint8

// bounds limits the executions that begin in one start state.
type bounds struct {
	// steps limits all steps, events the events among them, and actors the number of processes that
	// take a step other than a run.
	steps, events, actors uint8
	// each limits the runs and each kind of event.
	each [numKinds]uint8
	// heals requires the group to recover from every state.
	heals bool
}

// after returns the bounds that remain after c. actors holds the processes that have taken a step.
func (b bounds) after(c choice, actors slots) (bounds, slots) {
	spend := func(left *uint8) {
		if *left != unlimited {
			*left--
		}
	}
	spend(&b.steps)
	for _, k := range []kind{c.kind, c.variation} {
		if k.isEvent() {
			spend(&b.events)
		}
		if k.isEvent() || k == run {
			spend(&b.each[k])
		}
	}
	if c.kind != run && b.actors != unlimited {
		actors = actors.with(c.slot)
	}
	return b, actors
}

// allowed returns the runs and the events that the bounds still allow.
func (b *bounds) allowed() (set kinds) {
	for k := run; k < numKinds; k++ {
		if b.each[k] > 0 && (k == run || b.events > 0) {
			set |= 1 << k
		}
	}
	return set
}

// violation is a broken invariant, with the steps that lead to it.
type violation struct {
	cause error
	// from is the number of steps of the history that precede steps.
	from  int
	steps []choice
	// depth is the bound on the steps of the search.
	depth uint8
}

func (v *violation) Error() string {
	var text strings.Builder
	fmt.Fprintf(&text, "%v\nat depth %d, after %d steps of the history, and then:", v.cause,
		v.depth, v.from)
	for _, c := range v.steps {
		fmt.Fprintf(&text, "\n\t%s", c)
	}
	return text.String()
}

// search is a depth-first search of all executions within some bounds.
type search struct {
	// stepsLeft has, for the hash of each visited world and its other bounds, the most steps with
	// which it was explored.
	stepsLeft map[uint64]uint8
	// healed has the worlds that have recovered, without the packets that healing loses.
	healed map[uint64]bool
	// stack holds the choices of all worlds on path.
	stack []choice
	path  []choice
}

// result describes a search that found no violation.
type result struct {
	// depth is the bound on the steps of an execution, and steps the number of steps checked.
	depth uint8
	steps int
	// healed is the number of worlds from which the group has recovered.
	healed int
}

// explore checks every execution that begins in one of starts and stays within b. The error is a
// *violation.
func explore(starts []world, b bounds) (result, error) {
	s := &search{stepsLeft: map[uint64]uint8{}, healed: map[uint64]bool{}}
	before := starts[0].steps
	for i, w := range starts {
		if err := s.visit(&w, b, 0); err != nil {
			return result{}, &violation{cause: err, from: i, steps: s.path, depth: b.steps}
		}
	}
	return result{depth: b.steps, steps: starts[0].steps - before, healed: len(s.healed)}, nil
}

// deepen repeats explore with one more step each time, so a violation comes with a shortest
// execution. From minDepth on, it stops before a search that, at the last rate of growth, would
// check more than budget steps.
func deepen(starts []world, b bounds, budget int, minDepth uint8) (result, error) {
	last := result{steps: len(starts)}
	b.steps = 1
	if b.heals {
		b.steps = 0 // a recovery takes dozens of steps by itself
	}
	for ; ; b.steps++ {
		r, err := explore(starts, b)
		if err != nil {
			return r, err
		}
		exhausted := r.steps == last.steps || r.steps*r.steps/last.steps > budget
		if exhausted && r.depth >= minDepth {
			return r, nil
		}
		last = r
	}
}

// visit explores the successors of w. After an error, s.path leads to the violation.
func (s *search) visit(w *world, b bounds, actors slots) error {
	key := mix(w.fingerprint(), uint64(b.events)<<8|uint64(actors))
	for _, left := range b.each[run:] {
		key = key*257 + uint64(left)
	}
	if left, seen := s.stepsLeft[key]; seen && left >= b.steps {
		return nil
	}
	s.stepsLeft[key] = b.steps
	if b.heals {
		if err := s.heal(*w); err != nil {
			return err
		}
	}
	if b.steps == 0 {
		return nil
	}

	may := w.all
	if bits.OnesCount8(uint8(actors)) == int(b.actors) {
		may = actors
	}
	base := len(s.stack)
	s.stack = w.choices(s.stack, may, b.allowed())
	for i, end := base, len(s.stack); i < end; i++ {
		c := s.stack[i]
		s.path = append(s.path, c)
		if err := s.follow(w, c, b, actors); err != nil {
			return err
		}
		s.path = s.path[:len(s.path)-1]
	}
	s.stack = s.stack[:base]
	return nil
}

// follow takes one choice in w, and explores the result.
func (s *search) follow(w *world, c choice, b bounds, actors slots) error {
	next, isLast := *w, b.steps == 1 && !b.heals
	if c.kind != run {
		t := w.transition(c)
		if t.to == w.states[c.slot] && len(t.packets) == 0 {
			return nil // it has no effect, so whatever can follow is also possible without it
		}
		if isLast {
			return next.advance(c, t) // most steps are last ones, and need no network
		}
	}
	if err := next.take(c); err != nil || isLast {
		return err
	}
	b, actors = b.after(c, actors)
	return s.visit(&next, b, actors)
}

func (s *search) heal(w world) error {
	w.network = reliable(w.network)
	key := w.fingerprint()
	if s.healed[key] {
		return nil
	}
	s.healed[key] = true
	if w.heal(nil) == nil {
		return nil
	}
	// Repeat it, to add its steps to the path.
	return w.heal(func(c choice) bool {
		s.path = append(s.path, c)
		return true
	})
}
