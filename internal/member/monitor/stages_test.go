package monitor

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/latency"
)

func TestPauseIsNotASlowSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h stageHistory
		var syncs Stopwatch
		recorded := func() bool {
			syncs.Add(8 * time.Second)
			return h.takeLocked(&syncs).Count > 0
		}
		tick := func(after time.Duration) {
			h.setIdle(true)
			time.Sleep(after)
			h.setIdle(false)
		}
		tick(rateInterval)
		time.Sleep(8 * time.Second) // the sampling itself waits for the disk
		if !recorded() {
			t.Error("a slow sync was dropped")
		}
		time.Sleep(rateInterval * 6 / 10)
		tick(rateInterval * 18 / 10) // the ticker has skipped a tick, and the next is a little late
		time.Sleep(rateInterval * 6 / 10)
		if h.unsampled != (latency.Pause{}) {
			t.Errorf("got the pause %+v of a running process", h.unsampled)
		}
		h.setIdle(true)
		time.Sleep(8 * time.Second)
		if recorded() {
			t.Error("a pause was recorded before the late tick")
		}
		h.setIdle(false)
		if h.unsampled.Millis() != 7000 {
			t.Errorf("got the pause %+v", h.unsampled)
		}
		tick(rateInterval)
		if recorded() {
			t.Error("a pause was recorded after the late tick")
		}
		tick(rateInterval)
		if !recorded() {
			t.Error("the recording did not resume")
		}
	})
}
