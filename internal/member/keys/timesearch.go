package keys

import (
	"cmp"
	"slices"

	"github.com/kvorum/kvorum/internal/kv/attribution"
)

// If all times in a history were right, a binary search would find the revision of a time. But a
// single member has no peers that outvote its clock, and older releases stored whatever their clock
// showed. The search therefore takes more samples, and trusts the longest sequence of them that is
// in order. For 10:03:
//
//	10:00  11:01  10:02 | 10:04  10:05           11:01 is an outlier, and does not matter
//	10:00  10:02 | 11:03 | 10:04  10:05          the outlier was written before or after 10:03
//	10:02 | 10:04  10:06  10:02 | 10:04  10:05   the clock was set back, and showed 10:03 twice
//
// The result is a range of candidates. The number of samples is logarithmic in the number of
// revisions, and never exceeds maxSamples. A few wrong times that are far from the result can
// therefore go unnoticed, and are then ignored like outliers.

const (
	// maxDisorderMillis is how far a right time may precede that of an earlier revision. A member
	// stamps a write when it receives it, and the write may then wait for an election.
	maxDisorderMillis = 2000
	// maxSamples limits the times that a search reads. The second half is reserved for narrowing
	// the result.
	maxSamples = 512
	// neighbors is the number of revisions that are read on each side of the result.
	neighbors, neighborsAfterOutlier = 12, 32
	// From minSecondClock outliers, and one in secondClockShare samples, outliers are not isolated.
	minSecondClock, secondClockShare = 8, 10
)

// candidates is the range of revisions of which one was current at a time.
type candidates struct{ first, last int64 }

func (c *candidates) include(revision int64) {
	c.first, c.last = min(c.first, revision), max(c.last, revision)
}

// sample is the time of a revision, or 0 if it has none.
type sample struct {
	// The revisions in [from, revision) have no changes, as after a restore.
	from, revision int64
	millis         int64
}

func (s sample) mayPrecede(next sample) bool { return s.millis-next.millis <= maxDisorderMillis }

// timeSearch finds the candidates for one time.
type timeSearch struct {
	history History
	millis  int64
	// samples is sorted by revision. The first and the last are sentinels outside of the search,
	// with a time before and after every other.
	samples []sample
}

// endOfTime is after the time of every attribution.
const endOfTime = 1 << 60

// searchTime returns the candidates for a time. If the time may precede the oldest change, they
// begin with the revision before that: a compacted one, or 1, which is the empty store.
func searchTime(h History, millis int64) (candidates, error) {
	from, to := max(h.CompactRevision(), 2), h.Revision()
	s := &timeSearch{history: h, millis: millis, samples: []sample{
		{from - 1, from - 1, -endOfTime}, {to + 1, to + 1, endOfTime},
	}}
	for needed := []int64{from, to}; ; {
		count := len(s.samples)
		for _, revision := range needed {
			if err := s.read(revision); err != nil {
				return candidates{}, err
			}
		}
		o := s.order()
		needed = slices.DeleteFunc(s.narrow(o), s.isKnown)
		if len(needed) == 0 {
			needed = s.surround(o)
		}
		if len(s.samples) < maxSamples/2 {
			needed = append(needed, s.verify()...)
		}
		needed = slices.DeleteFunc(needed, s.isKnown)
		if len(needed) == 0 || count >= maxSamples {
			return s.result(o), nil
		}
	}
}

// after returns the index of the first sample at or after a revision, or of the last sentinel.
func (s *timeSearch) after(revision int64) int {
	i, _ := slices.BinarySearchFunc(s.samples, revision, func(a sample, revision int64) int {
		return cmp.Compare(a.revision, revision)
	})
	return min(i, len(s.samples)-1)
}

// isKnown reports whether reading a revision would add nothing.
func (s *timeSearch) isKnown(revision int64) bool {
	i := s.after(revision)
	return i == 0 || s.samples[i].from <= revision
}

// read adds the sample of the first change at or after a revision.
func (s *timeSearch) read(revision int64) error {
	if s.isKnown(revision) || len(s.samples) >= maxSamples {
		return nil
	}
	found, source, err := s.history.NextAttribution(revision)
	if err != nil {
		return err
	}
	i := s.after(revision)
	if found == 0 || found >= s.samples[i].from {
		s.samples[i].from = revision
		return nil
	}
	s.samples = slices.Insert(s.samples, i, sample{revision, found, attribution.UnixMillis(source)})
	return nil
}

func (s *timeSearch) isLate(i int) bool { return s.samples[i].millis > s.millis }

// middleBefore returns the middle of the unread revisions before sample i. If there are none, the
// result is a known revision.
func (s *timeSearch) middleBefore(i int) int64 {
	low, high := s.samples[i-1].revision, s.samples[i].from
	return low + (high-low)/2
}

// narrow returns the revisions to read next between the trusted samples around the time.
func (s *timeSearch) narrow(o order) (revisions []int64) {
	for i := o.lastEarly + 1; i <= o.firstLate; i++ {
		revisions = append(revisions, s.middleBefore(i))
	}
	return revisions
}

