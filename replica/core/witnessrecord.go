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
)

var (
	// ErrWitnessTimeout is reported for a call that was abandoned.
	ErrWitnessTimeout = errors.New("the witness store did not respond in time")
	// ErrWitnessRolledBack is reported permanently once any member has loaded a record that is
	// older than one it had seen before, or a forced new cluster has fenced the record.
	ErrWitnessRolledBack = errors.New("the witness record was rolled back, or fenced by a forced " +
		"new cluster: replace the witness, or join the new cluster with an empty data directory")
)

// WitnessHealth is the state of a witness, as observed by one member.
type WitnessHealth uint8

const (
	// WitnessUnknown means that no call has completed yet.
	WitnessUnknown WitnessHealth = iota
	// WitnessHealthy means that the last call succeeded.
	WitnessHealthy
	// WitnessUnreachable means that the last call failed or timed out.
	WitnessUnreachable
	// WitnessMissing means that the record does not exist. It is never recreated.
	WitnessMissing
	// WitnessInvalid means that the record is corrupt, or was rolled back or fenced.
	WitnessInvalid
)

var witnessHealthNames = [...]string{
	WitnessUnknown: "unknown", WitnessHealthy: "healthy", WitnessUnreachable: "unreachable",
	WitnessMissing: "missing", WitnessInvalid: "invalid",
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
	retryAt  int                 // no call begins before this tick
	backoff  int                 // ticks to wait after the next failure

	health                 WitnessHealth
	err                    error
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
	next.Witness, next.Sequence = r.id, r.record.Sequence+1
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
		// next tick, in case the store rejects every write.
		r.responses++
		r.retryAt = c.ticks + 1
	case errors.Is(result.Err, group.ErrWitnessMissing):
		r.fail(c, WitnessMissing, fmt.Errorf("%w: restore access to it, or replace the witness",
			result.Err))
	case result.Err != nil:
		r.fail(c, WitnessUnreachable, result.Err)
	case isSwap:
		r.record, r.backoff = r.writing, 0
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
	rolledBack := got.Sequence < seen.Sequence || got.Term < seen.Term ||
		got.Sequence == seen.Sequence && got != seen
	if rolledBack || seen.Invalid || got.Invalid {
		r.record.Witness, r.record.Invalid = r.id, true
		r.record.Sequence = max(seen.Sequence, got.Sequence)
	} else {
		r.record = got
	}
	if !got.Invalid { // an invalid record is final, so it needs no condition for a write
		r.version, r.loadedAt = result.Version, c.ticks
	}
	r.succeed()
}

func (r *recordClient) succeed() {
	r.responses++
	r.health, r.err = WitnessHealthy, nil
	if r.record.Invalid {
		r.health, r.err = WitnessInvalid, ErrWitnessRolledBack
	}
}

// fail records a failed call and delays the next one, by at most half an election timeout.
func (r *recordClient) fail(c *Core, health WitnessHealth, err error) {
	r.failures++
	r.backoff = min(max(1, 2*r.backoff), c.witnesses.patience)
	r.retryAt = c.ticks + r.backoff
	if !r.record.Invalid {
		r.health, r.err = health, err
	}
}

// probeDue reports whether it is time for a health check.
func (r *recordClient) probeDue(c *Core) bool {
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
