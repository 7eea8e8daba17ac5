package quorum

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// ErrUnhealthy is returned, wrapped, for a change that would cause a loss of quorum.
var ErrUnhealthy = errors.New("too few members are connected")

const (
	// minTimeout is the least time that voters have to respond.
	minTimeout = 2 * time.Second
	// pollInterval is the delay before a ping or a query of the leader is repeated.
	pollInterval = 100 * time.Millisecond
)

// Checker checks changes on behalf of one member. Its functions must be safe for concurrent use.
type Checker struct {
	// Name, if set, names a member in errors.
	Name func(group.MemberID) string
	// Ping makes a round trip to a voter, which may be this member or a witness.
	Ping func(context.Context, group.MemberID) error
	// Progress, if set, returns the leader's view of the members, or nil if this member has no
	// access to it. ElectionTimeout must be set with it.
	Progress        func(context.Context) ([]core.Progress, error)
	ElectionTimeout time.Duration
}

// Check returns nil as soon as a quorum of the voters that follow from applying r to now has
// responded. The caller must make r conditional on now. An error wraps replica.ErrNotSent if the
// check could not be completed, and ErrUnhealthy otherwise.
func (c Checker) Check(
	ctx context.Context, now group.Configuration, r group.Reconfiguration,
) error {
	next := After(now, r)
	unchanged := slices.Equal(next.Voters, now.Voters) && next.Witness == now.Witness
	if unchanged || len(next.Voters) == 0 { // the replica rejects the latter with ErrNoVoters
		return nil
	}
	var pings sync.WaitGroup
	defer pings.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	voters := slices.Concat(next.Voters, next.Witnesses())
	responses := make(chan group.MemberID, len(voters))
	for _, id := range voters {
		pings.Go(func() {
			for c.Ping(ctx, id) != nil {
				if !wait.For(ctx, pollInterval) {
					return
				}
			}
			responses <- id
		})
	}
	// The leader reports a member as active for one election timeout after its last response. In an
	// idle logical cluster, whose clock is slowed, that can last almost two.
	timeout := time.After(max(minTimeout, 2*c.ElectionTimeout))
	e := evidence{pinged: make(map[group.MemberID]bool)}
	for !e.timedOut {
		var err error
		select {
		case id := <-responses:
			e.pinged[id] = true
		case <-time.After(pollInterval):
		case <-timeout:
			e.timedOut = true
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
		if err == nil && c.Progress != nil {
			e.progress, err = c.Progress(ctx)
		}
		if err != nil {
			return fmt.Errorf("%w: failed to confirm a quorum: %w", replica.ErrNotSent, err)
		}
		if responsive, _ := e.partition(voters); next.IsQuorum(responsive...) {
			return nil
		}
	}
	_, silent := e.partition(voters)
	var names []string
	for _, id := range silent {
		if c.Name == nil {
			names = append(names, id.String())
		} else {
			names = append(names, c.Name(id))
		}
	}
	return fmt.Errorf("%w: the cluster would lose its quorum, because the voters %v do not "+
		"respond: start or remove them first", ErrUnhealthy, names)
}

// After returns the voters and the witness that follow from applying r to now.
func After(now group.Configuration, r group.Reconfiguration) group.Configuration {
	voters := slices.DeleteFunc(slices.Concat(now.Voters, r.Add), func(id group.MemberID) bool {
		return slices.Contains(r.Learn, id) || slices.Contains(r.Remove, id)
	})
	slices.Sort(voters)
	next := group.Configuration{Voters: slices.Compact(voters), Witness: now.Witness}
	if r.RemoveWitness != 0 || r.AddWitness != 0 {
		next.Witness = r.AddWitness
	}
	return next
}

// Reached reports whether votes are a quorum of voters, for a caller that lacks the members' IDs.
// A witness breaks a tie.
func Reached(votes, voters int, witness bool) bool {
	return 2*votes > voters || witness && votes > 0 && 2*votes == voters
}

// evidence holds the observations of one check.
type evidence struct {
	pinged   map[group.MemberID]bool
	progress []core.Progress
	// timedOut is set once progress can no longer reflect a response from before the check.
	timedOut bool
}

// partition separates the voters that count toward the quorum from the rest. The leader's view
// takes precedence, because commits depend on its links. A ping only shows sooner that this view is
// fresh.
func (e evidence) partition(voters []group.MemberID) (responsive, silent []group.MemberID) {
	for _, id := range voters {
		counts := e.pinged[id]
		for _, p := range e.progress {
			if p.Member == id {
				counts = p.Active && (counts || e.timedOut)
			}
		}
		if counts {
			responsive = append(responsive, id)
		} else {
			silent = append(silent, id)
		}
	}
	return responsive, silent
}
