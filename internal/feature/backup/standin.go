package backup

import (
	"context"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// standInDelay is how long a leader without an archive must remain the leader before a follower
	// writes the archive. It outlasts a step of a rolling restart. The Raft log is retained
	// meanwhile, so no entry is missed.
	standInDelay = 30 * time.Second
	// resignInterval is how often that follower checks that the leader is still the same.
	resignInterval = 100 * time.Millisecond
)

// Group describes the members of the cluster. Its functions must be safe for concurrent use.
type Group struct {
	Self       group.MemberID
	Leadership func() core.Status
	// Voters reports whether each voter that responds has an archive, including this member.
	Voters func(context.Context) map[group.MemberID]bool
}

// runStandIn runs write while the leader has no archive, and this member has the lowest ID of the
// voters that have one. Two writers would be safe, because each new run ends the previous one.
func (g Group) runStandIn(ctx context.Context, write func(context.Context)) {
	var covered group.Term // a term whose leader has an archive
	for seen := g.Leadership(); wait.For(ctx, standInDelay); seen = g.Leadership() {
		if seen.Leader == 0 || seen.Leader == g.Self || seen.Term == covered || !g.lasts(seen) {
			continue
		}
		if voters := g.Voters(ctx); voters[seen.Leader] {
			covered = seen.Term
		} else if g.isChosen(seen.Leader, voters) {
			g.standIn(ctx, seen, write)
		}
	}
}

// standIn runs write until the leader or the choice changes.
func (g Group) standIn(ctx context.Context, seen core.Status, write func(context.Context)) {
	ctx, resign := context.WithCancel(ctx)
	var checks sync.WaitGroup
	check := func(interval time.Duration, holds func() bool) {
		checks.Go(func() {
			for wait.For(ctx, interval) && holds() {
			}
			resign()
		})
	}
	check(resignInterval, func() bool { return g.lasts(seen) })
	check(standInDelay, func() bool { return g.isChosen(seen.Leader, g.Voters(ctx)) })
	write(ctx)
	resign()
	checks.Wait()
}

func (g Group) lasts(seen core.Status) bool {
	now := g.Leadership()
	return now.Term == seen.Term && now.Leader == seen.Leader
}

func (g Group) isChosen(leader group.MemberID, voters map[group.MemberID]bool) bool {
	for id, archives := range voters {
		if archives && id < g.Self {
			return false
		}
	}
	archives, responded := voters[leader]
	return responded && !archives && voters[g.Self]
}
