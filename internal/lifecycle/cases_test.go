package lifecycle

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/replica/group"
)

// settings has the words in which the cases are written. A case begins as a server with an empty
// directory that has found no cluster.
var settings = map[string]func(*Facts){
	"pod":      func(f *Facts) { f.Kind = Pod },
	"tenant":   func(f *Facts) { f.Kind, f.Repairs = Tenant, true },
	"repairs":  func(f *Facts) { f.Repairs = true },
	"unwanted": func(f *Facts) { f.Unwanted = true },
	"alone":    func(f *Facts) { f.Alone = true },
	"hosts":    func(f *Facts) { f.HostsTenants = true },

	"usable":     inState(Usable),
	"reverted":   inState(Reverted),
	"outdated":   inState(Outdated),
	"removed":    inState(Removed),
	"damaged":    inState(Damaged),
	"unusable":   inState(Unusable),
	"repairable": inState(Repairable),
	"leftbehind": inState(LeftBehind),
	"retried":    func(f *Facts) { f.Disk.Retried = true },
	"superseded": func(f *Facts) { f.Superseded = "recovered" },

	"unlisted":  inSlot(Unlisted),
	"unused":    inSlot(Unused),
	"initial":   inSlot(Initial),
	"used":      inSlot(Used),
	"mismatch":  inSlot(Mismatch),
	"quorum":    func(f *Facts) { f.Cluster.Quorum = true },
	"foreign":   func(f *Facts) { f.Cluster.Foreign = true },
	"dismissed": func(f *Facts) { f.Cluster.Dismissed = true },

	// The member's history, and the cluster's.
	"contained":   withHistories(upTo(20, 7), upTo(50, 7)),
	"equal":       withHistories(upTo(50, 7), upTo(50, 7)),
	"ahead":       withHistories(upTo(90, 7), upTo(50, 7)),
	"conflicting": withHistories(upTo(20, 0), inTerm3(10, 0)),
	"unrelated":   withHistories(upTo(20, 8), inTerm3(30, 7)),
	"anonymous":   withHistories(upTo(20, 0), upTo(50, 7)),
	"gap": withHistories(&history.History{Committed: 40, Epochs: []history.Epoch{
		{Term: 2, First: 2, Last: 20, ID: 7}, {Term: 3, First: 21, Last: 40},
	}}, &history.History{Committed: 50, Epochs: []history.Epoch{
		{Term: 2, First: 2, Last: 20, ID: 7}, {Term: 4, First: 45, Last: 50, ID: 9},
	}}),
	"unreadable":   withHistories(nil, upTo(50, 7)),
	"olderrelease": withHistories(upTo(20, 7), nil),

	"founder":  func(f *Facts) { f.Founding.Allowed = true },
	"setaside": func(f *Facts) { f.Founding.SetAside = "path" },
	"snapshot": func(f *Facts) { f.Founding.Snapshot = true },
	"evidence": func(f *Facts) { f.Founding.Evidence = "a backup" },
	"earlier":  func(f *Facts) { f.Founding.Earlier = "b" },
	"silent":   func(f *Facts) { f.Founding.Silent = "b" },
	"twice":    func(f *Facts) { f.Founding.Ambiguous = "b has two records" },
	"pending":  func(f *Facts) { f.Founding.Pending = "b" },

	"claimed":     func(f *Facts) { f.Replacement.Claimed = true },
	"granted":     func(f *Facts) { f.Replacement.Granted = true },
	"selfservice": func(f *Facts) { f.Replacement.SelfService = true },
	"duplicate":   func(f *Facts) { f.Replacement.Duplicate = "http://a" },

	"listened": func(f *Facts) { f.Waited = PollWindow },
	"waited":   func(f *Facts) { f.Waited = 2 * PollWindow },
	"long":     func(f *Facts) { f.Waited = quorumWindow },
	"timeout":  func(f *Facts) { f.Timeout = f.Waited },
}

func inState(s State) func(*Facts) {
	return func(f *Facts) { f.Disk.State, f.Disk.Holdings.Intact = s, s != Damaged }
}

func inSlot(s Slot) func(*Facts) { return func(f *Facts) { f.Cluster.Slot = s } }

func withHistories(own, cluster *history.History) func(*Facts) {
	return func(f *Facts) { f.Disk.Holdings.History, f.Cluster.History = own, cluster }
}

