package recovery

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/replica/group"
)

// traits has the words that describe a source.
var traits = map[string]func(*Source){
	"stopped":  func(s *Source) { s.State = Stopped },
	"running":  func(s *Source) { s.State, s.remote = Running, true },
	"down":     func(s *Source) { s.State, s.remote = Unreachable, true },
	"unknown":  func(s *Source) { s.State = Unknown },
	"unusable": func(s *Source) { s.State = Unusable },
	"archive":  func(s *Source) { s.State, s.Name, s.voter = Restorable, ArchiveName, false },
	"corrupt":  func(s *Source) { s.setCorrupt(errCorruptDatabase) },
	"nolog":    func(s *Source) { s.setLost("no log") },
	"alarm":    func(s *Source) { s.markAlarmed() },
	"removed":  func(s *Source) { s.markRemoved(s.Name) },
	"unmounted": func(s *Source) {
		s.setLost("no log")
		s.lacksLogDisk = true
	},
	"foreign":    func(s *Source) { s.State, s.foreignLog = Unknown, true },
	"old":        func(s *Source) { s.old, s.voter = new(oldCopy), false },
	"superseded": func(s *Source) { s.old.superseded = true },
	"replaced":   func(s *Source) { s.old.replaced = true },
	"unrelated":  func(s *Source) { s.old.unrelated = true },
	"passed":     func(s *Source) { s.State = PassedOver },
	"local":      func(s *Source) { s.remote = false },
	"learner":    func(s *Source) { s.voter = false },
	"twin":       func(s *Source) { s.ID = "1" }, // another directory of the first member
	"noterm":     func(s *Source) { s.Term = 0 },
	"term3":      func(s *Source) { s.Term = 3 },
	"left":       func(s *Source) { s.history = historyOf(1) },
	"right":      func(s *Source) { s.history = historyOf(2) },
	"noids":      func(s *Source) { s.history = historyOf(0) }, // from before leaders drew IDs
	"committed":  func(s *Source) { s.history.Committed = group.Index(s.Index) },
	"forked": func(s *Source) { // by a recovery after entry 5
		s.history.Epochs[0].Last = 5
		s.history.Epochs = append(s.history.Epochs,
			history.Epoch{Term: 3, First: 15, Last: 20, ID: 3})
	},

	"quorum":   func(s *Source) { s.hasQuorum = true },
	"badlog":   func(s *Source) { s.cannotRestart = true },
	"trailing": func(s *Source) { s.archiveAhead = true },
	"tenant": func(s *Source) {
		s.clusters = map[uint64]bootstrap.ClusterPosition{1: {}}
	},
	"trailingtenant": func(s *Source) {
		s.clusters = map[uint64]bootstrap.ClusterPosition{1: {ArchiveAhead: true}}
	},
	"recovered": func(s *Source) { s.recovered = []memberops.Member{{ID: s.ID}} },
	"rejoined":  func(s *Source) { s.recovered = []memberops.Member{{ID: "1"}} },
}

// conditions has the words that describe a survey as a whole.
var conditions = map[string]func(*Survey){
	"logical":     func(s *Survey) { s.logical = true },
	"empty":       func(s *Survey) { s.Empty = true },
	"salvage":     func(s *Survey) { s.options.Salvage = true },
	"rehearsal":   func(s *Survey) { s.options.Rehearsal = true },
	"original":    func(s *Survey) { s.originalPeer = "b" },
	"ignorefence": func(s *Survey) { s.options.IgnoreFence = true },
	"nomembers":   func(s *Survey) { s.members = nil },
	"witness":     func(s *Survey) { s.Witness = new(Witness) },
	"lostwitness": func(s *Survey) { s.Witness = &Witness{Problem: "unreachable"} },
	"fenced":      func(s *Survey) { s.Witness = &Witness{Problem: "fenced", Fenced: true} },
	"engaged": func(s *Survey) { // by the second member
		s.Witness = &Witness{
			record: group.WitnessRecord{Engaged: true, Member: 2, Term: 2, Boot: 9},
		}
	},
}

func historyOf(id uint64) *history.History {
	return &history.History{Epochs: []history.Epoch{{Term: 2, First: 2, Last: 9, ID: id}}}
}

