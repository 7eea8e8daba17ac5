package handshake

import (
	"errors"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// TestStartupBarrier checks that peers are rejected until all have arrived or the barrier is
// opened.
func TestStartupBarrier(t *testing.T) {
	members := []store.Member{{ID: 1}, {ID: 2}, {ID: 3}}
	var m startupBarrier
	if err := m.markArrived(2); err != nil {
		t.Errorf("the zero barrier is not open: %v", err)
	}
	m.begin(1, members)
	for _, step := range []struct {
		from group.MemberID
		want error
	}{{2, transport.ErrNotYet}, {2, transport.ErrNotYet}, {3, nil}, {2, nil}} {
		if err := m.markArrived(step.from); !errors.Is(err, step.want) {
			t.Errorf("member %s: %v, want %v", step.from, err, step.want)
		}
	}
	m.begin(1, members)
	m.open()
	if err := m.markArrived(2); err != nil {
		t.Errorf("after open: %v", err)
	}
}

// TestAnyListens checks that an open peer port is distinguished from a closed one.
func TestAnyListens(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	url := "http://" + listener.Addr().String()
	awaited := []store.Member{{ID: 2, PeerURLs: []string{"unix:///gone", url}}}
	if !anyListens(t.Context(), awaited, time.Minute) {
		t.Error("an open port was not detected")
	}
	if err := listener.Close(); err != nil {
		t.Fatal(err)
	}
	if anyListens(t.Context(), awaited, time.Minute) {
		t.Error("a closed port was reported as open")
	}
}

func TestInitialStateCompare(t *testing.T) {
	empty := initialState{revision: 1}
	runs := initialState{revision: 1, running: true}
	old := initialState{revision: 9, keys: 4, hash: 1}
	restored := initialState{revision: 30, keys: 2, hash: 2}
	for _, c := range []struct {
		a, b initialState
		want int
	}{
		{empty, empty, 0}, {empty, runs, 0}, {empty, restored, -1}, {old, restored, -1},
		{runs, restored, 1}, {runs, initialState{revision: 30, running: true}, 0},
		{restored, initialState{revision: 30, keys: 2, hash: 3}, -1},
	} {
		if got := c.a.compare(c.b); got != c.want {
			t.Errorf("%v to %v: %d, want %d", c.a, c.b, got, c.want)
		}
		if got := c.b.compare(c.a); got != -c.want {
			t.Errorf("%v to %v: %d, want %d", c.b, c.a, got, -c.want)
		}
		if got, ok := parseInitialState(c.a.String()); !ok || got != c.a {
			t.Errorf("%v came back as %v", c.a, got)
		}
	}
	for _, bad := range []string{"", "1", "1 2 x true", "1 2 3"} {
		if got, ok := parseInitialState(bad); ok {
			t.Errorf("%q is read as %v", bad, got)
		}
	}
}

// TestLeftBehind checks that a member that was left behind stops unless it is serving with a
// quorum.
func TestLeftBehind(t *testing.T) {
	start := time.Now()
	const timeout = time.Second
	for name, c := range map[string]struct {
		served time.Duration
		led    []bool // whether there is a leader, each second
		ends   int    // reports until it stops; 0 for never
	}{
		"just restarted": {leftBehindTimeouts*timeout - 1, []bool{true}, 1},
		"with a quorum":  {time.Hour, slices.Repeat([]bool{true}, 50), 0},
		"with a quorum and elections": {
			time.Hour, slices.Repeat([]bool{true, false, false, false}, 20), 0,
		},
		"without a quorum": {time.Hour, slices.Repeat([]bool{false}, 50), 11},
	} {
		var b leftBehindState
		ended := 0
		for i, hasLeader := range c.led {
			stop, first := b.report(c.served, hasLeader, start.Add(time.Duration(i)*time.Second),
				timeout)
			if first != (i == 0) {
				t.Errorf("%s: first at report %d is %v", name, i, first)
			}
			if stop {
				ended = i + 1
				break
			}
		}
		if ended != c.ends {
			t.Errorf("%s: stopped after %d, want %d", name, ended, c.ends)
		}
	}
}

func FuzzInitialState(f *testing.F) {
	f.Add("7 2 ff true")
	f.Fuzz(func(t *testing.T, text string) {
		if s, ok := parseInitialState(text); ok {
			if again, ok := parseInitialState(s.String()); !ok || again != s {
				t.Errorf("%v round-tripped to %v", s, again)
			}
		}
	})
}

func TestRehearsalStopsNoRealMember(t *testing.T) {
	table := store.MemberTable{
		ConfigIndex: 1, Lineage: store.RehearsalLineage, Rows: []store.Member{{ID: 2}},
	}
	h := &Handshaker{Local: local.New(local.Config{})}
	err := h.checkLineage(table, transport.Greeting{From: 2, Knows: 1})
	if err == nil || errors.Is(err, transport.ErrLeftBehind) {
		t.Errorf("got %v, want a rejection that does not stop the peer", err)
	}
}

func TestOnlyARehearsalAtARealAddressStops(t *testing.T) {
	const rehearsal = store.RehearsalLineage
	for name, c := range map[string]struct {
		own, peers string // lineage IDs
		from       group.MemberID
		stops      bool
	}{
		"the original cluster":       {rehearsal + "a", "", 3, true},
		"a recovered original":       {rehearsal + "a", "b", 3, true},
		"a peer without the flag":    {rehearsal, "", 2, false},
		"another rehearsal":          {rehearsal + "a", rehearsal + "b", 3, false},
		"a real member is contacted": {"a", "", 3, false},
	} {
		table := store.MemberTable{Lineage: c.own, Rows: []store.Member{{ID: 1}, {ID: 2}}}
		greeting := transport.Greeting{From: c.from, Lineage: c.peers}
		if isSoughtAsOriginal(table, greeting) != c.stops {
			t.Errorf("%s: want %t", name, c.stops)
		}
	}
}

func TestLaterPointOfLogicalClustersStops(t *testing.T) {
	early := initialState{clusters: restore.ClustersPoint{Digest: 2, UnixMilli: 5}}
	late := initialState{clusters: restore.ClustersPoint{Digest: 1, UnixMilli: 6, Latest: true}}
	if late.compare(early) >= 0 || early.compare(late) <= 0 {
		t.Error("the member with the later point does not stop")
	}
	late.running = true
	if late.compare(early) <= 0 {
		t.Error("a running cluster stops")
	}
}
