package discovery

import (
	"slices"
	"sync"
	"time"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/probe"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// The interval between two checks for other groups doubles from the first to the second of these.
const minGroupCheckInterval, maxGroupCheckInterval = 500 * time.Millisecond, time.Minute

// OtherGroups returns the number of members of other groups that the last check found at the
// addresses in Config.Join.
func (t *Tracker) OtherGroups() int { return int(t.otherGroups.Load()) }

// runGroupCheck reports the addresses in Config.Join at which another group runs. Members that once
// bootstrapped alone each keep their own group and contact none of the others, so nothing else
// reveals that they accept conflicting commands.
func (t *Tracker) runGroupCheck() {
	var reported []string
	backoff := wait.Backoff{Min: minGroupCheckInterval, Max: maxGroupCheckInterval}
	for backoff.Wait(t.ctx) {
		found := t.findOtherGroups()
		t.otherGroups.Store(int64(len(found)))
		if len(found) > 0 && !slices.Equal(found, reported) {
			t.cfg.Logger.Error("--join lists members of another group; it does not merge groups, "+
				"because a member with data keeps its own. Correct --join, or keep one group and "+
				"restart the other members with empty data directories", "addresses", found)
		}
		reported = found
	}
}

func (t *Tracker) findOtherGroups() (found []string) {
	peers := t.cfg.State.Members().Peers
	// runPeerSearch covers the addresses of this group's members.
	addresses := slices.DeleteFunc(slices.Clone(t.cfg.Join), func(address string) bool {
		return slices.ContainsFunc(peers, func(p hoststate.Peer) bool {
			return p.Address == address
		})
	})
	var mu sync.Mutex
	t.cfg.Client.HelloAll(t.ctx, addresses, func(r probe.Result) {
		if group := r.Hello.GetCluster(); group != 0 && group != t.cfg.Group {
			mu.Lock()
			defer mu.Unlock()
			found = append(found, r.Advertised())
		}
	})
	slices.Sort(found)
	return slices.Compact(found)
}
