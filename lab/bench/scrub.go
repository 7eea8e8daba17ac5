package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// scrubDelay is the time from a member's start to its first scrub.
	scrubDelay = 5 * time.Second
	// scrubCompleted is logged at the end of a scrub.
	scrubCompleted = "scrub completed"
	// scrubMax limits the duration of the scrub.
	scrubMax = 30 * time.Minute
)

// measureScrub restarts a member with many pods, and compares the latency during the scrub that
// follows with the latency after it.
func measureScrub(ctx context.Context, s *session) error {
	return runLarge(ctx, s, largeStore.load, largeStore.settle, largeStore.restart,
		largeStore.scrub)
}

// scrub compares the medians of windows of equal length, because a longer window would include more
// merges.
func (l largeStore) scrub(ctx context.Context) error {
	earlier := timesLogged(l.member, scrubCompleted)
	wait.For(ctx, scrubDelay)
	began := time.Now()
	var took time.Duration
	window := func() (float64, error) {
		return l.p99(ctx, func() bool {
			if took == 0 && timesLogged(l.member, scrubCompleted) > earlier {
				took = time.Since(began)
			}
			return true
		})
	}
	var windows []float64
	for took == 0 {
		p99, err := window()
		if err != nil {
			return err
		}
		if time.Since(began) > scrubMax {
			return fmt.Errorf("the scrub did not finish within %v", scrubMax)
		}
		if took == 0 || len(windows) == 0 { // the scrub covers only a part of the last window
			windows = append(windows, p99)
			l.progress.step("%s: p99 during the scrub, ms: %.1f", l.part, p99)
		}
	}
	usual, err := l.repeat(ctx, fmt.Sprintf("p99 at %d requests/s, ms", largeRate), 0, window)
	if err != nil {
		return err
	}
	result := lineAlone(l.condition(), "p99 during a scrub, ms", 0, windows...)
	during, _ := result.median(kvorumName)
	return errors.Join(l.report("p99 during a scrub, relative to that", during/usual, 1.2),
		l.record(result), l.report("duration of the scrub, s", took.Seconds(), 0))
}
