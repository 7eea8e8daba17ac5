package recovery

import (
	"slices"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/replica/group"
)

func TestDecisionOnTheNewestSource(t *testing.T) {
	const bump = restoreplan.RevisionBump
	member := func(term, index uint64, revision int64) *Source {
		return &Source{Report: Report{State: Stopped, Term: term, Index: index, Revision: revision}}
	}
	archive := func(term, index uint64, revision int64) *Source {
		return &Source{
			Report: Report{State: Restorable, Term: term, Index: index, Revision: revision},
		}
	}
	for name, c := range map[string]struct{ older, newer *Source }{
		"a longer log":                     {member(2, 10, 9), member(2, 11, 1)},
		"a later term beats a longer log":  {member(2, 50, 9), member(3, 11, 9)},
		"a member that has the archive":    {archive(2, 10, 9), member(2, 11, 1)},
		"an archive with more entries":     {member(3, 10, 9), archive(2, 11, 9)},
		"an archive of a later term":       {member(2, 50, 9), archive(3, 11, 9)},
		"an archive from before a restore": {archive(7, 900, 800), member(2, 5, 1_000_000_801)},
		"a member from before a restore":   {member(7, 900, 800), archive(2, 5, 1_000_000_801)},
		"a later term than the archive":    {archive(2, 10, 9), member(3, 10, 9)},
		"both from after a restore":        {member(2, 10, bump+9), member(2, 11, bump+1)},
		"many unapplied entries":           {member(2, 10, bump/2), member(2, 11, 0)},
		"a corrupt member": {
			&Source{Report: Report{State: Unusable, Term: 9}}, member(2, 5, 1),
		},
	} {
		for _, sources := range [][]*Source{{c.older, c.newer}, {c.newer, c.older}} {
			if got := (&Survey{Sources: sources}).Newest(); got != c.newer {
				t.Errorf("%s: the newest is %+v", name, got)
			}
		}
	}
}

// Of five voters, the leader of term 4 has committed entries 10 to 40 of term 2, and is lost. One
// survivor still has an uncommitted entry 10 of term 3 instead.
func TestDecisionKeepsCommittedEntries(t *testing.T) {
	member := func(name string, committed group.Index, epochs ...history.Epoch) *Source {
		h := &history.History{Epochs: epochs, Committed: committed}
		return &Source{
			Report: Report{
				Name: name, State: Stopped, Term: uint64(h.Last().Term),
				Index: uint64(h.Last().Index),
			},
			facts: facts{history: h},
		}
	}
	second := func(last group.Index) history.Epoch {
		return history.Epoch{Term: 2, First: 2, Last: last, ID: 7}
	}
	third := func(last group.Index) history.Epoch {
		return history.Epoch{Term: 3, First: 10, Last: last, ID: 8}
	}
	archive := func(term, index uint64) *Source {
		return &Source{Report: Report{Name: "archive", State: Restorable, Term: term, Index: index}}
	}
	var (
		deposed     = member("deposed", 9, second(9), third(10))
		longDeposed = member("long deposed", 9, second(9), third(60))
		informed    = member("informed", 40, second(40))
		uninformed  = member("uninformed", 9, second(45))
		leader      = member("leader", 10, second(9), third(10))
	)
	for _, newestFirst := range [][]*Source{
		{informed, deposed},
		{informed, longDeposed},
		{uninformed, informed, deposed},
		{uninformed, archive(2, 40), deposed},
		{archive(2, 40), longDeposed},
		{deposed, uninformed},
		{leader, uninformed},
		{longDeposed, archive(2, 9)},
		{longDeposed, archive(0, 40)},
	} {
		for i := range newestFirst {
			rotated := slices.Concat(newestFirst[i:], newestFirst[:i])
			for range 2 {
				if got := (&Survey{Sources: rotated}).Newest(); got != newestFirst[0] {
					t.Errorf("%s is the newest, want %s", got.Name, newestFirst[0].Name)
				}
				slices.Reverse(rotated)
			}
		}
	}
}

func TestConflictingSourcesNeedAChoice(t *testing.T) {
	member := func(name string, term group.Term) *Source {
		return &Source{
			Report: Report{Name: name, State: Stopped, Term: uint64(term)},
			facts: facts{history: &history.History{
				Epochs: []history.Epoch{{Term: term, First: 2, Last: 9, ID: 7}}, Committed: 9,
			}},
		}
	}
	s := &Survey{Sources: []*Source{member("real", 2), member("empty", 3)}}
	if _, err := s.Choose(""); err == nil || !strings.Contains(err.Error(), "conflicting") {
		t.Errorf("without --from: %v", err)
	}
	s.Sources = append(s.Sources, &Source{Report: Report{State: Restorable, Term: 3, Index: 9}})
	if _, err := s.Choose(""); ProcedureOf(err) != ResolveConflict {
		t.Errorf("next to a newer archive: %v", err)
	}
	if chosen, err := s.Choose("real"); err != nil || chosen != s.Sources[0] {
		t.Errorf("with --from: %v, %v", chosen, err)
	}
}

