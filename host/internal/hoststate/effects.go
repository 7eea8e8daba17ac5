package hoststate

import (
	"bytes"
	"fmt"
	"time"

	"github.com/kvorum/kvorum/host/internal/digest"
	"github.com/kvorum/kvorum/host/internal/session"
	"github.com/kvorum/kvorum/replica"
)

// EffectsLevel is the feature level that timers and events require.
const EffectsLevel = 4

// The operations in the hash of a command's effects. Package storage uses the lower numbers.
const (
	hashSchedule = 4 + iota
	hashCancel
	hashPublish
)

// Effects collects the timers and events of the current command, which take effect unless the
// command is rejected. host.CommandInfo documents the methods. A nil Effects discards everything.
type Effects struct {
	state      *State
	open       bool // an application command is being applied
	timers     []timerChange
	timerBytes int // by which timers can grow the table
	events     [][]byte
}

// timerChange replaces the timer with a name, or cancels it if to is nil.
type timerChange struct {
	name string
	to   *timer
}

// enabled reports whether the group can store timers and events.
func (e *Effects) enabled() bool {
	if e == nil {
		return false
	}
	if !e.open {
		panic("host: Schedule, Cancel and Publish may only be called from Apply")
	}
	return e.state.Versions().Level >= EffectsLevel
}

// Schedule sets a timer.
func (e *Effects) Schedule(name string, at time.Time, command []byte) error {
	switch {
	case e == nil:
		return nil
	case !e.enabled():
		return fmt.Errorf("schedule a timer: %w", session.ErrUpgradePending)
	case len(name) > maxTimerNameBytes || len(command) > maxTimerCommand:
		return fmt.Errorf("%w: a timer's name is limited to %d bytes, and its command to %d",
			replica.ErrTooLarge, maxTimerNameBytes, maxTimerCommand)
	}
	// Unlike UnixNano, Sub saturates for a time that is centuries away.
	deadline := int64(at.Sub(time.Unix(0, 0)))
	t := &timer{name: name, at: deadline, command: bytes.Clone(command)}
	growth := t.size()
	if old := e.state.timers.byName[name]; old != nil {
		growth = max(0, growth-old.size()) // a full table still lets a timer be extended
	}
	if growth > 0 && e.state.timers.bytes+e.timerBytes+growth > MaxTimerBytes {
		return fmt.Errorf("the pending timers have reached their limit of %d MiB: retry when "+
			"some have fired or were canceled", MaxTimerBytes>>20)
	}
	e.timers = append(e.timers, timerChange{name, t})
	e.timerBytes += growth
	return nil
}

// Cancel removes a timer.
func (e *Effects) Cancel(name string) {
	if e.enabled() {
		e.timers = append(e.timers, timerChange{name: name})
	}
}

// Publish adds an event.
func (e *Effects) Publish(event []byte) {
	if e.enabled() {
		e.events = append(e.events, append(make([]byte, 1, 1+len(event)), event...))
	}
}

// finish ends the current command, and stores its effects if it was accepted. It returns their
// hash, which depends on the order of the events but not on that of the timers.
func (e *Effects) finish(accepted bool) (hash uint64) {
	e.open = false
	if len(e.timers)+len(e.events) == 0 {
		return 0
	}
	s, timers, events := e.state, e.timers, e.events
	*e = Effects{state: s}
	if !accepted {
		return 0
	}
	for _, c := range timers {
		s.timers.remove(c.name, s.changed)
		if c.to == nil {
			hash += digest.Write(hashCancel, []byte(c.name), nil)
			continue
		}
		s.timers.add(c.to, s.changed)
		hash += digest.Write(hashSchedule, []byte(c.name), c.to.encode())
	}
	for _, record := range events {
		s.events.add(record, s.changed)
		hash += digest.Write(hashPublish, eventKey(s.events.last), record)
	}
	return hash
}
