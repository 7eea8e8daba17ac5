package hammer

import (
	"errors"
	"strings"
	"sync"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
)

// outcome is how a request ended.
type outcome struct {
	kind string
	// took is from when it was due, answered from when it was sent.
	took, answered time.Duration
	err            error
	measured       bool // not begun in the warm-up
}

// tally is what became of some requests, and how long those took that were done.
type tally struct {
	done, refused, unknown int64
	took                   *hdr.Histogram
}

func newTally() tally { return tally{took: newHistogram()} }

func (t *tally) note(o outcome) {
	switch {
	case o.err == nil:
		t.done++
		record(t.took, o.took)
	case errors.Is(o.err, ErrUnknown):
		t.unknown++
	default:
		t.refused++
	}
}

func (t *tally) reset() {
	t.done, t.refused, t.unknown = 0, 0, 0
	t.took.Reset()
}

func record(h *hdr.Histogram, d time.Duration) {
	_ = h.RecordValue(min(max(int64(d), 0), highest)) // in its range
}

// counts are the tally of one kind of request, with the times from when they were sent.
type counts struct {
	tally
	kind     string
	answered *hdr.Histogram
}

func newCounts(kind string) *counts {
	return &counts{tally: newTally(), kind: kind, answered: newHistogram()}
}

func (c *counts) add(from *counts) {
	c.done, c.refused, c.unknown = c.done+from.done, c.refused+from.refused, c.unknown+from.unknown
	c.took.Merge(from.took)
	c.answered.Merge(from.answered)
}

func (c *counts) figures(in time.Duration) Figures {
	return Figures{
		Kind: c.kind, Done: c.done, Refused: c.refused, Unknown: c.unknown,
		Throughput: float64(c.done) / in.Seconds(), Latency: latencyOf(c.took),
		Answered: latencyOf(c.answered), Histogram: barsOf(c.took),
	}
}

// recorder gathers what the clients note. A request is counted twice, for its kind and
// for its interval, under one lock. Histograms for each processor would have to be
// merged at the end of each interval. That takes milliseconds, and they show
// in the latencies that are measured.
type recorder struct {
	// spare is the next interval's. The clock's goroutine has it.
	spare tally

	mu       sync.Mutex // guards what follows
	interval tally
	// kinds and errors are since the warm-up, if that is over.
	kinds  []*counts
	errors map[ErrorCount]int64 // with Count 0
	// warm tells that it is, and what began in it does not count.
	warm bool
}

func newRecorder() *recorder {
	return &recorder{spare: newTally(), interval: newTally(), errors: map[ErrorCount]int64{}}
}

// otherErrors stands for all texts beyond the first ones, and otherKinds for kinds.
const otherErrors, otherKinds = "other errors", "other"

// note counts a request.
func (r *recorder) note(o outcome) {
	var e ErrorCount
	if o.err != nil {
		e.Text = strings.ReplaceAll(o.err.Error(), "\n", "; ")
		e.Unknown = errors.Is(o.err, ErrUnknown)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.warm && !o.measured {
		return
	}
	c := r.kindLocked(o.kind)
	c.note(o)
	r.interval.note(o)
	if o.err == nil {
		record(c.answered, o.answered)
		return
	}
	if _, known := r.errors[e]; !known && len(r.errors) >= maxErrorTexts {
		e.Text = otherErrors
	}
	r.errors[e]++
}

func (r *recorder) kindLocked(kind string) *counts {
	for _, c := range r.kinds {
		if c.kind == kind {
			return c
		}
	}
	switch len(r.kinds) {
	case MaxKinds:
		return r.kinds[MaxKinds-1]
	case MaxKinds - 1:
		kind = otherKinds
	}
	c := newCounts(kind)
	r.kinds = append(r.kinds, c)
	return c
}

// collect returns what all kinds together came to since the last call, without its times.
func (r *recorder) collect() Interval {
	r.mu.Lock()
	r.interval, r.spare = r.spare, r.interval
	r.mu.Unlock()
	t := &r.spare
	defer t.reset()
	return Interval{
		Done: t.done, Refused: t.refused, Unknown: t.unknown, Latency: latencyOf(t.took),
	}
}

// reset forgets what has been noted: the warm-up is over.
func (r *recorder) reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.warm, r.kinds = true, nil
	r.interval.reset()
	clear(r.errors)
}
