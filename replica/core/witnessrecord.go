package core

import (
	"errors"
	"fmt"

	"github.com/kvorum/kvorum/replica/group"
)

// WitnessCall is a call on the group.WitnessStore of a witness: Load if Data is nil, and otherwise
// Swap. The caller reports the outcome in a WitnessResult.
type WitnessCall struct {
	Witness group.MemberID
	// ID identifies the call within this boot.
	ID      uint64
	Version string
	Data    []byte
}

// WitnessResult is the outcome of a WitnessCall. It is ignored if it arrives after
// WitnessCallTimeouts.
type WitnessResult struct {
	Call WitnessCall
	// Data and Version are the results of Load.
	Data    []byte
	Version string
	Err     error
}

func (WitnessResult) event() {}

const (
	// WitnessCallTimeouts is the number of election timeouts after which a call is abandoned.
	WitnessCallTimeouts = 3
	// witnessProbeTimeouts is the number of election timeouts between health checks of a healthy
	// witness that is not engaged. Any other witness is checked once per election timeout.
	witnessProbeTimeouts = 5
	// maxWitnessConflicts is the number of consecutive conflicts that count as a failed write.
	maxWitnessConflicts = 8
)

var (
	// ErrWitnessTimeout is reported for a call that was abandoned.
	ErrWitnessTimeout = errors.New("the witness store did not respond in time")
	// ErrWitnessRolledBack is reported permanently once any member has loaded a record that is
	// older than one that it or a peer had seen, or a forced new cluster has fenced the record.
	ErrWitnessRolledBack = errors.New("the witness record was rolled back, copied, or fenced by " +
		"a forced new cluster: replace the witness at a location that all members share, or join " +
		"the new cluster with an empty data directory")
)

// WitnessHealth is the state of a witness, as observed by one member.
type WitnessHealth uint8

const (
	// WitnessUnknown means that this member has not both read and written the record yet.
	WitnessUnknown WitnessHealth = iota
	// WitnessHealthy means that the last read and the last write succeeded.
	WitnessHealthy
	// WitnessUnreachable means that the last read failed or timed out.
	WitnessUnreachable
	// WitnessMissing means that the record does not exist. It is never recreated.
	WitnessMissing
	// WitnessInvalid means that the record is corrupt, or was rolled back, copied or fenced.
	WitnessInvalid
	// WitnessUnwritable means that the last read succeeded, but the last write did not.
	WitnessUnwritable
)

var witnessHealthNames = [...]string{
	WitnessUnknown: "unknown", WitnessHealthy: "healthy", WitnessUnreachable: "unreachable",
	WitnessMissing: "missing", WitnessInvalid: "invalid", WitnessUnwritable: "unwritable",
}

func (h WitnessHealth) String() string { return witnessHealthNames[h] }

// recordClient reads and writes the record of one witness, one call at a time, and detects
// rollbacks (invariant R50).
type recordClient struct {
	id group.MemberID
	// record is the newest record seen. Its Sequence is zero if there is none.
	record group.WitnessRecord
	// version is the condition for the next write. It is empty if the record must be loaded first.
	version  string
	loadedAt int // Core.ticks when version was loaded

	call     uint64              // ID of the call in flight, or 0
	calledAt int                 // Core.ticks when the latest call began
	writing  group.WitnessRecord // the record that the call in flight writes; zero for a load
	checking bool                // that write is neither an engagement nor a release
	retryAt  int                 // no call begins before this tick
	backoff  int                 // ticks to wait after the next failure
	failed   bool                // the last call failed

	// health and err describe the last read, and writeErr the last write; see state.
	health        WitnessHealth
	err, writeErr error
	cause         string // why this member has invalidated the record, if it has
	written       bool   // a write has succeeded in this boot
	checkAt       int    // Core.ticks when the next write check is due
	conflicts     int    // consecutive writes whose condition failed

	loads, swaps, failures uint64
	responses              uint64
}

// ready reports whether a call may begin.
func (r *recordClient) ready(c *Core) bool { return r.call == 0 && c.ticks >= r.retryAt }

func (r *recordClient) load(c *Core) {
	r.loads++
	r.begin(c, WitnessCall{}, group.WitnessRecord{})
}

// swap replaces the loaded record with next. Every write has a new sequence number, so that it also
// invalidates the condition of any earlier write that is still in transit.
func (r *recordClient) swap(c *Core, next group.WitnessRecord) {
	if next.Invalid {
		next = next.Invalidated(0)
	}
	next.Witness, next.Sequence = r.id, r.record.Sequence+1
	r.checking = false
	r.swaps++
	r.begin(c, WitnessCall{Version: r.version, Data: next.Encode()}, next)
}

func (r *recordClient) begin(c *Core, call WitnessCall, writing group.WitnessRecord) {
	c.witnesses.lastCall++
	call.Witness, call.ID = r.id, c.witnesses.lastCall
	r.call, r.calledAt, r.writing, r.version = call.ID, c.ticks, writing, ""
	c.witnesses.calls = append(c.witnesses.calls, call)
}

