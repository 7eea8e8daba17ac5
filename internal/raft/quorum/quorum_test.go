package quorum

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

func TestCheck(t *testing.T) {
	type ids = []group.MemberID
	type change = group.Reconfiguration
	w := replica.NewWitnessID()
	three := group.Configuration{Voters: ids{1, 2, 3}}
	four := group.Configuration{Voters: ids{1, 2, 3, 4}}
	two := group.Configuration{Voters: ids{1, 2}, Witness: w}
	remove, swap := change{Remove: ids{2}}, change{Add: ids{3}, Remove: ids{2}}
	for name, c := range map[string]struct {
		now    group.Configuration
		change change
		// This member reaches pinged, and the leader reaches active. The rest have just frozen.
		pinged, active ids
		want           error
		waits          bool
	}{
		"healthy":               {three, remove, ids{1, 3}, ids{1, 3}, nil, false},
		"another has frozen":    {three, remove, ids{1, 2}, ids{1, 2}, ErrUnhealthy, true},
		"demotion":              {three, change{Learn: ids{2}}, ids{1, 2}, nil, ErrUnhealthy, true},
		"one of four is down":   {four, remove, ids{1, 3}, ids{1, 3}, nil, false},
		"broken follower link":  {three, remove, ids{1, 2}, ids{1, 2, 3}, nil, true},
		"broken leader link":    {three, remove, ids{1, 2, 3}, ids{1, 2}, ErrUnhealthy, true},
		"learner":               {three, change{Learn: ids{4}}, nil, nil, nil, false},
		"dead learner promoted": {three, change{Add: ids{4}}, ids{1, 2}, nil, ErrUnhealthy, true},
		"witness counts":        {two, swap, ids{3, w}, ids{3}, nil, false},
		"witness is down":       {two, swap, ids{2, 3}, ids{2, 3}, ErrUnhealthy, true},
		"witness is needed": {two, change{RemoveWitness: w}, ids{1, w}, nil, ErrUnhealthy,
			true},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			checker := Checker{ElectionTimeout: 3 * time.Second}
			checker.Ping = func(ctx context.Context, id group.MemberID) error {
				if !slices.Contains(c.pinged, id) {
					<-ctx.Done()
				}
				return ctx.Err()
			}
			if c.active != nil {
				checker.Progress = func(context.Context) (all []core.Progress, _ error) {
					for _, id := range four.Voters {
						stale := !slices.Contains(c.pinged, id) && time.Since(start) < 5*time.Second
						all = append(all, core.Progress{
							Member: id, Active: stale || slices.Contains(c.active, id),
						})
					}
					return all, nil
				}
			}
			err := checker.Check(t.Context(), c.now, c.change)
			if took := time.Since(start); !errors.Is(err, c.want) || took > 0 != c.waits {
				t.Errorf("%s: %v after %v, want %v", name, err, took, c.want)
			}
		})
	}
}
