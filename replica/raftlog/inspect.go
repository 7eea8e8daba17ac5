package raftlog

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/replica/group"
)

// Record is a log record as reported by Inspect. Fields that do not apply to its type are zero.
type Record struct {
	Segment string // path of the segment file
	Offset  int64
	Bytes   int64 // on-disk size, including header and padding
	// Type is checkpoint, entry, hardstate, snapshot, truncate, boot, mark or end.
	Type string
	Boot uint64
	// Index and Term identify the entry, the snapshot or the last truncated entry. For a
	// checkpoint, Index is the last index. For a hard state or a checkpoint, Term is the current
	// term.
	Index, Term  uint64
	Vote, Commit uint64
	// LastTerm is the term of a checkpoint's last entry.
	LastTerm uint64
	// Config reports whether the entry is a configuration change.
	Config bool
	Data   []byte // entry data; valid until visit returns
	// Identity is that of the log.
	Identity Identity
}

func (r *Record) setHardState(h hardState) {
	r.Term = h.term
	r.Vote = h.vote
	r.Commit = h.commit
}

// Inspect calls visit for every record of the log in dir, in order. It is read-only and accepts a
// log of any identity. It stops at the first error from visit. If the log is corrupt or has a newer
// format, Inspect visits the records up to that point and returns the error that Open would.
func Inspect(fs vfs.FS, dir string, visit func(Record) error) error {
	files, err := listSegments(fs, dir)
	if err != nil {
		return err
	}
	if len(files) == 0 {
		return fmt.Errorf("inspect raft log: %w: %s", ErrNotExist, dir)
	}
	r := &replay{fs: fs, visit: visit}
	open := func(path string) (vfs.File, error) { return fs.Open(path) }
	err = r.run(files, open, func(s *segment) error { return s.file.Close() })
	if err != nil {
		return fmt.Errorf("inspect raft log: %w", err)
	}
	return nil
}

// LastTruncated returns the index in the last readable truncate record of the closed log in dir, or
// 0 if there is none. It is a lower bound: the log may have dropped later entries too, for example
// by a snapshot, or in records that cannot be read.
func LastTruncated(fs vfs.FS, dir string) (index group.Index) {
	// The records before an error still give a valid lower bound, and Open reports the error.
	_ = Inspect(fs, dir, func(r Record) error {
		if r.Type == typeTruncate.String() {
			index = group.Index(r.Index)
		}
		return nil
	})
	return index
}
