package monitor

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/voting"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// Raft replaces a leader that is cut off, but not one whose links lose only large packets. Its
// heartbeats arrive, so it keeps a quorum, while every large write that a follower forwards is
// lost. This file makes such a leader transfer leadership.

const (
	// lossyReport is the kind of report that names the peers to which large packets are lost now.
	lossyReport = "lossy"
	// surveyTimeout outlasts a probe that finds lost packets on a fast network.
	surveyTimeout = 5 * time.Second
	// surveyMaxAge is how long the leaders on a machine share the result of a survey.
	surveyMaxAge = time.Second
)

// leaderCheck is the state of Network.checkLeader.
type leaderCheck struct {
	// voters belongs to the sampling goroutine. It is empty unless the member is the leader.
	voters   map[group.MemberID]silence
	deciding atomic.Bool
}

// silence is how long the count of bytes from a connected peer has not changed.
type silence struct {
	receivedBytes uint64
	duration      time.Duration
}

// checkLeader looks for lossy links if a voter is connected, but has sent nothing for an election
// timeout: a lost packet holds up the rest of its stream, including the responses to heartbeats.
// One goroutine calls it in every rateInterval.
func (n *Network) checkLeader(leads bool) {
	c := &n.leader
	if !leads || !n.Enabled || n.Local.Etcd() != nil {
		clear(c.voters)
		return
	}
	if c.voters == nil {
		c.voters = make(map[group.MemberID]silence)
	}
	silent := false
	for _, id := range n.Local.MemberTable().Config.Voters {
		status := n.Local.Transport.PeerStatus(id)
		now := silence{receivedBytes: status.ReceivedBytes}
		before, sampled := c.voters[id]
		if sampled && status.Active() && before.receivedBytes == now.receivedBytes {
			now.duration = before.duration + rateInterval
		}
		c.voters[id] = now
		silent = silent || now.duration >= n.Local.ElectionTimeout()
	}
	if silent && c.deciding.CompareAndSwap(false, true) {
		n.tasks.Go(func(ctx context.Context) {
			defer c.deciding.Store(false)
			n.transferIfLossy(ctx)
		})
	}
}

func (n *Network) transferIfLossy(ctx context.Context) {
	findLinks := n.Survey
	if n.SharedSurvey != nil {
		findLinks = n.SharedSurvey
	}
	before := n.Local.Leadership()
	links := findLinks(ctx)
	voters := slices.DeleteFunc(slices.Clone(n.Local.Members()), func(m store.Member) bool {
		return m.IsLearner
	})
	for _, to := range links.successors(voters, n.Local.Name()) {
		stillLeads := n.Local.Leadership().Term == before.Term && before.Leader == n.Local.ID()
		if !stillLeads {
			return
		}
		n.Local.Logger.Warn("links to a majority lose large packets; transferring leadership")
		attempt, cancel := context.WithTimeout(ctx, 2*n.Local.ElectionTimeout())
		err := n.Local.TransferLeadership(attempt, to)
		cancel()
		if err == nil || ctx.Err() != nil {
			return
		}
		n.Local.Logger.Warn("failed to transfer leadership; retrying", "error", err)
	}
}

// LossyLinks has, by the name of a machine, the machines to which its large packets are lost.
type LossyLinks map[string][]string

// anyVoter makes a leadership transfer choose the first voter that responds.
const anyVoter group.MemberID = 0

// successors returns the transfer targets to try, if the leader lacks good links to a quorum. They
// are the voters that may have such links. A voter behind the same faulty link as the leader would
// respond first, and then transfer leadership back. A witness forwards no writes, so it does not
// count.
func (l LossyLinks) successors(voters []store.Member, leader string) (ids []group.MemberID) {
	reachesQuorum := func(a string) bool {
		reached := slices.DeleteFunc(slices.Clone(voters), func(b store.Member) bool {
			return slices.Contains(l[a], b.Name) || slices.Contains(l[b.Name], a)
		})
		return len(reached) >= voting.Quorum(len(voters))
	}
	if reachesQuorum(leader) {
		return nil
	}
	for _, m := range voters {
		if reachesQuorum(m.Name) {
			ids = append(ids, m.ID)
		}
	}
	if len(ids) > 0 && len(ids) == len(voters)-1 {
		return []group.MemberID{anyVoter} // this loses no time on a voter that is down
	}
	return ids
}

// survey is one run of Network.Survey. links and ended are valid once done is closed.
type survey struct {
	done  chan struct{}
	links LossyLinks
	ended time.Time
}

// Survey has all machines probe each other. One that does not respond has no entry in the result,
// which callers share and must not modify. Survey must be called only on a member of the root.
func (n *Network) Survey(ctx context.Context) LossyLinks {
	n.mu.Lock()
	s := n.survey
	if s == nil || (wait.IsClosed(s.done) && time.Since(s.ended) > surveyMaxAge) {
		s = &survey{done: make(chan struct{})}
		n.survey = s
		started := n.tasks.TryGo(func(ctx context.Context) {
			defer close(s.done)
			s.links = n.collectLossyLinks(ctx)
			s.ended = time.Now()
		})
		if !started {
			close(s.done)
		}
	}
	n.mu.Unlock()
	if !wait.On(ctx, s.done) {
		return nil
	}
	return s.links
}

func (n *Network) collectLossyLinks(ctx context.Context) LossyLinks {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	all := make(LossyLinks)
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, m := range n.Local.Members() {
		wg.Go(func() {
			var peers []string
			report, err := n.Reports.Call(ctx, m.ID, lossyReport, "")
			if err == nil && json.Unmarshal(report, &peers) == nil {
				mu.Lock()
				defer mu.Unlock()
				all[m.Name] = peers
			}
		})
	}
	wg.Wait()
	return all
}

// findLossyPeers implements lossyReport.
func (n *Network) findLossyPeers(ctx context.Context) []string {
	// The report must arrive within surveyTimeout even if a peer is frozen.
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout*9/10)
	defer cancel()
	members := n.Local.Members()
	lossy := make([]string, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		if m.ID == n.Local.ID() {
			continue
		}
		wg.Go(func() {
			if n.Prober.Probe(ctx, m.PeerURLs...).Outcome == netutil.LargePacketsLost {
				lossy[i] = m.Name
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(lossy, func(name string) bool { return name == "" })
}
