package mvcc

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// A summary repeats consecutive records without their values, so that Open can build the index
// without reading those. Its Pebble key is that of the last record that it covered when it was
// written, with summaryPrefix in place of recordPrefix. Its value is a sequence of:
//
//	main | sub | value length | head length | head: the record without its value
//
// Numbers are unsigned varints. Invariant: the summaries list exactly the records up to the key of
// the last summary. Prune therefore changes records and summaries in one batch.
//
// Summaries are derived data. Members write them independently, and no hash covers them.
const summaryPrefix = 'k'

const (
	// DefaultSummaryBytes is the default of Options.SummaryBytes.
	DefaultSummaryBytes = 1 << 20
	// maxSummaryRecords limits the records in one summary. Summaries are written only while that
	// many records of average size exceed Options.SummaryBytes. Smaller records are read about as
	// quickly as their summaries would be.
	maxSummaryRecords = 1024
	// Rewriting a summary counts as summaryCost operations toward the limit of a pruning step, plus
	// one for every summaryCostBytes.
	summaryCost      = 4
	summaryCostBytes = 2 << 10
	// Every flush that contains a summary adds an SSTable, which Open has to read. Summaries are
	// therefore buffered until they take summaryBufferBytes, or cover 1/summaryBufferShare of the
	// database. If they are lost, Open reads their records instead.
	summaryBufferBytes = 256 << 10
	summaryBufferShare = 256
)

func summaryKey(last Revision) []byte {
	key := appendRecordKey(nil, last)
	key[0] = summaryPrefix
	return key
}

func decodeSummaryKey(key []byte) (Revision, error) {
	if len(key) != recordKeyBytes {
		return Revision{}, fmt.Errorf("%w: key %x", ErrMalformed, key)
	}
	return Revision{int64(binary.BigEndian.Uint64(key[1:])), binary.BigEndian.Uint32(key[9:])}, nil
}

// summariesFrom returns iterator bounds for the summaries that may list rev or later revisions.
func summariesFrom(rev Revision) pebbledb.Bounds {
	return pebbledb.Bounds{Lower: summaryKey(rev), Upper: []byte{summaryPrefix + 1}}
}

// recordsAfter returns iterator bounds for the records that follow rev.
func recordsAfter(rev Revision) pebbledb.Bounds {
	return pebbledb.Bounds{
		Lower: append(appendRecordKey(nil, rev), 0), Upper: []byte{recordPrefix + 1},
	}
}

// appendSummarized appends a record to a summary.
func appendSummarized(b []byte, rev Revision, r record) []byte {
	var scratch [128]byte
	head := appendRecordHead(scratch[:0], rev.Main, r)
	numbers := [...]int64{rev.Main, int64(rev.Sub), int64(r.valueBytes()), int64(len(head))}
	for _, n := range numbers {
		b = binary.AppendUvarint(b, uint64(n))
	}
	return append(b, head...)
}

// eachSummarized calls visit for the records in a summary. encoded is the record's part of value.
func eachSummarized(
	key, value []byte, visit func(rev Revision, r record, encoded []byte) error,
) error {
	last, err := decodeSummaryKey(key)
	if err != nil {
		return err
	}
	for previous := (Revision{}); len(value) > 0; {
		var numbers [4]uint64
		rest, valid := value, true
		for i := range numbers {
			n, used := binary.Uvarint(rest)
			numbers[i], rest, valid = n, rest[max(used, 0):], valid && used > 0
		}
		rev := Revision{int64(numbers[0]), uint32(numbers[1])}
		if !valid || !previous.less(rev) || last.less(rev) || numbers[2] > valueBits ||
			numbers[3] > uint64(len(rest)) {
			return fmt.Errorf("%w: summary %x after revision %+v", ErrMalformed, key, previous)
		}
		r, err := decodeRecord(rest[:numbers[3]], rev.Main)
		if err != nil {
			return fmt.Errorf("summary %x: %w", key, err)
		}
		r.omittedBytes = int(numbers[2])
		end := len(value) - len(rest) + int(numbers[3])
		if err := visit(rev, r, value[:end]); err != nil {
			return err
		}
		previous, value = rev, value[end:]
	}
	return nil
}

