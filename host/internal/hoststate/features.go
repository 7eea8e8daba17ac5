package hoststate

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"time"

	"github.com/kvorum/kvorum/host/internal/session"
	"github.com/kvorum/kvorum/internal/util/wire"
	"github.com/kvorum/kvorum/replica/group"
)

// FeatureLevel is the highest feature level that this release supports. At level 0, a group logs
// and stores only what release 8451e20 can read. Level 1 adds application versions, timestamps,
// term fencing, checkpoints and pipelining. Level 2 adds implicit sessions, and matches retried
// commands by their content. Level 3 adds kindConditional, and level 4 timers and events.
const FeatureLevel = 4

// CommandInfo has the contents of host.CommandInfo, which documents the fields.
type CommandInfo struct {
	Index   group.Index
	Time    time.Time
	Version uint64
	Effects *Effects
}

// Versions is a feature level and an application version.
type Versions struct {
	Level   uint64 `json:"level"`
	Version uint64 `json:"version,omitempty"`
}

// Exceeds reports whether either number is higher in v than in other.
func (v Versions) Exceeds(other Versions) bool {
	return v.Level > other.Level || v.Version > other.Version
}

// features is the record of a group at level 1 or above. It is immutable. Release 8451e20 fails to
// load a state that has this record.
type features struct {
	Versions
	Checkpoint *Checkpoint `json:"checkpoint,omitempty"` // nil once it is settled
}

// running is the part of the host's state that every application command changes.
type running struct {
	clock int64  // time of the latest command, in Unix nanoseconds
	hash  uint64 // of the commands since the last checkpoint, or unknownHash
}

func (r running) append(b []byte) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(r.clock)), r.hash)
}

func (f *features) encode() []byte {
	out, err := json.Marshal(f)
	if err != nil {
		panic(err) // cannot fail for integers
	}
	return out
}

var levelZero = new(features)

func (s *State) features() *features {
	if f := s.current.Load(); f != nil {
		return f
	}
	return levelZero
}

func (s *State) setFeatures(f features) {
	if s.changed != nil {
		s.changed.Set(featuresKey, f.encode())
	}
	s.current.Store(&f)
}

func (s *State) checkSupported(v Versions) error {
	switch {
	case v.Level > FeatureLevel:
		return fmt.Errorf("%w: the group is at feature level %d, but this release of package host "+
			"supports only level %d: run the program that the other members run", ErrVersion,
			v.Level, FeatureLevel)
	case v.Version > s.opts.MaxVersion:
		return fmt.Errorf("%w: the group is at application version %d, but this program's "+
			"MaxVersion is %d: run a program that supports version %d", ErrVersion, v.Version,
			s.opts.MaxVersion, v.Version)
	}
	return nil
}

// Info describes the current command.
func (s *State) Info() CommandInfo {
	info := CommandInfo{Index: s.entry.index, Version: s.features().Version, Effects: &s.effects}
	if s.running.clock != 0 {
		info.Time = time.Unix(0, s.running.clock).UTC()
	}
	return info
}

func (s *State) applyUpgrade(rest []byte) session.Reply {
	d := wire.Decoder{Rest: rest}
	to := Versions{Level: d.Uint(), Version: d.Uint()}
	configIndex, now := group.Index(d.Uint()), int64(d.Uint())
	if !d.Done() || to.Level == 0 {
		return session.Reply{Err: errMalformedCommand}
	}
	next := *s.features()
	if configIndex != s.entry.position.ConfigIndex || !to.Exceeds(next.Versions) {
		return session.Reply{}
	}
	if err := s.checkSupported(to); err != nil {
		return s.halt(err)
	}
	if next.Level == 0 {
		s.running.hash = firstHash
	}
	s.running.clock = max(s.running.clock, now)
	if next.Level < EffectsLevel && to.Level >= EffectsLevel {
		// This state may be restored from before an upgrade that its old group has made too.
		s.events.restart(uint64(s.entry.index), s.changed)
	}
	s.mustFlush = s.mustFlush || to.Level > next.Level
	next.Level, next.Version = max(next.Level, to.Level), max(next.Version, to.Version)
	s.setFeatures(next)
	return session.Reply{}
}

// applyStamp applies a prefix written by AppendStamp, and returns the command that follows it.
func (s *State) applyStamp(b []byte) (command []byte, err error) {
	if len(b) < 8 {
		return nil, errMalformedCommand
	}
	term, n := binary.Uvarint(b[8:])
	switch {
	case n <= 0:
		return nil, errMalformedCommand
	case term != 0 && term != uint64(s.entry.term):
		return nil, ErrLeadershipLost
	}
	s.running.clock = max(s.running.clock, int64(binary.BigEndian.Uint64(b)))
	return b[8+n:], nil
}

// Versions returns the group's versions as of the last applied command.
func (s *State) Versions() Versions { return s.features().Versions }

// Time returns the replicated time after the last batch of entries.
func (s *State) Time() time.Time { return time.Unix(0, s.latestTime.Load()) }
