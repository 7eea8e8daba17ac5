package integrity

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/health"
)

func TestScrubPause(t *testing.T) {
	const ms, bytes = time.Millisecond, scrubBytesPerSecond / 8
	for _, c := range []struct {
		concurrent   int64
		worked, want time.Duration
	}{
		{1, ms, 124 * ms}, {100, ms, 12499 * ms}, // the rate
		{1, 20 * ms, 180 * ms}, {2, 20 * ms, 380 * ms}, // a busy disk
		{20, time.Minute, maxScrubPause}, // a stalled process
	} {
		if got := scrubPause(bytes, c.worked, c.concurrent); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestScrubSchedule(t *testing.T) {
	for _, tc := range []struct {
		limit, within time.Duration // the second scrub is the last one within that time
		result        error
	}{{0, 24 * time.Hour, nil}, {time.Hour, time.Hour, nil}, {0, recheckInterval, io.EOF}} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), firstScrubDelay+tc.within+time.Second)
			defer cancel()
			calls := 0
			Schedule(ctx, tc.limit, func(context.Context) error { calls++; return tc.result })
			if calls != 2 {
				t.Errorf("%+v: %d scrubs, want 2", tc, calls)
			}
		})
	}
}

func TestRaftLogIsReportedUntilItIsReadableAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startCluster(t, intact)[0]
		m.logFault.On()
		if m.monitor.Scrub(t.Context()) == nil || !m.monitor.Scrubbed().IsZero() {
			t.Error("the scrub of an unreadable Raft log succeeded")
		}
		m.run(t, m.monitor.runLogRechecks, 7)
		m.expectFindings(t, health.LogCorrupt)
		if _, err := m.monitor.Repair(t.Context()); err == nil {
			t.Error("the repair of a Raft log succeeded")
		}
		m.logFault.Off()
		time.Sleep(recheckInterval)
		m.expectFindings(t)
	})
}

func TestScrubOfStoppedMemberFindsAMissingDatabase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startCluster(t, intact)[0]
		mustSucceed(t, m.replica.Close())
		if ScrubStopped(t.Context(), m.fs, "data") == nil {
			t.Error("the scrub accepted a data directory that has only a Raft log")
		}
	})
}