// surround returns the neighbors of the result, among which a second clock that takes turns with
// the first one would show. It returns more of them once a time has proved wrong.
func (s *timeSearch) surround(o order) (revisions []int64) {
	count := int64(neighbors)
	if len(o.trusted) < len(s.samples) {
		count = neighborsAfterOutlier
	}
	for distance := range count {
		revisions = append(revisions, s.samples[o.lastEarly].revision-distance,
			s.samples[o.firstLate].revision+distance)
	}
	return revisions
}

// verify returns the revisions that could contradict the samples. It bisects wherever the clock
// passes the time or steps back. Around a place at which it passes the time, it reads at doubling
// distances, which shows whether the clock has only jumped there.
func (s *timeSearch) verify() (revisions []int64) {
	span := s.samples[len(s.samples)-1].revision - s.samples[0].revision
	for i := 1; i < len(s.samples); i++ {
		passes := !s.isLate(i-1) && s.isLate(i)
		if !passes && s.samples[i-1].mayPrecede(s.samples[i]) {
			continue
		}
		if middle := s.middleBefore(i); !s.isKnown(middle) {
			revisions = append(revisions, middle)
			continue
		}
		for distance := int64(1); passes && distance < span; distance *= 2 {
			revisions = append(revisions,
				s.samples[i-1].revision-distance, s.samples[i].revision+distance)
		}
	}
	return revisions
}

// order describes the longest sequences of samples that are in order. It has indexes of samples.
type order struct {
	// In each of these sequences, the time lies between two samples in [lastEarly, firstLate].
	lastEarly, firstLate int
	// trusted is one of the sequences, including the sentinels.
	trusted []int
}

func (s *timeSearch) order() order {
	// upTo and onward are the lengths of the longest sequences that end and begin with a sample.
	n := len(s.samples)
	upTo, onward := make([]int, n), make([]int, n)
	for i := range n {
		for j := range i {
			if s.samples[j].mayPrecede(s.samples[i]) {
				upTo[i] = max(upTo[i], upTo[j]+1)
			}
			if early, late := n-1-i, n-1-j; s.samples[early].mayPrecede(s.samples[late]) {
				onward[early] = max(onward[early], onward[late]+1)
			}
		}
	}
	o := order{lastEarly: n, trusted: []int{0}}
	for i := range n {
		for j := i + 1; j < n; j++ {
			isInLongest := upTo[i]+1+onward[j] == onward[0]
			if !isInLongest || !s.samples[i].mayPrecede(s.samples[j]) {
				continue
			}
			if !s.isLate(i) && s.isLate(j) {
				o.lastEarly, o.firstLate = min(o.lastEarly, i), max(o.firstLate, j)
			}
			if o.trusted[len(o.trusted)-1] == i {
				o.trusted = append(o.trusted, j)
			}
		}
	}
	return o
}

// result returns the candidates of the trusted samples, and those of any second clock that may have
// shown the time too. The clock with more samples need not be the right one.
func (s *timeSearch) result(o order) candidates {
	c := candidates{s.samples[o.lastEarly].revision, s.samples[o.firstLate].from - 1}
	// The trusted clock has no time in this interval. It may have jumped over it.
	from, to := s.millis, s.millis
	if o.lastEarly > 0 {
		from = s.samples[o.lastEarly].millis
	}
	if o.firstLate < len(s.samples)-1 {
		to = s.samples[o.firstLate].millis
	}
	for _, clock := range s.secondClocks(o) {
		byTime := func(a, b sample) int { return cmp.Compare(a.millis, b.millis) }
		earliest, latest := slices.MinFunc(clock, byTime), slices.MaxFunc(clock, byTime)
		if latest.millis < from || earliest.millis > to {
			continue
		}
		late := slices.IndexFunc(clock, func(a sample) bool { return a.millis > s.millis })
		if late >= 0 {
			c.include(clock[late].from - 1)
		}
		for _, a := range slices.Backward(clock) {
			if a.millis <= s.millis {
				c.include(a.revision)
				break
			}
		}
	}
	return c
}

// secondClocks returns the groups of outliers that are not isolated: several in a row, the newest
// sample, which no later one refutes, and all that are ahead or behind if they are frequent.
func (s *timeSearch) secondClocks(o order) (clocks [][]sample) {
	var ahead, behind []sample
	for i := 1; i < len(o.trusted); i++ {
		previous, next := o.trusted[i-1], o.trusted[i]
		run := s.samples[previous+1 : next]
		isNewest := next == len(s.samples)-1
		if len(run) > 1 || (len(run) == 1 && isNewest) {
			clocks = append(clocks, run)
		}
		for _, outlier := range run {
			if s.samples[previous].mayPrecede(outlier) {
				ahead = append(ahead, outlier)
			} else {
				behind = append(behind, outlier)
			}
		}
	}
	for _, side := range [][]sample{ahead, behind} {
		if len(side) >= max(minSecondClock, len(s.samples)/secondClockShare) {
			clocks = append(clocks, side)
		}
	}
	return clocks
}
