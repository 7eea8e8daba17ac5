package logical

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/replica/group"
)

// TestRestoreConverges changes the facts between the steps of an in-place restore.
func TestRestoreConverges(t *testing.T) {
	for _, test := range []struct {
		steps     string // r: the new cluster is ready; w: not yet; f: it has an overdue fault
		old, next phase
	}{
		{"ww", active, creating},
		{"wrr", deleted, active},
		{"rw", deleted, active},
		{"rff", deleted, active},
		{"frr", active, purged},
		{"ur", active, purged},  // u: an update of the old cluster
		{"dr", deleted, purged}, // d: its deletion
	} {
		old := &Entry{ID: 2, Name: "a", Port: 1, Phase: active, Machines: []string{"a"}}
		e := old.in(creating)
		e.ID, e.Replaces = 1, old.ID
		entries := map[uint64]*Entry{e.ID: e, old.ID: old}
		if v := newView(entries, nil); v.checkFree(old) != nil || v.checkFree(e) != nil {
			t.Fatal("the two sides of a restore conflict")
		} else if found, err := v.find("a", creating, active); found != old {
			t.Fatalf("the name selects %v (%v)", found, err)
		}
		for _, step := range test.steps {
			machines, fault := surveyOf(e, "?"), ""
			switch step {
			case 'r':
				machines[0].Clusters[e.ID].Member.Ready = true
			case 'f':
				fault = "down"
			case 'u':
				old.QuotaBytes++
			case 'd':
				old.Phase = deleted
			}
			o := &observation{view: newView(entries, nil), machines: machines}
			if next := o.creationStep(e.ID, fault); next != nil {
				entries[next.ID] = next
			}
			// A backup after any step has exactly one side, unless an operator has deleted it.
			both, err := Entries(nil, entries[e.ID], entries[old.ID])
			if err != nil || old.Active() && both[0].Active() == both[1].Active() {
				t.Errorf("%s: a backup has %s (%v)", test.steps, encode(both), err)
			}
		}
		got := fmt.Sprintln(entries[old.ID].Phase, entries[e.ID].Phase)
		if want := fmt.Sprintln(test.old, test.next); got != want {
			t.Errorf("%s: got %swant %s", test.steps, got, want)
		}
	}
}

func TestDecisionOnTheSourceOfAnImport(t *testing.T) {
	e := &Entry{ID: 1, Phase: creating, Machines: []string{"a"}, MovingFrom: []string{"b"}}
	if fault := firstFault(e, surveyOf(e, "?!")); fault != "" {
		t.Errorf("after the data has been copied: %s", fault)
	}
	for _, zones := range []string{"?", "?!", "??"} { // removed, down, or back without the data
		machines := surveyOf(e, zones)
		if machines[0].Clusters = nil; firstFault(e, machines) == "" {
			t.Errorf("%s: no fault without a leader", zones)
		}
	}
}

// TestDecisionOnGivingUpAnImport imports a cluster on machine b for machine a.
func TestDecisionOnGivingUpAnImport(t *testing.T) {
	member := func(voters ...group.MemberID) clusterStatus {
		return clusterStatus{Member: &clusterspb.LogicalMember{Id: 1}, Voters: voters}
	}
	for name, test := range map[string]struct {
		zones          string
		a, b           clusterStatus
		drained        []string
		fault, givenUp bool
	}{
		"slow election": {zones: "??", b: member(1)},
		"copied":        {zones: "??", a: member(1)},
		"full disk":     {zones: "??", b: clusterStatus{Problem: "full"}, fault: true},
		"down":          {zones: "?!", fault: true},
		"not a member":  {zones: "?", fault: true},
		"drained":       {zones: "?!", drained: []string{"b"}, fault: true, givenUp: true},
		"lost":          {zones: "??", a: member(2), fault: true, givenUp: true},
		"voter lost":    {zones: "??", b: member(1, 2), fault: true, givenUp: true},
	} {
		e := &Entry{ID: 1, Phase: creating, Machines: []string{"a"}, MovingFrom: []string{"b"}}
		machines := surveyOf(e, test.zones)
		for i, s := range machines {
			s.Clusters = map[uint64]clusterStatus{e.ID: []clusterStatus{test.a, test.b}[i]}
		}
		fault, givenUp := firstFault(e, machines), mayGiveUp(e, machines, test.drained)
		if (fault != "") != test.fault || givenUp != test.givenUp {
			t.Errorf("%s: the fault is %q; given up: %t", name, fault, givenUp)
		}
		if e.MovingFrom = nil; isImportLost(e, machines) {
			t.Errorf("%s: lost, although release 0.3.0 records no importing machine", name)
		}
	}
}

