package raftlog

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// stubSeq names a file that has only a header with a higher format version. Release 0.4.0 then
// rejects a log with renamed segments as too new, instead of taking it for lost.
const stubSeq = 0

// segmentName has a fixed width, so that the order of names is that of sequence numbers.
func segmentName(seq uint64) string { return fmt.Sprintf("%016x%s", seq, segmentSuffix) }

// parseSegmentName is the inverse of segmentName. It returns false for any other name.
func parseSegmentName(name string) (uint64, bool) {
	seq, err := strconv.ParseUint(strings.TrimSuffix(name, segmentSuffix), 16, 64)
	return seq, err == nil && segmentName(seq) == name
}

// renamedPath returns the path of a *.log segment after Options.RenameSegments.
func renamedPath(path string) string {
	return strings.TrimSuffix(path, segmentSuffix) + renamedSuffix
}

// segmentFile is a segment in a directory listing.
type segmentFile struct {
	seq  uint64
	path string
	// duplicate is the former path, if both exist; see checkDuplicates.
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
		if !ok || seq == stubSeq {
			continue
		}
		file := segmentFile{seq: seq, path: fs.PathJoin(dir, name)}
		if last := len(files) - 1; last >= 0 && files[last].seq == seq {
			// The segment has both names, and this is the new one.
			file.duplicate = files[last].path
			files = files[:last]
		}
		files = append(files, file)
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

// checkDuplicates rejects a segment whose two names have different contents. A crash during the
// rename leaves two links to one file. Different contents mean that one copy of the log was
// unpacked over another, and the names do not show which of them belongs to the database.
func checkDuplicates(fs vfs.FS, files []segmentFile) error {
	for _, f := range files {
		if f.duplicate == "" {
			continue
		}
		current, currentErr := hashFile(fs, f.path)
		former, formerErr := hashFile(fs, f.duplicate)
		if err := errors.Join(currentErr, formerErr); err != nil {
			return err
		}
		if !bytes.Equal(current, former) {
			return fmt.Errorf("%s and %s are from different copies of the Raft log: if you have "+
				"restored a backup over existing files, move the log directory away, and restore "+
				"both it and the database again; to keep the later copy, move the *.log files away",
				f.duplicate, fs.PathBase(f.path))
		}
	}
	return nil
}

func hashFile(fs vfs.FS, path string) ([]byte, error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, fmt.Errorf("open segment %s: %w", path, err)
	}
	defer f.Close()
	sum := sha256.New()
	if _, err := io.Copy(sum, f); err != nil {
		return nil, fmt.Errorf("read segment %s: %w", path, err)
	}
	return sum.Sum(nil), nil
}

// removeDuplicates removes the former names. It must precede the recycling of a segment, which
// would change the contents under both names.
func removeDuplicates(fs vfs.FS, files []segmentFile) error {
	for _, f := range files {
		if f.duplicate == "" {
			continue
		}
		if err := fs.Remove(f.duplicate); err != nil {
			return err
		}
	}
	return nil
}

// Remove deletes the segments of the closed log in dir, oldest first, so that Create succeeds. It
// does not sync the directory.
func Remove(fs vfs.FS, dir string) error {
	files, err := listSegments(fs, dir)
	if err != nil {
		return err
	}
	if err := removeDuplicates(fs, files); err != nil {
		return err
	}
	for _, f := range files {
		if err := fs.Remove(f.path); err != nil {
			return err
		}
	}
	return nil
}
