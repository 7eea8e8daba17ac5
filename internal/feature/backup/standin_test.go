package backup

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

func TestStandIn(t *testing.T) {
	type voters = map[group.MemberID]bool
	type step struct {
		name   string
		term   group.Term
		voters voters // member 2 is tested, and member 3 leads
		after  time.Duration
		writes bool
	}
	const long, short = 3 * standInDelay, 2 * resignInterval
	steps := []step{
		{"the leader has an archive", 1, voters{2: true, 3: true}, long, false},
		{"the leader does not respond", 2, voters{2: true}, long, false},
		{"this member is a learner", 2, voters{2: false, 3: false}, long, false},
		{"the leader has none", 2, voters{1: false, 2: true, 3: false, 4: true}, long, true},
		{"a lower ID has one", 2, voters{1: true, 2: true, 3: false}, long, false},
		{"that member is down", 2, voters{2: true, 3: false}, long, true},
		{"there is a new term", 3, voters{2: true, 3: false}, short, false},
	}
	synctest.Test(t, func(t *testing.T) {
		var now atomic.Pointer[step]
		var writes atomic.Bool
		now.Store(&steps[0])
		g := Group{
			Self:       2,
			Leadership: func() core.Status { return core.Status{Leader: 3, Term: now.Load().term} },
			Voters:     func(context.Context) voters { return now.Load().voters },
		}
		go g.runStandIn(t.Context(), func(ctx context.Context) {
			writes.Store(true)
			<-ctx.Done()
			writes.Store(false)
		})
		for _, s := range steps {
			now.Store(&s)
			<-time.After(s.after)
			if synctest.Wait(); writes.Load() != s.writes {
				t.Errorf("%s: writes is %t", s.name, !s.writes)
			}
		}
	})
}
