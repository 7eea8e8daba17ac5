package host

import (
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math/bits"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/util/varint"
	"github.com/kvorum/kvorum/replica"
)

// ErrDiverged is returned, wrapped, if members applied the same commands with different effects.
// Members compare a hash of each command's result, of whether it was rejected, and of the writes to
// its Batch. Error messages are not compared. See also StateHasher and Config.SkipDivergenceCheck.
//
// By default, a mismatch is only reported; see Member.Divergence. With Config.StopOnDivergence, a
// member that differs from a majority of the voters stops with this error, also after a restart.
// While the voters differ and no majority agrees, such members keep replicating and accept
// membership changes, but Propose, Read and Query return this error.
var ErrDiverged = errors.New("state divergence detected")

// StateHasher is an optional interface for a StateMachine. The host cannot see what Apply changes
// in memory, so without this interface it detects divergence only once a result differs.
type StateHasher interface {
	// StateHash returns a hash of the state. It is called up to twice per second and blocks Apply,
	// so maintain the hash incrementally if the state is large.
	//
	// Equal states must have equal hashes, regardless of map iteration order, in all programs that
	// support the given application version. A state machine without this method has the hash 0,
	// so a program that adds the method must return 0 for the earlier versions.
	StateHash(version uint64) uint64
}

const (
	// unknownHash is never compared. A member that skips the divergence check has this hash, and
	// passes it on in its snapshots.
	unknownHash = 0
	// firstHash is the running hash before the first command and after each checkpoint.
	firstHash = 1
)

// mix combines a hash with a value. For a given value, different hashes have different results.
func mix(hash, value uint64) uint64 {
	return bits.RotateLeft64((hash^value)*0x9e3779b97f4a7c15, 29) + 0x632be59bd9b4e019
}

func hashBytes(b []byte) uint64 {
	return uint64(len(b))<<32 | uint64(crc32.Checksum(b, castagnoli))
}

// hashWrite returns the hash of one write to a Batch.
func hashWrite(operation uint64, a, b []byte) uint64 {
	return mix(mix(mix(operation, hashBytes(a)), hashBytes(b)), 0)
}

// recordEffects adds an application command to the running hash. writes is the sum of hashWrite
// over its writes, so that their order does not matter.
func (l *hostState) recordEffects(command []byte, r reply, writes uint64) {
	result, effects := hashBytes(r.result), ^uint64(0)
	if r.err == nil {
		effects = mix(result, writes)
	}
	l.trail.add(l.entry.index, command, effects)
	if !l.unchecked.Load() { // a load is cheaper than a store
		l.unchecked.Store(true)
	}
	switch hash := l.running.hash; {
	case hash == unknownHash || l.skipCheck.Load():
		l.running.hash = unknownHash
	case r.err != nil:
		l.running.hash = mix(hash, ^uint64(0))
	default:
		l.running.hash = mix(mix(hash, result), writes)
	}
}

// checkpoint is a point in the log at which members compare their running hashes. Each voter
// proposes its hash, and every member checks its own against those of the voters. A checkpoint is
// settled when a majority agrees, and only then can the next one begin. It is immutable.
type checkpoint struct {
	Index Index `json:"index"`
	// Hash is the hash of the local state. It is the only replicated value that can differ between
	// members. A snapshot carries it together with the state that it describes.
	Hash    uint64              `json:"hash"`
	Reports map[MemberID]uint64 `json:"reports,omitempty"`
	// Conflict is set if the voters differ and no majority is expected soon.
	Conflict bool `json:"conflict,omitempty"`
}

// tally is the result of counting the reports of a checkpoint.
type tally struct {
	settled  bool
	majority uint64 // unknownHash if every voter abstained
	differ   bool
	complete bool // every voter has reported
}

// tally counts the voters' reports. A voter that reports unknownHash abstains.
func (c *checkpoint) tally(voters []MemberID) tally {
	t, votes, electorate := tally{complete: true}, make(map[uint64]int), len(voters)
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
	t.settled, t.differ = electorate == 0, len(votes) > 1
	for hash, n := range votes {
		if 2*n > electorate {
			t.settled, t.majority = true, hash
		}
	}
	return t
}

