package hoststate

import (
	"fmt"
	"maps"
	"sync/atomic"

	"github.com/kvorum/kvorum/host/internal/digest"
	"github.com/kvorum/kvorum/host/internal/session"
	"github.com/kvorum/kvorum/internal/util/wire"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// unknownHash is never compared. A member that skips the divergence check has this hash, and
	// passes it on in its snapshots.
	unknownHash = 0
	// firstHash is the running hash before the first command and after each checkpoint.
	firstHash = 1
)

// recordEffects adds an application command to the running hash.
func (s *State) recordEffects(command []byte, r session.Reply, writes uint64) {
	result, effects := digest.Bytes(r.Result), ^uint64(0)
	if r.Err == nil {
		effects = digest.Mix(result, writes)
	}
	s.trail.add(s.entry.index, command, effects)
	if !s.unchecked.Load() { // a load is cheaper than a store
		s.unchecked.Store(true)
	}
	switch hash := s.running.hash; {
	case hash == unknownHash || s.opts.SkipCheck:
		s.running.hash = unknownHash
	case r.Err != nil:
		s.running.hash = digest.Mix(hash, ^uint64(0))
	default:
		s.running.hash = digest.Mix(digest.Mix(hash, result), writes)
	}
}

// TakeHash returns the running hash and restarts it. It is only for a state outside a group.
func (s *State) TakeHash() (hash uint64) {
	hash, s.running.hash = s.running.hash, firstHash
	return hash
}

// Checkpoint is a point in the log at which members compare their running hashes. Each voter
// proposes its hash, and every member checks its own against those of the voters. A checkpoint is
// settled when a majority agrees, and only then can the next one begin. It is immutable.
type Checkpoint struct {
	Index group.Index `json:"index"`
	// Hash is the hash of the local state. It is the only replicated value that can differ between
	// members. A snapshot carries it together with the state that it describes.
	Hash    uint64                    `json:"hash"`
	Reports map[group.MemberID]uint64 `json:"reports,omitempty"`
	// Conflict is set if the voters differ and no majority is expected soon.
	Conflict bool `json:"conflict,omitempty"`
}

// Tally is the result of counting the reports of a checkpoint.
type Tally struct {
	Settled  bool   // a majority agrees
	majority uint64 // unknownHash if every voter abstained
	Differ   bool   // the reports are not all equal
	complete bool   // every voter has reported
}

// Tally counts the voters' reports. A voter that reports unknownHash abstains.
func (c *Checkpoint) Tally(voters []group.MemberID) Tally {
	t, votes, electorate := Tally{complete: true}, make(map[uint64]int), len(voters)
	for _, id := range voters {
		switch hash, reported := c.Reports[id]; {
		case !reported:
			t.complete = false
		case hash == unknownHash:
			electorate--
		default:
			votes[hash]++
		}
	}
	t.Settled, t.Differ = electorate == 0, len(votes) > 1
	for hash, n := range votes {
		if 2*n > electorate {
			t.Settled, t.majority = true, hash
		}
	}
	return t
}

func (s *State) applyCheckpoint() session.Reply {
	next := *s.features()
	if next.Checkpoint != nil {
		return session.Reply{}
	}
	hash := s.running.hash
	switch {
	case s.opts.SkipCheck:
		hash = unknownHash
	case hash != unknownHash && s.opts.StateHash != nil:
		hash ^= s.opts.StateHash(next.Version) * 0x9e3779b97f4a7c15
	}
	next.Checkpoint, s.running.hash = &Checkpoint{Index: s.entry.index, Hash: hash}, firstHash
	s.unchecked.Store(false)
	s.trail.seal(s.entry.index)
	s.setFeatures(next)
	select {
	case s.checkpointed <- struct{}{}:
	default:
	}
	return session.Reply{}
}

// HashAt returns the hash that this member reports and checks at c.
func (s *State) HashAt(c *Checkpoint) uint64 {
	if s.opts.SkipCheck {
		return unknownHash
	}
	return c.Hash
}

func (s *State) applyReport(rest []byte) session.Reply {
	d := wire.Decoder{Rest: rest}
	index, from := group.Index(d.Uint()), group.MemberID(d.Uint())
	hash, overdue := d.Uint(), d.Count(1) == 1
	if !d.Done() {
		return session.Reply{Err: errMalformedCommand}
	}
	next := *s.features()
	if next.Checkpoint == nil || next.Checkpoint.Index != index {
		return session.Reply{}
	}
	c := *next.Checkpoint
	c.Reports = make(map[group.MemberID]uint64)
	maps.Copy(c.Reports, next.Checkpoint.Reports)
	c.Reports[from] = hash
	t := c.Tally(s.entry.position.Config.Voters)
	switch {
	case !t.Settled:
		c.Conflict = t.Differ && (c.Conflict || overdue || t.complete)
		next.Checkpoint = &c
	case s.HashAt(&c) == t.majority, s.HashAt(&c) == unknownHash, t.majority == unknownHash:
		next.Checkpoint = nil
	default:
		d := &Divergence{Checkpoint: &c, Detected: s.entry.index, majority: t.majority}
		if s.opts.StopOnDivergence {
			halted := s.halt(d)
			s.Locate(d) // after the stop, this member could no longer reach its peers
			return halted
		}
		s.mismatch.CompareAndSwap(nil, d)
		next.Checkpoint = nil
	}
	s.setFeatures(next)
	return session.Reply{}
}

// Divergence is the error of a state that differs from that of other voters.
type Divergence struct {
	Checkpoint *Checkpoint
	Detected   group.Index            // of the report that settled the checkpoint
	majority   uint64                 // unknownHash if no majority agrees
	cause      atomic.Pointer[string] // the first command that differs, once it is known
}

func (d *Divergence) Error() string {
	what := fmt.Sprintf("the commands before index %d", d.Checkpoint.Index)
	if cause := d.cause.Load(); cause != nil {
		what = *cause
	}
	where := "a majority of the voters"
	if d.majority == unknownHash {
		where = "other voters, and no majority agrees"
	}
	return fmt.Sprintf("%v: %s had different results or writes here than on %s", ErrDiverged, what,
		where)
}

func (d *Divergence) Unwrap() error { return ErrDiverged }

// Checkpoint returns the open checkpoint, or nil.
func (s *State) Checkpoint() *Checkpoint { return s.features().Checkpoint }

// CheckpointDue reports whether there are effects to compare, and a checkpoint can begin.
func (s *State) CheckpointDue() bool {
	f := s.features()
	return f.Level > 0 && f.Checkpoint == nil && s.unchecked.Load()
}

// CheckpointBegun is signaled when a checkpoint begins. It supports one receiver.
func (s *State) CheckpointBegun() <-chan struct{} { return s.checkpointed }

// Mismatch returns the first divergence that did not halt the state, or nil.
func (s *State) Mismatch() *Divergence { return s.mismatch.Load() }
