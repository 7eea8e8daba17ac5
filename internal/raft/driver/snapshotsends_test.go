package driver

import (
	"fmt"
	"testing"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// TestLogIsRetainedForSnapshotReceivers checks that the log is retained until the receiver catches
// up or becomes inactive, or this member loses leadership.
func TestLogIsRetainedForSnapshotReceivers(t *testing.T) {
	var s snapshotSends
	check := func(when string, want group.Index) {
		t.Helper()
		if got, _ := s.retention(); got != want {
			t.Errorf("%s: log is retained from index %d, want %d", when, got, want)
		}
	}
	progress := func(two, three group.Index, active bool) []core.Progress {
		return []core.Progress{
			{Member: 1, Match: 500, Active: true}, {Member: 2, Match: two, Active: active},
			{Member: 3, Match: three, Active: true},
		}
	}
	check("at first", 0)
	s.begin(2, 100)
	s.begin(3, 200)
	check("during the transfers", 100)
	s.observe(progress(0, 0, false))
	s.observe(nil)
	check("during the transfers, regardless of progress", 100)
	s.end(2, true)
	s.observe(progress(100, 0, true))
	check("after the first transfer", 100)
	s.observe(progress(150, 0, true))
	check("while the first catches up", 150)
	s.observe(progress(300, 0, true))
	check("when the first is past the second's snapshot", 200)
	s.end(3, false)
	check("after the second transfer failed", 300)
	s.observe(progress(500, 0, true))
	check("when the first has caught up", 0)
	s.begin(2, 400)
	s.end(2, true)
	s.observe(progress(400, 0, false))
	check("when the first is inactive", 0)
	s.begin(2, 400)
	s.end(2, true)
	s.observe(nil)
	check("after losing leadership", 0)
	s.end(7, true)
	check("after ending an unknown transfer", 0)
	if len(s.to) != 0 {
		t.Error(fmt.Sprint("left ", s.to))
	}
}
