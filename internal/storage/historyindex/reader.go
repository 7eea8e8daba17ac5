package historyindex

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/attribution"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/replica/archive"
)

// Errors that are returned, wrapped, when a Reader cannot continue.
var (
	// ErrUnusable means that the index lacks something. A replay of the archive may have it.
	ErrUnusable = errors.New("the archive's index cannot serve this read")
	// ErrOvertaken means that the store has been compacted since Open. A new Reader can continue.
	ErrOvertaken = errors.New("a compaction has overtaken the read of the archive's index")
)

// Store is the running member's store.
type Store interface {
	Revision() int64
	CompactRevision() int64
	NextAttribution(from int64) (revision int64, encoded string, err error)
	Changes(
		of mvcc.Selection, from, to int64, limit int,
	) (_ []mvcc.Revision, next int64, err error)
	Events(changes []mvcc.Revision, maxBytes int) (_ []mvcc.Event, n int, err error)
	Previous(key []byte, revision int64) (*mvccpb.KeyValue, error)
	RangeStream(context.Context, *pb.RangeRequest, func(*pb.RangeStreamResponse) error) error
}

// Source is what a Reader reads.
type Source struct {
	Store   Store
	Archive archive.Store
	// History must be the one that Store has written.
	History *archive.History
	Limits  Limits
}

// Reader is a Store that has the indexed history of one range of keys, and the times of all
// revisions. It is not safe for concurrent use.
type Reader struct {
	Source
	ctx  context.Context // of Open, because most methods of a Store have none
	keys keyRange
	// The index covers the revisions from oldest up to compacted, and the store those up to newest.
	oldest, compacted, newest int64
	// compactions and times are contiguous and in ascending order. The store and lostTimes, which
	// is from the last head, have the times that follow.
	compactions []*compaction
	times       []archive.IndexObject
	lostTimes   []timeRun
	objects     objectCache

	loadedTimes   []timeRun
	loadedTimesOf archive.IndexObject
	listed        listedChanges
	events        window
	replaced      replacedValues
}

var _ Store = (*Reader)(nil)

// compaction is the index of one compaction.
type compaction struct {
	head archive.IndexObject
	// parts are those that overlap the Reader's keys. They are valid once isLoaded is set.
	parts    []part
	isLoaded bool
}

type part struct {
	partSummary
	object archive.IndexObject
}

