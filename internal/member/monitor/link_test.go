package monitor

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/replica/group"
)

// TestLinkFault plays rounds, which are words of these letters:
//
//	c  the stream is connected      p  a ping has arrived       f  the probe fails to connect
//	d  it has been lost once more   r  the peer has responded   l  it loses large packets
func TestLinkFault(t *testing.T) {
	for name, c := range map[string]struct {
		rounds string
		want   health.Code
	}{
		"peer is down":                 {"cpr dpf f f", ""},
		"peer has lost power":          {"cpr cpf cf cf", ""},
		"peer restarts between probes": {"f dpf dpf", ""},
		"one failure":                  {"cpr cprf", ""},
		"one way":                      {"pf pf", health.OneWayLink},
		"one way, with a late ping":    {"pf pf f", health.OneWayLink},
		"one way, and then down":       {"pf pf f f f", ""},
		"one way, and then repaired":   {"pf pf cpr", ""},
		"closed port":                  {"cpr crf crf", health.PeerPortClosed},
		"small MTU":                    {"cpr cdl", health.LargePacketsLost},
	} {
		var l link
		var s linkSample
		now := time.Now()
		for round := range strings.FieldsSeq(c.rounds) {
			has := func(letter string) bool { return strings.Contains(round, letter) }
			now = now.Add(pingInterval)
			s.probed, s.responded, s.connection.active = now, has("r"), has("c")
			if has("p") {
				s.pinged = now.Add(-time.Second)
			}
			if has("d") {
				s.connection.disconnects++
			}
			switch {
			case has("f"):
				s.probe = netutil.ProbeResult{Outcome: netutil.ConnectFailed, Err: errors.New("x")}
			case has("l"):
				s.probe = netutil.ProbeResult{Outcome: netutil.LargePacketsLost}
			default:
				s.probe = netutil.ProbeResult{Outcome: netutil.Passed}
			}
			l.record(s)
		}
		if got := l.problem; got.Fault != c.want || (c.want == "" && got != health.Link{}) {
			t.Errorf("%s: got %+v, want %q", name, got, c.want)
		}
	}
}

// TestLastPingOfAPeerIsNoEvidence lets a ping arrive just after its sender has exited.
func TestLastPingOfAPeerIsNoEvidence(t *testing.T) {
	var l link
	now := time.Now()
	refused := netutil.ProbeResult{Outcome: netutil.ConnectFailed, Err: errors.New("refused")}
	l.record(linkSample{probe: refused, probed: now})
	l.record(linkSample{
		probe: refused, probed: now.Add(pingInterval), pinged: now.Add(100 * time.Millisecond),
	})
	if l.problem.Fault != "" {
		t.Errorf("got %+v", l.problem)
	}
}

func TestWorkingLinkIsRarelyProbed(t *testing.T) {
	var l link
	now, working := time.Now(), connection{active: true}
	if !l.needsProbe(working, now) {
		t.Error("a new link is not probed")
	}
	l.record(linkSample{
		connection: working, probed: now, probe: netutil.ProbeResult{Outcome: netutil.Passed},
	})
	soon := now.Add(pingInterval)
	if l.needsProbe(working, soon) || !l.needsProbe(working, now.Add(probeInterval)) {
		t.Error("a working link is not probed once in each interval")
	}
	if !l.needsProbe(connection{active: true, disconnects: 1}, soon) {
		t.Error("a link that has reconnected is not probed")
	}
}

func TestClockSkewDoesNotFlap(t *testing.T) {
	var l link
	for i, c := range []struct {
		offset   time.Duration
		reported bool
	}{{1400, false}, {1600, true}, {900, true}, {400, false}, {900, false}, {-1600, true}} {
		clock := netutil.ClockOffset{
			Estimate: c.offset * time.Millisecond, Uncertainty: time.Second / 2,
		}
		l.record(linkSample{probe: netutil.ProbeResult{Outcome: netutil.Passed, Clock: clock}})
		if (l.problem.ClockOffset != 0) != c.reported {
			t.Errorf("sample %d: %+v", i, l.problem)
		}
	}
}

func TestLeaderYieldsOnlyToBetterLinks(t *testing.T) {
	anyone, otherSite := []group.MemberID{anyVoter}, []string{"c", "d", "e"}
	for name, c := range map[string]struct {
		voters string // a leads, and has ID 1
		links  LossyLinks
		want   []group.MemberID
	}{
		"no loss":            {"a b c", nil, nil},
		"from the leader":    {"a b c", LossyLinks{"a": {"b", "c"}}, anyone},
		"to the leader":      {"a b c", LossyLinks{"b": {"a"}, "c": {"a"}}, anyone},
		"one follower":       {"a b c", LossyLinks{"c": {"a", "b"}}, nil},
		"other machines":     {"a b c", LossyLinks{"a": {"d", "e"}}, nil},
		"all links":          {"a b c", LossyLinks{"a": {"b", "c"}, "b": {"c"}}, nil},
		"two voters":         {"a b", LossyLinks{"a": {"b"}}, nil},
		"two of five voters": {"a b c d e", LossyLinks{"a": {"b", "c"}}, nil},
		"between two sites": {
			"a b c d e", LossyLinks{"a": otherSite, "b": otherSite}, []group.MemberID{3, 4, 5},
		},
	} {
		var voters []store.Member
		for i, name := range strings.Fields(c.voters) {
			voters = append(voters, store.Member{ID: group.MemberID(i + 1), Name: name})
		}
		if got := c.links.successors(voters, "a"); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
