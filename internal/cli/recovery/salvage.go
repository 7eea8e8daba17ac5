package recovery

import (
	"errors"
	"slices"
)

// errCorruptDatabase marks a member whose Raft log is intact, and which can therefore vote.
var errCorruptDatabase = errors.New("its database is corrupt")

func (s *Source) isCorrupt() bool { return s.mark == errCorruptDatabase }

// errCorruptLog marks a stopped member that cannot vote. Its database may be corrupt too.
var errCorruptLog = errors.New("its Raft log is corrupt or missing")

func (s *Source) needsSalvage() bool { return s.isCorrupt() || s.mark == errCorruptLog }

// setCorrupt records the error of a database.
func (s *Source) setCorrupt(cause error) {
	s.mark = errCorruptDatabase
	s.fail(Unusable, cause)
}

// NeedsPreview reports whether the source must be read before the plan is confirmed, to show which
// keys are lost and which access is reopened. That requires a stopped member.
func (s *Survey) NeedsPreview(source *Source) bool {
	self := s.Sources[0]
	loses := source.needsSalvage() ||
		slices.ContainsFunc(s.Sources, func(other *Source) bool { return other.isAheadOf(source) })
	return loses && (self.starts > 0 || self.mark == errCorruptLog)
}

// votes reports whether a member counts toward a quorum that has the data.
func (s *Survey) votes(member *Source) bool {
	return member.voter && (member.usable() || member.isCorrupt() &&
		slices.ContainsFunc(s.Sources, func(o *Source) bool { return o.voter && o.usable() }))
}

// orSalvage returns the newest corrupt source instead of intact if that is nil, or if it is older
// and a salvage was requested.
func (s *Survey) orSalvage(intact *Source) *Source {
	best := intact
	for _, source := range s.Sources {
		eligible := source.needsSalvage() && (intact == nil || s.options.Salvage)
		if eligible && (best == nil || source.isAheadOf(best)) {
			best = source
		}
	}
	return best
}

// checkSalvage rejects a corrupt source unless a salvage was requested.
func (s *Survey) checkSalvage(source *Source) error {
	if !source.needsSalvage() || s.options.Salvage {
		return nil
	}
	return refuse(ResolveCorruption, "pass --salvage to recover what is readable on %s, or "+
		"restore a backup with --archive or \"kvorum snapshot restore\"", source.Name)
}
