package hoststate

import (
	"encoding/binary"
	"encoding/json"
	"fmt"

	"github.com/kvorum/kvorum/host/internal/session"
)

// membersKey is the key of the member table's record. Session records use other prefixes.
var membersKey = []byte("m")

// Keys of the records for features and running. They exist only at level 1 and above.
var (
	featuresKey = []byte("f")
	// RunningKey is exempt from the Recorder, because its record changes with every command. The
	// storage writes it with AppendRunning.
	RunningKey = []byte("c")
)

// SetRecorder passes the records that the following commands modify to r.
func (s *State) SetRecorder(r session.Recorder) { s.changed = r }

// AppendRunning appends the value of RunningKey to b. At feature level 0 it appends nothing.
func (s *State) AppendRunning(b []byte) []byte {
	if s.Versions().Level == 0 {
		return b
	}
	return s.running.append(b)
}

// Sessions returns the number of client sessions. It belongs to the apply goroutine.
func (s *State) Sessions() int { return s.sessions.Len() }

// Each calls f with every record.
func (s *State) Each(f func(key, value []byte) error) error {
	if err := f(membersKey, s.Members().encode()); err != nil {
		return err
	}
	if now := s.features(); now.Level > 0 {
		if err := f(featuresKey, now.encode()); err != nil {
			return err
		}
		if err := f(RunningKey, s.running.append(nil)); err != nil {
			return err
		}
	}
	if err := s.timers.each(f); err != nil {
		return err
	}
	if err := s.events.each(f); err != nil {
		return err
	}
	return s.sessions.Each(f)
}

// Load replaces the replicated state with the records that read passes to add, in any order. If
// read fails, the state is unchanged. add returns ErrVersion if the program is too old.
func (s *State) Load(read func(add func(key, value []byte) error) error) error {
	next := New(Initial{}, s.opts)
	if err := read(next.loadRecord); err != nil {
		return err
	}
	if err := next.events.finishLoad(); err != nil {
		return err
	}
	next.sessions.FinishLoad()
	s.timers.replace(&next.timers)
	s.events.replace(&next.events)
	s.sessions, s.running = next.sessions, next.running
	s.latestTime.Store(s.running.clock)
	s.current.Store(next.current.Load())
	s.unchecked.Store(s.running.hash != firstHash || s.opts.StateHash != nil)
	s.setMembers(next.table)
	return nil
}

func (s *State) loadRecord(key, value []byte) error {
	switch string(key) {
	case string(featuresKey):
		return s.loadFeatures(value)
	case string(RunningKey):
		return s.loadRunning(value)
	case string(membersKey):
		s.table = new(MemberTable)
		if err := json.Unmarshal(value, s.table); err != nil {
			return fmt.Errorf("decode member table: %w", err)
		}
		return nil
	}
	if len(key) > 0 {
		switch key[0] {
		case timerPrefix:
			return s.timers.load(key, value)
		case eventPrefix, LastEventKey[0]:
			return s.events.load(key, value)
		}
	}
	return s.sessions.Load(key, value)
}

func (s *State) loadFeatures(value []byte) error {
	f := new(features)
	if err := json.Unmarshal(value, f); err != nil {
		return fmt.Errorf("decode the feature level: %w", err)
	}
	if err := s.checkSupported(f.Versions); err != nil {
		return err
	}
	s.current.Store(f)
	return nil
}

func (s *State) loadRunning(value []byte) error {
	if len(value) != 16 {
		return fmt.Errorf("the record of the clock has %d bytes, expected 16", len(value))
	}
	s.running = running{int64(binary.BigEndian.Uint64(value)), binary.BigEndian.Uint64(value[8:])}
	return nil
}