// TestDecisionOnAWitness evaluates records for member 1, whose log ends with entry 10 of term 3.
func TestDecisionOnAWitness(t *testing.T) {
	for name, c := range map[string]struct {
		engagedBy   group.MemberID
		boot        uint64
		term, index uint64
		loss        string // empty if starting the member is enough
	}{
		"never used":                  {0, 0, 0, 0, ""},
		"released":                    {0, 0, 3, 10, ""},
		"released at a later entry":   {0, 0, 3, 11, "MISSED"},
		"released in a later term":    {0, 0, 4, 9, "MISSED"},
		"engaged by this member":      {1, 2, 3, 8, ""},
		"engaged by a newer disk":     {1, 3, 3, 8, "whether there were any"},
		"engaged by the peer":         {2, 1, 3, 10, "whether there were any"},
		"engaged at a later entry":    {2, 1, 3, 11, "MISSED"},
		"engaged in an obsolete term": {2, 1, 2, 5, ""},
	} {
		source := &Source{
			Report: Report{ID: group.MemberID(1).String(), Term: 3, Index: 10},
			facts:  facts{starts: 2},
		}
		s := Survey{Witness: &Witness{Term: c.term, Index: c.index, record: group.WitnessRecord{
			Term: group.Term(c.term), Member: c.engagedBy, Boot: c.boot, Engaged: c.engagedBy != 0,
		}}}
		loss, elects := s.witnessLoss(source), s.Witness.elects([]*Source{source})
		if elects != (c.loss == "") || elects != (loss == "") || !strings.Contains(loss, c.loss) {
			t.Errorf("%s: elected %t, loss %q", name, elects, loss)
		}
	}
}

func TestDecisionOnTheWitnessOfTheOtherSide(t *testing.T) {
	for _, c := range []struct {
		from      string
		engagedBy group.MemberID
		recovered bool
	}{{"", 2, false}, {"a", 0, false}, {"a", 1, false}, {"a", 2, true}} {
		s := &Survey{
			Sources: []*Source{{
				Report: Report{ID: "1", State: Stopped, Term: 5, Index: 9},
				facts:  facts{voter: true},
			}},
			members: make([]memberops.Member, 2), logical: true, options: Options{From: c.from},
			Witness: &Witness{record: group.WitnessRecord{
				Term: 4, Member: c.engagedBy, Engaged: c.engagedBy != 0,
			}},
		}
		if _, err := s.Choose(""); (err == nil) != c.recovered {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// TestArchiveNewerThanQuorum covers a member that has bootstrapped again after losing its data.
func TestArchiveNewerThanQuorum(t *testing.T) {
	archive := &Source{Report: Report{State: Restorable, Term: 2, Index: 9}}
	s := &Survey{
		Sources: []*Source{{
			Report: Report{State: Stopped, Term: 2, Index: 7},
			facts:  facts{voter: true},
		}, archive},
		members: make([]memberops.Member, 1),
	}
	for _, s.Witness = range []*Witness{nil, {State: "released"}} {
		for _, s.logical = range []bool{false, true} {
			if got, err := s.Choose(""); got != archive || err != nil {
				t.Errorf("logical %t, witness %v: got %+v, %v", s.logical, s.Witness, got, err)
			}
		}
		s.members = make([]memberops.Member, 2)
	}
}

func TestSalvageCompetesWithTheArchive(t *testing.T) {
	for _, c := range []struct {
		index      uint64
		salvage    bool
		want, loss string
	}{
		{20, true, "a", "--from archive"}, {20, false, ArchiveName, "pass --salvage"},
		{9, true, ArchiveName, ""},
	} {
		s := &Survey{options: Options{Salvage: c.salvage}, Sources: []*Source{
			{
				Report: Report{Name: "a", State: Unusable, Term: 2, Index: c.index},
				facts:  facts{condition: corruptDatabase},
			},
			{Report: Report{Name: ArchiveName, State: Restorable, Index: 9}},
		}}
		got, err := s.Choose("")
		if losses := strings.Join(s.lostWrites(got), ""); err != nil || got.Name != c.want ||
			!strings.Contains(losses, c.loss) {
			t.Errorf("%+v: got %s, %q, %v", c, got.Name, losses, err)
		}
	}
}

// A directory that has been set aside is no source, so the next plan could not show the loss.
func TestAdviceToSetAsideMentionsNewerWrites(t *testing.T) {
	for index, newer := range map[uint64]bool{20: true, 9: false} {
		_, err := (&Survey{Sources: []*Source{
			{
				Report: Report{State: Unusable, Term: 2, Index: index},
				facts:  facts{condition: corruptLog},
			},
			{Report: Report{State: Restorable, Term: 2, Index: 9}},
		}}).Choose("")
		if err == nil || strings.Contains(err.Error(), "--salvage") != newer {
			t.Errorf("with entry %d: %v", index, err)
		}
	}
}

func TestDecisionOnGivingUpACopy(t *testing.T) {
	for name, c := range map[string]struct {
		own   uint64
		other Source
		warns bool
	}{
		"a quorum": {9, Source{
			Report: Report{State: Running, Index: 8},
			facts:  facts{hasQuorum: true},
		}, false},
		"an equal copy":       {9, Source{Report: Report{State: Running, Index: 9}}, false},
		"a newer archive":     {9, Source{Report: Report{State: Restorable, Index: 10}}, false},
		"an older copy":       {9, Source{Report: Report{State: Running, Index: 8}}, true},
		"a corrupt copy":      {9, Source{Report: Report{State: Unusable, Index: 10}}, true},
		"no response":         {9, Source{Report: Report{State: Unreachable}}, true},
		"an unknown position": {0, Source{Report: Report{State: Running, Index: 8}}, true},
	} {
		s := &Survey{Sources: []*Source{{Report: Report{State: Stopped, Index: c.own}}, &c.other}}
		if risk := s.riskOfGivingUp(); (risk != "") != c.warns {
			t.Errorf("%s: the risk is %q", name, risk)
		}
	}
}
