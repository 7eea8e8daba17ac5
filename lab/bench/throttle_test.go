package main

import (
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestThrottledRunsAreRepeated(t *testing.T) {
	speeds := map[byte]diskSpeed{'.': {ms, ms}, 's': {10 * ms, ms}, 'b': {ms, 10 * ms}}
	for _, c := range []struct {
		probes     string
		patience   time.Duration
		runs, kept int
	}{
		{"../..", time.Minute, 1, 0},
		{".s.", time.Minute, 1, 0},
		{".ss..", time.Minute, 2, 0},
		{".bbbb..", time.Minute, 2, 0},
		{".ss", 0, 1, 1},
		{".ssssss..", 5 * time.Second, 2, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			probes, runs := c.probes, 0
			s := &session{progress: &progress{out: io.Discard, patience: c.patience}}
			s.disk.probe = func() (speed diskSpeed, _ error) {
				speed, probes = speeds[probes[0]], probes[1:]
				return speed, nil
			}
			err := s.unthrottled(t.Context(), func() error { runs++; return nil })
			kept := s.measured.Facts.ThrottledRuns
			if err != nil || runs != c.runs || kept != c.kept {
				t.Errorf("%s: %d runs, %d kept although throttled: %v", c.probes, runs, kept, err)
			}
		})
	}
}

func TestThrottledRunsCountWhileTheirCommitHasResults(t *testing.T) {
	old := results{Origins: map[string]facts{"old": {ThrottledRuns: 2}}}
	for commit, want := range map[string]int{"old": 3, "new": 1} {
		measured := results{
			Facts: facts{Commit: commit, ThrottledRuns: 1}, Lines: []line{{Commit: commit}},
		}
		if got := measured.over(old).Origins[commit].ThrottledRuns; got != want {
			t.Errorf("commit %s: got %d throttled runs, want %d", commit, got, want)
		}
	}
}