// surveyOf parses "SOURCE, SOURCE; CONDITIONS". The sources have the names a, b and so on, and the
// IDs 1, 2 and so on. A number is the index of the last entry. "from=X" stands for --from.
func surveyOf(text string) *Survey {
	s := new(Survey)
	sources, rest, _ := strings.Cut(text, ";")
	for i, words := range strings.Split(sources, ",") {
		name := string(rune('a' + i))
		source := &Source{
			Report: Report{Name: name, ID: fmt.Sprint(i + 1), Location: "/" + name},
			facts:  facts{voter: true},
		}
		for word := range strings.FieldsSeq(words) {
			if index, err := strconv.ParseUint(word, 10, 64); err == nil {
				source.Term, source.Index = 2, index
			} else {
				traits[word](source)
			}
		}
		s.Sources = append(s.Sources, source)
		if source.State != Restorable && !source.isOldCopy() {
			s.members = append(s.members, memberops.Member{Learner: !source.voter})
		}
	}
	for word := range strings.FieldsSeq(rest) {
		if from, found := strings.CutPrefix(word, "from="); found {
			s.options.From = from
		} else {
			conditions[word](s)
		}
	}
	return s
}

var recoveries = []struct {
	survey string
	want   verdict
	source string
}{
	// Another cluster exists.
	{"stopped 9, running 9 quorum tenant", quorumIsRunning, "b"},
	{"stopped 9, running 9 quorum; from=a", quorumIsRunning, "b"},
	{"stopped 9, running 9 quorum; logical", quorumIsRunning, "b"},
	{"stopped 9, running 9 quorum; logical from=a", proceed, "a"},
	{"stopped 9 quorum, running 9 quorum badlog; logical from=a", quorumWithCorruptLog, "b"},
	{"stopped 9, running 9 quorum badlog", quorumWithCorruptLog, "b"},
	{"stopped 9, running 9 quorum, running 9 trailing", quorumBehindArchive, "b"},
	{"stopped 9, running 9 quorum trailingtenant", quorumBehindArchive, "b"},
	{"stopped 9, running 9 quorum recovered", quorumOfAnotherRecovery, "b"},
	{"stopped 9, running 9 quorum rejoined", quorumIsRunning, "b"},
	{"stopped 9, down; fenced from=a", witnessIsFenced, ""},
	{"stopped 9, down; fenced ignorefence", proceed, "a"},
	{"stopped 9; rehearsal original", rehearsalOnOriginal, ""},
	{"stopped 9; rehearsal original from=a", rehearsalOnOriginal, ""},

	// The operator names a source.
	{"stopped 9, stopped 20, unknown; from=a", proceed, "a"},
	{"stopped 9 left, stopped 20 right; from=1", proceed, "a"},
	{"stopped 20, stopped 9; from=/b", proceed, "b"},
	{"stopped 9; from=z", noSuchSource, ""},
	{"stopped 9, down; from=b", sourceIsUnusable, "b"},
	{"alarm 9; from=a", proceed, "a"},

	// Conflicts.
	{"stopped 9 left, running 20 right, down, down", historiesConflict, "b"},
	{"stopped 5, stopped 9 left, stopped 20 right", historiesConflict, "c"},
	{"stopped 9 left, stopped 9 right; rehearsal", historiesConflict, "a"},
	{"stopped 9 left, stopped 9 right, archive 20", historiesConflict, "a"},
	{"stopped 20, stopped 9 left, stopped 9 right, down, down, down", proceed, "a"},
	{"stopped 9 left, unusable 20 right, archive 20", proceed, "archive"},
	{"stopped 9 left, stopped 9 left, down, down", proceed, "a"},

	// Starting the members is enough.
	{"stopped 9, running 8, down", membersFormQuorum, ""},
	{"stopped 9, running 8, down; rehearsal", proceed, "a"},
	{"stopped 9, down, down", proceed, "a"},
	{"stopped 9; nomembers", proceed, "a"},
	{"stopped 9, down learner", membersFormQuorum, ""},
	{"stopped 9, running 9 learner, down", proceed, "a"},
	{"stopped 9, stopped 8 twin, down", proceed, "a"},
	{"stopped 9, corrupt 9, down", membersFormQuorum, ""},
	{"stopped 9, nolog 9, down", proceed, "a"},
	{"corrupt 9, corrupt 9, down, archive 5", proceed, "archive"},
	{"corrupt 9, corrupt 9, stopped 9 learner", proceed, "c"},
	{"corrupt 9, corrupt 9, down", salvageNotRequested, "a"},
	{"stopped 9, down; witness", witnessCompletesQuorum, ""},
	{"stopped 9, down, down; witness", proceed, "a"},
	{"stopped 9, down; lostwitness", proceed, "a"},
	{"stopped 9, down; engaged", proceed, "a"},
	{"stopped 9, running 9, down, down; engaged", witnessCompletesQuorum, ""},
	{"stopped 9, running 9 corrupt, down, down; engaged", witnessCompletesQuorum, ""},
	{"stopped 9, running 9 local, down, down; engaged", witnessCompletesQuorum, ""},
	{"stopped 9, stopped 9, down, down; engaged", proceed, "a"},
	{"stopped 9, running 9, archive 9", membersFormQuorum, ""},
	{"stopped 9, running 9, archive 10", proceed, "archive"},
	{"stopped 9, running 9, archive 10; logical", membersFormQuorum, ""},
	{"stopped 9, stopped 9, archive 10; logical", proceed, "archive"},

	// The newest source is uncertain, corrupt or missing.
	{"stopped 9, unknown, down", newestIsUnknown, ""},
	{"stopped 9, unknown, down; rehearsal", proceed, "a"},
	{"corrupt 9; rehearsal salvage", proceed, "a"},
	{"nolog 9, corrupt 20, nolog 15; salvage", sourceInOtherDirectory, "b"},
	{"corrupt 20, archive 9", proceed, "archive"},
	{"corrupt 20, archive 9; salvage", proceed, "a"},
	{"corrupt 20, archive 9; rehearsal salvage", proceed, "a"},
	{"corrupt 20, archive 9; rehearsal", proceed, "archive"},
	{"corrupt 9, archive 9 noterm; salvage", proceed, "archive"},
	{"corrupt 9, archive 10; salvage", proceed, "archive"},
	{"unusable, down; empty", nothingFound, ""},
	{"unusable 9, down", nothingUsable, ""},

	// A separate Raft log is missing, or is another directory's.
	{"unmounted 9, archive 20", logDiskIsMissing, "a"},
	{"stopped 9, unmounted 5, down", logDiskIsMissing, "b"},
	{"unmounted 9, running 9, running 9", membersFormQuorum, ""},
	{"unmounted 9; salvage", proceed, "a"},
	{"stopped 9, unmounted 5, down; from=a", proceed, "a"},
	{"unusable, archive 9, unmounted 5 old; empty", proceed, "archive"},
	{"stopped 9, foreign, down", newestIsUnknown, ""},
	{"foreign, archive 9; from=archive", ownLogIsForeign, "archive"},

	// The machine has an old copy.
	{"unusable, archive 9, stopped 20 old; empty", proceed, "c"},
	{"unusable, archive 9, stopped 9 old; empty", proceed, "archive"},
	{"unusable, archive 9, 20 old passed; empty", proceed, "archive"},
	{"unusable, archive 9, 20 old passed; empty from=c", proceed, "c"},
	{"unusable, archive 9, corrupt 20 old; empty salvage", proceed, "c"},
	{"unusable, archive 9, corrupt 20 old passed; empty salvage", proceed, "archive"},
	{"unusable, stopped 20 old", ownDirectoryIsOccupied, "b"},
	{"stopped 9, down, down, stopped 20 old", proceed, "d"},
	{"stopped 9, running 9, down, stopped 20 old", membersFormQuorum, ""},
	{"stopped 9, archive 10, stopped 20 old", proceed, "c"},

	// The member to recover must be able to take the source.
	{"stopped 9, running 20, down, down", sourceIsRemote, "b"},
	{"stopped 9, stopped 20, down, down", proceed, "b"},
	{"unusable, stopped 20, down; empty", sourceInOtherDirectory, "b"},
	{"nolog 9; salvage", proceed, "a"},
	{"unusable, archive 9; empty", proceed, "archive"},
	{"unusable 20, archive 9", ownDirectoryIsOccupied, "archive"},
	{"unusable, archive 9; logical", proceed, "archive"},
	{"nolog 20, archive 9", ownDirectoryIsNewer, "archive"},
	{"nolog 9, archive 9", ownDirectoryIsOccupied, "archive"},
}