// tick abandons a call that has timed out.
func (r *recordClient) tick(c *Core) {
	if r.call != 0 && c.ticks-r.calledAt > WitnessCallTimeouts*c.electionTicks {
		r.call = 0
		r.fail(c, WitnessUnreachable, ErrWitnessTimeout)
	}
}

// complete handles the result of the call in flight, and reports whether it was a write that
// definitely succeeded.
func (r *recordClient) complete(c *Core, result WitnessResult) (written bool) {
	r.call = 0
	isSwap := r.writing.Sequence != 0
	switch {
	case isSwap && errors.Is(result.Err, group.ErrWitnessConflict):
		// The store is working, so the load that follows needs no backoff. It still waits for the
		// next tick, and longer if the store keeps rejecting writes.
		r.responses++
		r.conflicts++
		r.retryAt, r.cause = c.ticks+min(r.conflicts, c.witnesses.patience), ""
		if r.conflicts >= maxWitnessConflicts {
			r.writeErr, r.checkAt = result.Err, c.ticks+c.electionTicks
		}
	case errors.Is(result.Err, group.ErrWitnessMissing):
		r.fail(c, WitnessMissing, fmt.Errorf("%w: restore access to it, or replace the witness",
			result.Err))
	case result.Err != nil:
		r.fail(c, WitnessUnreachable, result.Err)
	case isSwap:
		r.record, r.backoff, r.conflicts = r.writing, 0, 0
		r.written, r.writeErr = true, nil
		r.checkAt = c.ticks + witnessWriteTimeouts*c.electionTicks
		r.succeed()
		return true
	default:
		r.loaded(c, result)
	}
	return false
}

func (r *recordClient) loaded(c *Core, result WitnessResult) {
	got, err := group.DecodeWitnessRecord(result.Data)
	switch {
	case err != nil:
	case got.Witness != r.id:
		err = fmt.Errorf("the record belongs to witness %s, expected %s", got.Witness, r.id)
	case result.Version == "":
		err = errors.New("the witness store returned no version")
	}
	if err != nil {
		r.fail(c, WitnessInvalid, fmt.Errorf("%w: replace the witness", err))
		return
	}
	seen := r.record
	rolledBack := precedes(got, seen)
	if rolledBack || seen.Invalid || got.Invalid {
		r.record.Witness, r.record.Invalid = r.id, true
		r.record.Sequence = max(seen.Sequence, got.Sequence)
	} else if r.record = got; got.Sequence != seen.Sequence {
		r.conflicts = 0 // another member has written it
	}
	if !got.Invalid { // an invalid record is final, so it needs no condition for a write
		r.version, r.loadedAt = result.Version, c.ticks
	}
	r.succeed()
}

// precedes reports whether a is neither b nor a possible successor of b.
func precedes(a, b group.WitnessRecord) bool {
	return a.Sequence < b.Sequence || a.Term < b.Term || a.Sequence == b.Sequence && a != b
}

func (r *recordClient) succeed() {
	r.responses++
	r.health, r.err, r.failed = WitnessHealthy, nil, false
	if !r.record.Invalid {
		return
	}
	r.health, r.err = WitnessInvalid, ErrWitnessRolledBack
	if r.cause != "" {
		r.err = fmt.Errorf("%s; %w", r.cause, r.err)
	}
}

// fail records a failed call and delays the next one, by at most half an election timeout.
func (r *recordClient) fail(c *Core, health WitnessHealth, err error) {
	r.failures++
	r.backoff = min(max(1, 2*r.backoff), c.witnesses.patience)
	r.retryAt, r.failed = c.ticks+r.backoff, true
	switch {
	case r.record.Invalid:
	case r.writing.Sequence != 0 && health == WitnessUnreachable:
		r.writeErr, r.checkAt = err, c.ticks+c.electionTicks
	default:
		r.health, r.err = health, err
	}
}

// state returns the health of the witness, and the error that explains it.
func (r *recordClient) state() (WitnessHealth, error) {
	switch {
	case r.health != WitnessHealthy:
		return r.health, r.err
	case r.writeErr != nil:
		return WitnessUnwritable, r.writeErr
	case !r.written:
		return WitnessUnknown, nil
	}
	return WitnessHealthy, nil
}

// probeDue reports whether it is time to read the record. A read follows every write, so that the
// next write has its condition at hand.
func (r *recordClient) probeDue(c *Core) bool {
	if r.health == WitnessHealthy && r.version == "" {
		return true
	}
	interval := c.electionTicks
	if r.health == WitnessHealthy && !r.showsEngaged(c) {
		interval *= witnessProbeTimeouts
	}
	return r.loads == 0 || c.ticks-r.calledAt >= interval
}

// showsEngaged reports whether the record is engaged. A committed entry of a later term makes an
// engagement obsolete without a write, because every log with that entry gets the witness's vote.
func (r *recordClient) showsEngaged(c *Core) bool {
	return r.record.Engaged && r.record.Term >= c.appliedTerm
}
