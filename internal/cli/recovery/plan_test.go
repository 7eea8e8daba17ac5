package recovery

import "testing"

func TestNewest(t *testing.T) {
	member := func(term, index uint64, revision int64) *Source {
		return &Source{State: Stopped, Term: term, Index: index, Revision: revision}
	}
	archive := func(term, index uint64, revision int64) *Source {
		return &Source{State: Restorable, Term: term, Index: index, Revision: revision}
	}
	for name, c := range map[string]struct{ older, newer *Source }{
		"a longer log":                     {member(2, 10, 9), member(2, 11, 1)},
		"a later term beats a longer log":  {member(2, 50, 9), member(3, 11, 9)},
		"a member that has the archive":    {archive(2, 10, 9), member(2, 11, 1)},
		"an archive with more entries":     {member(3, 10, 9), archive(2, 11, 9)},
		"an archive of a later term":       {member(2, 50, 9), archive(3, 11, 9)},
		"an archive from before a restore": {archive(7, 900, 800), member(2, 5, 1_000_000_801)},
		"a member from before a restore":   {member(7, 900, 800), archive(2, 5, 1_000_000_801)},
		"a corrupt member":                 {&Source{State: Unusable, Term: 9}, member(2, 5, 1)},
	} {
		for _, sources := range [][]*Source{{c.older, c.newer}, {c.newer, c.older}} {
			if got := (&Survey{Sources: sources}).Newest(); got != c.newer {
				t.Errorf("%s: the newest is %+v", name, got)
			}
		}
	}
}