// lastSummarized returns the key of the last summary, or the zero Revision if there is none.
func lastSummarized(db pebbledb.Reader) (_ Revision, err error) {
	it, err := db.NewIter(summariesFrom(Revision{}))
	if err != nil {
		return Revision{}, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	if !it.Last() {
		return Revision{}, nil
	}
	return decodeSummaryKey(it.Key())
}

// eachHead is like eachRecord for the main revisions in [from, to), but omits the values that
// summaries let it skip; see record.omittedBytes. Those revisions and the summaries must not
// change meanwhile.
func eachHead(db pebbledb.Reader, from, to int64, visit func(Revision, record) error) error {
	summarized, err := lastSummarized(db)
	if err != nil {
		return err
	}
	bounds := pebbledb.Bounds{
		Lower: appendRecordKey(nil, Revision{Main: from}),
		Upper: appendRecordKey(nil, Revision{Main: to}),
	}
	if from > summarized.Main || summarized == (Revision{}) {
		return eachRecord(db, bounds, visit)
	}
	it, err := db.NewIter(summariesFrom(Revision{Main: from}))
	if err != nil {
		return err
	}
	inRange := true
	for ok := it.First(); ok && inRange && err == nil; ok = it.Next() {
		var value []byte
		if value, err = it.ValueAndErr(); err != nil {
			break
		}
		err = eachSummarized(it.Key(), value, func(rev Revision, r record, _ []byte) error {
			if inRange = rev.Main < to; !inRange || rev.Main < from {
				return nil
			}
			return visit(rev, r)
		})
	}
	if err = errors.Join(err, it.Close()); err != nil || to <= summarized.Main {
		return err
	}
	bounds.Lower = recordsAfter(summarized).Lower
	return eachRecord(db, bounds, visit)
}

// verifySummaries reads every record that the summaries cover, and compares the two.
func (s *State) verifySummaries(progress *loadProgress) (err error) {
	it, err := s.db.NewIter(summariesFrom(Revision{}))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	var want []byte
	for ok, previous := it.First(), (Revision{}); ok; ok = it.Next() {
		last, err := decodeSummaryKey(it.Key())
		if err != nil {
			return err
		}
		bounds := recordsAfter(previous)
		bounds.Upper, want, previous = recordsAfter(last).Lower, want[:0], last
		err = eachRecord(s.db.Reader, bounds, func(rev Revision, r record) error {
			want = appendSummarized(want, rev, r)
			return nil
		})
		got, readErr := it.ValueAndErr()
		if err := errors.Join(err, readErr, progress.advance(0)); err != nil {
			return err
		}
		if !bytes.Equal(got, want) {
			return fmt.Errorf("%w: summary %x differs from its records", ErrMalformed, it.Key())
		}
	}
	return nil
}

// SummaryDue reports whether enough has been written for another call of Summarize. It is cheap,
// and safe for concurrent use.
func (s *State) SummaryDue() bool { return s.counts.putBytes.Load() >= s.summaryDueAt.Load() }

// SummariesLag reports whether Summarize has read less than was written, so that its backlog has
// grown. A backlog from before Open does not count. It is safe for concurrent use.
func (s *State) SummariesLag() bool {
	return s.counts.putBytes.Load() >= s.summaryPace.Load()+uint64(s.summaryBytes)
}

var summaryScratch = sync.Pool{New: func() any { return new([]byte) }}

// errSummaryFull ends the scan of Summarize.
var errSummaryFull = errors.New("the summary is full")

// Summarize adds one summary if the records after the last one fill it, and reports whether it
// did. It reads about Options.SummaryBytes. It blocks Prune and BeginLong, but no other call.
func (s *State) Summarize() (wrote bool, err error) {
	s.pruning.Lock()
	defer s.pruning.Unlock()
	putBytes := s.counts.putBytes.Load()
	scratch := summaryScratch.Get().(*[]byte)
	summary := (*scratch)[:0]
	defer func() {
		*scratch = summary
		summaryScratch.Put(scratch)
	}()
	var last Revision
	var records, readBytes int64
	if s.hasLargeRecords() {
		rest := recordsAfter(s.summarized)
		err = eachRecord(s.db.Reader, rest, func(rev Revision, r record) error {
			summary, last = appendSummarized(summary, rev, r), rev
			records, readBytes = records+1, readBytes+r.sizeBytes()
			if records == maxSummaryRecords || readBytes >= s.summaryBytes {
				return errSummaryFull
			}
			return nil
		})
	}
	if err == nil {
		s.summaryDueAt.Store(putBytes + uint64(s.summaryBytes-readBytes))
		s.summaryPace.Store(putBytes)
		return false, nil
	}
	if errors.Is(err, errSummaryFull) {
		err = s.bufferSummary(last, summary, readBytes)
	}
	if err != nil {
		return false, fmt.Errorf("failed to write a key summary: %w", err)
	}
	s.summaryPace.Store(min(s.summaryPace.Load()+uint64(readBytes), putBytes))
	return true, nil
}

// summaryBuffer holds the latest summaries until they are written to Pebble.
type summaryBuffer struct {
	batch        pebbledb.Batch // zero if there are none
	coveredBytes int64          // logical size of their records
}

// bufferSummary adds the summary of the records up to last, and writes the buffer if it is full.
func (s *State) bufferSummary(last Revision, summary []byte, coveredBytes int64) error {
	b := &s.summaryBuffer
	if b.batch.IsZero() {
		b.batch = s.db.NewBatch()
	}
	if err := b.batch.Set(summaryKey(last), summary); err != nil {
		return err
	}
	s.summarized, b.coveredBytes = last, b.coveredBytes+coveredBytes
	if b.batch.Len() < summaryBufferBytes && b.coveredBytes < s.LogicalBytes()/summaryBufferShare {
		return nil
	}
	return b.write()
}

func (b *summaryBuffer) write() error {
	batch := b.batch
	if batch.IsZero() {
		return nil
	}
	b.batch, b.coveredBytes = pebbledb.Batch{}, 0
	return errors.Join(batch.Commit(), batch.Close())
}

// hasLargeRecords reports whether the average record is large enough for summaries to pay off.
func (s *State) hasLargeRecords() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	records := s.keyCount() + int64(s.superseded.len()+s.tombstones.len())
	sizeBytes := s.meta.bytes - (s.disk.total - s.disk.freed)
	return records > 0 && sizeBytes/records >= s.summaryBytes/maxSummaryRecords
}

