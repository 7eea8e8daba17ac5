package etcddir

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// Errors for an etcd directory that cannot be read. They are wrapped with the path and a remedy.
var (
	// ErrDamaged is returned for corrupt or missing files.
	ErrDamaged = errors.New("etcd's files are corrupt or incomplete")
	// ErrInUse is returned if etcd is running on the directory.
	ErrInUse = errors.New("etcd is running on this directory")
)

// readBytes is the size of the read buffer.
const readBytes = 1 << 20

// maxFiles limits the number of WAL files.
const maxFiles = 1 << 16

// Log holds the metadata of a WAL.
type Log struct {
	Member, Cluster uint64
	// Term, Vote and Commit are the member's last Raft hard state.
	Term, Vote, Commit uint64
	// Snapshots lists the snapshot records up to Commit, in order.
	Snapshots []Snapshot
	// First and Last are the indexes of the first and last entry, or 0 if there are no entries.
	First, Last uint64
	// Torn is the location of a torn final record, or "" if there is none.
	Torn string

	history history
}

// Newest returns the last snapshot record, or the zero Snapshot if there is none.
func (l *Log) Newest() Snapshot {
	if len(l.Snapshots) == 0 {
		return Snapshot{}
	}
	return l.Snapshots[len(l.Snapshots)-1]
}

// Visitor receives the entries of a WAL in the order in which they were written.
type Visitor interface {
	// Entry receives an entry and may retain it. The entry overwrites any earlier ones at or after
	// its index.
	Entry(e *raftpb.Entry) error
	// Restart discards all entries so far, because a snapshot from the leader replaced them.
	Restart() error
}

// nopVisitor is a Visitor that does nothing.
type nopVisitor struct{}

func (nopVisitor) Entry(*raftpb.Entry) error { return nil }
func (nopVisitor) Restart() error            { return nil }

// ReadLog reads the WAL in a directory. visitor may be nil.
func ReadLog(fs vfs.FS, dir string, visitor Visitor) (*Log, error) {
	if visitor == nil {
		visitor = nopVisitor{}
	}
	return (&logReader{visitor: visitor}).read(fs, dir)
}

func (r *logReader) read(fs vfs.FS, dir string) (*Log, error) {
	names, err := logFiles(fs, dir)
	if err != nil {
		return nil, err
	}
	if len(names) == 0 {
		return nil, fmt.Errorf("%w: no WAL files in %s: restore the directory, or set --wal-dir "+
			"to the directory that etcd used", ErrDamaged, dir)
	}
	for i, name := range names {
		s, _ := parseLogName(name)
		r.segments = append(r.segments, s)
		r.path, r.last = fs.PathJoin(dir, name), i == len(names)-1
		if err := r.file(fs); err != nil {
			return nil, err
		}
	}
	if r.log.Member == 0 {
		return nil, fmt.Errorf("%w: %s does not record a member ID", ErrDamaged, r.path)
	}
	r.log.Snapshots = slices.DeleteFunc(r.log.Snapshots, func(s Snapshot) bool {
		return s.Index > r.log.Commit // the hard state that would commit the snapshot was lost
	})
	r.log.First, r.log.Last = r.log.history.first, r.log.history.last
	return &r.log, nil
}

// logFiles returns the names of the WAL files in order.
func logFiles(fs vfs.FS, dir string) ([]string, error) {
	all, err := fs.List(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) { // a missing directory counts as empty
		return nil, fmt.Errorf("failed to list etcd's WAL files: %w", err)
	}
	var names []string
	for _, name := range all {
		if _, ok := parseLogName(name); ok {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	if len(names) > maxFiles {
		return nil, fmt.Errorf("%w: %s has too many WAL files (%d)", ErrDamaged, dir, len(names))
	}
	for i := 1; i < len(names); i++ {
		before, _ := parseLogName(names[i-1])
		if s, _ := parseLogName(names[i]); s.seq != before.seq+1 {
			return nil, fmt.Errorf("%w: in %s, a WAL file is missing between %s and %s: "+
				"restore it, or remove this member from the cluster and add it back "+
				"with an empty data directory", ErrDamaged, dir, names[i-1], names[i])
		}
	}
	return names, nil
}

// segment identifies a WAL file. Its name has both numbers in hex:
//
//	0000000000000001-0000000000002710.wal
type segment struct {
	seq uint64
	// index selects the file at which etcd starts to read: the last one whose index does not exceed
	// that of the newest snapshot record. It is usually the index of the first entry.
	index uint64
}

func (s segment) name() string { return fmt.Sprintf("%016x-%016x.wal", s.seq, s.index) }

func parseLogName(name string) (s segment, ok bool) {
	_, err := fmt.Sscanf(name, "%016x-%016x.wal", &s.seq, &s.index)
	return s, err == nil && s.name() == name
}

// logReader reads the files of a WAL in order.
type logReader struct {
	log     Log
	visitor Visitor
	sum     uint32 // running CRC of all data so far
	// received is a snapshot record that does not match the entries, and so came from the leader.
	// It takes effect when a hard state commits it.
	received *Snapshot
	// metadata is the data of the metadata record, which must be identical in all files.
	metadata []byte
	segments []segment // the files so far

	path   string
	last   bool // path is the last file
	offset int64
	size   int64
	buf    []byte // the current record with its framing
	data   []byte // the data of the current record
}

func (r *logReader) damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s at offset %d: %s: restore the file, or remove this member from the "+
		"cluster and add it back with an empty data directory",
		ErrDamaged, r.path, r.offset, fmt.Sprintf(format, args...))
}

