package logical

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/replica/group"
)

// The tests whose names begin with TestDecision are the tables of
// "make suite NAME=mutation-decisions".

// merge returns the outcome for a divergence, and the entry that the catalog records.
func merge(t *testing.T, o *observation, d divergence) (mergeOutcome, *Entry) {
	t.Helper()
	outcome := o.decideMerge(d)
	next := d.merged(outcome, stepTime)
	if next != nil {
		if err := checkMerge(d, outcome, next); err != nil {
			t.Error(err)
		}
	}
	return outcome, next
}

// The versions of the entries in the catalog and on the divergent machine.
const currentVersion, newerVersion = 5, 9

// divergentSurvey describes the machines a, b, c and so on by one word each. Besides the words in
// reports, "down" does not respond and "absent" is not in the root. A "!" marks a drained machine.
func divergentSurvey(words string) *observation {
	running := func(role string, voters int) clusterStatus {
		return clusterStatus{
			Version: currentVersion, HasCopy: true, Voters: make([]group.MemberID, voters),
			Member: &clusterspb.LogicalMember{Id: 1, Role: role},
		}
	}
	joining := &clusterspb.LogicalMember{Role: roleJoining}
	reports := map[string]clusterStatus{
		// These follow the catalog's entry. "sole" and "pair" have fewer voters than machines.
		"leader": running(roleLeader, 3), "voter": running("follower", 3),
		"sole": running("follower", 1), "pair": running("follower", 2),
		"learner": running(roleLearner, 3),
		"files":   {Version: currentVersion, HasCopy: true},
		"empty":   {Version: currentVersion, Member: joining},
		"0.3.0": {
			Version: currentVersion, Member: &clusterspb.LogicalMember{Id: 1, Role: roleLeader},
		},
		// These have yet to act on it.
		"starting": {Member: joining}, "oldfiles": {Version: 4, HasCopy: true},
		"behind": {Version: 4},
		// These have a higher version, or the data of a recovery.
		"informed": {Version: newerVersion}, "later": {Version: newerVersion + 1},
		"recovered": {Version: newerVersion, Lineage: "new"},
		"joined":    {Version: currentVersion, Lineage: "new"},
		"other":     {Version: newerVersion + 1, Lineage: "other"},
	}
	o := &observation{view: viewOf()}
	for i, word := range strings.Fields(words) {
		s := &machineStatus{name: string(rune('a' + i))}
		word, drained := strings.CutSuffix(word, "!")
		if drained {
			o.drained = append(o.drained, s.name)
		}
		switch report, known := reports[word]; {
		case known:
			s.Clusters = map[uint64]clusterStatus{1: report}
		case word == "down":
			s.err = errUnavailable
		case word == "absent":
			continue
		default:
			panic("unknown word " + word)
		}
		o.machines = append(o.machines, s)
	}
	return o
}

// diverge returns a cluster on the given machines, of which one machine has an edited entry.
func diverge(p phase, machines string, edit func(newer *Entry)) divergence {
	current := placed(p, machines)
	current.Version, current.Ancestry, current.Root = currentVersion, []uint32{1, 2}, "own"
	newer := new(*current)
	newer.Version, newer.Phase = newerVersion, active
	edit(newer)
	return divergence{current: current, newer: newer}
}

func asRecovery(e *Entry) { e.Lineage, e.FirstRevision, e.Root = "new", 1000, "other" }
func asDeletion(e *Entry) { e.Phase, e.Root = deleted, "other" }
func asFork(e *Entry)     { e.Ancestry = []uint32{1, 3} }

