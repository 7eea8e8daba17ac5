package replica

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/replica/core"
)

func TestLogStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, Limits{})
		defer g.close()
		leader := g.leader()
		for range 3 {
			add(t, leader, 1)
		}
		follower := g.nodes[leader.id%3]
		if _, err := follower.Read(t.Context()); err != nil {
			t.Fatal(err)
		}
		applied, term := leader.Status().Applied, leader.Status().Term
		for _, n := range []*node{leader, follower} {
			s := n.LogStatus()
			if s.Last != applied || s.LastTerm != term {
				t.Errorf("member %d: the log ends with entry %d of term %d, want %d of %d", n.id,
					s.Last, s.LastTerm, applied, term)
			}
			if s.Durable >= applied {
				t.Errorf("member %d: the state is durable at %d without a flush, entry %d is "+
					"applied", n.id, s.Durable, applied)
			}
		}
		if at := leader.LogStatus().LastContact; !at.Equal(time.Now()) {
			t.Errorf("the leader's LastContact is %v, want the current time %v", at, time.Now())
		}
		if ago := time.Since(follower.LogStatus().LastContact); ago < 0 ||
			ago > DefaultTickInterval {
			t.Errorf("the follower's last contact was %v ago, with heartbeats every %v",
				ago, DefaultTickInterval)
		}

		g.net.Isolate(follower.id, true)
		time.Sleep(time.Minute)
		if ago := time.Since(follower.LogStatus().LastContact); ago < time.Minute {
			t.Errorf("a follower partitioned for a minute reports contact %v ago",
				ago)
		}
	})
}

func TestExplicitFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, Limits{})
		defer g.close()
		leader := g.leader()
		add(t, leader, 1)
		want := leader.Status().Applied
		for range 2 { // the second flush is a no-op
			if err := leader.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
			if s := leader.LogStatus(); s.Durable < want || s.DurableTerm == 0 {
				t.Fatalf("after a flush the state is durable at entry %d of term %d, want %d",
					s.Durable, s.DurableTerm, want)
			}
		}
		add(t, leader, 1)
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		// Block the loop, or the flush could complete before Flush checks the context.
		resume := make(chan struct{})
		leader.driver.Do(func(*core.Core) []core.Event { <-resume; return nil })
		if err := leader.Flush(ended); !errors.Is(err, context.Canceled) {
			t.Errorf("flush with a canceled context: %v", err)
		}
		close(resume)
		if err := leader.Close(); err != nil {
			t.Fatal(err)
		}
		if err := leader.Flush(t.Context()); err != nil && !errors.Is(err, ErrStopped) {
			t.Errorf("a flush of a member that has stopped: %v", err)
		}
	})
}