// inTerm3 returns a history of 50 entries, of which only those of term 3 are known.
func inTerm3(first group.Index, id uint64) *history.History {
	return &history.History{
		Epochs: []history.Epoch{{Term: 3, First: first, Last: 50, ID: id}}, Committed: 50,
	}
}

func factsOf(words string) Facts {
	f := Facts{Timeout: time.Hour}
	f.Disk.Err, f.Cluster.Err = errors.New("bad disk"), errors.New("bad cluster")
	for word := range strings.FieldsSeq(words) {
		settings[word](&f)
	}
	return f
}

// Each result is the action, what happens to the files, and after a colon a part of the reason.
func TestDecisionOnAStart(t *testing.T) {
	for _, c := range []struct{ facts, want string }{
		{"usable", "resume"},
		{"usable pod unwanted quorum unlisted dismissed", "resume"},
		{"unusable repairs granted quorum", "refuse: bad disk"},
		{"unusable tenant superseded quorum dismissed", "refuse: bad disk"},
		{"repairable", "repair"},
		{"repairable alone", "refuse: --salvage"},

		// No member is wanted here.
		{"pod unwanted founder", "wait: scale-down"},
		{"removed pod unwanted quorum contained", "wait: scale-down"},
		{"tenant unwanted", "wait: places no member"},
		{"unusable tenant unwanted", "wait: places no member"},
		{"removed unwanted quorum contained", "wait: places no member"},
		{"reverted tenant unwanted quorum", "wait: places no member"},
		{"reverted tenant unwanted long", "resume"},

		// An empty directory, whose member may have lost its data.
		{"repairs granted quorum used", "replace, set aside"},
		{"used quorum", "refuse: bad cluster"},
		{"used quorum repairs", "wait: waiting to be replaced"},
		{"used quorum repairs selfservice", "join"},
		{"used repairs selfservice", "wait: waiting to be replaced"},
		{"used quorum repairs selfservice duplicate", "refuse: another process"},
		{"mismatch quorum repairs selfservice listened", "refuse: bad cluster"},
		{"founder repairs claimed", "wait: waiting to be replaced"},
		{"mismatch quorum repairs claimed", "wait: waiting to be replaced"},
		{"unused quorum repairs claimed", "join"},
		{"founder pod claimed", "wait: has no quorum"},
		{"founder claimed", "bootstrap"},
		{"unused quorum pod claimed", "join"},
		{"used founder silent", "refuse: bad cluster"},

		// A new member.
		{"founder", "bootstrap: found no cluster"},
		{"founder pod", "bootstrap"},
		{"founder alone", "bootstrap"},
		{"founder repairs", "bootstrap"},
		{"founder alone tenant", "bootstrap"},
		{"founder alone repairs", "wait: checking whether"},
		{"founder alone repairs listened", "bootstrap"},
		{"founder setaside", "wait: restore a backup; to bootstrap"},
		{"founder setaside snapshot", "wait: --initial-snapshot"},
		{"founder evidence", "wait: (a backup)"},
		{"founder earlier", "wait: according to b"},
		{"founder silent", "wait: start b"},
		{"founder twice", "wait: b has two records"},
		{"founder twice silent", "wait: b has two records"},
		{"founder pending", "wait: other members of a new cluster"},
		{"founder evidence initial", "wait: (a backup)"},
		{"founder evidence initial quorum", "bootstrap: for the first time"},
		{"founder mismatch", "refuse: bad cluster"},
		{"mismatch", "refuse: bad cluster"},
		{"unlisted setaside", "join"},
		{"", "wait: waiting to join"},
		{"timeout", "refuse: bad cluster"},
		{"tenant superseded unlisted", "join"},

		// Files that the member cannot run on.
		{"damaged granted quorum", "refuse: bad disk"},
		{"damaged repairs granted quorum", "replace, set aside"},
		{"damaged repairs granted quorum foreign", "wait"},
		{"damaged repairs granted quorum ahead", "wait: nothing proves"},
		{"damaged repairs quorum contained", "wait: waiting to be replaced"},
		{"outdated repairs granted quorum contained", "replace, set aside"},
		{"outdated repairs granted quorum olderrelease", "wait: no history to compare"},
		{"damaged tenant granted quorum unrelated superseded dismissed", "replace, set aside"},
		{"damaged tenant granted quorum unrelated superseded", "wait: nothing proves"},
		{"damaged tenant granted quorum unrelated dismissed", "wait: nothing proves"},
		{"reverted repairs waited", "wait: to resume if no quorum forms"},
		{"reverted repairs long", "resume"},
		{"reverted repairs long quorum", "wait: waiting to be replaced"},
		{"reverted repairs retried", "wait: to resume if no quorum forms"},
		{"reverted repairs retried listened", "resume"},
		{"damaged repairs long", "wait: waiting to be replaced"},
		{"damaged repairs alone listened", "wait"},
		{"damaged repairs alone waited", "refuse: no running cluster"},
		{"damaged repairs alone waited claimed", "wait"},
		{"damaged tenant alone waited", "wait"},
		{"removed repairs waited", "refuse: no running cluster"},
		{"removed quorum unlisted contained", "refuse: bad disk"},
		{"damaged repairs waited quorum unlisted", "refuse: no member at its peer URLs"},
		{"damaged repairs waited unlisted", "wait"},
		{"damaged repairs waited quorum used", "wait"},
		{"damaged repairs quorum unlisted", "wait: no longer in the cluster"},

		// A scale-down or a move has removed the member.
		{"removed pod unlisted contained", "wait: start the other members"},
		{"removed pod quorum unlisted contained", "replace, erase"},
		{"removed pod quorum unused equal", "replace, erase"},
		{"removed pod quorum used contained granted", "replace, erase"},
		{"removed pod quorum used contained repairs", "wait: waiting to be replaced"},
		{"removed pod quorum used contained", "refuse: bad cluster"},
		{"removed pod quorum mismatch contained repairs", "refuse: bad cluster"},
		{"removed tenant unwanted quorum contained", "retire, erase"},
		{"removed pod quorum unlisted contained foreign", "wait: may be the last copy"},
		{"removed pod quorum unlisted dismissed ahead", "wait: may be the last copy"},
		{"removed pod quorum unlisted dismissed conflicting", "wait: may be the last copy"},
		{"removed pod quorum unlisted dismissed unrelated", "wait: may be the last copy"},
		{"removed pod quorum unlisted dismissed anonymous", "replace, set aside"},
		{"removed pod quorum unlisted dismissed gap", "replace, set aside"},
		{"removed pod quorum unlisted dismissed unreadable", "replace, set aside"},
		{"removed pod quorum unlisted dismissed olderrelease", "replace, set aside"},
		{"removed pod quorum unlisted olderrelease", "wait: no record of that"},

		// A recovery has given the member up.
		{"usable tenant superseded dismissed", "wait: until a member with a quorum"},
		{"usable tenant superseded quorum", "wait: no record of that"},
		{"removed tenant superseded quorum dismissed contained", "retire, set aside"},
		{"leftbehind quorum unused dismissed", "replace, set aside"},
		{"leftbehind unused dismissed", "refuse: bad disk"},
		{"leftbehind quorum unlisted dismissed", "refuse: bad disk"},
		{"leftbehind quorum unused", "refuse: bad disk"},
		{"leftbehind quorum unused dismissed foreign", "refuse: bad disk"},
		{"leftbehind quorum unused dismissed pod unwanted", "refuse: bad disk"},
		{"leftbehind hosts", "wait: serving only logical clusters"},
	} {
		plan := Decide(factsOf(c.facts))
		got := string(plan.Action) + []string{"", ", set aside", ", erase"}[plan.disposal]
		want, reason, _ := strings.Cut(c.want, ": ")
		if got != want || !strings.Contains(plan.String(), reason) {
			t.Errorf("%s: got %s: %v\nwant %s", c.facts, got, plan, c.want)
		}
	}
}

func TestPlanThatBreaksAnInvariantIsDetected(t *testing.T) {
	for _, c := range []struct {
		facts string
		plan  Plan
	}{
		{"quorum", Plan{Action: Wait, disposal: setAside}},
		{"removed quorum ahead", Plan{Action: Retire, disposal: erase}},
		{"removed quorum contained foreign", Plan{Action: Retire, disposal: erase}},
		{"outdated quorum contained", Plan{Action: Replace, disposal: erase}},
		{"removed contained", Plan{Action: Retire, disposal: setAside}},
		{"damaged quorum", Plan{Action: Join}},
		{"founder silent", Plan{Action: Bootstrap}},
	} {
		if factsOf(c.facts).brokenInvariant(c.plan) == "" {
			t.Errorf("%s: the plan %+v passes", c.facts, c.plan)
		}
	}
}
