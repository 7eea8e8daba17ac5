package clusterclock

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"
)

// cluster connects clocks. The fake time of the test is the right one.
type cluster struct {
	t      *testing.T
	clocks []*Clock
	down   map[int]bool
	// delay precedes the reading of a member's clock.
	delay map[int]time.Duration
}

func withCluster(t *testing.T, skews []time.Duration, test func(*cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{
			t: t, clocks: make([]*Clock, len(skews)),
			down: map[int]bool{}, delay: map[int]time.Duration{},
		}
		for i, skew := range skews {
			c.start(i, skew)
		}
		test(c)
	})
}

func (c *cluster) start(i int, skew time.Duration) {
	c.clocks[i] = New(Config{Logger: slog.New(slog.DiscardHandler), Peers: func() (all []Peer) {
		for j := range c.clocks {
			read := func(ctx context.Context) (Reading, error) { return c.read(ctx, j) }
			if j != i {
				all = append(all, read)
			}
		}
		return all
	}})
	c.clocks[i].SetSkew(skew)
}

func (c *cluster) read(ctx context.Context, i int) (Reading, error) {
	if c.down[i] {
		return Reading{}, errors.New("connection refused")
	}
	select {
	case <-time.After(c.delay[i]):
		return c.clocks[i].Read(), nil
	case <-ctx.Done():
		return Reading{}, ctx.Err()
	}
}

// expect checks the clock of each running member, and compares its error with want, or with 0.
func (c *cluster) expect(when string, want ...time.Duration) {
	c.t.Helper()
	want = append(want, make([]time.Duration, len(c.clocks))...)
	for i, clock := range c.clocks {
		if c.down[i] {
			continue
		}
		if err := clock.Check(c.t.Context()); err != nil {
			c.t.Fatal(err)
		}
		if now, isChecked := clock.Now(); time.Until(now) != want[i] || !isChecked {
			c.t.Errorf("%s: member %d is off by %v, want %v; checked: %t", when, i, time.Until(now),
				want[i], isChecked)
		}
	}
	time.Sleep(time.Minute)
}

func TestOneWrongClockIsOutvoted(t *testing.T) {
	for _, skew := range []time.Duration{time.Second, -time.Hour, 30 * 365 * 24 * time.Hour} {
		for _, size := range []int{3, 4, 5} {
			skews := make([]time.Duration, size)
			skews[0] = skew
			withCluster(t, skews, func(c *cluster) {
				c.expect("from boot")
				c.down[1] = true
				c.expect("while a right member is down")
				c.start(2, 0)
				c.expect("after the restart of another right member")
				for i := 1; i < size; i++ {
					c.down[i] = true
				}
				c.expect("without peers")
				clear(c.down)
				c.clocks[0].SetSkew(0)
				c.expect("after the correction")
			})
		}
	}
}

func TestTwoMembers(t *testing.T) {
	for _, skew := range []time.Duration{time.Hour, -time.Hour} {
		withCluster(t, []time.Duration{skew, 0}, func(c *cluster) {
			c.expect("before the clocks have ever agreed", skew, 0)
			c.clocks[0].SetSkew(0)
			c.expect("after the correction")
			c.clocks[0].SetSkew(skew)
			c.expect("after a step")
			c.start(0, skew)
			c.expect("after a restart of the wrong member")
			c.start(1, 0)
			c.expect("after a restart of the right member")
		})
	}
}

func TestTimeFollowsMostClocks(t *testing.T) {
	withCluster(t, []time.Duration{time.Hour, time.Hour, 0}, func(c *cluster) {
		c.expect("with two wrong clocks", time.Hour, time.Hour, time.Hour)
		c.clocks[0].SetSkew(0)
		c.expect("after the correction of one")
	})
	withCluster(t, []time.Duration{-time.Hour}, func(c *cluster) {
		c.expect("on a single member", -time.Hour)
		c.clocks[0].SetSkew(0)
		c.expect("after its correction")
	})
}

func TestStepIsIgnoredUntilItIsChecked(t *testing.T) {
	withCluster(t, make([]time.Duration, 3), func(c *cluster) {
		if _, isChecked := c.clocks[0].Now(); isChecked {
			t.Error("a new clock is checked")
		}
		c.expect("at first")
		c.clocks[0].SetSkew(time.Hour)
		if now, isChecked := c.clocks[0].Now(); isChecked || time.Until(now) != 0 {
			t.Errorf("after a step, the time is off by %v; checked: %t", time.Until(now), isChecked)
		}
	})
}

func TestSlowPeers(t *testing.T) {
	withCluster(t, []time.Duration{0, 0, time.Hour}, func(c *cluster) {
		c.expect("at first")
		c.delay[0], c.delay[1] = 900*time.Millisecond, 800*time.Millisecond
		c.expect("with slow responses")
		c.delay = map[int]time.Duration{2: time.Hour}
		began := time.Now()
		if err := c.clocks[0].Check(c.t.Context()); err != nil || time.Since(began) != 0 {
			t.Errorf("with a peer that hangs, a check took %v: %v", time.Since(began), err)
		}
	})
}
