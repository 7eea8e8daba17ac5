package replica

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/replica/transport"
)

// The commit index advances before the write that replaces an entry has completed. Tail must not
// let the replaced entry appear committed meanwhile.
func TestTailOmitsAnEntryWhoseReplacementIsPending(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, Limits{})
		defer g.close()
		old := g.leader()
		add(t, old, 1)
		g.net.Isolate(old.id, true)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err := old.Propose(ctx, []byte("1000")); !errors.Is(err, ErrUnknown) {
			t.Fatalf("a proposal without a quorum: %v", err)
		}
		before, err := old.Tail(1, 1<<20)
		if err != nil || len(before) != 1 {
			t.Fatalf("got %v, %v", before, err)
		}
		lost := before[0]

		g.leader(old.id)
		stalled := make(chan struct{})
		defer close(stalled)
		old.stall.Store(&stalled)
		g.net.Isolate(old.id, false)
		time.Sleep(time.Second)

		if committed := old.Status().Committed; committed < Index(lost.GetIndex()) {
			t.Fatalf("the commit index %d does not cover entry %d", committed, lost.GetIndex())
		}
		tail, err := old.Tail(16, 1<<20)
		if err != nil || len(tail) == 0 || tail[0].GetIndex() != lost.GetIndex()-1 {
			t.Errorf("got %v, %v; want the entries before %d", tail, err, lost.GetIndex())
		}
	})
}

func TestEventsExplainWhyAFollowerCannotDeposeTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, Limits{})
		defer g.close()
		leader := g.leader()
		cutOff := g.nodes[leader.id%3]
		other := g.nodes[cutOff.id%3]
		g.net.SetFaults(leader.id, cutOff.id, transport.Faults{Cut: true})
		time.Sleep(10 * time.Second)
		reasons := map[*node]string{leader: "is the leader", other: "has heard from"}
		for n, reason := range reasons {
			events := n.Events(0, MemberID.String)
			isExplained := slices.ContainsFunc(events, func(e Event) bool {
				return strings.Contains(e.Text, "ignores") && strings.Contains(e.Text, reason)
			})
			if !isExplained {
				t.Errorf("member %d: got %+v, want the reason %q", n.id, events, reason)
			}
		}
	})
}