func (l *hostState) applyCheckpoint() reply {
	next := *l.features()
	if next.Checkpoint != nil {
		return reply{}
	}
	hash := l.running.hash
	switch {
	case l.skipCheck.Load():
		hash = unknownHash
	case hash != unknownHash && l.hasher != nil:
		hash ^= l.hasher.StateHash(next.Version) * 0x9e3779b97f4a7c15
	}
	next.Checkpoint, l.running.hash = &checkpoint{Index: l.entry.index, Hash: hash}, firstHash
	l.unchecked.Store(false)
	l.trail.seal(l.entry.index)
	l.setFeatures(next)
	select {
	case l.checkpointed <- struct{}{}:
	default:
	}
	return reply{}
}

// hashAt returns the hash that this member reports and checks at c.
func (l *hostState) hashAt(c *checkpoint) uint64 {
	if l.skipCheck.Load() {
		return unknownHash
	}
	return c.Hash
}

// reportCommand reports a member's hash at c. overdue declares a conflict if the voters differ,
// without waiting for the missing reports.
func reportCommand(c *checkpoint, from MemberID, hash uint64, overdue bool) []byte {
	flag := uint64(0)
	if overdue {
		flag = 1
	}
	return encodeCommand(kindReport, uint64(c.Index), uint64(from), hash, flag)
}

func (l *hostState) applyReport(rest []byte) reply {
	d := varint.Decoder{Rest: rest}
	index, from, hash, overdue := Index(d.Uint()), MemberID(d.Uint()), d.Uint(), d.Count(1) == 1
	if !d.Done() {
		return reply{err: errMalformedCommand}
	}
	next := *l.features()
	if next.Checkpoint == nil || next.Checkpoint.Index != index {
		return reply{}
	}
	c := *next.Checkpoint
	c.Reports = make(map[MemberID]uint64)
	maps.Copy(c.Reports, next.Checkpoint.Reports)
	c.Reports[from] = hash
	t := c.tally(l.entry.position.Config.Voters)
	switch {
	case !t.settled:
		c.Conflict = t.differ && (c.Conflict || overdue || t.complete)
		next.Checkpoint = &c
	case l.hashAt(&c) == t.majority, l.hashAt(&c) == unknownHash, t.majority == unknownHash:
		next.Checkpoint = nil
	default:
		d := &divergence{checkpoint: &c, detected: l.entry.index, majority: t.majority}
		if l.stopOnDivergence {
			halted := l.halt(d)
			if l.locate != nil { // after the stop, this member could no longer reach its peers
				l.locate(d)
			}
			return halted
		}
		l.mismatch.CompareAndSwap(nil, d)
		next.Checkpoint = nil
	}
	l.setFeatures(next)
	return reply{}
}

// divergence is the error of a state that differs from that of other voters.
type divergence struct {
	checkpoint *checkpoint
	detected   Index
	majority   uint64                 // unknownHash if no majority agrees
	cause      atomic.Pointer[string] // the first command that differs, once it is known
}

func (d *divergence) Error() string {
	what := fmt.Sprintf("the commands before index %d", d.checkpoint.Index)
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

func (d *divergence) Unwrap() error { return ErrDiverged }

// checkServing returns an error if the state must not be served to the application.
func (l *hostState) checkServing() error {
	if err := l.haltError(); err != nil {
		return err
	}
	if l.closed.Load() {
		return replica.ErrStopped
	}
	if c := l.features().Checkpoint; c != nil && c.Conflict && l.stopOnDivergence &&
		!l.skipCheck.Load() {
		return fmt.Errorf("%w: the voters differ at index %d, and no majority agrees: start the "+
			"voters that are down, or choose one member to keep and remove the others with "+
			"\"kvorum raftadmin MEMBER remove_server NAME\"", ErrDiverged, c.Index)
	}
	return nil
}
