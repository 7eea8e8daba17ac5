package runner

import "context"

// countElections records the current Raft term. The returned function reports the number of
// elections since then, including failed ones, or nil if the term could not be read.
func (s target) countElections(ctx context.Context) func() *uint64 {
	before := s.highestTerm(ctx)
	return func() *uint64 {
		after := s.highestTerm(ctx)
		if before == 0 || after < before {
			return nil
		}
		return new(after - before)
	}
}

// highestTerm returns the highest Raft term that an endpoint reports, or 0 if none responds.
func (s target) highestTerm(ctx context.Context) (term uint64) {
	for _, e := range s.endpoints {
		if m, err := s.member(ctx, e); err == nil {
			term = max(term, m.term)
		}
	}
	return term
}