// Machine a imports a cluster for machine b.
func TestDecisionOnAnAbandonedCreation(t *testing.T) {
	for name, c := range map[string]struct {
		states            string
		version, replaces uint64 // of the entry; the machines have version 0
		fault, givenUp    bool
	}{
		"the target is down":        {"up* down", 0, 0, true, false},
		"the same for a restore":    {"up* down", 0, 2, true, true},
		"a leader that lost a vote": {"up* none*", 0, 0, false, false},
		"no member is left":         {"none none down", 0, 0, true, true},
		"the entry is on its way":   {"none none", 1, 0, false, false},
	} {
		e, machines := placed(creating, "a>b"), copiesOf(c.states)
		e.Version, e.Replaces = c.version, c.replaces
		fault, givenUp := firstFault(e, machines), mayGiveUp(e, machines, nil)
		if (fault != "") != c.fault || givenUp != c.givenUp {
			t.Errorf("%s: the fault is %q; given up: %t", name, fault, givenUp)
		}
	}
}

func TestRollbackYieldsToAnActivation(t *testing.T) {
	m, err := Open(Config{Root: member.Config{FS: vfs.NewMem(), Logger: slog.Default()}})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	e := &Entry{ID: 2, Version: 2, Name: "a", Port: 1, Phase: creating, Machines: []string{"m"}}
	for _, p := range []phase{active, purged} {
		if err := m.catalog.takeLocked(e.ID, encode(e.in(p))); err != nil {
			t.Fatal(err)
		}
	}
	if s := m.catalog.stored[e.ID]; s.Phase != active || s.Version <= e.Version {
		t.Errorf("the machine has %+v", s.Entry)
	}
}

// A crash between the two files must not leave both sides of a restore active.
func TestDeletionIsSavedBeforeItsSuccessor(t *testing.T) {
	e := &Entry{ID: 2, Name: "a", Phase: active, Machines: []string{"m"}}
	records := map[uint64]string{2: encode(e), 3: encode(e.in(deleted)), 4: encode(e)}
	if order := new(catalog).changedLocked(records); order[0] != 3 {
		t.Errorf("the order is %v", order)
	}
}

// The new cluster is on machine a, whose member leads and is ready unless a case changes that.
func TestDecisionOnANewCluster(t *testing.T) {
	var e, old *Entry
	var report *clusterStatus
	var faulty bool
	restore := func() { e.Replaces = old.ID }
	unready := func() { report.Member.Ready = false }
	password := func() { e.RootHash = []byte("hash") }
	for name, c := range map[string]struct {
		edit func()
		want creationOutcome
	}{
		"ready":                {func() {}, activateCluster},
		"ready after a fault":  {func() { faulty = true }, activateCluster},
		"already active":       {func() { e.Phase = active }, creationUnchanged},
		"not ready":            {unready, creationUnchanged},
		"not settled":          {func() { report.Member.Settled = false }, creationUnchanged},
		"an older entry":       {func() { e.Version++ }, creationUnchanged},
		"a failing member":     {func() { report.Problem = "full" }, creationUnchanged},
		"on the wrong machine": {func() { e.Machines = letters("b") }, creationUnchanged},
		"a lasting fault":      {func() { unready(); faulty = true }, rollBackAfterFault},

		"no password yet": {password, creationUnchanged},
		"a password": {
			func() { password(); report.HasRootPassword = true }, activateCluster,
		},
		"open":              {func() { report.Anonymous = true }, activateCluster},
		"open, not ready":   {func() { unready(); report.Anonymous = true }, creationUnchanged},
		"closed":            {func() { e.MustBeClosed = true }, activateCluster},
		"closed, not ready": {func() { unready(); e.MustBeClosed = true }, creationUnchanged},
		"open by mistake": {
			func() { e.MustBeClosed, report.Anonymous = true, true }, rollBackAsOpen,
		},

		"a restore":            {restore, deletePredecessor},
		"a restore, not ready": {func() { restore(); unready() }, creationUnchanged},
		"a committed restore": {func() {
			restore()
			unready()
			old.Phase, old.ReplacedBy, faulty = deleted, e.ID, true
		}, activateCluster},
		"an update meanwhile":  {func() { restore(); old.QuotaBytes++ }, rollBackAsOutdated},
		"a deletion meanwhile": {func() { restore(); old.Phase = deleted }, rollBackAsOutdated},
		"no predecessor":       {func() { e.Replaces = 3 }, rollBackAsOutdated},
	} {
		e, old, faulty = placed(creating, "a"), placed(active, "a"), false
		old.ID = 2
		report = &clusterStatus{
			Member: &clusterspb.LogicalMember{Role: roleLeader, Ready: true, Settled: true},
		}
		c.edit()
		o := &observation{view: viewOf(e, old), machines: []*machineStatus{
			{name: "a", Clusters: map[uint64]clusterStatus{e.ID: *report}},
		}}
		if got := o.decideCreation(e, faulty); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}

		got, want := "", map[creationOutcome]string{
			activateCluster: "1 active 0 false", deletePredecessor: "2 deleted 1 false",
			rollBackAsOutdated: "1 purged 0 true", rollBackAsOpen: "1 purged 0 true",
			rollBackAfterFault: "1 purged 0 true",
		}[c.want]
		if next := o.creationStep(e.ID, map[bool]string{true: "down"}[faulty]); next != nil {
			got = fmt.Sprintf("%d %s %d %t", next.ID, next.Phase, next.ReplacedBy,
				next.Failure != "")
		}
		if got != want {
			t.Errorf("%s: the catalog records %q, want %q", name, got, want)
		}
	}
}
