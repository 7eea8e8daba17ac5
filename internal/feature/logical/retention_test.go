package logical

import (
	"fmt"
	"testing"
	"time"

	"github.com/kvorum/kvorum/replica/group"
)

func TestDecisionOnADeletion(t *testing.T) {
	for name, c := range map[string]struct {
		phase            phase
		machines, states string
		settled          bool // as the leader reports it
		keep             time.Duration
		want             string
	}{
		"by default": {active, "a", "up*", true, 0,
			"deleted for 168h0m0s until 168h0m0s, moving from [], voters [1], end known"},
		"a move that has ended": {active, "b>a", "up*", true, time.Minute,
			"deleted for 1m0s until 1m0s, moving from [], voters [1], end known"},
		"a move in progress": {active, "b>a", "up*", false, time.Minute,
			"deleted for 1m0s until 1m0s, moving from [b], voters [], end known"},
		"a replacement in progress": {active, "a", "up*", false, time.Minute,
			"deleted for 1m0s until 1m0s, moving from [a], voters [], end known"},
		"an entry that is on its way": {active, "a", "up*", true, time.Minute,
			"deleted for 1m0s until 1m0s, moving from [], voters [], end known"},
		"no leader": {active, "a", "files", false, time.Minute,
			"deleted for 1m0s until 1m0s, moving from [], voters [], end unknown"},
		"repeated": {deleted, "a", "files", false, 0,
			"deleted for 2h0m0s until 1h0m0s, moving from [], voters [], end known"},
		"repeated with --keep": {deleted, "a", "files", false, time.Second,
			"deleted for 1s until 1s, moving from [], voters [], end known"},
		"after the purge": {purged, "a", "none", false, time.Second,
			"purged for 2h0m0s until 1h0m0s, moving from [], voters [], end known"},
		"during the creation": {creating, "a", "up*", false, time.Minute,
			"purged for 2h0m0s until 0s, moving from [], voters [], end known"},
	} {
		e := placed(c.phase, c.machines)
		e.Keep, e.KeepUntil = 2*time.Hour, stepTime.Add(time.Hour)
		e.EndUnknown = c.phase == active && c.states == "up*" // from an earlier deletion
		if name == "an entry that is on its way" {
			e.Version++
		}
		o := observationOf(e, c.states)
		report := o.machines[0].Clusters[1]
		report.Archive.Revision, report.Members = 7, []group.MemberID{1}
		if report.Member != nil {
			report.Member.Settled = c.settled
		}
		o.machines[0].Clusters[1] = report
		next := o.deletion(e, c.keep)
		got := fmt.Sprintf("%s for %v until %v, moving from %v, voters %d, end %s", next.Phase,
			next.Keep, next.KeepUntil.Sub(stepTime), next.MovingFrom, next.Voters,
			map[bool]string{true: "unknown", false: "known"}[next.EndUnknown])
		if got != c.want || next.LastRevision != 7 {
			t.Errorf("%s: got %s, at revision %d", name, got, next.LastRevision)
		}
	}
}

// The cluster was deleted at revision 5.
func TestDecisionAtTheEndOfAMove(t *testing.T) {
	for name, c := range map[string]struct {
		phase    phase
		machines string
		revision int64
		restarts bool
	}{
		"late writes":        {deleted, "b>a", 6, true},
		"no late writes":     {deleted, "b>a", 5, false},
		"no machine is left": {deleted, "a>a", 6, false},
		"an active cluster":  {active, "b>a", 6, false},
	} {
		e, machines := placed(c.phase, c.machines), copiesOf("up*")
		e.Keep, e.LastRevision = time.Hour, 5
		leader := machines[0].Clusters[1]
		leader.Archive.Revision = c.revision
		machines[0].Clusters[1] = leader
		next := e.settled(machines, stepTime)
		if next.KeepUntil.Equal(stepTime.Add(time.Hour)) != c.restarts ||
			(next.LastRevision == 6) != c.restarts || next.MovingFrom != nil {
			t.Errorf("%s: got %s", name, encode(next))
		}
	}
}