func nameOf(s *Source) string {
	if s == nil {
		return ""
	}
	return s.Name
}

func TestDecisionOnARecovery(t *testing.T) {
	for _, c := range recoveries {
		s := surveyOf(c.survey)
		got := s.choose(s.options.From)
		if got.verdict != c.want || nameOf(got.source) != c.source {
			t.Errorf("%s: got %q with %q, want %q with %q", c.survey, got.verdict,
				nameOf(got.source), c.want, c.source)
		}
		if _, err := s.result(got); (err == nil) != (c.want == proceed) ||
			strings.Contains(fmt.Sprint(err), "internal error") {
			t.Errorf("%s: %v", c.survey, err)
		}
	}
}

func TestRemedyBesideAQuorumMatchesTheProcedure(t *testing.T) {
	for _, c := range []struct {
		survey    string
		procedure Procedure
		remedy    string
	}{
		{"running 9 quorum", NoRecovery, "needs no recovery"},
		{"running 9 quorum, corrupt 9", ResolveCorruption, "kvorum member repair"},
		{"running 9 quorum, alarm 9", ResolveCorruption, "kvorum hashkv"},
		{"running 9 quorum badlog", ResolveCorruption, "kvorum snapshot save"},
		{"running 9 quorum trailing", ArchiveAhead, "accept the loss"},
		{"running 9 quorum trailing, alarm 9", ResolveCorruption, "kvorum hashkv"},
		{"running 9 left, running 9 right quorum", ResolveConflict, "kvorum conflict"},
		{"running 9 left, running 9 right quorum trailing", ResolveConflict, "kvorum conflict"},
		{"stopped 9, running 9 quorum recovered", JoinRecovered, "--join"},
		{"stopped 9, running 9 quorum recovered trailing", JoinRecovered, "--join"},
	} {
		s := surveyOf(c.survey)
		_, err := s.Choose("")
		if got := s.Diagnose(err); got != c.procedure || !strings.Contains(err.Error(), c.remedy) {
			t.Errorf("%s: got %q with %q, want %q with %q", c.survey, got, err, c.procedure,
				c.remedy)
		}
	}
}

