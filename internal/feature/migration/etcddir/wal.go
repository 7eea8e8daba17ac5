package etcddir

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"os"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/util/disk"
)

const (
	// tempSegment is the name of a WAL file before it is complete. etcd ignores *.tmp files.
	tempSegment = "segment.tmp"
	// maxKeptBufferBytes limits the write buffer that is kept between appends.
	maxKeptBufferBytes = 4 << 20
)

// wal appends to a WAL and reads entries back by index. It is not safe for concurrent use.
type wal struct {
	fs           vfs.FS
	dir          string
	segmentBytes int64
	id           identity
	metadata     []byte // the encoded id

	segments []segment
	// tail is the last file. Invariant: it contains only zeros after offset.
	tail     vfs.File
	lock     io.Closer // on tail
	offset   int64
	unsynced bool
	encoder  encoder

	hard     *raftpb.HardState
	snapshot Snapshot // the newest snapshot record
	// entries[i] locates entry baseIndex+1+i. Invariant: baseIndex <= snapshot.Index.
	baseIndex, baseTerm uint64
	entries             []location
	// highest is the highest index that etcd would read, including overwritten entries.
	highest uint64
}

// location describes the record of an entry.
type location struct {
	term, seq uint64
	offset    int64
	// sizeBytes includes the framing. sum is the CRC of the record's data alone.
	sizeBytes, sum uint32
}

func locate(e *raftpb.Entry, data []byte, seq uint64, offset int64, sizeBytes int) location {
	return location{e.GetTerm(), seq, offset, uint32(sizeBytes), crc32.Checksum(data, castagnoli)}
}

func hardState(term, vote, commit uint64) *raftpb.HardState {
	return &raftpb.HardState{Term: &term, Vote: &vote, Commit: &commit}
}

func (l *wal) path(s segment) string { return l.fs.PathJoin(l.dir, s.name()) }

func (l *wal) lastSegment() segment { return l.segments[len(l.segments)-1] }

func (l *wal) lastIndex() uint64 { return l.baseIndex + uint64(len(l.entries)) }

// open locks and reads the WAL, and prepares the last file for appending.
func (l *wal) open() error {
	names, err := logFiles(l.fs, l.dir)
	if err == nil && len(names) > 0 {
		l.lock, err = l.lockFile(l.fs.PathJoin(l.dir, names[len(names)-1]))
	}
	if err != nil {
		return err
	}
	r := new(logReader)
	r.visitor = indexer{l, r}
	log, err := r.read(l.fs, l.dir)
	if err != nil {
		return err
	}
	if l.segments = r.segments; l.lastSegment().name() != names[len(names)-1] {
		return ErrInUse // another Writer added a file before the lock was taken
	}
	if r.offset == 0 {
		return r.damaged("the file has no header")
	}
	l.id, l.metadata = identity{log.Member, log.Cluster}, r.metadata
	l.offset, l.encoder.sum = r.offset, r.sum
	l.hard, l.snapshot = hardState(log.Term, log.Vote, log.Commit), log.Newest()
	l.findBase(log)
	if l.baseIndex > l.snapshot.Index || l.lastIndex() < log.Commit {
		return fmt.Errorf("%w: %s has entries %d to %d, a snapshot at entry %d and commit index "+
			"%d: restore the WAL, or remove this member from the cluster and add it back with an "+
			"empty data directory", ErrDamaged, l.dir, log.First, log.Last, l.snapshot.Index,
			log.Commit)
	}
	if l.tail, err = l.fs.OpenReadWrite(r.path, vfs.WriteCategoryUnspecified); err != nil {
		return err
	}
	if err := l.eraseTornWrite(r.size); err != nil {
		return fmt.Errorf("failed to repair %s: %w", r.path, err)
	}
	err = l.fs.Remove(l.fs.PathJoin(l.dir, tempSegment))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	// A killed process may have left data that was read just now, but is not on the disk yet.
	return errors.Join(l.tail.Sync(), disk.SyncDir(l.fs, l.dir))
}

