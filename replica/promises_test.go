package replica

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestStoppedMemberDoesNotLead(t *testing.T) {
	for name, cause := range map[string]error{"closed": nil, "failed": ErrBroken} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newGroup(t, Limits{})
				for _, n := range g.nodes {
					defer n.Close()
				}
				n := g.leader()
				_, changed := n.LeaderChanged()
				n.fail(cause)
				<-n.Done()
				select {
				case <-changed:
				default:
					t.Error("LeaderChanged did not report the stop")
				}
				if s := n.Status(); s.Role == Leader || s.Leader != 0 {
					t.Errorf("status after the stop: %+v", s)
				}
			})
		})
	}
}

func TestWaitIsLimitedOnlyOnRequest(t *testing.T) {
	for name, c := range map[string]struct {
		ticks int
		want  time.Duration
	}{"default": {0, 20 * time.Second}, "WaitTicks": {50, 5 * time.Second}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newGroup(t, Limits{WaitTicks: c.ticks})
				defer g.close()
				n := g.leader()
				g.net.Isolate(n.id, true)
				ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
				defer cancel()
				began := time.Now()
				check := func(_ any, err error) {
					if took := time.Since(began).Truncate(time.Second); err == nil ||
						took != c.want {
						t.Errorf("returned %v after %v, want an error after %v", err, took, c.want)
					}
				}
				var reads sync.WaitGroup
				reads.Go(func() { check(n.Read(ctx)) })
				check(n.Propose(ctx, []byte("1")))
				reads.Wait()
			})
		})
	}
}

// TestRequestsWithoutADeadlineEndInAnOutage covers programs that wait for their requests before
// they call Close. A request with a deadline in the same batch keeps waiting.
func TestRequestsWithoutADeadlineEndInAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, Limits{})
		defer g.close()
		n := g.leader()
		g.net.Isolate(n.id, true)
		var all sync.WaitGroup
		takes := func(low, high time.Duration, request func() (any, error)) {
			all.Go(func() {
				began := time.Now()
				_, err := request()
				if took := time.Since(began); err == nil || took < low || took > high {
					t.Errorf("returned %v after %v, want an error after %v", err, took, low)
				}
			})
		}
		ctx := t.Context()
		for range 2 { // on the isolated leader, and after it has stepped down
			low, high := 9*time.Second, 11*time.Second
			takes(low, high, func() (any, error) { return n.Propose(ctx, []byte("1")) })
			takes(low, high, func() (any, error) { return n.Read(ctx) })
			takes(low, high, func() (any, error) {
				p, _ := n.Submit([]byte("1"))
				<-p.Done()
				return p.Result()
			})
			time.Sleep(12 * time.Second)
		}
		patient, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		takes(time.Minute, time.Minute, func() (any, error) { return n.Propose(patient, nil) })
		takes(0, 11*time.Second, func() (any, error) { return n.Propose(ctx, nil) })
		all.Wait()
	})
}

func TestLeaderWithStalledStateMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, Limits{})
		defer g.close()
		old := g.leader()
		old.state.delay = 15 * time.Second
		add(t, old, 1)
		if old.Leadership().Role == Leader {
			t.Error("the stalled member is still the leader")
		}
	})
}