// pruneSummaries adds to the batch the removal of a prefix of list from the summaries, and returns
// the length of that prefix. The caller must delete the same records in the same batch. Both
// together take about limit operations. list[0] must not be after s.summarized. If repeatable is
// set, list may have revisions that were already deleted.
func (s *State) pruneSummaries(
	b pebbledb.Batch, list []removedChange, limit int, repeatable bool,
) (n int, err error) {
	if err := s.summaryBuffer.write(); err != nil {
		return 0, err
	}
	it, err := s.db.NewIter(summariesFrom(Revision{}))
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	var kept []byte
	for cost := 0; cost < limit && n < len(list) && !s.summarized.less(list[n].revision()); {
		from := n
		if !it.SeekGE(summaryKey(list[n].revision())) {
			if repeatable && it.Error() == nil {
				n++
				continue
			}
			return 0, fmt.Errorf("%w: no summary has revision %+v", ErrMalformed,
				list[n].revision())
		}
		value, err := it.ValueAndErr()
		if err != nil {
			return 0, err
		}
		kept = slices.Grow(kept[:0], len(value))
		err = eachSummarized(it.Key(), value, func(rev Revision, _ record, encoded []byte) error {
			for repeatable && n < len(list) && list[n].revision().less(rev) {
				n++
			}
			if n < len(list) && list[n].revision() == rev {
				n++
			} else {
				kept = append(kept, encoded...)
			}
			return nil
		})
		for repeatable && n < len(list) &&
			bytes.Compare(summaryKey(list[n].revision()), it.Key()) <= 0 {
			n++
		}
		switch {
		case err != nil:
		case n == from:
			err = fmt.Errorf("%w: summary %x lacks revision %+v", ErrMalformed, it.Key(),
				list[n].revision())
		case len(kept) == 0:
			err = b.Delete(it.Key())
		default:
			err = b.Set(it.Key(), kept)
		}
		if err != nil {
			return 0, err
		}
		cost += summaryCost + len(value)/summaryCostBytes + deletionsFor(list[from:n])
	}
	return n, nil
}
