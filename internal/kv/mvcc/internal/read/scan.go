package read

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/budget"
)

const (
	// A part has Limits.StepBytes / stepBytesPerKey keys, usually 8,192, so that it shrinks with
	// the memory of the index. It has fewer if their average length exceeds listedKeyBytes.
	stepBytesPerKey = 8
	listedKeyBytes  = 128
	// wideScale multiplies the parts and the windows of a scan of very many keys, if memory is
	// plentiful. The more records a window has, the more of them share an SSTable block.
	wideScale = 4
)

// Scan is the result of a range whose keys and values are read as they are needed. Its size is thus
// not limited by memory. It is not affected by later writes and compactions, and is not safe for
// concurrent use.
//
// A Scan takes its count from the weights of the index, and then lists the keys in parts of a
// bounded size. It returns every key that it lists, so the planner must have chosen a scannable
// plan.
type Scan struct {
	// Result has no KVs.
	Result
	// VisitedKeys and VisitedBytes count the pairs that Each has loaded.
	VisitedKeys, VisitedBytes int

	pinned     *Source
	iv         index.Interval
	descending bool
	keys       int64 // the number of keys in the result
	// part has the keys that were listed last.
	part *selection
	// values holds the values that were loaded since it was last emptied.
	values []byte
	// memory covers the part and the consumer's buffers. It is nil if the consumer is no client.
	memory *scanMemory
	// releaseWide, if set, returns the additional memory that wideScale takes.
	releaseWide func()
}

// Scan selects the same keys as Range, for a request that satisfies CanScan. It waits until the
// budget.Reservation in ctx has memory for a stream. The caller must close the result.
func (rd *Reader) Scan(ctx context.Context, req *pb.RangeRequest) (*Scan, error) {
	return rd.openScan(ctx, req, scanChunkBytes)
}

// openScan is Scan for a consumer that sends the pairs to a client whenever it has chunkBytes of
// them. chunkBytes is 0 for a consumer that neither collects pairs nor waits for a client.
func (rd *Reader) openScan(
	ctx context.Context, req *pb.RangeRequest, chunkBytes int64,
) (*Scan, error) {
	o := optionsOf(req)
	if !o.plan().scannable() {
		// The result would ignore a filter or an order.
		return nil, assert.Failed("a range with the options %+v is not read as a scan", o)
	}
	rd.current.Ranges.Add(1)
	pinned, snapshot := rd.pin()
	scan := &Scan{
		pinned: pinned, iv: index.IntervalOf(req.Key, req.RangeEnd), descending: o.descends(),
	}
	if err := scan.open(ctx, &o, chunkBytes); err != nil {
		return nil, errors.Join(err, snapshot.Close())
	}
	return scan, nil
}

// open counts the keys, and reserves the memory for one part of them.
func (s *Scan) open(ctx context.Context, o *options, chunkBytes int64) (err error) {
	s.part, err = s.pinned.newSelection(o)
	if err != nil {
		return err
	}
	s.Revision = s.part.revision
	s.Count, err = s.pinned.CountAt(ctx, s.iv, s.part.at)
	if err != nil {
		return err
	}
	s.keys = s.Count
	if o.limit > 0 && s.Count > o.limit {
		s.keys = o.limit
		s.More = true
	}
	bytesEach := int64(matchBytes)
	if s.part.transient {
		bytesEach = storedMatchBytes + listedKeyBytes
	}
	partBytes := min(s.Count, s.partKeys()) * bytesEach
	memory := budget.FromContext(ctx)
	if chunkBytes == 0 {
		err = memory.Reserve(ctx, partBytes)
	} else {
		s.memory, err = s.beginStream(ctx, partBytes, chunkBytes)
	}
	if err != nil {
		return err
	}
	if s.keys > wideScale*s.partKeys() && !s.part.noValues {
		s.releaseWide, _ = memory.TakeOptional((wideScale - 1) * (partBytes + 2*WindowBytes))
	}
	return nil
}

// scale returns the factor for the sizes of parts and windows.
func (s *Scan) scale() int {
	if s.releaseWide != nil {
		return wideScale
	}
	return 1
}

// partKeys returns the maximum number of keys in a part.
func (s *Scan) partKeys() int64 {
	return int64(s.scale() * (s.pinned.memoryLimits().StepBytes / stepBytesPerKey))
}

// list sets s.part.matches to at most maxKeys keys, starting at from. It returns the key at which
// the next part starts.
func (s *Scan) list(ctx context.Context, from string, maxKeys int64) (next string, err error) {
	matches := s.part.matches[:0]
	iv := s.iv
	iv.Start = from
	leftBytes := s.partKeys() * listedKeyBytes
	pass := s.pinned.ForPass(s.keys)
	err = pass.AscendAt(iv, s.part.at, s.part.values(), func(e *index.Entry) bool {
		if rev, exists := e.At(s.part.at); exists {
			matches = append(matches, index.Match{Entry: e, Rev: rev})
			leftBytes -= int64(len(e.Key))
		}
		return int64(len(matches)) < maxKeys && leftBytes > 0
	})
	s.part.matches = matches
	s.part.listTables(s.keys) // for each part, because compactions replace tables
	if err := cmp.Or(err, context.Cause(ctx)); err != nil {
		return "", err
	}
	if len(matches) == 0 {
		// The caller would otherwise list the same empty part forever.
		return "", fmt.Errorf("%w: a range has fewer keys than its count", index.ErrCorruptIndex)
	}
	return matches[len(matches)-1].Key + "\x00", nil
}

