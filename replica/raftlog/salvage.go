package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/replica/group"
)

// Salvaged describes the result of Salvage.
type Salvaged struct {
	// Complete is set if the log ends with the visited entries.
	Complete bool
	// Index is the highest index at which the readable records show the log to have ended. Term is
	// the highest term in a readable entry, hard state or checkpoint.
	Index group.Index
	Term  group.Term
}

// Salvage calls visit, in order, for the entries after applied in a closed log that may be corrupt
// or missing. It skips corruption in older entries, and stops at the first later entry that is
// unreadable or may not belong after its predecessor. The entries need not be committed. Salvage
// changes nothing, and returns any error from visit.
func Salvage(opts Options, applied Snapshot, visit func(*raftpb.Entry) error) (Salvaged, error) {
	opts, err := opts.validate()
	if err != nil {
		return Salvaged{}, err
	}
	files, err := listSegments(opts.FS, opts.Dir)
	if err != nil {
		return Salvaged{}, err
	}
	if err := checkDuplicates(opts.FS, files); err != nil {
		return Salvaged{}, err
	}
	s := &salvager{
		opts:    opts,
		applied: entryID{uint64(applied.Index), uint64(applied.Term)},
		paths:   make(map[uint64]string),
	}
	var end recordType // of the last segment that was scanned
	for i, f := range files {
		s.paths[f.seq] = f.path
		followsLast := i > 0 && end == typeEnd && f.seq == files[i-1].seq+1
		if !followsLast {
			s.skipped = true
		}
		if err := s.load(f.seq); err != nil {
			return Salvaged{}, err
		}
		end = s.scan()
	}
	s.Complete = s.isComplete(end)
	err = s.visitChain(visit)
	return s.Salvaged, err
}

// salvager is like replay, but continues after invalid records.
type salvager struct {
	Salvaged
	opts    Options
	applied entryID
	paths   map[uint64]string // of the segments

	seq  uint64 // the segment that was loaded last
	data []byte // its contents; nil if the file is lost
	boot uint64 // of the last accepted record

	chain     []location // the consecutive entries after applied
	lastIndex uint64     // the index of the last entry
	linked    bool       // that entry is in chain
	skipped   bool       // records may be missing since that entry
}

// isComplete reports whether the chain is known to reach the end of the log. end is the type of the
// record that ends the last segment.
func (s *salvager) isComplete(end recordType) bool {
	chainEnd := s.applied.index + uint64(len(s.chain))
	if s.lastIndex != chainEnd {
		return false
	}
	if end == typeMark && !s.skipped {
		return true // no record is missing between the last entry and the end of the log
	}
	// Without a final mark, only an intact log shows that its last write is not lost. An I/O error
	// leaves that unknown, so it counts as incomplete, like corruption.
	err := Inspect(s.opts.FS, s.opts.Dir, func(Record) error { return nil })
	return err == nil
}

// load reads a segment, with zeros in place of its unreadable parts.
func (s *salvager) load(seq uint64) error {
	if s.data != nil && seq == s.seq {
		return nil
	}
	s.seq = seq
	s.data = nil
	f, err := disk.Rereading(s.opts.FS).Open(s.paths[seq])
	if diskerr.IsLost(err) {
		return nil // the segment counts as one without valid records
	}
	if err != nil {
		return err
	}
	content, err := disk.Readable(f)
	if err == nil {
		s.data = make([]byte, content.Size())
		_, err = io.ReadFull(content, s.data)
	}
	closeErr := f.Close()
	return errors.Join(err, closeErr)
}

