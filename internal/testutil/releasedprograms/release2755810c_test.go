package releasedprograms

import (
	"testing"
	"testing/synctest"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hosttest"
)

// A member that restarts without a quorum serves stale reads from its replayed Raft log.
func Test2755810cStaleReadFollowsTheReplay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := hosttest.NewNetwork()
		a := start(t, n, "a", host.Config{State: records("same")})
		start(t, n, "b", host.Config{State: records("same")})
		var served host.Index
		for _, key := range []string{"served", "last"} {
			served = a.Applied()
			_, err := a.Propose(within(t), []byte(key))
			must(t, err)
		}
		n.Crash("b")
		n.Crash("a")

		a, err := host.Open(n.Config("a", host.Config{State: records("same")}))
		must(t, err)
		t.Cleanup(func() { _ = a.Close() })
		if at := a.ReadStale(func() {}); at < served {
			t.Errorf("a stale read is at index %d, but index %d was served before", at, served)
		}
	})
}