// indexer is a Visitor that records the locations of the entries.
type indexer struct {
	wal    *wal
	reader *logReader
}

func (x indexer) Entry(e *raftpb.Entry) error {
	l, r := x.wal, x.reader
	if len(r.buf) > math.MaxInt32 {
		return fmt.Errorf("%w: entry %d is too large", errMalformed, e.GetIndex())
	}
	l.entries = append(l.entries[:e.GetIndex()-r.log.history.first],
		locate(e, r.data, r.segments[len(r.segments)-1].seq, r.offset, len(r.buf)))
	l.highest = max(l.highest, e.GetIndex())
	return nil
}

func (x indexer) Restart() error {
	x.wal.entries = nil
	return nil
}

// findBase sets the entry before the first readable one. Raft requires its term, so the first entry
// in the files takes that role unless a snapshot record precedes it.
func (l *wal) findBase(log *Log) {
	if log.First == 0 {
		l.baseIndex, l.baseTerm = l.snapshot.Index, l.snapshot.Term
		return
	}
	for _, s := range append(slices.Clone(log.Snapshots), Snapshot{}) {
		if s.Index == log.First-1 {
			l.baseIndex, l.baseTerm = s.Index, s.Term
			return
		}
	}
	l.baseIndex, l.baseTerm, l.entries = log.First, l.entries[0].term, l.entries[1:]
}

// eraseTornWrite overwrites everything after the last record with zeros. Otherwise, a later record
// could end where a remnant starts. It also restores the file's full size.
func (l *wal) eraseTornWrite(sizeBytes int64) error {
	buf := make([]byte, min(readBytes, sizeBytes-l.offset))
	for at := l.offset; at < sizeBytes; at += int64(len(buf)) {
		b := buf[:min(int64(len(buf)), sizeBytes-at)]
		if n, err := l.tail.ReadAt(b, at); n < len(b) {
			return err
		}
		if allZero(b) {
			continue
		}
		clear(b)
		if _, err := l.tail.WriteAt(b, at); err != nil {
			return err
		}
	}
	return l.extend(l.tail, sizeBytes)
}

// extend grows a file to the segment size, as etcd does. A torn write then leaves zeros instead of
// a truncated record, which older etcd releases cannot repair. The size becomes a multiple of
// frameBytes, so that the file does not end within a length field.
func (l *wal) extend(f vfs.File, sizeBytes int64) error {
	want := (max(sizeBytes, l.segmentBytes) + frameBytes - 1) / frameBytes * frameBytes
	if want == sizeBytes {
		return nil
	}
	_ = f.Preallocate(sizeBytes, want-sizeBytes) // only an optimization
	_, err := f.WriteAt([]byte{0}, want-1)
	return err
}

func (l *wal) lockFile(path string) (io.Closer, error) {
	if !isReal(l.fs) {
		return io.NopCloser(nil), nil
	}
	return lockSegment(path)
}

func (l *wal) close() error {
	err := closeAll(l.tail, l.lock)
	l.tail, l.lock = nil, nil
	return err
}