// scan adds the valid records of the segment, and returns the type of the one that ends it, or 0.
// The header is not needed, because each checksum covers the identity and the sequence number.
func (s *salvager) scan() recordType {
	seed := salt(s.opts.Identity, s.seq)
	for at := int64(segmentHeaderSize); at < int64(len(s.data)); {
		r, ok := decodeRecord(s.data[at:], seed, at)
		switch {
		case !ok || r.boot < s.boot:
			// The length of an invalid record is unknown, so every aligned offset is tried.
			s.skipped = true
			at += recordAlign
		case r.typ == typeEnd || r.typ == typeMark:
			return r.typ
		default:
			decoded := s.add(r)
			if !decoded {
				s.skipped = true
			}
			s.boot = r.boot
			at = r.end()
		}
	}
	return 0
}

// add applies a record whose checksum is valid. It changes nothing if the payload is malformed,
// which takes a bug in the writer or corruption that the checksum missed.
func (s *salvager) add(r record) (decoded bool) {
	var term uint64
	switch r.typ {
	case typeEntry:
		h, ok := decodeEntry(r.payload)
		if !ok {
			return false
		}
		s.addEntry(h.entryID, r.offset)
		term = h.term
	case typeHardState:
		h, ok := decodeHardState(r.payload)
		if !ok {
			return false
		}
		term = h.term
	case typeCheckpoint:
		c, ok := decodeCheckpoint(r.payload)
		if !ok {
			return false
		}
		s.lastIndex = c.last.index
		term = c.hard.term
	case typeSnapshot:
		snapshot, ok := decodeSnapshot(r.payload)
		if !ok {
			return false
		}
		if !snapshot.keep {
			// The snapshot has dropped all entries, including any that were skipped.
			s.chain = nil
			s.lastIndex = snapshot.at.index
			s.skipped = false
		}
	default:
		// Truncate and boot records do not change the end of the log.
	}
	s.Index = max(s.Index, group.Index(s.lastIndex))
	s.Term = max(s.Term, group.Term(term))
	return true
}

// addEntry replaces the entries from e onward, and extends the chain if e continues it.
func (s *salvager) addEntry(e entryID, offset int64) {
	var before uint64 // the number of entries between applied and e
	if e.index > s.applied.index {
		before = e.index - s.applied.index - 1
	}
	// The chain is shorter than that if entries are missing.
	s.chain = s.chain[:min(before, uint64(len(s.chain)))]
	continues := s.continuesChain(e)
	if continues {
		s.chain = append(s.chain, location{seq: s.seq, offset: uint32(offset), term: e.term})
	}
	s.lastIndex = e.index
	s.linked = continues
	s.skipped = false
}

// continuesChain reports whether the end of the chain is certainly the predecessor of e. A missing
// record may have replaced that entry, and the chain would then mix the logs of two leaders.
func (s *salvager) continuesChain(e entryID) bool {
	next := s.applied.index + uint64(len(s.chain)) + 1
	switch {
	case e.index != next:
		return false
	case len(s.chain) == 0:
		// The predecessor is applied, so it is committed and cannot have been replaced. An entry of
		// an earlier term cannot follow it.
		return e.term >= s.applied.term
	case e.term == s.chain[len(s.chain)-1].term:
		// One leader created both entries, and a leader never replaces its own.
		return true
	default:
		// Across terms, only an unbroken sequence of records shows that nothing came between them.
		return s.linked && !s.skipped
	}
}

// visitChain reads the entries again, because all of them together may not fit into memory.
func (s *salvager) visitChain(visit func(*raftpb.Entry) error) error {
	for _, at := range s.chain {
		if err := s.load(at.seq); err != nil {
			return err
		}
		// The second read can fail where the first succeeded. The record is then invalid, and its
		// empty payload does not decode.
		offset := min(int64(at.offset), int64(len(s.data)))
		r, _ := decodeRecord(s.data[offset:], salt(s.opts.Identity, at.seq), offset)
		h, ok := decodeEntry(bytes.Clone(r.payload)) // the entry must not retain the whole segment
		if !ok {
			return fmt.Errorf("%w: %s at offset %d was readable only once; retry", ErrDamaged,
				s.paths[at.seq], offset)
		}
		if err := visit(new(storedEntry).set(h)); err != nil {
			return err
		}
	}
	return nil
}
