package session

import (
	"cmp"
	"errors"
	"slices"
	"sync"

	"github.com/kvorum/kvorum/replica"
)

// attempt matches the commands that one attempt of a call proposes to one group with those of
// earlier attempts, by the rule at ErrCommandMismatch. It is safe for concurrent use.
// docs/internals/decisions/0030-retried-commands.md explains why the rule cannot decide more cases.
type attempt struct {
	// serial admits one unnamed command at a time. Of concurrent ones, all but the first would have
	// to be proposed again.
	serial chan struct{}

	mu    sync.Mutex
	slots []slot // unnamed commands, by position
	// own has the identity of each part that this attempt has proposed or matched. examined has the
	// numbers of those that are known to have a result.
	own, examined []uint64
	// aliases maps a named part to the unnamed one under which an earlier attempt applied it.
	aliases map[uint64]uint64
}

// slot is a position that a command has taken.
type slot struct {
	hash, repeats uint64
	number        uint64
	// failed is set if the command's last proposal failed, and refused if none had an effect.
	failed, refused bool
}

// proposal is a command of an attempt.
type proposal struct {
	hash  uint64 // of the content
	level uint64 // of the group
	// send replicates the command. It returns no error if the application has a result for it.
	send func(part uint64, examined partCounts) (*Reply, error)
}

// proposeUnnamed proposes a command at the next position.
func (a *attempt) proposeUnnamed(p proposal) (*Reply, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	at := a.takeSlotLocked(p)
	r, err := a.proposeLocked(a.slots[at].number, p)
	s := &a.slots[at]
	s.failed, s.refused = err != nil, s.refused && err != nil && !errors.Is(err, replica.ErrUnknown)
	return r, err
}

// takeSlotLocked numbers an unnamed command and returns its position.
func (a *attempt) takeSlotLocked(p proposal) int {
	// A handler's own retry keeps its position, because the next attempt may not need that retry.
	at := slices.IndexFunc(a.slots, func(s slot) bool { return s.failed && s.hash == p.hash })
	if at < 0 {
		s := slot{hash: p.hash, repeats: a.repeatsLocked(p.hash), refused: true}
		// Below level 2, other content in a refused command's position could receive its result.
		at = slices.IndexFunc(a.slots, func(s slot) bool { return s.failed && s.refused })
		if at < 0 || p.level < 2 {
			at, a.slots = len(a.slots), append(a.slots, s)
		}
		a.slots[at] = s
	}
	s := &a.slots[at]
	s.failed, s.number = false, uint64(at)
	if p.level >= 2 {
		s.number = contentPart(p.hash, s.repeats) | uint64(at)&positionMask
	}
	return at
}

// repeatsLocked returns how many commands of this attempt have had the given content.
func (a *attempt) repeatsLocked(hash uint64) (n uint64) {
	for _, s := range a.slots {
		if s.hash == hash {
			n = max(n, s.repeats+1)
		}
	}
	return n
}

// propose proposes a command whose part number does not depend on its position.
func (a *attempt) propose(number uint64, p proposal) (*Reply, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if isNamed(number) && p.level >= 3 {
		number = withDigest(number, p.hash)
	}
	return a.proposeLocked(number, p)
}

// proposeLocked releases the lock while the command is in flight. It repeats the proposal only
// after it has examined more results, of which there are at most MaxOpenCalls.
func (a *attempt) proposeLocked(number uint64, p proposal) (*Reply, error) {
	a.own = appendNew(a.own, identity(number))
	for examined := a.examined; ; {
		part, counts := cmp.Or(a.aliases[identity(number)], number), anyParts
		if p.level >= 3 {
			counts = condition(number, examined)
		}
		a.mu.Unlock()
		r, err := p.send(part, counts)
		a.mu.Lock()
		if err == nil {
			a.acceptLocked(r.Part)
		}
		others, ok := err.(*unexaminedParts)
		if !ok {
			return r, err
		}
		if !a.examineLocked(number, p.hash, others.numbers) {
			return nil, ErrCommandMismatch
		}
		examined = others.numbers
	}
}

// condition returns the counts under which a part may be applied.
func condition(number uint64, examined []uint64) (c partCounts) {
	for _, other := range examined {
		c.add(other)
	}
	if isNamed(number) { // a result with another name belongs to another command
		c.named = anyParts.named
	}
	return c
}

// examineLocked reports whether the results of the call show that a command is either new, or was
// applied without its name.
func (a *attempt) examineLocked(number, hash uint64, results []uint64) (decided bool) {
	if a.aliases[identity(number)] != 0 { // by a concurrent proposal with the same name
		return true
	}
	decided = true
	repeats := a.repeatsLocked(hash)
	for _, other := range results {
		switch {
		case slices.Contains(a.own, identity(other)):
			a.acceptLocked(other)
		case isNamed(number) && identity(other) == contentPart(hash, repeats):
			if a.aliases == nil {
				a.aliases = make(map[uint64]uint64)
			}
			a.aliases[identity(number)] = other
			a.slots = append(a.slots, slot{hash: hash, repeats: repeats, number: other})
			a.acceptLocked(other)
			return true
		case !isNamed(number) || !isNamed(other): // only two names are certainly two commands
			decided = false
		}
	}
	return decided
}

// acceptLocked records that a result belongs to a command of this attempt.
func (a *attempt) acceptLocked(number uint64) {
	a.own, a.examined = appendNew(a.own, identity(number)), appendNew(a.examined, number)
}

func appendNew(set []uint64, n uint64) []uint64 {
	if slices.Contains(set, n) {
		return set
	}
	return append(set, n)
}
