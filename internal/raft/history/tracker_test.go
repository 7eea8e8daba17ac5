package history

import (
	"log/slog"
	"reflect"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// testTracker is a Tracker with a manual clock that counts how often it saves its History.
type testTracker struct {
	*Tracker
	now   time.Time
	saves int
}

func newTestTracker(h History) *testTracker {
	tt := new(testTracker)
	tt.Tracker = NewTracker(Config{
		Self: 1, History: h, Logger: slog.New(slog.DiscardHandler),
		Now: func() time.Time { return tt.now }, Save: func([]byte) { tt.saves++ },
	})
	return tt
}

// message returns a message of term 9 that carries a History.
func message(kind raftpb.MessageType, h History) *raftpb.Message {
	m := &raftpb.Message{Type: kind.Enum(), Term: new(uint64(9))}
	newTestTracker(h).Stamp(1, m)
	return m
}

func wantHistory(t *testing.T, tt *testTracker, want History) {
	t.Helper()
	if got := tt.History(); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v up to %d, want %v up to %d", got.Epochs, got.Committed, want.Epochs,
			want.Committed)
	}
}

func TestStamps(t *testing.T) {
	identified, unidentified := of(9, e{2, 2, 5, 7}, e{3, 6, 9, 8}), of(9, e{2, 2, 9, 0})
	for name, c := range map[string]struct {
		own            History
		stamp          uint64
		accept, attach bool // attach: the next message to the peer carries the History
	}{
		"same epoch":    {own: identified, stamp: 8, accept: true},
		"earlier epoch": {own: identified, stamp: 7, accept: true, attach: true},
		"unknown epoch": {own: identified, stamp: 9, attach: true},
		"no stamp":      {own: identified, attach: true},
		"no IDs":        {own: unidentified, stamp: unknownStamp, attach: true},
	} {
		tt := newTestTracker(c.own)
		m := &raftpb.Message{Type: raftpb.MsgApp.Enum(), Vote: &c.stamp}
		accept, reply := tt.Screen(2, m, 3)
		next := &raftpb.Message{Type: raftpb.MsgAppResp.Enum()}
		tt.Stamp(2, next)
		if accept != c.accept || (reply == nil) != c.accept || HasHistory(next) != c.attach {
			t.Errorf("%s: accepted %t, replied %v, attached %t", name, accept, reply,
				HasHistory(next))
		}
	}
}

func TestOnlyLeadersSupplyIDs(t *testing.T) {
	for kind, id := range map[raftpb.MessageType]uint64{
		raftpb.MsgApp: 7, raftpb.MsgHeartbeat: 7, raftpb.MsgSnap: 7, raftpb.MsgVote: 0,
	} {
		tt := newTestTracker(of(5, e{2, 2, 5, 0}))
		tt.Screen(2, message(kind, of(9, e{2, 2, 9, 7})), 9)
		wantHistory(t, tt, of(5, e{2, 2, 5, id}))
	}
}

func TestEarlierEpochsAreLearnedFromTheLeader(t *testing.T) {
	tt := newTestTracker(of(12, e{3, 12, 15, 8}))
	tt.Screen(2, message(raftpb.MsgApp, of(20, e{2, 2, 9, 7}, e{3, 10, 20, 8})), 9)
	wantHistory(t, tt, of(12, e{2, 2, 9, 7}, e{3, 10, 15, 8}))
}

func TestAppended(t *testing.T) {
	tt := newTestTracker(of(5, e{2, 2, 9, 7}))
	tt.Appended(entries(3, 9, 10), 0) // a follower replaces its last entry, and draws no ID
	wantHistory(t, tt, of(5, e{2, 2, 8, 7}, e{3, 9, 10, 0}))
	tt.Appended(entries(4, 11, 11), 4)
	id := tt.History().Epochs[2].ID
	tt.Appended(entries(4, 12, 12), 4)
	wantHistory(t, tt, of(5, e{2, 2, 8, 7}, e{3, 9, 10, 0}, e{4, 11, 12, id}))
}

