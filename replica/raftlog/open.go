package raftlog

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
)

// Open recovers the log in opts.Dir. It replays all segments, discards a torn write at the end, and
// durably increments the boot number. Nothing is written until the whole log has been verified. If
// the log cannot be used, the error wraps ErrNotExist, ErrForeign, ErrNewerFormat or ErrDamaged.
func Open(opts Options) (*Log, error) {
	opts, err := opts.validate()
	if err != nil {
		return nil, err
	}
	l, err := recoverLog(opts)
	if err != nil {
		return nil, fmt.Errorf("open raft log: %w", err)
	}
	return l, nil
}

// recoverLog implements Open. After a failure, it closes the segments that it has opened.
func recoverLog(opts Options) (*Log, error) {
	files, err := listSegments(opts.FS, opts.Dir)
	if err != nil {
		return nil, err
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("%w: %s; check the data directory, or create a new log", ErrNotExist,
			opts.Dir)
	}
	l := &Log{opts: opts}
	err = l.load(files)
	if err != nil {
		for _, s := range l.segments {
			closeErr := s.close()
			err = errors.Join(err, closeErr)
		}
		return nil, err
	}
	return l, nil
}

// load replays the segments, and prepares the log for appends. The segments that it has added to l
// stay open after a failure.
func (l *Log) load(files []segmentFile) error {
	fs := l.opts.FS
	id := l.opts.Identity
	r := &replay{fs: fs, identity: &id, table: table{maxRecentBytes: l.opts.CacheBytes}}
	open := func(path string) (vfs.File, error) { return fs.OpenReadWrite(path, diskCategory) }
	keep := func(s *segment) error {
		l.segments = append(l.segments, s)
		return nil
	}
	if err := r.run(files, open, keep); err != nil {
		return err
	}
	// The files are modified only after the whole log has been verified.
	if err := removeDuplicates(fs, files); err != nil {
		return err
	}
	return l.resume(r)
}

// resume makes the replayed records durable, records the new boot number and cleans up the
// directory, in that order.
func (l *Log) resume(r *replay) error {
	l.table = r.table
	l.lowSeq = r.lowSeq
	// The remnants of a torn write stay in the file. The higher number keeps the next replay from
	// accepting them if one happens to follow a new record.
	l.boot = r.boot + 1
	// The previous process may have crashed between a rename and the directory sync.
	if err := disk.SyncDir(l.opts.FS, l.opts.Dir); err != nil {
		return err
	}
	if err := l.syncTail(r); err != nil {
		return err
	}
	if err := l.startBoot(r.tail.closed); err != nil {
		return err
	}
	if r.tail.droppedRecords > 0 {
		l.opts.Logger.Warn("discarded a torn write at the end of the Raft log", "file", r.path,
			"offset", r.tail.offset, "records", r.tail.droppedRecords)
	}
	// A crash may have interrupted a truncation between its record and the removal of segments.
	if err := l.dropSegments(); err != nil {
		return err
	}
	return removeLeftovers(l.opts, l.free)
}

// syncTail makes the last segment's records durable, since replay may have read them from the page
// cache. It rewrites them first, because after a failed sync the kernel may consider unwritten
// pages clean.
func (l *Log) syncTail(r *replay) error {
	s := l.current()
	if from := r.tail.provenTo; from < s.usedBytes {
		if _, err := s.file.WriteAt(r.data[from:s.usedBytes], from); err != nil {
			return fmt.Errorf("rewrite %s from offset %d: %w", s.path, from, err)
		}
	}
	return l.sync()
}

// startBoot writes the boot record, in a new segment if the last one is closed.
func (l *Log) startBoot(closed bool) error {
	if closed { // a crash came between an end record and the creation of the next segment
		if err := l.addSegment(l.table.checkpoint(l.lowSeq), 0); err != nil {
			return err
		}
	}
	if err := l.ensureSpace(0); err != nil {
		return err
	}
	start := len(l.buf)
	l.begin()
	l.finish(start, typeBoot)
	if hard := l.clampedHardState(); hard != l.table.hard {
		l.opts.Logger.Warn("adjusted the commit index to lie within the recovered Raft log",
			"was", l.table.hard.commit, "is", hard.commit)
		if err := l.add(&change{typ: typeHardState, hard: hard}); err != nil {
			return err
		}
	}
	// The boot number must be durable before it is used, or a later start could repeat it.
	if err := l.flush(true); err != nil {
		return err
	}
	if err := l.writeMark(); err != nil {
		return err
	}
	l.publish()
	return nil
}

// clampedHardState returns the hard state with its commit index clamped to the log's bounds. A torn
// batch can leave the commit index beyond the last entry, and a snapshot record without its hard
// state can leave it below the snapshot. Raft accepts neither. Lowering it is safe because the
// stored commit index is only a lower bound, and raising it is safe because a snapshot covers only
// committed entries.
func (l *Log) clampedHardState() hardState {
	h := l.table.hard
	if h != (hardState{}) { // Log.HardState must keep returning nil for a log without one
		h.commit = min(max(h.commit, l.table.snapshot.index), l.table.last().index)
	}
	return h
}

// removeLeftovers removes temporary and free files, except those in keep. A file that was free
// before a crash is never reused: of its two renames (free to temporary, temporary to segment),
// only the second may have reached the disk, in which case the free name is a link to a live
// segment.
func removeLeftovers(opts Options, keep []string) error {
	names, err := opts.FS.List(opts.Dir)
	if err != nil {
		return fmt.Errorf("list raft log %s: %w", opts.Dir, err)
	}
	slices.Sort(names)
	for _, name := range names {
		leftover := strings.HasSuffix(name, tempSuffix) || strings.HasSuffix(name, freeSuffix)
		if !leftover || slices.Contains(keep, name) {
			continue
		}
		path := opts.FS.PathJoin(opts.Dir, name)
		if err := opts.FS.Remove(path); err != nil {
			return fmt.Errorf("remove leftover %s: %w", path, err)
		}
	}
	return nil
}
