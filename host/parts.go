package host

import (
	"errors"
	"runtime"
	"slices"
	"strings"
	"sync"
)

// The part number of a command identifies it among the commands of its call. It has three forms:
//
//	0 | 0 | position                                      below feature level 2
//	1 | 0 | content, 32 bits | site, 16 bits | position   the position has 14 bits
//	0 | 1 | hash of the name, 62 bits
//
// The position counts the unnamed commands of an attempt. The content is a hash of the command, and
// of how often the attempt has proposed it before.
//
// Different content at the same position is either another command, because the handler took
// another path, or the same command with a new timestamp or random ID. It counts as the latter if
// the handler has not read the state, and proposes from the same call stack. The site is a hash of
// that stack, or 0 if the handler may have read the state. The proposer withdraws that assumption
// if the rest of the attempt contradicts it; see partsOfAttempt.
const (
	fingerprintBit = 1 << 63
	namedBit       = 1 << 62
	contentMask    = (1<<32 - 1) << 30
	siteMask       = (1<<16 - 1) << 14
	positionMask   = 1<<14 - 1
)

// findResult returns the result for a part that an earlier attempt has already applied, or
// ErrCommandMismatch if that attempt applied a different command at the same position.
func findResult(kept []part, number, level uint64) (r reply, found bool) {
	for _, p := range kept {
		hasFingerprints := p.number&number&fingerprintBit != 0
		switch differing := p.number ^ number; {
		case differing == 0:
			return p.clone(), true
		case level < 2 || (p.number|number)&namedBit != 0:
		case hasFingerprints && differing&contentMask == 0:
			return p.clone(), true
		case differing&positionMask != 0:
		case !hasFingerprints: // one attempt preceded the upgrade to level 2
			return p.clone(), true
		case number&siteMask != 0 && differing&siteMask == 0:
			r, found = p.clone(), true // unless the content of a later part matches
			r.assumed = p.number
		default:
			r, found = reply{err: ErrCommandMismatch}, true
		}
	}
	return r, found
}

// partsOfAttempt numbers the unnamed commands that one attempt of a call proposes to one group. It
// is safe for concurrent use.
type partsOfAttempt struct {
	mu    sync.Mutex
	slots []slot         // by position
	sites map[uint64]int // number of proposals from each site
	// assumed has the parts of earlier attempts that were taken for a command of this attempt
	// although their content differs.
	assumed []uint64
}

// slot is a position that a command has taken.
type slot struct {
	hash, repeats uint64
	number        uint64
	// failed is set if the command's last proposal failed, and refused if none had an effect.
	failed, refused bool
}

// begin returns the position and the part number of a command. Unless it returns an error, end must
// follow. hasRead is set if the handler may have read the state.
func (a *partsOfAttempt) begin(hash, site, level uint64, hasRead bool) (int, uint64, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.sites == nil {
		a.sites = make(map[uint64]int)
	}
	a.sites[site]++
	// A handler's own retry keeps its position, because the next attempt may not need that retry.
	at := slices.IndexFunc(a.slots, func(s slot) bool { return s.failed && s.hash == hash })
	if at < 0 {
		s := slot{hash: hash, refused: true}
		for _, other := range a.slots {
			if other.hash == hash {
				s.repeats = max(s.repeats, other.repeats+1)
			}
		}
		// Below level 2, other content in a refused command's position could receive its result.
		at = slices.IndexFunc(a.slots, func(s slot) bool { return s.failed && s.refused })
		if at < 0 || level < 2 {
			at, a.slots = len(a.slots), append(a.slots, s)
		}
		a.slots[at] = s
	}
	s := &a.slots[at]
	s.failed, s.number = false, uint64(at)
	if level >= 2 {
		s.number = contentPart(hash, s.repeats) | uint64(at)&positionMask
		if !hasRead {
			s.number |= site
		}
	}
	if slices.ContainsFunc(a.assumed, a.isRefutedLocked) {
		s.failed = true
		return 0, 0, ErrCommandMismatch
	}
	return at, s.number, nil
}

// end records the outcome of the proposal at a position, and returns its error. err is nil if the
// state machine has replied.
func (a *partsOfAttempt) end(at int, r *reply, err error) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if r != nil && r.assumed != 0 {
		if a.assumed = append(a.assumed, r.assumed); a.isRefutedLocked(r.assumed) {
			err = ErrCommandMismatch
		}
	}
	s := &a.slots[at]
	s.failed, s.refused = err != nil, s.refused && err != nil && !errors.Is(err, ErrUnknown)
	return err
}

// isRefutedLocked reports whether an assumed part may belong to another command after all: the
// attempt also proposes the content of that part, or it runs a loop, whose order may have changed.
func (a *partsOfAttempt) isRefutedLocked(assumed uint64) bool {
	return a.sites[assumed&siteMask] > 1 || slices.ContainsFunc(a.slots, func(s slot) bool {
		return (s.number^assumed)&(fingerprintBit|contentMask) == 0
	})
}

// contentPart returns the part number of an unnamed command, without a site and a position.
func contentPart(hash, repeats uint64) uint64 {
	return fingerprintBit | mix(mix(hash, 0), repeats)&contentMask
}

func namedPart(name string) uint64 {
	hash, _ := implicitSession(name)
	return hash&^fingerprintBit | namedBit
}

// sites caches the result of callSite by stack.
var sites sync.Map

// callSite returns a hash of the application's call stack, in the position of siteMask and never 0.
// A retry during a deployment reaches another build, so the hash covers only the names of the
// functions, and the lines relative to their beginning.
func callSite() uint64 {
	var stack [24]uintptr
	depth := runtime.Callers(2, stack[:])
	if site, ok := sites.Load(stack); ok {
		return site.(uint64)
	}
	hash, frames := uint64(firstHash), runtime.CallersFrames(slices.Clone(stack[:depth]))
	for more := true; more; {
		var f runtime.Frame
		if f, more = frames.Next(); isLibraryFunction(f.Function) {
			continue
		}
		if f.Func != nil { // the beginning of an inlined function is not available
			_, first := f.Func.FileLine(f.Entry)
			f.Line -= first
		}
		hash = mix(mix(hash, hashBytes([]byte(f.Function))), uint64(f.Line))
	}
	site := max(mix(hash, 0)&siteMask, positionMask+1)
	sites.Store(stack, site)
	return site
}

func isLibraryFunction(name string) bool {
	return strings.HasPrefix(name, "github.com/kvorum/kvorum/host.") ||
		strings.HasPrefix(name, "google.golang.org/grpc.") || strings.HasPrefix(name, "runtime.")
}