// The operator has named source a for the root.
func TestDecisionOnALogicalCluster(t *testing.T) {
	for _, c := range []struct {
		survey, from string
		want         verdict
		source       string
	}{
		{"stopped 9, down, archive 20", "", proceed, "a"},
		{"stopped 9 left, running 20 right", "", proceed, "a"},
		{"stopped 9, down, archive 20", "archive", proceed, "archive"},
		{"unusable, down, archive 20", "", proceed, "archive"},
		{"stopped 9, running 20 quorum", "", quorumIsRunning, "b"},
		{"stopped 9, running 20", "", membersFormQuorum, ""},
	} {
		got := surveyOf(c.survey+"; logical").chooseForCluster(c.from, "a")
		if got.verdict != c.want || nameOf(got.source) != c.source {
			t.Errorf("%+v: got %q with %q", c, got.verdict, nameOf(got.source))
		}
	}
}

func TestDecisionOnWhetherASourceIsAhead(t *testing.T) {
	for survey, want := range map[string]bool{
		"stopped 10, stopped 9":        true,
		"stopped 9, stopped 9":         false,
		"corrupt 10, stopped 9":        true,
		"unusable 10, stopped 9":       false,
		"stopped 9, archive 9 noterm":  false,
		"stopped 10, archive 9 noterm": true,
		"stopped 9 term3, stopped 9":   true,
	} {
		if s := surveyOf(survey).Sources; s[0].isAheadOf(s[1]) != want {
			t.Errorf("%s: got the opposite", survey)
		}
	}
}

