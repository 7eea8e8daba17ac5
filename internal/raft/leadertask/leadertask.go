package leadertask

import (
	"context"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// Member reports leadership. *replica.Member implements it. Its methods must be safe for concurrent
// use.
type Member interface {
	Leadership() core.Status
	// LeaderChanged returns a channel that is closed when the leader, term or role changes.
	LeaderChanged() (group.MemberID, <-chan struct{})
}

// Run calls task with the current term each time m becomes leader, until ctx is done. A task that
// returns early is not restarted in the same term.
func Run(ctx context.Context, m Member, task func(ctx context.Context, term group.Term)) {
	for {
		_, changed := m.LeaderChanged()
		if now := m.Leadership(); now.Role == replica.Leader {
			runUntil(ctx, changed, func(ctx context.Context) { task(ctx, now.Term) })
		}
		if !wait.On(ctx, changed) {
			return
		}
	}
}

// runUntil runs f until ctx is done or changed is closed, then cancels f's context and waits for f
// to return.
func runUntil(ctx context.Context, changed <-chan struct{}, f func(context.Context)) {
	ctx, end := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		f(ctx)
	}()
	wait.On(ctx, changed)
	end()
	<-done
}