func TestSavedWhenAnEpochIsFirstCommitted(t *testing.T) {
	tt := newTestTracker(of(5, e{2, 2, 9, 7}, e{3, 10, 20, 8}))
	for _, step := range []struct {
		index, want group.Index
		saves       int
	}{{4, 5, 0}, {9, 9, 0}, {10, 10, 1}, {11, 11, 1}, {30, 20, 1}} {
		tt.Committed(step.index)
		if got := tt.History().Committed; got != step.want || tt.saves != step.saves {
			t.Errorf("after %d: committed %d, saved %d times", step.index, got, tt.saves)
		}
	}
}

func TestConflictExpires(t *testing.T) {
	tt := newTestTracker(of(9, e{2, 2, 9, 7}))
	config := group.Configuration{Voters: []group.MemberID{1, 3}}
	tt.Compare(2, of(9, e{2, 2, 9, 8}))
	tt.Admitted(3, of(11, e{2, 2, 11, 7}))
	tt.Admitted(4, of(12, e{2, 2, 12, 7})) // not in the configuration
	for _, step := range []struct {
		advance  time.Duration
		conflict bool
	}{{ConflictTimeout, true}, {1, false}} {
		tt.now = tt.now.Add(step.advance)
		tt.Tick(config)
		newest, missing, conflict := tt.NewestCommitted()
		if newest != (Point{2, 11}) || !missing || conflict != step.conflict {
			t.Errorf("after %v more: newest %v, missing %t, conflict %t", step.advance, newest,
				missing, conflict)
		}
	}
}

func TestRelated(t *testing.T) {
	identified := of(10, e{2, 2, 9, 7}, e{3, 10, 10, 8})
	for name, c := range map[string]struct {
		other   History
		related bool
	}{
		"fork":                  {of(10, e{2, 2, 10, 7}), true},
		"no IDs":                {of(10, e{2, 2, 10, 0}), true},
		"separate installation": {of(10, e{2, 2, 10, 9}), false},
	} {
		there := Conflict{Local: c.other, Remote: identified}
		here := Conflict{Local: identified, Remote: c.other}
		if here.Related() != c.related || there.Related() != c.related {
			t.Errorf("%s: related %t and %t", name, here.Related(), there.Related())
		}
	}
}

// TestNothingIsLearnedFromAnotherBranch follows a leader whose log lacks this member's last term.
func TestNothingIsLearnedFromAnotherBranch(t *testing.T) {
	tt := newTestTracker(of(5, e{2, 2, 5, 7}, e{4, 12, 15, 0}))
	tt.Screen(2, message(raftpb.MsgApp, of(5, e{2, 2, 5, 7}, e{3, 6, 9, 8}, e{9, 10, 10, 4})), 9)
	wantHistory(t, tt, of(5, e{2, 2, 5, 7}, e{4, 12, 15, 0}))
}

func TestForkedCandidateGetsNoVote(t *testing.T) {
	oldest, newest := of(3, e{2, 2, 3, 7}), of(9, e{2, 2, 9, 7})
	forked := of(5, e{2, 2, 5, 7}, e{3, 6, 6, 8})
	for name, c := range map[string]struct {
		own, peer, candidate History
		accept               bool
	}{
		"the voter has the entry": {newest, oldest, forked, false},
		"a peer has the entry":    {oldest, newest, forked, false},
		"nobody has the entry":    {oldest, oldest, forked, true},
		"the voter has forked":    {forked, newest, forked, true},
		"the newest copy":         {oldest, forked, newest, true},
	} {
		tt := newTestTracker(c.own)
		tt.Admitted(3, c.peer)
		accept, _ := tt.Screen(2, message(raftpb.MsgPreVote, c.candidate), 3)
		if accept != c.accept {
			t.Errorf("%s: accepted %t", name, accept)
		}
	}
}