// torn handles an incomplete record. In the last file, it is a torn write that ends the WAL. In any
// other file, it is corruption.
func (r *logReader) torn(format string, args ...any) error {
	if !r.last {
		return r.damaged(format, args...)
	}
	r.log.Torn = fmt.Sprintf("%s at offset %d", r.path, r.offset)
	return io.EOF
}

func (r *logReader) file(fs vfs.FS) error {
	f, err := fs.Open(r.path)
	if err != nil {
		return fmt.Errorf("failed to read etcd's WAL: %w", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return fmt.Errorf("failed to read etcd's WAL: %w", err)
	}
	r.offset, r.size = 0, info.Size()
	from := bufio.NewReaderSize(f, int(min(readBytes, r.size)))
	for {
		rec, err := r.next(from)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := r.process(rec); err != nil {
			if errors.Is(err, errMalformed) {
				return r.damaged("%v", err)
			}
			return err
		}
		message, padding := frameSizes(binary.LittleEndian.Uint64(r.buf))
		r.offset += frameBytes + message + padding
	}
}

// next reads the record at the current offset. It returns io.EOF after the file's last record.
func (r *logReader) next(from io.Reader) (record, error) {
	r.buf = append(r.buf[:0], make([]byte, frameBytes)...)
	switch n, err := io.ReadFull(from, r.buf); {
	case errors.Is(err, io.EOF):
		return record{}, io.EOF
	case errors.Is(err, io.ErrUnexpectedEOF):
		return record{}, r.torn("the file ends after %d bytes of a length field", n)
	case err != nil:
		return record{}, fmt.Errorf("failed to read %s at offset %d: %w", r.path, r.offset, err)
	}
	length := binary.LittleEndian.Uint64(r.buf)
	if length == 0 {
		return record{}, io.EOF // the rest of the file is preallocated and unwritten
	}
	message, padding := frameSizes(length)
	if left := r.size - r.offset - frameBytes; message > left-padding {
		return record{}, r.torn("record has %d bytes, but only %d remain in the file", message,
			left)
	}
	r.buf = slices.Grow(r.buf, int(message+padding))[:frameBytes+message+padding]
	body := r.buf[frameBytes:]
	if _, err := io.ReadFull(from, body); err != nil {
		return record{}, fmt.Errorf("failed to read %s at offset %d: %w", r.path, r.offset, err)
	}
	rec, err := decodeRecord(body[:message])
	sum := r.sum
	if err == nil && rec.typ != typeCRC {
		if sum = crc32.Update(r.sum, castagnoli, rec.data); sum != rec.crc {
			err = fmt.Errorf("checksum mismatch: found %08x, expected %08x", rec.crc, sum)
		}
	}
	if err != nil {
		if isTorn(body, r.offset+frameBytes) {
			return record{}, r.torn("%v", err)
		}
		return record{}, r.damaged("%v", err)
	}
	r.sum, r.data = sum, rec.data
	return rec, nil
}

// process applies a record to the reader's state.
func (r *logReader) process(rec record) error {
	switch rec.typ {
	case typeCRC:
		// Each file starts with the running CRC at the end of the previous file.
		if r.sum != 0 && r.sum != rec.crc {
			return r.damaged("checksum mismatch: the preceding WAL data has %08x, but this file "+
				"expects %08x", r.sum,
				rec.crc)
		}
		r.sum = rec.crc
	case typeMetadata:
		id, err := decodeIdentity(rec.data)
		if err != nil {
			return err
		}
		if was := (identity{r.log.Member, r.log.Cluster}); was != (identity{}) && was != id {
			return r.damaged("this file belongs to member %x, but the preceding files belong to "+
				"member %x", id.member, was.member)
		}
		r.log.Member, r.log.Cluster, r.metadata = id.member, id.cluster, slices.Clone(rec.data)
	case typeState:
		var hard raftpb.HardState
		if err := proto.Unmarshal(rec.data, &hard); err != nil {
			return fmt.Errorf("%w: hard state: %w", errMalformed, err)
		}
		r.log.Term, r.log.Vote, r.log.Commit = hard.GetTerm(), hard.GetVote(), hard.GetCommit()
		return r.restart()
	case typeSnapshot:
		s, err := decodeSnapshot(rec.data)
		if err != nil {
			return err
		}
		r.log.Snapshots = append(r.log.Snapshots, s)
		if !r.log.history.matches(s) {
			r.received = &s
		}
	case typeEntry:
		e := new(raftpb.Entry)
		if err := proto.Unmarshal(rec.data, e); err != nil {
			return fmt.Errorf("%w: entry: %w", errMalformed, err)
		}
		return r.entry(e)
	}
	return nil
}

// restart discards the entries that a committed snapshot from the leader has replaced.
func (r *logReader) restart() error {
	if r.received == nil || r.received.Index > r.log.Commit {
		return nil
	}
	known := r.log.history.matches(*r.received)
	r.received = nil
	if known {
		return nil
	}
	r.log.history = history{}
	return r.visitor.Restart()
}

func (r *logReader) entry(e *raftpb.Entry) error {
	if e.GetIndex() == 0 || e.GetTerm() == 0 {
		return fmt.Errorf("%w: entry %d of term %d", errMalformed, e.GetIndex(), e.GetTerm())
	}
	r.log.history.add(e)
	return r.visitor.Entry(e)
}
