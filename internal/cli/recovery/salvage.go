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

// PreviewsSalvage reports whether the losses of a recovery from s must and can be determined before
// it is confirmed. That requires a stopped member.
func (s *Source) PreviewsSalvage() bool {
	return s.isCorrupt() && s.starts > 0 || s.mark == errCorruptLog
}

// votes reports whether a member counts toward a quorum that has the data.
func (s *Survey) votes(member *Source) bool {
	return member.voter && (member.usable() || member.isCorrupt() &&
		slices.ContainsFunc(s.Sources, func(o *Source) bool { return o.voter && o.usable() }))
}

// newestCorrupt returns the best source for a salvage, or nil.
func (s *Survey) newestCorrupt() (newest *Source) {
	for _, source := range s.Sources {
		if source.needsSalvage() && (newest == nil || compare(source, newest) > 0) {
			newest = source
		}
	}
	return newest
}

// checkSalvage rejects a corrupt source unless a salvage was requested.
func (s *Survey) checkSalvage(source *Source) error {
	if !source.needsSalvage() || s.options.Salvage {
		return nil
	}
	return refuse(ResolveCorruption, "pass --salvage to recover what is readable on %s, or "+
		"restore a backup with --archive or \"kvorum import etcd-snapshot\"", source.Name)
}