func TestDecisionOnARecoveryFromAnotherRoot(t *testing.T) {
	for name, c := range map[string]struct {
		phase             phase
		machines, reports string
		witness           bool
		want              mergeOutcome
	}{
		"a leader":           {active, "abc", "leader down recovered", false, overruleNewer},
		"a leader, outvoted": {active, "abc", "leader informed recovered", false, overruleNewer},
		"both sides work":    {active, "abc", "leader joined recovered", false, holdRecovery},
		"a leader elsewhere": {active, "bc", "leader empty recovered", false, adoptNewer},
		"a handover":         {active, "ab", "leader joined recovered", false, overruleNewer},

		"an election":        {active, "abc", "voter voter recovered", false, holdRecovery},
		"a machine is down":  {active, "abc", "voter down recovered", false, holdRecovery},
		"one has not joined": {active, "abc", "voter absent recovered", false, holdRecovery},
		"a stopped member":   {active, "abc", "empty files recovered", false, holdRecovery},
		"release 0.3.0":      {active, "abc", "empty 0.3.0 recovered", false, holdRecovery},
		"one is starting":    {active, "abc", "starting joined recovered", false, holdRecovery},
		"outdated files":     {active, "abc", "oldfiles joined recovered", false, holdRecovery},
		"a sole voter":       {active, "abc", "sole joined recovered", false, holdRecovery},
		"one of two voters":  {active, "abc", "pair joined recovered", false, adoptNewer},
		"and a witness":      {active, "abc", "pair joined recovered", true, holdRecovery},

		"one old copy":            {active, "abc", "voter empty recovered", false, holdRecovery},
		"one copy that is down":   {active, "abc", "down empty recovered", false, holdRecovery},
		"one that has not joined": {active, "abc", "absent empty recovered", false, holdRecovery},
		"one copy and a quorum":   {active, "abc", "voter joined recovered", false, adoptNewer},
		"one down and a quorum":   {active, "abc", "down joined recovered", false, adoptNewer},
		"most machines have it":   {active, "abc", "down informed recovered", false, adoptNewer},
		"a higher version":        {active, "abc", "down later recovered", false, holdRecovery},
		"two recoveries":          {active, "abc", "empty other recovered", false, holdRecovery},
		"two and a quorum":        {active, "abc", "joined other recovered", false, adoptNewer},
		"nothing else":            {active, "abc", "empty behind recovered", false, adoptNewer},
		"a later entry":           {active, "abc", "empty later recovered", false, adoptNewer},
		"a learner":               {active, "abc", "empty learner recovered", false, adoptNewer},
		"drained and absent":      {active, "abc", "empty absent! recovered", false, adoptNewer},
		"drained and down":        {active, "abc", "empty down! recovered", false, adoptNewer},

		"deleted, with a quorum":  {deleted, "abc", "files files recovered", false, overruleNewer},
		"deleted, with one copy":  {deleted, "abc", "files empty recovered", false, holdRecovery},
		"deleted, with a witness": {deleted, "ab", "files empty recovered", true, overruleNewer},
		"purged":                  {purged, "abc", "down down recovered", false, adoptNewer},
		"still being created":     {creating, "abc", "leader voter recovered", false, adoptNewer},
	} {
		d, o := diverge(c.phase, c.machines, asRecovery), divergentSurvey(c.reports)
		o.witness = c.witness
		got, next := merge(t, o, d)
		if got != c.want || d.isFastForward() {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
		if got == overruleNewer &&
			(next.Lineage != "" || !slices.Equal(next.Abandoned, []string{"new"})) {
			t.Errorf("%s: the catalog records %s", name, encode(next))
		}

		d.requested = true
		if got, _ := merge(t, o, d); got != adoptNewer || !d.isFastForward() {
			t.Errorf("%s: a recovery for this root: %q", name, got)
		}
		d.requested, d.current.Abandoned = false, []string{"new"}
		if got, next := merge(t, o, d); got != overruleNewer || len(next.Abandoned) != 1 {
			t.Errorf("%s: an abandoned recovery: %q", name, got)
		}
	}
}

func TestDecisionOnADeletionFromAnotherRoot(t *testing.T) {
	for name, c := range map[string]struct {
		reports string
		forks   bool
		want    mergeOutcome
	}{
		"a leader":                   {"leader voter informed", false, overruleNewer},
		"most machines have it":      {"leader informed informed", false, adoptNewer},
		"the same, but with a fork":  {"leader informed informed", true, overruleNewer},
		"a higher version":           {"leader later informed", false, overruleNewer},
		"a majority may have it":     {"leader down informed", false, overruleNewer},
		"an election":                {"voter voter informed", false, holdDeletion},
		"a machine is down":          {"voter down informed", false, holdDeletion},
		"no quorum":                  {"voter empty informed", false, adoptNewer},
		"no quorum, and with a fork": {"voter empty informed", true, adoptNewer},
	} {
		d := diverge(active, "abc", asDeletion)
		if c.forks {
			asFork(d.newer)
		}
		got, next := merge(t, divergentSurvey(c.reports), d)
		want := map[mergeOutcome]*Entry{adoptNewer: d.newer, overruleNewer: new(*d.current)}[c.want]
		if c.want == overruleNewer {
			want.Version = newerVersion + 1
		}
		if got != c.want || encode(next) != encode(want) {
			t.Errorf("%s: got %q with %s, want %q", name, got, encode(next), c.want)
		}
	}
}

func TestDecisionOnOtherChanges(t *testing.T) {
	foreign := func(e *Entry) { e.Root = "other" }
	for name, c := range map[string]struct {
		phase   phase
		edit    func(*Entry)
		reports string
		want    mergeOutcome
	}{
		"this root's":             {active, func(*Entry) {}, "voter voter informed", adoptNewer},
		"foreign, on a minority":  {active, foreign, "voter voter informed", combineBoth},
		"foreign, on a majority":  {active, foreign, "voter informed informed", adoptNewer},
		"foreign, and continued":  {active, foreign, "voter later informed", adoptNewer},
		"foreign, with one down":  {active, foreign, "voter down informed", awaitMachines},
		"a fork, on a majority":   {active, asFork, "voter informed informed", combineBoth},
		"a fork of a new cluster": {creating, asFork, "voter voter informed", adoptNewer},
	} {
		d := diverge(c.phase, "abc", c.edit)
		// An earlier recovery that both sides have is no new one.
		d.current.Lineage, d.newer.Lineage = "old", "old"
		if got, _ := merge(t, divergentSurvey(c.reports), d); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
		if c.want != adoptNewer && d.isFastForward() {
			t.Errorf("%s: the entry is recorded without a survey", name)
		}
	}
}

func TestDecisionOnANameThatIsInUse(t *testing.T) {
	rival := &Entry{ID: 2, Version: 3}
	for own, want := range map[uint64]mergeOutcome{3: displaceNewer, 4: awaitRival} {
		d := diverge(deleted, "a", func(*Entry) {})
		d.rival = rival
		got, next := merge(t, &observation{view: viewOf(&Entry{ID: 2, Version: own})}, d)
		if got != want || (next == nil) != (want == awaitRival) {
			t.Errorf("the machine has version %d of the rival: got %q, want %q", own, got, want)
		}
		if next != nil && (next.Version != newerVersion || next.Keep < 365*24*time.Hour) {
			t.Errorf("the catalog records %s", encode(next))
		}
	}
}

func TestDecisionCombinesTheDataOfBothSides(t *testing.T) {
	describe := func(e *Entry) string {
		return fmt.Sprintf("%s by %d, lineage %q from %d, abandoned %v, last %d, moving from %v, "+
			"voters %v, former servers %v", e.Phase, e.DisplacedBy, e.Lineage, e.FirstRevision,
			e.Abandoned, e.LastRevision, e.MovingFrom, e.Voters, e.FormerServerNames)
	}
	for name, c := range map[string]struct {
		phase     phase
		edit      func(*Entry)
		requested bool
		want      string
	}{
		"other settings": {active, func(e *Entry) { e.ServerNames = letters("s") }, false,
			`active by 0, lineage "old" from 7, abandoned [new], last 8, moving from [], ` +
				`voters [], former servers [s]`},
		"other machines and revisions": {deleted, func(e *Entry) {
			e.Phase, e.Machines = deleted, letters("b")
			e.LastRevision, e.Abandoned = 20, letters("x")
		}, false,
			`deleted by 0, lineage "old" from 7, abandoned [new x], last 20, moving from [a b], ` +
				`voters [], former servers []`},
		"a missed deletion": {deleted, func(*Entry) {}, false,
			`deleted by 1, lineage "old" from 7, abandoned [new], last 8, moving from [], ` +
				`voters [], former servers []`},
		"a requested recovery": {deleted, asRecovery, true,
			`active by 0, lineage "new" from 1000, abandoned [], last 8, moving from [], ` +
				`voters [], former servers []`},
	} {
		d := diverge(c.phase, "a", asFork)
		c.edit(d.newer)
		d.requested = c.requested
		e := d.current
		e.Lineage, e.FirstRevision, e.LastRevision = "old", 7, 8
		e.Abandoned, e.Voters = []string{"new"}, []group.MemberID{1}
		got, next := merge(t, divergentSurvey("informed"), d)
		if got != combineBoth || next.Version != newerVersion+1 || describe(next) != c.want {
			t.Errorf("%s: got %q with\n%s", name, got, describe(next))
		}
	}
}

func TestDecisionsExtendTheAncestry(t *testing.T) {
	for name, c := range map[string]struct {
		edit    func(*Entry)
		decides bool
	}{
		"an undelete":       {func(e *Entry) { e.Phase = active }, true},
		"a retention":       {func(e *Entry) { e.Keep = time.Hour }, true},
		"released names":    {func(e *Entry) { e.Released = true }, true},
		"a placement":       {func(e *Entry) { e.Placed = true }, true},
		"a move":            {func(e *Entry) { e.Machines = letters("b") }, true},
		"a setting":         {func(e *Entry) { e.QuotaBytes++ }, true},
		"the end of a move": {func(e *Entry) { e.MovingFrom = nil }, false},
		"a purge":           {func(e *Entry) { e.Phase = purged }, false},
	} {
		old := placed(deleted, "c>a")
		old.Ancestry = make([]uint32, maxAncestry)
		old.Ancestry[1] = 1
		e := new(*old)
		c.edit(e)
		e.recordDecision(old, "root")
		if (e.Root == "root") != c.decides || (e.Ancestry[0] == 1) != c.decides ||
			len(e.Ancestry) != maxAncestry {
			t.Errorf("%s: got %s", name, encode(e))
		}
	}
}

func TestDecisionSettingsFollowTheAncestry(t *testing.T) {
	update := func(e *Entry, quota int64, clients ...string) *Entry {
		next := *e
		next.QuotaBytes = quota
		if err := next.setNames(nil, clients); err != nil {
			t.Fatal(err)
		}
		next.recordDecision(e, "")
		return &next
	}
	// Release 0.4.0 records no ancestry.
	old := placed(active, "a")
	old.Version, old.QuotaBytes, old.ClientNames = 1, 1, letters("xy")
	revoked := update(old, 2, "y")
	late := revoked
	for range maxAncestry {
		late = update(update(late, 9, "y"), 3, "y")
	}
	for name, c := range map[string]struct {
		current, newer *Entry
		want           string
	}{
		"an older catalog":       {old, revoked, "2 [y] [x]"},
		"a descendant":           {revoked, update(revoked, 3, "x"), "3 [x] [y]"},
		"a distant descendant":   {revoked, late, "3 [y] [x]"},
		"a missed revocation":    {revoked, old, "2 [y] [x]"},
		"a missed readmission":   {update(revoked, 3, "x", "y"), revoked, "3 [x y] []"},
		"a fork":                 {update(old, 4, "x", "y"), revoked, "4 [y] [x]"},
		"a fork with a rotation": {revoked, update(old, 4, "z"), "2 [z] [x y]"},
		"a fork without a name":  {revoked, update(old, 4, "x"), "2 [y] [x]"},
		"a fork with a new name": {
			update(old, 4, "x", "y"), update(old, 5, "y", "z"), "4 [y] [x z]",
		},
		"a late fork": {update(late, 4, "y"), update(late, 5, "y"), "4 [y] [x]"},
	} {
		d := divergence{current: c.current, newer: c.newer.movedTo([]string{"new"})}
		_, e := merge(t, &observation{view: viewOf()}, d)
		got := fmt.Sprint(e.QuotaBytes, e.ClientNames, e.FormerClientNames)
		if got != c.want || !e.isHeldBy("new") || !e.descendsFrom(c.current) {
			t.Errorf("%s: got %s, want %s", name, encode(e), c.want)
		}
	}
}

func TestDecisionForkUndoesNothing(t *testing.T) {
	decide := func(e *Entry, root string, edit func(*Entry)) *Entry {
		next := *e
		edit(&next)
		next.recordDecision(e, root)
		return &next
	}
	shorten := func(e *Entry) { e.Compaction = time.Second }
	move := func(e *Entry) { e.Machines = []string{"b"} }
	remove, undelete := func(e *Entry) { e.Phase = deleted }, func(e *Entry) { e.Phase = active }
	released := placed(active, "a")
	released.Version = 2
	base := decide(released, "own", func(e *Entry) { e.Compaction = time.Hour })
	moved, removed := decide(base, "own", move), decide(base, "own", remove)
	foreign, recovered := decide(base, "other", shorten), new(*base)
	recovered.Lineage = "new"
	const lacks, has, down = 2, 3, 0 // the version on a second of three machines
	const kept, taken, waits = "active 1h0m0s [a] []", "active 1s [a] []", "displaced 1h0m0s [a] []"
	for name, c := range map[string]struct {
		current, newer *Entry
		second         uint64
		want           string
	}{
		"an update that a restore lost":   {base, decide(base, "own", shorten), lacks, taken},
		"an undelete that a restore lost": {removed, decide(removed, "own", undelete), lacks, kept},
		"an update between two restores":  {base, foreign, has, taken},
		"the same, with a machine down":   {base, foreign, down, string(awaitMachines)},
		"a reserved entry":                {moved.Reserved(), foreign, lacks, taken},
		"a restored catalog of 0.4.0":     {released, foreign, has, taken},
		"a running catalog of 0.4.0":      {released, foreign, lacks, "active 0s [a] []"},
		"a foreign retention":             {base, foreign, lacks, kept},
		"a foreign move": {base, decide(base, "other", move), lacks,
			"active 1h0m0s [a] [a b]"},
		"a foreign undelete": {removed, decide(removed, "other", undelete), lacks,
			waits},
		"a missed move":                  {moved, foreign, has, "active 1h0m0s [b] [a b]"},
		"a missed deletion":              {removed, foreign, has, waits},
		"a recovery that missed a purge": {removed.in(purged), recovered, lacks, waits},
	} {
		newer, machines := *c.newer, copiesOf("none none none")
		newer.Version = has
		for i, version := range []uint64{has, c.second, lacks} {
			machines[i].Clusters[1] = clusterStatus{Version: version}
		}
		outcome, e := merge(t, &observation{view: viewOf(), machines: machines},
			divergence{current: c.current, newer: &newer})
		got := string(outcome)
		if e != nil {
			if e.Deleted() && e.DisplacedBy == e.ID && e.Keep > DefaultKeep {
				e.Phase = "displaced"
			}
			got = fmt.Sprintf("%s %v %v %v", e.Phase, e.Compaction, e.Machines, e.MovingFrom)
		}
		if got != c.want || e != nil && (e.Lineage != newer.Lineage || e.Version < has) {
			t.Errorf("%s: got %s, want %s: %s", name, got, c.want, encode(e))
		}
	}
}

func TestRootGovernsWithMostMachinesOrVoters(t *testing.T) {
	e := &Entry{ID: 1, Machines: []string{"a", "b", "c"}}
	for _, c := range []struct {
		states string
		inRoot int
		want   bool
	}{
		{"down down down", 2, true}, {"up* none none", 1, true},
		{"up* up* up*", 1, false}, {"up* up* none", 1, false}, {"files down down", 1, false},
	} {
		if governs(e, copiesOf(c.states)[:c.inRoot]) != c.want {
			t.Errorf("%+v: got the opposite", c)
		}
	}
}

func TestDecisionReturningEntryIsContested(t *testing.T) {
	for name, c := range map[string]struct {
		catalog, own     phase
		rival, contested bool
	}{
		"an update":             {catalog: active, own: active},
		"a creation":            {own: active},
		"a purge":               {catalog: deleted, own: purged, rival: true},
		"a deletion":            {catalog: active, own: deleted, contested: true},
		"a name that is in use": {own: active, rival: true, contested: true},
		"a late undelete":       {catalog: deleted, own: active, rival: true, contested: true},
	} {
		own, rival := placed(c.own, "a"), &Entry{ID: 2, Name: "shop", Phase: active}
		own.Version = 1
		cat := &catalog{stored: map[uint64]stored{1: {Entry: own}}, recorded: map[uint64]*Entry{}}
		if c.catalog != "" {
			cat.recorded[1] = placed(c.catalog, "a")
		}
		if c.rival {
			cat.recorded[2] = rival
		}
		cat.holdContested([]*Entry{own})
		d, ahead := cat.divergenceOf(1)
		if !ahead || cat.isContested(1) != c.contested || d.isFastForward() == c.contested {
			t.Errorf("%s: ahead %t, contested %t, %+v", name, ahead, cat.isContested(1), d)
		}
		if c.rival && c.contested {
			_, next := merge(t, observationOf(rival, "none"), d)
			if next == nil || !next.isKept() || next.DisplacedBy != rival.ID {
				t.Errorf("%s: the catalog records %s", name, encode(next))
			}
		}
	}
}

func TestWhichUpdatesMayDiscardHistory(t *testing.T) {
	for _, c := range []struct {
		from, to        int64 // seconds; 0 follows the machines' flags
		autopilot, want bool
	}{
		{5, 5, false, false}, {5, 9, false, false}, {0, 0, false, false},
		{5, 1, false, true}, {0, 9, false, true}, {5, 0, false, true}, {5, 5, true, true},
	} {
		req := &clusterspb.ClusterUpdateRequest{CompactionSeconds: &c.to, Autopilot: &c.autopilot}
		if compactsMore(&Entry{Compaction: time.Duration(c.from) * time.Second}, req) != c.want {
			t.Errorf("%+v: got the opposite", c)
		}
	}
}

func TestDecisionKeepsAnUnknownEndOfEitherSide(t *testing.T) {
	for _, c := range []struct{ catalog, other, want bool }{
		{false, false, false}, {false, true, true}, {true, false, true},
	} {
		d := divergence{
			current: &Entry{Phase: deleted, EndUnknown: c.catalog},
			newer:   &Entry{Phase: deleted, EndUnknown: c.other},
		}
		if got := d.combined(time.Time{}).EndUnknown; got != c.want {
			t.Errorf("%+v: EndUnknown is %t", c, got)
		}
	}
}