// The last source is the old copy.
func TestDecisionOnAnOldCopy(t *testing.T) {
	for survey, want := range map[string]standing{
		"unusable, stopped 9 old":                  eligibleCopy,
		"archive 9, stopped 20 old":                eligibleCopy,
		"archive 9, corrupt 20 old":                eligibleCopy,
		"stopped 9 left, stopped 20 left old":      eligibleCopy,
		"30 right old passed, stopped 20 left old": eligibleCopy,
		"stopped 9 left, stopped 20 right old":     divergentCopy,
		"stopped 9, stopped 20 left old":           divergentCopy,
		"stopped 9 left, stopped 20 old":           divergentCopy,
		"corrupt 30 left, stopped 20 left old":     outdatedCopy,
		"archive 30, stopped 20 old":               outdatedCopy,
		"archive 9, stopped 20 old replaced":       replacedCopy,
		"archive 9, stopped 20 old superseded":     supersededCopy,
		"archive 9, stopped 20 old unrelated":      unrelatedCopy,
		"archive 9, alarm 20 old":                  excludedCopy,
		"archive 9, removed 20 old":                excludedCopy,

		"stopped 9 left committed, stopped 20 left old":                  eligibleCopy,
		"stopped 5 left committed, stopped 20 left forked committed old": eligibleCopy,
		"stopped 9 left committed, stopped 20 left forked committed old": divergentCopy,
		"stopped 9 noids committed, stopped 20 noids old":                divergentCopy,
	} {
		s := surveyOf(survey)
		old := s.Sources[1]
		s.Sources = s.Sources[:1]
		if got := s.judgeOldCopy(old); got != want {
			t.Errorf("%s: got %q, want %q", survey, got, want)
		}
	}
}

// The recovery uses the second source. The plan must name the first one if that is newer.
func TestDecisionOnWritesThatAreLeftBehind(t *testing.T) {
	for survey, want := range map[string]bool{
		"removed 20, archive 9":    true,
		"removed 9, archive 9":     false,
		"alarm 20, stopped 9":      true,
		"20 old passed, archive 9": true,
		"5 old passed, archive 9":  false,
		"corrupt 20, archive 9":    true,
	} {
		s := surveyOf(survey)
		losses := strings.Join(s.lostWrites(s.Sources[1]), "\n")
		if strings.Contains(losses, "a has NEWER") != want ||
			s.LeavesWritesBehind(s.Sources[1]) != want {
			t.Errorf("%s: got the opposite, or the losses %q", survey, losses)
		}
	}
	for survey, want := range map[string]bool{
		"stopped 9": false, "corrupt 9": true, "stopped 9 left, stopped 20 right": true,
	} {
		if s := surveyOf(survey); s.LeavesWritesBehind(s.Sources[len(s.Sources)-1]) != want {
			t.Errorf("%s: got the opposite", survey)
		}
	}
}

// The witness has recorded entry 9 of term 2.
func TestDecisionOnAnArchiveWithoutATerm(t *testing.T) {
	for survey, want := range map[string]bool{"archive 8 noterm": false, "archive 9 noterm": true} {
		if (&Witness{Term: 2, Index: 9}).reachedBy(surveyOf(survey).Sources[0]) != want {
			t.Errorf("%s: got the opposite", survey)
		}
	}
}

func TestDecisionOnOtherHistories(t *testing.T) {
	s := surveyOf("stopped 9 left, running 20 right quorum, running 20 recovered")
	if got := s.judgeOwnCopy(); got != conflictingCopy {
		t.Errorf("the own copy is %q", got)
	}
	if s.isLeftBehindBy(s.Sources[2]) {
		t.Error("a recovered cluster without a quorum counts")
	}
}

func TestChoiceThatBreaksAnInvariantIsRefused(t *testing.T) {
	for _, survey := range []string{
		"running 9", "corrupt 9", "stopped 9, running 9 quorum", "stopped 9, stopped 10",
	} {
		s := surveyOf(survey)
		if source, err := s.result(choice{source: s.Sources[0]}); source != nil || err == nil {
			t.Errorf("%s: the first source is accepted", survey)
		}
	}
}
