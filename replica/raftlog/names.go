package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/durable"
)

// stubSeq names a file that has only a header with a higher format version. Release 0.4.0 then
// rejects a log with renamed segments as too new, instead of taking it for lost.
const stubSeq = 0

func segmentName(seq uint64) string { return fmt.Sprintf("%016x%s", seq, segmentSuffix) }

// parseSegmentName is the inverse of segmentName. It returns false for any other name.
func parseSegmentName(name string) (uint64, bool) {
	seq, err := strconv.ParseUint(strings.TrimSuffix(name, segmentSuffix), 16, 64)
	return seq, err == nil && segmentName(seq) == name
}

func renamedPath(path string) string {
	return strings.TrimSuffix(path, segmentSuffix) + renamedSuffix
}

// segmentFile is a segment in a directory listing.
type segmentFile struct {
	seq  uint64
	path string
	// duplicate is the former path, if a crash during the rename has left both.
	duplicate string
}

// listSegments returns the segments in dir in ascending order. A missing directory has none.
func listSegments(fs vfs.FS, dir string) (files []segmentFile, err error) {
	names, err := fs.List(dir)
	if err != nil && !oserror.IsNotExist(err) {
		return nil, fmt.Errorf("list raft log %s: %w", dir, err)
	}
	slices.Sort(names) // segmentSuffix precedes renamedSuffix
	for _, name := range names {
		seq, ok := parseSegmentName(strings.Replace(name, renamedSuffix, segmentSuffix, 1))
		switch path, last := fs.PathJoin(dir, name), len(files)-1; {
		case !ok || seq == stubSeq:
		case last >= 0 && files[last].seq == seq:
			files[last] = segmentFile{seq, path, files[last].path}
		default:
			files = append(files, segmentFile{seq: seq, path: path})
		}
	}
	return files, nil
}

// missingBefore returns the error for a gap in the sequence that ends at f.
func (f segmentFile) missingBefore(fs vfs.FS) error {
	path := fs.PathJoin(fs.PathDir(f.path), segmentName(f.seq-1))
	if strings.HasSuffix(f.path, renamedSuffix) {
		path = renamedPath(path)
	}
	return corruptionError(path, 0, "segment file is missing")
}

// removeDuplicates must precede the recycling of a segment, which would change both of its names.
func removeDuplicates(fs vfs.FS, files []segmentFile) (err error) {
	for _, f := range files {
		if f.duplicate != "" && err == nil {
			err = fs.Remove(f.duplicate)
		}
	}
	return err
}

// Remove deletes the segments of the closed log in dir, oldest first, so that Create succeeds.
func Remove(fs vfs.FS, dir string) error {
	files, err := listSegments(fs, dir)
	if err == nil {
		err = removeDuplicates(fs, files)
	}
	for i := 0; i < len(files) && err == nil; i++ {
		err = fs.Remove(files[i].path)
	}
	return err
}

// renameSegments implements Options.RenameSegments. Either name is valid, so a failure is only
// logged. Windows cannot rename an open file, and a full disk has no space for the stub.
func (l *Log) renameSegments() {
	if l.renamed || l.opts.RenameSegments == nil || !l.opts.RenameSegments() {
		return
	}
	l.renamed = true
	fs, stub := l.opts.FS, l.opts.FS.PathJoin(l.opts.Dir, segmentName(stubSeq))
	exists, err := durable.Exists(fs, stub)
	if !exists && err == nil {
		header := segmentHeader{version: formatVersion + 1}
		err = durable.Replace(fs, stub, bytes.NewReader(header.encode()))
	}
	l.files.Lock()
	for _, s := range l.segments {
		if err != nil || !strings.HasSuffix(s.path, segmentSuffix) {
			continue
		}
		if err = fs.Rename(s.path, renamedPath(s.path)); err == nil {
			s.path = renamedPath(s.path)
		}
	}
	l.files.Unlock()
	if err = errors.Join(err, durable.SyncDir(fs, l.opts.Dir)); err != nil {
		l.opts.Logger.Warn("failed to rename the existing Raft log segments; exclude them from "+
			"any cleanup of *.log files", "error", err)
	}
}