func (l *wal) append(hard *raftpb.HardState, entries []*raftpb.Entry, sync bool) error {
	for i, e := range entries {
		index := e.GetIndex()
		if index <= l.snapshot.Index || index > l.lastIndex()+1 || e.GetTerm() == 0 ||
			index != entries[0].GetIndex()+uint64(i) {
			return fmt.Errorf("cannot append entry %d of term %d: the WAL ends at entry %d and "+
				"has a snapshot at entry %d", index, e.GetTerm(), l.lastIndex(), l.snapshot.Index)
		}
		start, data := len(l.encoder.buf), mustMarshal(e)
		l.encoder.record(typeEntry, data)
		l.entries = append(l.entries[:index-l.baseIndex-1], locate(e, data, l.lastSegment().seq,
			l.offset+int64(start), len(l.encoder.buf)-start))
		l.highest = max(l.highest, index)
	}
	if !raft.IsEmptyHardState(hard) {
		// A lower commit index would invalidate the snapshot record.
		l.hard = hardState(hard.GetTerm(), hard.GetVote(), max(hard.GetCommit(), l.snapshot.Index))
		if l.hard.GetCommit() > l.lastIndex() {
			return fmt.Errorf("cannot commit entry %d: the WAL ends at entry %d", hard.GetCommit(),
				l.lastIndex())
		}
		l.encoder.record(typeState, mustMarshal(l.hard))
	}
	return l.flush(sync)
}

// flush writes the encoded records, and starts a new file if the last one is full.
func (l *wal) flush(sync bool) error {
	if b := l.encoder.buf; len(b) > 0 {
		if _, err := l.tail.WriteAt(b, l.offset); err != nil {
			return err
		}
		l.offset, l.unsynced, l.encoder.buf = l.offset+int64(len(b)), true, b[:0]
		if cap(b) > maxKeptBufferBytes {
			l.encoder.buf = nil
		}
		if l.offset >= l.segmentBytes {
			return l.cut(l.lastIndex()+1, nil)
		}
	}
	if !sync {
		return nil
	}
	return l.sync()
}

func (l *wal) sync() error {
	if !l.unsynced {
		return nil
	}
	l.unsynced = false
	return l.tail.SyncData()
}

// cut atomically adds a file with the given index in its name. The file starts with the metadata,
// the snapshot record if there is one, and the hard state.
func (l *wal) cut(index uint64, snapshot *Snapshot) error {
	next := segment{index: index}
	if len(l.segments) > 0 {
		next.seq = l.lastSegment().seq + 1
	}
	if len(l.segments) >= maxFiles {
		return fmt.Errorf("%s has too many WAL files (%d)", l.dir, len(l.segments))
	}
	if err := l.sync(); err != nil {
		return err
	}
	head := encoder{sum: l.encoder.sum}
	head.record(typeCRC, nil)
	head.record(typeMetadata, l.metadata)
	if snapshot != nil {
		head.snapshot(*snapshot)
	}
	if !raft.IsEmptyHardState(l.hard) {
		head.record(typeState, mustMarshal(l.hard))
	}
	temp := l.fs.PathJoin(l.dir, tempSegment)
	f, err := createPrivate(l.fs, temp)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(head.buf, 0); err == nil {
		err = l.extend(f, int64(len(head.buf)))
	}
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	lock, err := l.lockFile(temp)
	if err != nil {
		return err
	}
	err = errors.Join(disk.Rename(l.fs, temp, l.path(next)), l.close())
	if l.lock = lock; err != nil {
		return err
	}
	l.segments, l.offset, l.encoder.sum = append(l.segments, next), int64(len(head.buf)), head.sum
	l.tail, err = l.fs.OpenReadWrite(l.path(next), vfs.WriteCategoryUnspecified)
	return err
}

// commit makes the entries up to an index durable and marks them as committed.
func (l *wal) commit(index uint64) error {
	if index <= l.hard.GetCommit() {
		return l.sync()
	}
	return l.append(hardState(l.hard.GetTerm(), l.hard.GetVote(), index), nil, true)
}

// addSnapshot durably records a snapshot of a committed entry.
func (l *wal) addSnapshot(s Snapshot) error {
	l.snapshot = s
	if s.Index == l.lastIndex() && l.highest > s.Index {
		// etcd ignores the entries up to the snapshot. It would not notice that they replaced
		// entries after the snapshot, and would restore those. Make it start at a new file.
		l.highest = s.Index
		return l.cut(s.Index, &s)
	}
	l.encoder.snapshot(s)
	return l.flush(true)
}

