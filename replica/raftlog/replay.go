package raftlog

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"
)

// replay rebuilds the state of a log from its segments, oldest first. It never writes.
type replay struct {
	fs    vfs.FS
	visit func(Record) error // called for each accepted record; may be nil

	identity *Identity // if nil, adopted from the first segment
	table    table
	boot     uint64 // of the last accepted record
	lowSeq   uint64 // the oldest segment that the log needs, according to the records so far
	started  bool   // the first checkpoint has been read

	// These fields describe the segment being replayed, and the last segment once replay is
	// complete.
	path string
	seq  uint64
	head segmentHeader
	data []byte // the whole segment; its memory is reused for the next one
	tail tail
}

// run replays the segments. It passes each one to keep, which takes ownership of its file.
func (r *replay) run(
	files []segmentFile, open func(path string) (vfs.File, error), keep func(*segment) error,
) error {
	if err := checkDuplicates(r.fs, files); err != nil {
		return err
	}
	for i, file := range files {
		if i > 0 && file.seq != r.seq+1 {
			return file.missingBefore(r.fs)
		}
		r.seq = file.seq
		r.path = file.path
		f, err := open(r.path)
		if err != nil {
			return fmt.Errorf("open segment %s: %w", r.path, err)
		}
		followed := i+1 < len(files)
		if err := r.replaySegment(f, followed); err != nil {
			_ = f.Close() // nothing was written
			return err
		}
		s := &segment{
			seq:       r.seq,
			path:      r.path,
			file:      f,
			sizeBytes: r.head.sizeBytes,
			usedBytes: r.tail.offset,
			seed:      salt(r.head.identity, r.seq),
		}
		if err := keep(s); err != nil {
			return err
		}
	}
	return r.finish(files)
}

// replaySegment replays one segment. followed is set if a later segment exists.
func (r *replay) replaySegment(f vfs.File, followed bool) error {
	var err error
	r.head, r.data, err = readSegment(f, r.path, r.seq, r.identity, r.data)
	if err != nil {
		return err
	}
	if r.identity == nil {
		id := r.head.identity
		r.identity = &id
	}
	seed := salt(*r.identity, r.seq)
	r.tail, err = scanSegment(r.path, r.data, seed, r.boot, followed, r.applyRecord)
	if err != nil {
		return err
	}
	// A segment gets its name only after its checkpoint is durable, so this is no torn write.
	if r.tail.offset == segmentHeaderSize {
		return corruptionError(r.path, segmentHeaderSize, "no valid checkpoint record")
	}
	return nil
}

// finish runs the checks that require the whole log.
func (r *replay) finish(files []segmentFile) error {
	// The first checkpoint may name older segments, as long as a later record has released them.
	if files[0].seq > r.lowSeq {
		return files[0].missingBefore(r.fs)
	}
	// Likewise, later records must have dropped or replaced the entries of those segments.
	t := &r.table
	if t.floor.index < t.base.index {
		return corruptionError(r.path, r.tail.offset, "entries %d to %d are missing",
			t.floor.index+1, t.base.index)
	}
	return nil
}

// applyRecord applies a record whose checksum is valid. A record that cannot be applied indicates a
// bug in the writer or corruption that the checksum missed.
func (r *replay) applyRecord(rec record) error {
	// A segment starts with a checkpoint, and has no other.
	isFirst := rec.offset == segmentHeaderSize
	if isFirst != (rec.typ == typeCheckpoint) {
		return corruptionError(r.path, rec.offset, "unexpected %v record", rec.typ)
	}
	info := Record{
		Segment: r.path, Offset: rec.offset, Bytes: rec.end() - rec.offset, Type: rec.typ.String(),
		Boot: rec.boot, Identity: r.head.identity,
	}
	var ok bool
	switch rec.typ {
	case typeCheckpoint:
		ok = r.applyCheckpoint(rec, &info)
	case typeEntry:
		ok = r.applyEntry(rec, &info)
	case typeHardState:
		r.table.hard, ok = decodeHardState(rec.payload)
		info.setHardState(r.table.hard)
	case typeSnapshot:
		ok = r.applySnapshot(rec, &info)
	case typeTruncate:
		ok = r.applyTruncation(rec, &info)
	case typeBoot, typeMark, typeEnd:
		ok = len(rec.payload) == 0
	default:
		ok = false // a new record type requires a new format version
	}
	if !ok {
		return corruptionError(r.path, rec.offset,
			"%v record is inconsistent with the preceding records", rec.typ)
	}
	r.boot = rec.boot
	if r.visit != nil {
		return r.visit(info)
	}
	return nil
}

// The following methods each apply one type of record, and describe it in info. They return false
// if the record is malformed or cannot follow the state replayed so far.

// applyCheckpoint initializes the state from the first segment's checkpoint, and verifies each
// later checkpoint against the state replayed so far.
func (r *replay) applyCheckpoint(rec record, info *Record) bool {
	c, ok := decodeCheckpoint(rec.payload)
	if !ok {
		return false
	}
	info.setHardState(c.hard)
	info.Index = c.last.index
	info.LastTerm = c.last.term
	if !r.started {
		return r.startAt(c)
	}
	want := r.table.checkpoint(r.lowSeq)
	// The last entry can be in a deleted segment, and its term is then unknown; see table.base.
	if want.last.term == 0 {
		want.last.term = c.last.term
	}
	return c == want
}

// startAt adopts the checkpoint of the oldest segment. The entries up to c.last were in segments
// that no longer exist, so the table's locations start after it.
func (r *replay) startAt(c checkpoint) bool {
	r.started = true
	r.table.hard = c.hard
	r.table.snapshot = c.snapshot
	r.table.floor = c.floor
	r.table.base = c.last
	r.lowSeq = c.lowSeq
	validRange := c.last.index > c.floor.index || c.last == c.floor
	return validRange && c.lowSeq <= r.seq
}

func (r *replay) applyEntry(rec record, info *Record) bool {
	h, ok := decodeEntry(rec.payload)
	info.Index = h.index
	info.Term = h.term
	info.Data = h.data
	info.Config = h.typ != byte(raftpb.EntryNormal)
	leavesGap := h.index > r.table.last().index+1
	if !ok || leavesGap {
		return false
	}
	loc := location{
		seq: r.seq, offset: uint32(rec.offset), size: uint32(rec.end() - rec.offset), term: h.term,
	}
	r.table.put(h.index, loc, nil)
	return true
}

func (r *replay) applySnapshot(rec record, info *Record) bool {
	s, ok := decodeSnapshot(rec.payload)
	info.Index = s.at.index
	info.Term = s.at.term
	lowersFloor := s.at.index < r.table.floor.index
	// The writer sets keep only if the log has the snapshot's entry.
	lacksEntry := s.keep && s.at.index > r.table.last().index
	if !ok || lowersFloor || lacksEntry {
		return false
	}
	r.table.applySnapshot(s)
	return true
}

func (r *replay) applyTruncation(rec record, info *Record) bool {
	t, ok := decodeTruncation(rec.payload)
	info.Index = t.floor.index
	info.Term = t.floor.term
	floorInLog := r.table.floor.index <= t.floor.index && t.floor.index <= r.table.last().index
	// A record neither revives a released segment nor releases its own.
	segmentInLog := r.lowSeq <= t.lowSeq && t.lowSeq <= r.seq
	if !ok || !floorInLog || !segmentInLog {
		return false
	}
	r.table.raise(t.floor)
	r.lowSeq = t.lowSeq
	return true
}
