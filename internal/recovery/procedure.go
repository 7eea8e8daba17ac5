package recovery

import (
	"errors"
	"fmt"
	"slices"
)

// Procedure is the recovery that applies to a store.
type Procedure string

// The values of Procedure. docs/operations/disaster-recovery.md links to the steps of each.
const (
	NoRecovery        Procedure = "none"
	ReplaceMember     Procedure = "replace-member"
	StartMembers      Procedure = "start-members"
	Recover           Procedure = "recover"
	RecoverElsewhere  Procedure = "recover-elsewhere"
	JoinRecovered     Procedure = "join"
	ResolveConflict   Procedure = "conflict"
	ResolveCorruption Procedure = "corruption"
	RestoreSnapshot   Procedure = "restore-backup"
	ArchiveAhead      Procedure = "archive-ahead"
	Undetermined      Procedure = "undetermined"
)

// refusal is an error of Survey.Choose that names another procedure.
type refusal struct {
	error
	procedure Procedure
}

func refuse(p Procedure, format string, args ...any) error {
	return refusal{fmt.Errorf(format, args...), p}
}

// ProcedureOf returns the procedure for a result of Survey.Choose.
func ProcedureOf(err error) Procedure {
	if err == nil {
		return Recover
	}
	r := refusal{procedure: Undetermined}
	_ = errors.As(err, &r)
	return r.procedure
}

// Diagnose refines the result of Choose. A cluster that has a quorum may still need an operator.
func (s *Survey) Diagnose(chosen error) Procedure {
	if p := ProcedureOf(chosen); p != NoRecovery {
		return p
	}
	return s.diagnoseQuorum()
}

// diagnoseQuorum returns the procedure for a cluster that has a quorum.
func (s *Survey) diagnoseQuorum() Procedure {
	has := func(f func(*Source) bool) bool { return slices.ContainsFunc(s.Sources, f) }
	switch {
	case has(func(m *Source) bool { return len(s.conflicting(m)) > 0 }):
		return ResolveConflict
	case has(s.isLeftBehindBy):
		return JoinRecovered
	case has(func(m *Source) bool {
		return m.condition == alarmed || m.isCorrupt() || m.cannotRestart
	}):
		return ResolveCorruption
	case has((*Source).trailsArchive):
		return ArchiveAhead
	case s.quorumLacksArchive && has(func(m *Source) bool { return m.isArchive && !m.usable() }):
		return Undetermined // either the cluster or the archive's location is the wrong one
	case s.quorumLacksArchive:
		return RestoreSnapshot
	case has(func(m *Source) bool { return m.voter && m.State == Unusable && !m.lacksLogDisk }):
		return ReplaceMember
	case has(func(m *Source) bool { return m.voter && m.State != Running }):
		return StartMembers
	}
	return NoRecovery
}
