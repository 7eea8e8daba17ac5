package diagnostics

import (
	"testing"
	"testing/synctest"
	"time"
)

// Revision returns the seconds since the start of the synctest clock.
func (f *follower) Revision() int64 { return time.Now().Unix() - 946684800 }

// TestTimeline checks that revisions are sampled each second once the member has caught up, and can
// be looked up by time and by revision.
func TestTimeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(nil)
		began, ready := time.Now(), make(chan struct{})
		n.Follow(&follower{leader: 1, changed: make(chan struct{}), ready: ready})
		time.Sleep(100 * time.Second)
		close(ready)
		time.Sleep(50*time.Second + time.Millisecond)
		n.Close()
		at := func(seconds float64) time.Time {
			return began.Add(time.Duration(seconds * float64(time.Second)))
		}
		if first := n.Timeline.First(); first != (RevisionSample{at(100).Local(), 100}) {
			t.Errorf("the first is %v", first)
		}
		for seconds, want := range map[float64]int64{99.9: 0, 100: 100, 120.7: 120, 1e6: 150} {
			if m, ok := n.Timeline.At(at(seconds)); m.Revision != want || ok != (want > 0) {
				t.Errorf("after %v s: %v, %v, want revision %d", seconds, m, ok, want)
			}
		}
		for revision, want := range map[int64]bool{7: false, 100: false, 101: true, 151: false} {
			m, ok := n.Timeline.Of(revision)
			if ok != want || ok && !m.Time.Equal(at(float64(revision))) {
				t.Errorf("revision %d: %v, %v", revision, m, ok)
			}
		}
	})
}

// TestTimelineIsBounded records one revision per second for a month. It checks the number of
// samples, their resolution relative to their age, that the oldest is kept, and that a clock change
// is handled.
func TestTimelineIsBounded(t *testing.T) {
	var m Timeline
	began := time.UnixMilli(0)
	const month = 30 * 24 * 3600
	for s := range int64(month) {
		m.Record(began.Add(time.Duration(s)*time.Second), s+1)
		if len(m.list) > maxRevisionSamples {
			t.Fatalf("%d samples after %d seconds", len(m.list), s)
		}
	}
	if first := m.First(); first.Revision != 1 {
		t.Errorf("the first is %v", first)
	}
	for age := int64(1); age < month; age += age/3 + 1 {
		at := month - age
		found, ok := m.At(began.Add(time.Duration(at) * time.Second))
		if off := at + 1 - found.Revision; !ok || off < 0 || off > 2+2*age/thinningRatio {
			t.Errorf("%d seconds ago: revision %d, %d too old", age, found.Revision, off)
		}
	}
	m.Record(began.Add(time.Hour), month+1)
	if last := m.list[len(m.list)-1]; last.revision != month+1 || len(m.list) < 2 {
		t.Errorf("after the clock was set back there are %d samples, the last is %v",
			len(m.list), last)
	}
}

// TestTimelineAfterClockStep records three revisions, the second with a wrong clock.
func TestTimelineAfterClockStep(t *testing.T) {
	start := time.UnixMilli(1e12)
	for _, wrong := range []time.Duration{time.Hour, -time.Hour} {
		var m Timeline
		m.Record(start, 1)
		second, third := start.Add(time.Minute+wrong), start.Add(2*time.Minute)
		m.clockStepped(second.UnixMilli(), wrong.Milliseconds())
		m.Record(second, 2)
		m.clockStepped(third.UnixMilli(), -wrong.Milliseconds())
		m.Record(third, 3)
		for i := range int64(3) {
			at := start.Add(time.Duration(i)*time.Minute + time.Second)
			if got, _ := m.At(at); got.Revision != i+1 {
				t.Errorf("clock wrong by %v: revision %d in minute %d", wrong, got.Revision, i)
			}
		}
	}
}