// eachPart calls visit with each part of the result in s.part, in order.
func (s *Scan) eachPart(ctx context.Context, visit func() error) error {
	if s.descending {
		return s.eachPartBackward(ctx, visit)
	}
	from := s.iv.Start
	for left := s.keys; left > 0; {
		next, err := s.list(ctx, from, min(left, s.partKeys()))
		if err != nil {
			return err
		}
		left -= int64(len(s.part.matches))
		if err := visit(); err != nil {
			return err
		}
		from = next
	}
	return nil
}

// eachPartBackward first finds where the parts start, because the index lists keys only forward.
func (s *Scan) eachPartBackward(ctx context.Context, visit func() error) error {
	type partBounds struct {
		from string
		keys int64
	}
	var parts []partBounds
	from := s.iv.Start
	for left := s.Count; left > 0; {
		next, err := s.list(ctx, from, s.partKeys())
		if err != nil {
			return err
		}
		listed := int64(len(s.part.matches))
		parts = append(parts, partBounds{from, listed})
		left -= listed
		from = next
	}
	// The parts have s.Count keys together, and s.keys is at most that, so they do not run out.
	for left := s.keys; left > 0; {
		last := parts[len(parts)-1]
		parts = parts[:len(parts)-1]
		if _, err := s.list(ctx, last.from, last.keys); err != nil {
			return err
		}
		slices.Reverse(s.part.matches)
		wanted := min(last.keys, left)
		s.part.matches = s.part.matches[:wanted]
		left -= wanted
		if err := visit(); err != nil {
			return err
		}
	}
	return nil
}

// Measure calls visit for each pair without its value, and with the size of that value. It reads
// only the records of superseded revisions. visit must not retain the pair.
func (s *Scan) Measure(ctx context.Context, visit func(kv *mvccpb.KeyValue, valueBytes int)) error {
	return s.eachPart(ctx, func() error { return s.measurePart(ctx, visit) })
}

// measurePart implements Measure for s.part.
func (s *Scan) measurePart(ctx context.Context, visit func(*mvccpb.KeyValue, int)) error {
	// The index has the sizes of the latest values, so only the other records are read ahead.
	superseded := *s.part
	superseded.noValues = true
	ahead := newReadAhead(ctx, &superseded, s.scale())
	defer ahead.close()
	var current mvccpb.KeyValue
	for i, m := range s.part.matches {
		// A keys-only read needs the size 0, for which load reads no latest record either.
		sizeIsIndexed := m.IsLatest() && !s.part.noValues
		if sizeIsIndexed {
			m.Fill(&current, nil)
			visit(&current, m.ValueBytes())
			continue
		}
		s.values = s.values[:0]
		kv, err := s.load(ctx, i, ahead)
		if err != nil {
			return err
		}
		valueBytes := len(kv.Value)
		kv.Value = nil
		visit(kv, valueBytes)
	}
	return nil
}

// Each calls visit for each pair, in order, until visit returns an error. visit must not retain the
// value.
func (s *Scan) Each(ctx context.Context, visit func(*mvccpb.KeyValue) error) error {
	return s.eachPair(ctx, func(kv *mvccpb.KeyValue) error {
		s.VisitedKeys++
		s.VisitedBytes += len(kv.Key) + len(kv.Value)
		err := visit(kv)
		s.values = s.values[:0]
		return err
	})
}

// eachPair calls visit for each pair, in order. The values are valid until s.values is emptied.
func (s *Scan) eachPair(ctx context.Context, visit func(*mvccpb.KeyValue) error) error {
	return s.eachPart(ctx, func() error {
		ahead := newReadAhead(ctx, s.part, s.scale())
		defer ahead.close()
		for i := range s.part.matches {
			kv, err := s.load(ctx, i, ahead)
			if err != nil {
				return err
			}
			s.memory.add(kv)
			if err := visit(kv); err != nil {
				return err
			}
		}
		return nil
	})
}

// load returns the pair at a position. Its value may alias s.values. ahead may be nil.
func (s *Scan) load(ctx context.Context, i int, ahead *readAhead) (*mvccpb.KeyValue, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	m := s.part.matches[i]
	// The record comes first, because the entry has left the processor's cache since it was listed.
	encoded, err := ahead.record(ctx, i)
	if err != nil {
		return nil, err
	}
	if encoded == nil {
		if value, ok := s.part.valueInMemory(m); ok {
			return m.KeyValue(value), nil
		}
		var closer io.Closer
		encoded, closer, err = record.Get(s.part.from, m.Rev)
		if err != nil {
			return nil, err
		}
		defer closer.Close()
	}
	r, err := record.Decode(encoded, m.Rev.Main)
	if err != nil {
		return nil, err
	}
	// The record is valid only during this call, so the key and the value are copied.
	r.Key = bytes.Clone(r.Key)
	if s.part.noValues {
		r.Value = nil
		return r.KeyValue(m.Rev.Main), nil
	}
	value := s.allocate(r.ValueBytes())
	r.Value = append(value[:0], r.Value...) // empty if compressed; Expand then fills value
	if err := r.Expand(&value); err != nil {
		return nil, err
	}
	return r.KeyValue(m.Rev.Main), nil
}

// allocate returns the next n bytes of s.values.
func (s *Scan) allocate(n int) []byte {
	from := len(s.values)
	to := from + n
	s.values = slices.Grow(s.values, n)[:to]
	return s.values[from:to:to]
}

// Close releases the Pebble snapshot from which the values are read. It ignores an error, which
// would not affect the pairs that have been read.
func (s *Scan) Close() {
	_ = s.pinned.snapshot.Close()
	s.memory.end()
	if s.releaseWide != nil {
		s.releaseWide()
	}
}
