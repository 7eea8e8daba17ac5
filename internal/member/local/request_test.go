package local

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// laggingMember is at revision 1 until caughtUp, and then at revision 2.
type laggingMember struct {
	engine.Engine
	Store
	leader   group.MemberID
	caughtUp time.Time
}

func (m laggingMember) Revision() int64 {
	if time.Now().Before(m.caughtUp) {
		return 1
	}
	return 2
}

func (m laggingMember) Leadership() core.Status { return core.Status{Leader: m.leader} }

func (m laggingMember) LeaderChanged() (group.MemberID, <-chan struct{}) { return m.leader, nil }

func (m laggingMember) Read(ctx context.Context) (group.Index, error) {
	select {
	case <-time.After(time.Until(m.caughtUp)):
		return 0, nil
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

func TestAwaitRevision(t *testing.T) {
	const short, long = 5 * time.Millisecond, 3500 * time.Millisecond
	for name, c := range map[string]struct {
		revision  int64
		leader    group.MemberID
		lag, took time.Duration
		want      error
	}{
		"applied":           {revision: 1, lag: time.Hour},
		"committed":         {revision: 2, leader: 1, lag: short, took: short},
		"far behind":        {revision: 2, leader: 1, lag: long, took: long},
		"during a failover": {revision: 2, lag: short, took: short},
		"future":            {revision: 9, leader: 1, lag: short, took: short},
		"without a quorum":  {revision: 9, lag: time.Hour, took: time.Second},
		"stalled": {
			revision: 2, leader: 1, lag: time.Hour, took: 7 * time.Second, want: ErrTimeout,
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			fake := laggingMember{leader: c.leader, caughtUp: began.Add(c.lag)}
			m := &Member{Engine: fake, cfg: Config{Store: fake, ElectionTimeout: time.Second}}
			err := m.AwaitRevision(t.Context(), c.revision)
			if took := time.Since(began); !errors.Is(err, c.want) || took != c.took {
				t.Errorf("%s: %v after %v", name, err, took)
			}
		})
	}
}
