package historyindex

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/kvorum/kvorum/internal/kv/attribution"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/arena"
	"github.com/kvorum/kvorum/replica/archive"
)

// Limits are the sizes with which the index is written and read.
type Limits struct {
	// SortBytes is the size of the versions that Write sorts at once.
	SortBytes int64
	// WindowBytes is the size of the versions that a Reader selects at once.
	WindowBytes int64
	// PartBytes is the size of a part, which is the least that a read fetches.
	PartBytes int
	// TimesRevisions is the number of revisions in one object with times.
	TimesRevisions int64
	// HeadTimes is the number of revisions whose times a head may list.
	HeadTimes int
	// FreeBytes is the size up to which the index keeps all values, however small the archive is.
	FreeBytes int64
}

// LimitsFor returns the limits of a member that may use the given memory.
func LimitsFor(usableBytes int64) Limits {
	return Limits{
		SortBytes:   min(max(usableBytes/64, 1<<20), 16<<20),
		WindowBytes: min(max(usableBytes/256, 512<<10), 8<<20),
		PartBytes:   256 << 10, TimesRevisions: 1 << 16, HeadTimes: 4096, FreeBytes: 1 << 20,
	}
}

// ReaderBytes estimates the memory of a Reader: a window that has doubled before it is cut, one of
// previous values, the list of changes, and the cached and the arriving objects.
func (l Limits) ReaderBytes() int64 { return 6 * l.WindowBytes }

// valuesPercent is the size of the index, in percent of the rest of the archive, above which it
// omits the values that the log has. It leaves space for the keys, which are never omitted.
const valuesPercent = 25

// firstTimesShare is the size of a compaction's first object with times, as a fraction of the
// limit. Its revisions can be large transactions, and a reader may be waiting for it.
const firstTimesShare = 16

// Sink receives the objects of the index. *archive.IndexWriter is one.
type Sink interface {
	Put(ctx context.Context, o archive.IndexObject, body []byte) (sizeBytes int64, err error)
}

// Write adds a compaction to the index of the history h. It consumes d.
func Write(
	ctx context.Context, to Sink, h *archive.History, d *mvcc.Discarded, limits Limits,
) error {
	w := &writer{to: to, discarded: d, limits: limits, creditBytes: creditOf(h, limits)}
	w.lostTimes = make(map[int64]int64)
	for _, b := range h.Bases {
		w.bases = append(w.bases, int64(b.Label))
	}
	for more := true; more; {
		var err error
		if more, err = w.writeSorted(ctx); err != nil {
			return err
		}
	}
	err := d.Attributions(d.To, d.To, func(_ int64, source []byte) {
		w.head.millis = attribution.UnixMillis(string(source))
	})
	if err != nil {
		return err
	}
	w.setHeadTimes()
	if err := w.put(ctx, d.From, d.To, headPart, w.head.encode()); err != nil {
		return err
	}
	// The newest times come first, because an undo of a recent mistake needs only those.
	width := max(limits.TimesRevisions/firstTimesShare, 1)
	for to := d.To; to > d.From; width = min(4*width, limits.TimesRevisions) {
		from := max(to-width, d.From)
		if err := w.writeTimes(ctx, from, to); err != nil {
			return err
		}
		to = from
	}
	return nil
}

// setHeadTimes lists the times of the revisions that have lost a change, if those are few. A read
// then need not wait until the times of all others have been copied from the store.
func (w *writer) setHeadTimes() {
	if len(w.lostTimes) > w.limits.HeadTimes {
		return
	}
	var runs []timeRun
	for _, revision := range slices.Sorted(maps.Keys(w.lostTimes)) {
		runs = appendTime(runs, revision, w.lostTimes[revision])
	}
	w.head.hasTimes, w.head.times = true, encodeTimes(runs)
}

// appendTime adds a revision that follows all of runs.
func appendTime(runs []timeRun, revision, millis int64) []timeRun {
	if n := len(runs); n > 0 && runs[n-1].millis == millis && runs[n-1].last == revision-1 {
		runs[n-1].last = revision
		return runs
	}
	return append(runs, timeRun{revision, revision, millis})
}

// creditOf returns how much the index of h may grow before it omits values.
func creditOf(h *archive.History, limits Limits) int64 {
	credit := max(replayBytes(h)*valuesPercent/100, limits.FreeBytes)
	for _, o := range h.Index {
		credit -= o.SizeBytes
	}
	return credit
}

