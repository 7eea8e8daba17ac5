package releasedprograms

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hosttest"
)

// Open does not wait for the replay of the Raft log, so Apply may depend on a setup that follows.
func TestFda71df2OpenReturnsBeforeTheReplay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := hosttest.NewNetwork()
		open := func(configured <-chan struct{}, applied *int) *host.Member {
			m, err := host.Open(n.Config("a", host.Config{
				Bootstrap: true,
				State: host.OnDisk(func(*host.Batch, []byte) ([]byte, error) {
					<-configured
					*applied++
					return nil, nil
				}),
			}))
			must(t, err)
			t.Cleanup(func() { _ = m.Close() })
			return m
		}
		var before, after int
		configured := make(chan struct{})
		a := open(configured, &before)
		close(configured)
		must(t, a.WaitReady(within(t)))
		_, err := a.Propose(within(t), []byte("key"))
		must(t, err)
		idle(time.Second)
		n.Crash("a")

		configured = make(chan struct{})
		a = open(configured, &after)
		close(configured)
		must(t, a.WaitReady(within(t)))
		if after != 1 {
			t.Errorf("the restart applied %d commands, want 1", after)
		}
	})
}
