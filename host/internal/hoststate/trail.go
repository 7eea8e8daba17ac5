package hoststate

import (
	"fmt"
	"slices"
	"sync"

	"github.com/kvorum/kvorum/replica/group"
)

// Limits of a trail, which takes at most 5 MiB.
const (
	maxTrailCommands    = 1 << 14 // after each checkpoint
	maxTrailCheckpoints = 4
	trailPrefixBytes    = 32
)

// trail records the effects of recent commands. A checkpoint shows only that members differ; their
// trails show at which command. It is local to a member and is not stored.
type trail struct {
	open []tracedCommand // since the last checkpoint; owned by the apply goroutine

	mu     sync.Mutex
	sealed []sealedTrail // oldest first
}

type sealedTrail struct {
	checkpoint group.Index
	commands   []tracedCommand
}

type tracedCommand struct {
	index   group.Index
	effects uint64 // hash of the result and the writes
	size    int
	prefix  [trailPrefixBytes]byte
}

func (t *trail) add(index group.Index, command []byte, effects uint64) {
	if len(t.open) < maxTrailCommands {
		t.open = append(t.open, tracedCommand{index: index, effects: effects, size: len(command)})
		copy(t.open[len(t.open)-1].prefix[:], command)
	}
}

// seal assigns the commands so far to a checkpoint.
func (t *trail) seal(checkpoint group.Index) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var next []tracedCommand
	if len(t.sealed) == maxTrailCheckpoints {
		next = t.sealed[0].commands[:0] // new buffers would be a quarter of a member's allocations
		t.sealed = slices.Delete(t.sealed, 0, 1)
	}
	t.sealed = append(t.sealed, sealedTrail{checkpoint, t.open})
	t.open = next
}

// before returns the recorded commands that a checkpoint covers.
func (t *trail) before(checkpoint group.Index) []tracedCommand {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.sealed {
		if s.checkpoint == checkpoint {
			return slices.Clone(s.commands)
		}
	}
	return nil
}

// Trail returns an index and a hash for each recorded command that a checkpoint covers.
func (s *State) Trail(checkpoint group.Index) (out []uint64) {
	for _, c := range s.trail.before(checkpoint) {
		out = append(out, uint64(c.index), c.effects)
	}
	return out
}

// Locate sets the cause of d, if a voter with another hash has the command in its trail.
func (s *State) Locate(d *Divergence) {
	if s.opts.PeerTrail == nil {
		return
	}
	c := d.Checkpoint
	own := s.trail.before(c.Index)
	for id, hash := range c.Reports {
		if len(own) == 0 || hash == c.Hash || hash == unknownHash ||
			d.majority != unknownHash && hash != d.majority {
			continue
		}
		if cause := firstDifference(own, s.opts.PeerTrail(id, c.Index)); cause != "" {
			d.cause.Store(&cause)
			return
		}
	}
}

// firstDifference describes the first command whose effects differ from those in a peer's
// State.Trail. Either trail can lack commands at its ends, so they are aligned by entry.
func firstDifference(own []tracedCommand, response []uint64) string {
	theirs := make(map[group.Index][]uint64)
	for ; len(response) >= 2; response = response[2:] {
		theirs[group.Index(response[0])] = append(theirs[group.Index(response[0])], response[1])
	}
	for len(own) > 0 {
		n := 1
		for n < len(own) && own[n].index == own[0].index {
			n++
		}
		effects := theirs[own[0].index]
		for i, c := range own[:n] {
			if len(effects) == n && c.effects != effects[i] {
				return fmt.Sprintf("command %d at index %d (%d bytes, starting with %q)", i+1,
					c.index, c.size, c.prefix[:min(c.size, trailPrefixBytes)])
			}
		}
		own = own[n:]
	}
	return ""
}
