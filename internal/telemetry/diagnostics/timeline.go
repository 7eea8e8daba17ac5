package diagnostics

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// revisionSampleInterval is how often the current revision is sampled.
	revisionSampleInterval = time.Second
	// maxRevisionSamples limits the samples to 512 KiB. At the limit they are thinned so that
	// neighbors are at least 1/thinningRatio of their age apart: 3.5 seconds for samples from an
	// hour ago, and 1.5 minutes for those from a day ago.
	maxRevisionSamples = 1 << 15
	thinningRatio      = 1024
)

// RevisionSample is the current revision at a point in time.
type RevisionSample struct {
	Time     time.Time
	Revision int64
}

// Timeline maps times to revisions for the lifetime of the process, with coarser resolution for
// older samples. It is safe for concurrent use.
type Timeline struct {
	mu sync.Mutex
	// list is sorted by time and revision.
	list []sample
	// recorded is the argument of the last call to Record, with its monotonic clock reading.
	recorded time.Time
	// stepMillis is the last step of the wall clock, unless it has been undone. The samples from
	// stepAt on were taken after it.
	stepMillis, stepAt int64
}

// sample is the compact form of a RevisionSample.
type sample struct{ millis, revision int64 }

func (m sample) Moment() RevisionSample {
	return RevisionSample{time.UnixMilli(m.millis),
		m.revision}
}

// Record records the current revision at time now.
func (m *Timeline) Record(now time.Time, revision int64) {
	at := now.UnixMilli()
	m.mu.Lock()
	defer m.mu.Unlock()
	if last := m.recorded; !last.IsZero() {
		m.clockStepped(at, (now.Round(0).Sub(last.Round(0)) - now.Sub(last)).Milliseconds())
	}
	m.recorded = now
	for len(m.list) > 0 && m.list[len(m.list)-1].millis >= at {
		m.list = m.list[:len(m.list)-1]
	}
	if len(m.list) > 0 && m.list[len(m.list)-1].revision >= revision {
		return
	}
	if len(m.list) == maxRevisionSamples {
		m.thin(at)
	}
	m.list = append(m.list, sample{at, revision})
}

// clockStepped converts the samples to a wall clock that has just stepped to the time at. A forward
// step alone changes nothing, because a suspended machine causes one too.
func (m *Timeline) clockStepped(at, stepMillis int64) {
	const tolerance = int64(revisionSampleInterval / time.Millisecond)
	if max(stepMillis, -stepMillis) <= tolerance {
		return
	}
	sum := m.stepMillis + stepMillis
	undoes, from := max(sum, -sum) <= tolerance, int64(math.MinInt64)
	if undoes && stepMillis < 0 {
		from = m.stepAt
	}
	for i := range m.list {
		if (undoes || stepMillis < 0) && m.list[i].millis >= from {
			m.list[i].millis += stepMillis
		}
	}
	if m.stepMillis, m.stepAt = stepMillis, at; undoes {
		m.stepMillis = 0
	}
}

// thin drops samples that are too close to their successor. It keeps the oldest sample.
func (m *Timeline) thin(now int64) {
	kept := len(m.list) - 1
	for i := kept - 1; i >= 0; i-- {
		age, apart := now-m.list[i].millis, m.list[kept].millis-m.list[i].millis
		if i == 0 || apart*thinningRatio >= age {
			kept--
			m.list[kept] = m.list[i]
		}
	}
	m.list = append(m.list[:0], m.list[kept:]...)
}

// Prepend adds the samples of older that precede the first sample of m.
func (m *Timeline) Prepend(older *Timeline) {
	older.mu.Lock()
	list := slices.Clone(older.list)
	older.mu.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.list) > 0 {
		first := m.list[0]
		list = slices.DeleteFunc(list, func(o sample) bool {
			return o.millis >= first.millis || o.revision > first.revision
		})
		// If both timelines have a sample of the same revision, keep the earlier one.
		if len(list) > 0 && list[len(list)-1].revision == first.revision {
			m.list = m.list[1:]
		}
	}
	m.list = append(list, m.list...)
	if len(m.list) > maxRevisionSamples {
		m.thin(m.list[len(m.list)-1].millis)
	}
}

// At returns the last sample at or before t. It returns false if t precedes the first sample.
func (m *Timeline) At(t time.Time) (RevisionSample, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, _ := slices.BinarySearchFunc(m.list, t.UnixMilli()+1, func(a sample, at int64) int {
		return int(min(max(a.millis-at, -1), 1))
	})
	if n == 0 {
		return RevisionSample{}, false
	}
	return m.list[n-1].Moment(), true
}

// Of returns the first sample that includes a revision. It returns false if the revision predates
// sampling or has not been sampled yet.
func (m *Timeline) Of(revision int64) (RevisionSample, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, _ := slices.BinarySearchFunc(m.list, revision, func(a sample, revision int64) int {
		return int(min(max(a.revision-revision, -1), 1))
	})
	if n == 0 || n == len(m.list) {
		return RevisionSample{}, false
	}
	return m.list[n].Moment(), true
}

// First returns the oldest sample, or the zero value if there is none.
func (m *Timeline) First() RevisionSample {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.list) == 0 {
		return RevisionSample{}
	}
	return m.list[0].Moment()
}

// runRevisionSampler samples the revision of m. It waits until m has caught up, because revisions
// replayed from the Raft log were written earlier.
func (n *Recorder) runRevisionSampler(m Member) {
	select {
	case <-m.Ready():
	case <-m.Done():
		return
	case <-n.stop:
		return
	}
	tick := wait.NewTicker(revisionSampleInterval)
	defer tick.Stop()
	for {
		n.Timeline.Record(time.Now(), m.Revision())
		select {
		case <-tick.C:
		case <-m.Done():
			return
		case <-n.stop:
			return
		}
	}
}