// The cluster is moving from b to a. Machine c has none of its data.
func TestDecisionOnAPurge(t *testing.T) {
	down := func(s *machineStatus) { *s = machineStatus{name: s.name, err: errUnavailable} }
	report := func(c clusterStatus) func(*machineStatus) {
		return func(s *machineStatus) { s.Clusters[1] = c }
	}
	slow := func(s *machineStatus) { s.Now = s.Now.Add(-1) }
	absent := func(s *machineStatus) { s.name = "other" }
	for name, c := range map[string]struct {
		machine int
		edit    func(*machineStatus)
		gone    string
		want    bool
	}{
		"all confirm":               {0, func(*machineStatus) {}, "", true},
		"a holder is down":          {0, down, "", false},
		"the move's source is down": {1, down, "", false},
		"a drained holder is down":  {1, down, "b", false},
		"another machine is down":   {2, down, "", true},
		"a missed deletion":         {0, report(clusterStatus{Version: 2}), "", false},
		"a later entry":             {2, report(clusterStatus{Version: 4}), "", false},
		"a late deletion":           {1, report(clusterStatus{Version: 3, Kept: true}), "", false},
		"a slow clock":              {2, slow, "", false},
		"a holder has not joined":   {1, absent, "", false},
		"a holder was removed":      {1, absent, "b", true},
	} {
		e, machines := placed(deleted, "b>a"), copiesOf("none none none")
		e.Version, e.KeepUntil = 3, stepTime
		for _, s := range machines {
			s.Now, s.Clusters[1] = stepTime, clusterStatus{Version: 3}
		}
		c.edit(machines[c.machine])
		if got := mayPurge(e, machines, letters(c.gone)); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestDecisionOnARecord(t *testing.T) {
	rolledBack := placed(creating, "a").in(purged)
	for name, c := range map[string]struct {
		own     phase
		record  *Entry
		version uint64 // the machine has 2
		want    reception
	}{
		"an older record":             {active, placed(deleted, "a"), 1, ignoreRecord},
		"the same version":            {active, placed(active, "a"), 2, acceptRecord},
		"a purge":                     {deleted, placed(purged, "a"), 3, acceptRecord},
		"a rollback":                  {creating, rolledBack, 3, acceptRecord},
		"a rollback after activation": {active, rolledBack, 2, outrankRecord},
		"a rollback after deletion":   {deleted, rolledBack, 3, outrankRecord},
	} {
		s := stored{Entry: placed(c.own, "a")}
		s.Version, c.record.Version = 2, c.version
		if got := s.receptionOf(c.record); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestDecisionOnErasingLocalFiles(t *testing.T) {
	// entry has a retention of one hour. Its deadline identifies the deletion.
	entry := func(p phase, deadline time.Duration) *Entry {
		return &Entry{Phase: p, Keep: time.Hour, KeepUntil: stepTime.Add(deadline)}
	}
	kept := func(until time.Duration) stored {
		return stored{Entry: entry(deleted, 0), keepUntil: stepTime.Add(until)}
	}
	for name, c := range map[string]struct {
		own      stored
		received *Entry
		hasData  bool
		want     string
	}{
		"a deletion":          {stored{Entry: entry(active, 0)}, entry(deleted, 0), true, "1h0m0s"},
		"without data":        {stored{Entry: entry(active, 0)}, entry(deleted, 0), false, ""},
		"the same deletion":   {kept(time.Minute), entry(deleted, 0), true, "1m0s"},
		"another deletion":    {kept(time.Minute), entry(deleted, 1), true, "1h0m0s"},
		"an undelete":         {kept(time.Minute), entry(active, 0), true, ""},
		"a purge":             {kept(0), entry(purged, 0), true, "erase"},
		"an early purge":      {kept(1), entry(purged, 0), true, ""},
		"another one's purge": {kept(0), entry(purged, 1), true, ""},
		"a missed deletion":   {stored{Entry: entry(active, 0)}, entry(purged, 0), true, ""},
		"a rollback":          {stored{Entry: entry(creating, 0)}, entry(purged, 1), true, "erase"},
		"an activation":       {stored{Entry: entry(creating, 0)}, entry(active, 0), true, ""},
		"a repeated purge":    {stored{Entry: entry(purged, 0)}, entry(purged, 0), true, ""},
		"an unfinished erasure": {
			stored{Entry: entry(purged, 0), erase: true}, entry(purged, 0), true, "erase",
		},
	} {
		next, got := c.own.receive(c.received, c.hasData, stepTime), ""
		if next.erase {
			got = "erase"
		}
		if !next.keepUntil.IsZero() {
			got += next.keepUntil.Sub(stepTime).String()
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
