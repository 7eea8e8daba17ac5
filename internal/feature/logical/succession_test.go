package logical

import (
	"testing"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/lifecycle"
	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/replica/group"
)

func TestDecisionOnAnotherLineage(t *testing.T) {
	const first, later = 1000, 1000 + restoreplan.RevisionBump/2
	for name, c := range map[string]struct {
		entry, member string // the lineage IDs; "lost" has been abandoned
		configIndex   group.Index
		revision      int64
		want          bool
	}{
		"the original, with a recovery":    {"new", "", 1, 5, true},
		"after a restore without a bump":   {"new", "old", 1, later - 1, true},
		"the recovery":                     {"new", "new", 1, first, false},
		"a later recovery":                 {"new", "next", 1, later, false},
		"a member without data":            {"new", "", 0, 0, false},
		"an abandoned recovery":            {"", "lost", 1, later, true},
		"the cluster that has outlived it": {"", "old", 1, 5, false},
	} {
		e := &Entry{Lineage: c.entry, Abandoned: []string{"lost"}, FirstRevision: first}
		table := store.MemberTable{Lineage: c.member, ConfigIndex: c.configIndex}
		if got := e.supersedes(table, c.revision); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

// The member has the ID 1 and the lineage "own".
func TestDecisionOnAStrandedMember(t *testing.T) {
	report := func(index uint64, lineage string, members ...group.MemberID) clusterStatus {
		return clusterStatus{
			ConfigIndex: index, Lineage: lineage, Members: members, Voters: members,
		}
	}
	for name, c := range map[string]struct {
		rows          int
		before, after group.Index
		report        clusterStatus
		want          standing
	}{
		"removed":                  {3, 5, 5, report(6, "own", 2), removedByOthers},
		"the same configuration":   {3, 5, 5, report(5, "own", 2), notStranded},
		"lagging":                  {3, 5, 5, report(6, "own", 1, 2), notStranded},
		"another lineage":          {3, 5, 5, report(6, "other", 2), notStranded},
		"without data":             {0, 0, 0, report(6, "other", 2), droppedAsEmpty},
		"still joining":            {0, 0, 0, report(6, "own", 1, 2), notStranded},
		"an old copy of a founder": {1, 5, 5, report(6, "own", 1, 2), predatesOthers},
		"a founder that has grown": {1, 5, 6, report(6, "own", 1, 2), notStranded},
		"no lineage in the report": {
			3, 5, 5, clusterStatus{ConfigIndex: 6, Members: []group.MemberID{2}}, removedByOthers,
		},
	} {
		before := store.MemberTable{
			Lineage: "own", ConfigIndex: c.before, Rows: make([]store.Member, c.rows),
		}
		got := standingOf(1, before, store.MemberTable{ConfigIndex: c.after}, c.report)
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestDecisionOnWhatAStartRequires(t *testing.T) {
	e := &Entry{Founders: map[string][]string{"a": {"first"}}}
	for name, c := range map[string]struct {
		state                lifecycle.State
		superseded, unwanted bool
		machine              string
		peerURLs             []string
		want                 inquiry
	}{
		"usable":     {state: lifecycle.Usable, want: noInquiry},
		"superseded": {state: lifecycle.Usable, superseded: true, want: queryLeader},
		"unusable":   {state: lifecycle.Unusable, want: noInquiry},
		"removed":    {state: lifecycle.Removed, unwanted: true, want: queryLeader},
		"unwanted":   {state: lifecycle.Empty, unwanted: true, want: noInquiry},
		"a newcomer": {state: lifecycle.Empty, machine: "b", want: requestJoin},
		"a founder": {
			state: lifecycle.Empty, machine: "a", peerURLs: []string{"first"},
			want: confirmCreation,
		},
		"a founder's successor": {
			state: lifecycle.Empty, machine: "a", peerURLs: []string{"second"}, want: requestJoin,
		},
		"a damaged founder": {
			state: lifecycle.Damaged, machine: "a", peerURLs: []string{"first"}, want: queryLeader,
		},
	} {
		f := lifecycle.Facts{Disk: lifecycle.Disk{State: c.state}, Unwanted: c.unwanted}
		if c.superseded {
			f.Superseded = recovered
		}
		if got := inquiryFor(f, e.isFounder(c.machine, c.peerURLs)); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

// The stopped member has the ID 1.
func TestDecisionOnALeadersReport(t *testing.T) {
	type leader = bootstrap.LogPosition
	logOf := func(id uint64) *history.History {
		return &history.History{Epochs: []history.Epoch{{Term: 2, First: 2, Last: 9, ID: id}}}
	}
	own, other := logOf(1), logOf(2)
	plain, recovery, survivor := &Entry{}, &Entry{Lineage: "new"}, &Entry{Abandoned: letters("x")}
	for name, c := range map[string]struct {
		entry     *Entry
		own       *history.History
		leader    leader
		was, is   string // Facts.Superseded
		dismissed bool
	}{
		"still a member": {plain, own, leader{History: own}, "", "", false},
		"removed": {
			plain, own, leader{History: own, Removed: []group.MemberID{1}}, "", "", true,
		},
		"never joined":     {plain, nil, leader{History: own}, neverJoined, neverJoined, true},
		"an unrelated log": {plain, own, leader{History: other}, "", "", false},
		"a recovery": {
			recovery, own, leader{History: other, Lineage: "new"}, "", recovered, true,
		},
		"part of it":        {recovery, own, leader{History: own, Lineage: "new"}, "", "", false},
		"an unreadable log": {recovery, nil, leader{History: other, Lineage: "new"}, "", "", false},
		"a replaced leader": {recovery, own, leader{History: own}, recovered, recovered, false},
		"an abandoned copy": {
			survivor, own, leader{History: other, Lineage: "y"}, "", recovered, true,
		},
		"an abandoned leader": {
			survivor, own, leader{History: other, Lineage: "x"}, "", recovered, false,
		},
	} {
		f := lifecycle.Facts{Superseded: c.was}
		f.Disk.Holdings.History = c.own
		f = withLeader(f, c.entry, 1, c.leader)
		want := lifecycle.Cluster{
			Slot: lifecycle.Unlisted, Quorum: true, History: c.leader.History,
			Dismissed: c.dismissed,
		}
		if f.Superseded != c.is || f.Cluster != want {
			t.Errorf("%s: superseded %q, %+v", name, f.Superseded, f.Cluster)
		}
	}
}

func TestDecisionOnReplacingAMember(t *testing.T) {
	current := lifecycle.Cluster{Quorum: true, History: new(history.History)}
	for name, c := range map[string]struct {
		cluster     lifecycle.Cluster
		directories int
		want        replacementVerdict
	}{
		"a leader":       {current, maxOldDirectories, replacementGranted},
		"no leader":      {lifecycle.Cluster{}, 1, noLeaderToJoin},
		"a failing disk": {current, maxOldDirectories + 1, tooManyReplacements},
	} {
		f := lifecycle.Facts{Cluster: c.cluster}
		if got := judgeReplacement(f, c.directories); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

// The leader has the ID 1.
func TestDecisionOnAPredecessor(t *testing.T) {
	urls := []string{"old"}
	voter, leader := store.Member{ID: 2, PeerURLs: urls}, store.Member{ID: 1, PeerURLs: urls}
	learner := store.Member{ID: 2, PeerURLs: urls, IsLearner: true}
	for name, c := range map[string]struct {
		member    store.Member
		connected bool
		request   joinRequest
		want      predecessorFate
	}{
		"a lost voter":       {voter, false, joinRequest{}, replacedOnCatchUp},
		"a lost learner":     {learner, false, joinRequest{}, removedAtOnce},
		"a running voter":    {voter, true, joinRequest{}, blocksRequest},
		"a failed voter":     {voter, true, joinRequest{Failed: true}, replacedOnCatchUp},
		"the leader":         {leader, false, joinRequest{Failed: true}, blocksRequest},
		"a replaced machine": {voter, true, joinRequest{succeeds: urls}, leavesByItself},
		"a replaced leader":  {leader, false, joinRequest{succeeds: urls}, leavesByItself},
		"replaced and down":  {voter, false, joinRequest{succeeds: urls}, replacedOnCatchUp},
	} {
		if got := c.request.fateOf(c.member, 1, c.connected); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
