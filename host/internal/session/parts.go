package session

import (
	"fmt"

	"github.com/kvorum/kvorum/host/internal/digest"
)

// The part number of a command identifies it among the commands of its call. It has four forms:
//
//	0 | 0 | position                                      below feature level 2
//	1 | 0 | content, 32 bits | site, 16 bits | position   the position has 14 bits
//	0 | 1 | hash of the name, 62 bits                     below feature level 3
//	1 | 1 | its first 45 bits | exact | digest, 16 bits
//
// The position counts the unnamed commands of an attempt. The content is a hash of the command, and
// of how often the attempt has proposed it before. The digest is a hash of the command. The
// site is 0 and exact is set, except in commands of releases up to 0.7.0, which a log may hold.
const (
	fingerprintBit = 1 << 63
	namedBit       = 1 << 62
	contentMask    = (1<<32 - 1) << 30
	siteMask       = (1<<16 - 1) << 14
	positionMask   = 1<<14 - 1
	exactBit       = 1 << 16
	digestMask     = 1<<16 - 1
)

// contentPart returns the part number of an unnamed command, without a site and a position.
func contentPart(hash, repeats uint64) uint64 {
	return fingerprintBit | digest.Mix(digest.Mix(hash, 0), repeats)&contentMask
}

func namedPart(name string) uint64 {
	hash, _ := implicitSession(name)
	return hash&^fingerprintBit | namedBit
}

// withDigest converts the result of namedPart to the form of feature level 3.
func withDigest(named, hash uint64) uint64 {
	return fingerprintBit | identity(named) | exactBit | hash&digestMask
}

func isNamed(number uint64) bool { return number&namedBit != 0 }

// identity returns the bits of a part number that are equal in all attempts.
func identity(number uint64) uint64 {
	if isNamed(number) {
		return number &^ (fingerprintBit | exactBit | digestMask)
	}
	if number&fingerprintBit != 0 {
		return number &^ (siteMask | positionMask)
	}
	return number
}

// findResult returns the result for a part that an earlier attempt has already applied, or
// ErrCommandMismatch if that attempt applied a different command at the same position.
func findResult(kept []part, number, level uint64) (r Reply, found bool) {
	for _, p := range kept {
		hasFingerprints := p.number&number&fingerprintBit != 0
		switch differing := p.number ^ number; {
		case differing == 0, level >= 3 && identity(p.number) == identity(number):
			return p.cached(), true
		case level < 2 || (p.number|number)&namedBit != 0:
		case hasFingerprints && differing&contentMask == 0:
			return p.cached(), true
		case differing&positionMask != 0:
		case !hasFingerprints: // one attempt preceded the upgrade to level 2
			return p.cached(), true
		case number&siteMask != 0 && differing&siteMask == 0:
			r, found = p.cached(), true // unless the content of a later part matches
		default:
			r, found = Reply{Err: ErrCommandMismatch}, true
		}
	}
	return r, found
}

// cached returns the reply to a command that matches p.
func (p part) cached() Reply {
	r := p.clone()
	r.Part = p.number
	return r
}

// partCounts counts results of one call. From feature level 3, a command carries the counts that
// its proposer has examined, and is applied only if the call has no more. Results are never removed
// from an open call, so this is a compare-and-swap: it also stops a delayed earlier attempt.
type partCounts struct{ unnamed, named uint64 }

// anyParts is the partCounts of a command that is applied regardless of other results.
var anyParts = partCounts{MaxOpenCalls, MaxOpenCalls}

func (c *partCounts) add(number uint64) {
	if isNamed(number) {
		c.named++
	} else {
		c.unnamed++
	}
}

// check returns an unexaminedParts if kept exceeds the counts.
func (c partCounts) check(kept []part) error {
	var actual partCounts
	for _, p := range kept {
		actual.add(p.number)
	}
	if actual.unnamed <= c.unnamed && actual.named <= c.named {
		return nil
	}
	numbers := make([]uint64, len(kept))
	for i, p := range kept {
		numbers[i] = p.number
	}
	return &unexaminedParts{numbers}
}

// unexaminedParts is the reply to a command that was not applied because of its partCounts.
type unexaminedParts struct {
	numbers []uint64 // of all results of the call
}

func (e *unexaminedParts) Error() string {
	return fmt.Sprintf("the call already has %d results", len(e.numbers))
}