// Open returns a Reader of a range of keys, which must not be used after ctx has ended.
func Open(ctx context.Context, from Source, keys mvcc.Selection) (*Reader, error) {
	r := &Reader{
		Source: from, ctx: ctx, keys: rangeOf([]byte(keys.Key), []byte(keys.End)),
		compacted: from.Store.CompactRevision(), newest: from.Store.Revision(),
		objects: newObjectCache(from),
	}
	heads := chain(from.History, headPart, r.compacted)
	if len(heads) == 0 {
		return nil, fmt.Errorf("%w: it lacks the compaction at revision %d", ErrUnusable,
			r.compacted)
	}
	for _, o := range heads {
		r.compactions = append(r.compactions, &compaction{head: o})
	}
	var last head
	err := r.objects.visit(ctx, heads[len(heads)-1], func(body []byte) (err error) {
		if last, err = decodeHead(body); err == nil {
			r.lostTimes, err = decodeTimes(last.times)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	timedFrom := r.compacted
	if last.hasTimes {
		timedFrom = int64(heads[len(heads)-1].From)
	}
	r.times = chain(from.History, timesPart, timedFrom)
	if len(r.times) > 0 {
		timedFrom = int64(r.times[0].From)
	}
	r.oldest = max(int64(heads[0].From), timedFrom)
	return r, r.checkOrigin(last)
}

// chain returns the objects of a kind that lead up to a revision without a gap, oldest first.
func chain(h *archive.History, kind string, to int64) (objects []archive.IndexObject) {
	endingAt := make(map[uint64]archive.IndexObject)
	for _, o := range h.Index {
		if o.Part == kind && o.From < o.To {
			endingAt[o.To] = o
		}
	}
	for o, ok := endingAt[uint64(to)]; ok; o, ok = endingAt[o.From] {
		objects = append(objects, o)
	}
	slices.Reverse(objects)
	return objects
}

// IsComplete reports whether all objects of the compaction at a revision have been written.
func IsComplete(h *archive.History, compacted int64) bool {
	heads, times := chain(h, headPart, compacted), chain(h, timesPart, compacted)
	return len(heads) > 0 && len(times) > 0 && times[0].From <= heads[len(heads)-1].From
}

// checkOrigin rejects an index whose last revision is not the store's. After a disk has been
// reverted, the same revision can stand for two states, and their keys must not be mixed.
func (r *Reader) checkOrigin(indexed head) error {
	found, source, err := r.Store.NextAttribution(r.compacted)
	if err := r.checkStore(err); err != nil {
		return err
	}
	var millis int64
	if found == r.compacted {
		millis = attribution.UnixMillis(source)
	}
	if millis != indexed.millis {
		return fmt.Errorf("%w: it has another revision %d than this member", ErrUnusable,
			r.compacted)
	}
	return nil
}

// checkStore follows each read of the store. After another compaction, the result may lack
// versions that this Reader's part of the index does not have either.
func (r *Reader) checkStore(err error) error {
	isAffected := err == nil || errors.Is(err, mvcc.ErrCompacted)
	if isAffected && r.Store.CompactRevision() != r.compacted {
		return ErrOvertaken
	}
	return err
}

// Revision returns the store's revision as of Open.
func (r *Reader) Revision() int64 { return r.newest }

// CompactRevision returns the oldest revision that the Reader can show.
func (r *Reader) CompactRevision() int64 { return r.oldest }

// NextAttribution is like that of the store. For a compacted revision, the result may have only a
// time.
func (r *Reader) NextAttribution(from int64) (revision int64, source string, err error) {
	first := sort.Search(len(r.times), func(i int) bool { return int64(r.times[i].To) >= from })
	for _, o := range r.times[first:] {
		if err := r.loadTimes(o); err != nil {
			return 0, "", err
		}
		if revision, millis := findTime(r.loadedTimes, from); revision != 0 {
			return revision, attributionAt(millis), nil
		}
	}
	revision, millis := findTime(r.lostTimes, from)
	kept, source, err := r.Store.NextAttribution(from)
	if revision != 0 && (kept == 0 || revision < kept) {
		return revision, attributionAt(millis), r.checkStore(err)
	}
	return kept, source, r.checkStore(err)
}

// loadTimes sets r.loadedTimes. Most samples of a search for a time are close to each other.
func (r *Reader) loadTimes(o archive.IndexObject) error {
	if o == r.loadedTimesOf {
		return nil
	}
	return r.objects.visit(r.ctx, o, func(body []byte) error {
		runs, err := decodeTimes(body)
		if err == nil {
			r.loadedTimes, r.loadedTimesOf = runs, o
		}
		return err
	})
}

// attributionAt returns an attribution with only a time, which may be 0 for none.
func attributionAt(millis int64) string {
	if millis == 0 {
		return ""
	}
	return string(attribution.Append(nil, &attribution.Source{Time: time.UnixMilli(millis)}))
}

// partsAfter returns the parts of the Reader's keys that were discarded after a revision.
func (r *Reader) partsAfter(revision int64) (parts []part, err error) {
	first := sort.Search(len(r.compactions),
		func(i int) bool { return int64(r.compactions[i].head.To) > revision })
	var missing []*compaction
	var heads []archive.IndexObject
	for _, c := range r.compactions[first:] {
		if !c.isLoaded {
			missing, heads = append(missing, c), append(heads, c.head)
		}
	}
	err = r.objects.each(r.ctx, heads, func(i int, body []byte) error {
		return missing[i].load(body, r.keys)
	})
	for _, c := range r.compactions[first:] {
		parts = append(parts, c.parts...)
	}
	return parts, err
}

func (c *compaction) load(encodedHead []byte, keys keyRange) error {
	h, err := decodeHead(encodedHead)
	if err != nil {
		return err
	}
	for i, summary := range h.parts {
		if !keys.overlaps(summary.firstKey, summary.lastKey) {
			continue
		}
		// The copies keep the rest of the head from staying in memory.
		p := part{partSummary: summary, object: c.head}
		p.firstKey, p.lastKey = slices.Clone(p.firstKey), slices.Clone(p.lastKey)
		p.object.Part = partName(i)
		c.parts = append(c.parts, p)
	}
	c.isLoaded = true
	return nil
}