// replayBytes returns the size of the base snapshots and the log.
func replayBytes(h *archive.History) (sizeBytes int64) {
	for _, b := range h.Bases {
		sizeBytes += b.SizeBytes
	}
	for _, l := range h.Logs {
		sizeBytes += l.SizeBytes
	}
	return sizeBytes
}

// writer writes the objects of one compaction.
type writer struct {
	to          Sink
	discarded   *mvcc.Discarded
	limits      Limits
	bases       []int64 // the revisions of the base snapshots, in ascending order
	creditBytes int64
	head        head
	// lostTimes has the times of the compaction's revisions that have lost a change. It stops
	// growing once they are too many for the head.
	lostTimes map[int64]int64
	versions  []version
	body      []byte
}

// writeSorted writes the next versions as parts, and reports whether more may follow. The parts of
// one call do not overlap, so a read of a few keys fetches only one of them.
func (w *writer) writeSorted(ctx context.Context) (more bool, err error) {
	var memory arena.Arena
	defer memory.Free()
	w.versions = w.versions[:0]
	more, err = w.discarded.Read(w.limits.SortBytes, func(c mvcc.Change, until int64) {
		if c.Main >= w.discarded.From && len(w.lostTimes) <= w.limits.HeadTimes {
			w.lostTimes[c.Main] = attribution.UnixMillis(string(c.Attribution))
		}
		w.versions = append(w.versions, version{
			key: memory.Clone(c.KV.Key), Revision: c.Revision, until: until, deleted: c.Tombstone,
			create: c.KV.CreateRevision, number: c.KV.Version, lease: c.KV.Lease,
			attribution: memory.Clone(c.Attribution), valueBytes: len(c.KV.Value),
			value: memory.Clone(c.KV.Value),
		})
	})
	if err != nil {
		return false, err
	}
	sorted := make([]*version, len(w.versions))
	for i := range w.versions {
		sorted[i] = &w.versions[i]
	}
	slices.SortFunc(sorted, compareKeys)
	for len(sorted) > 0 {
		n := w.encodePart(sorted)
		name := partName(len(w.head.parts))
		if err := w.put(ctx, w.discarded.From, w.discarded.To, name, w.body); err != nil {
			return false, err
		}
		w.head.parts = append(w.head.parts, summarize(sorted[:n]))
		sorted = sorted[n:]
	}
	return more, nil
}

// encodePart sets w.body to a part with the first n versions.
func (w *writer) encodePart(sorted []*version) (n int) {
	w.body = w.body[:0]
	previous := new(version)
	for ; n < len(sorted) && len(w.body) < w.limits.PartBytes; n++ {
		v := sorted[n]
		if w.creditBytes < int64(len(w.body)+v.valueBytes) && w.mayOmit(v) {
			v.omitted, v.sum = true, sumOf(v.value)
		}
		w.body = appendVersion(w.body, v, previous)
		previous = v
	}
	return n
}

// mayOmit reports whether the log has the value of v for as long as the archive can show it.
func (w *writer) mayOmit(v *version) bool {
	if v.valueBytes <= 2*len(valueSum{}) {
		return false // it would save too little
	}
	// Retention removes the log before a base snapshot. A value that was current at one outlives
	// its log, and one from before the first has none.
	next, _ := slices.BinarySearch(w.bases, v.Main)
	return next > 0 && (next == len(w.bases) || w.bases[next] >= v.until)
}

// writeTimes writes the times of the revisions [from, to].
func (w *writer) writeTimes(ctx context.Context, from, to int64) error {
	var runs []timeRun
	var last []byte // the attribution that millis is from
	var millis int64
	err := w.discarded.Attributions(from, to, func(revision int64, source []byte) {
		if !bytes.Equal(source, last) {
			last = append(last[:0], source...)
			millis = attribution.UnixMillis(string(source))
		}
		runs = appendTime(runs, revision, millis)
	})
	if err != nil {
		return err
	}
	return w.put(ctx, from, to, timesPart, encodeTimes(runs))
}

func (w *writer) put(ctx context.Context, from, to int64, part string, body []byte) error {
	o := archive.IndexObject{From: uint64(from), To: uint64(to), Part: part}
	sizeBytes, err := w.to.Put(ctx, o, body)
	w.creditBytes -= sizeBytes
	return err
}
