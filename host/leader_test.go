package host_test

import (
	"testing"

	"github.com/kvorum/kvorum/host"
)

// waitLeader waits until m reports a leader other than old.
func waitLeader(t *testing.T, m *host.Member, old string) string {
	t.Helper()
	for ctx := within(t); ; {
		changed := m.LeaderChanged()
		if leader, known := m.Leader(); known && leader.Name != old {
			return leader.Name
		}
		select {
		case <-changed:
		case <-ctx.Done():
			t.Errorf("%s was not notified of a leader after %q", m.Name(), old)
			return ""
		}
	}
}

// TestLeaderChanged waits for a leader on a member that has no group yet, and on all members after
// a transfer.
func TestLeaderChanged(t *testing.T) { withFakeClock(t, testLeaderChanged) }

func testLeaderChanged(t *testing.T, g *group) {
	b := g.start("b", host.Config{})
	first := make(chan string, 1)
	go func() { first <- waitLeader(t, b, "") }()
	a := g.start("a", host.Config{Bootstrap: true})
	if err := a.Add(within(t), "b", "b:1"); err != nil {
		t.Fatal(err)
	}
	old := <-first
	next := map[string]string{"a": "b", "b": "a"}[old]
	if err := g.members[old].TransferLeadership(within(t), next); err != nil {
		t.Fatal(err)
	}
	for _, m := range g.members {
		if leader := waitLeader(t, m, old); leader != next {
			t.Errorf("%s reports leader %q, want %q", m.Name(), leader, next)
		}
	}
}