// reset atomically replaces all entries with a snapshot. The index in the name of the new file
// makes etcd skip the older files.
func (l *wal) reset(s Snapshot, hard *raftpb.HardState) error {
	if raft.IsEmptyHardState(hard) {
		hard = l.hard
	}
	// A higher commit index refers to entries that have not been appended yet.
	l.hard = hardState(hard.GetTerm(), hard.GetVote(), s.Index)
	if hard.GetTerm() < s.Term {
		l.hard = hardState(s.Term, raft.None, s.Index)
	}
	l.snapshot, l.highest = s, s.Index
	l.baseIndex, l.baseTerm, l.entries = s.Index, s.Term, nil
	return l.cut(s.Index, &s)
}

// purge deletes the files before the one at which etcd would start to read from an index.
func (l *wal) purge(index uint64) error {
	start := len(l.segments) - 1
	for start > 0 && l.segments[start].index > index {
		start--
	}
	n := 0
	for n < len(l.entries) && l.entries[n].seq < l.segments[start].seq {
		n++
	}
	if n > 0 {
		l.baseIndex, l.baseTerm = l.baseIndex+uint64(n), l.entries[n-1].term
		l.entries = slices.Clone(l.entries[n:])
	}
	for range start {
		// Sync after each file, so that a power loss cannot leave a gap in the sequence.
		if err := l.fs.Remove(l.path(l.segments[0])); err != nil {
			return err
		}
		if err := disk.SyncDir(l.fs, l.dir); err != nil {
			return err
		}
		l.segments = l.segments[1:]
	}
	return nil
}

func (l *wal) term(index uint64) (uint64, error) {
	switch {
	case index < l.baseIndex:
		return 0, raft.ErrCompacted
	case index == l.baseIndex:
		return l.baseTerm, nil
	case index > l.lastIndex():
		return 0, raft.ErrUnavailable
	}
	return l.entries[index-l.baseIndex-1].term, nil
}

// read returns the entries in [lo, hi). It returns at least one, and then stops at maxBytes.
func (l *wal) read(lo, hi, maxBytes uint64) (entries []*raftpb.Entry, err error) {
	if lo <= l.baseIndex {
		return nil, raft.ErrCompacted
	}
	if lo > hi || hi > l.lastIndex()+1 {
		return nil, raft.ErrUnavailable
	}
	var f vfs.File
	defer func() { err = errors.Join(err, closeAll(f)) }()
	var current segment
	var total uint64
	for _, at := range l.entries[lo-l.baseIndex-1 : hi-l.baseIndex-1] {
		if f == nil || current.seq != at.seq {
			_ = closeAll(f) // the file was only read
			current = l.segments[at.seq-l.segments[0].seq]
			if f, err = l.fs.Open(l.path(current)); err != nil {
				f = nil
				return nil, err
			}
		}
		e, err := at.read(f)
		if err != nil {
			return nil, fmt.Errorf("failed to read %s at offset %d: %w", l.path(current), at.offset,
				err)
		}
		if total += uint64(proto.Size(e)); total > maxBytes && len(entries) > 0 {
			break
		}
		entries = append(entries, e)
	}
	return entries, nil
}

func (at location) read(f io.ReaderAt) (*raftpb.Entry, error) {
	b := make([]byte, at.sizeBytes)
	if n, err := f.ReadAt(b, at.offset); n < len(b) {
		return nil, err
	}
	size, _ := frameSizes(binary.LittleEndian.Uint64(b))
	rec, err := decodeRecord(b[frameBytes:min(frameBytes+size, int64(len(b)))])
	if err != nil || crc32.Checksum(rec.data, castagnoli) != at.sum {
		return nil, fmt.Errorf("%w: checksum mismatch: remove this member from the cluster and "+
			"add it back with an empty data directory", ErrDamaged)
	}
	e := new(raftpb.Entry)
	return e, proto.Unmarshal(rec.data, e)
}
