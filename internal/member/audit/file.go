package audit

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/osfile"
)

// stream is an output without rotation, such as standard output.
type stream struct{ io.Writer }

func (s stream) write(lines []byte) (int, error) { return s.Write(lines) }
func (stream) sync() error                       { return nil }
func (stream) close() error                      { return nil }

// file is an output that rotates PATH to PATH.1, PATH.1 to PATH.2, and so on. It also follows an
// external tool such as logrotate, without a signal: it reopens the path when the file has been
// renamed or deleted, and appends, so that a truncation leaves no hole.
type file struct {
	path     string
	maxBytes int64
	maxFiles int
	logger   *slog.Logger

	f    *os.File    // nil after a failure to open
	info fs.FileInfo // of f
	torn bool        // the file ends in an incomplete line
	// fixedBytes is the size of the file when it last could not be rotated, or 0.
	fixedBytes int64
}

func (f *file) open() (err error) {
	if f.f, err = os.OpenFile(f.path, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o600); err != nil {
		return err
	}
	if f.info, err = f.f.Stat(); err != nil {
		return errors.Join(err, f.close())
	}
	// Syncing the file persists neither its new name nor a rotation. The directory may be
	// unreadable, which is no reason to lose records.
	if path, named := osfile.FollowLinks(f.path); named && f.info.Mode().IsRegular() {
		_ = disk.SyncDir(vfs.Default, filepath.Dir(path))
	}
	f.torn = false
	if size := f.info.Size(); size > 0 && f.info.Mode().IsRegular() {
		var last [1]byte
		_, err := f.f.ReadAt(last[:], size-1)
		f.torn = err != nil || last[0] != '\n'
	}
	return nil
}

func (f *file) write(lines []byte) (written int, err error) {
	for written < len(lines) && err == nil {
		var n int
		n, err = f.writeSome(lines[written:])
		written += n
	}
	return written, err
}

// writeSome writes the lines that fit in the current file, or rotates it.
func (f *file) writeSome(lines []byte) (int, error) {
	size, err := f.follow()
	if err != nil {
		return 0, err
	}
	if !f.info.Mode().IsRegular() { // such as a named pipe
		return f.f.Write(lines)
	}
	if size < f.fixedBytes {
		f.fixedBytes = 0
	}
	if room := f.maxBytes + f.fixedBytes - size; f.maxBytes > 0 && int64(len(lines)) > room {
		end := bytes.LastIndexByte(lines[:max(room, 0)], '\n') + 1
		if end == 0 && size > f.fixedBytes {
			return 0, f.rotateOrGrow(size)
		}
		lines = lines[:max(end, bytes.IndexByte(lines, '\n')+1)]
	}
	if f.torn {
		if _, err := f.f.WriteString("\n"); err != nil {
			return 0, err
		}
		f.torn = false
		size++
	}
	n, err := f.f.Write(lines)
	// A full disk can cut a line. Remove the fragment; the whole line is written again.
	whole := bytes.LastIndexByte(lines[:n], '\n') + 1
	if whole < n {
		f.torn = f.f.Truncate(size+int64(whole)) != nil
	}
	return whole, err
}

// follow makes sure that the open file is the one at the path, and returns its size.
func (f *file) follow() (size int64, err error) {
	if info, err := os.Stat(f.path); err == nil && f.f != nil && os.SameFile(info, f.info) {
		return info.Size(), nil
	}
	if err := errors.Join(f.sync(), f.close()); err != nil {
		return 0, err
	}
	if err := f.open(); err != nil {
		return 0, err
	}
	return f.info.Size(), nil
}

// Beside returns the path of another member's log in the same process. A pipe, a device or a file
// descriptor is shared, because nothing would read a file next to it.
func Beside(path, suffix string) string {
	info, err := os.Stat(path)
	if _, named := osfile.FollowLinks(path); !named || err == nil && !info.Mode().IsRegular() {
		return path
	}
	return path + "." + suffix
}

// errDescriptor is the reason why a path such as /dev/stdout is not rotated.
var errDescriptor = errors.New("the path names a file descriptor")

// rotateOrGrow rotates the file. If its location rules that out, the file may grow by another
// maxBytes, because a large file is better than lost records.
func (f *file) rotateOrGrow(size int64) error {
	err := f.rotate()
	if !errors.Is(err, errDescriptor) && diskerr.Of(err) != diskerr.Denied {
		return err
	}
	f.fixedBytes = size
	f.logger.Warn("failed to rotate the audit log; it grows beyond --audit-log-max-size",
		"path", f.path, "error", err)
	return nil
}

// rotate renames the files, which overwrites the oldest. The next write creates a new file. If the
// path is a link, its target is rotated.
func (f *file) rotate() error {
	path, ok := osfile.FollowLinks(f.path)
	if !ok {
		return errDescriptor
	}
	if err := errors.Join(f.sync(), f.close()); err != nil {
		return err
	}
	name := func(n int) string { return fmt.Sprintf("%s.%d", path, n) }
	// Stop at the first free number, so that retries after a failure do not overwrite more files.
	last := 1
	for ; last < f.maxFiles; last++ {
		_, err := os.Lstat(name(last))
		if diskerr.IsAbsent(err) {
			break
		}
		if err != nil { // the file may exist, and a rename would overwrite it
			return err
		}
	}
	for n := last; n > 1; n-- {
		if err := os.Rename(name(n-1), name(n)); err != nil {
			return err
		}
	}
	err := os.Rename(path, name(1))
	if errors.Is(err, syscall.EBUSY) { // the file is a mount point
		return moveContent(path, name(1))
	}
	return err
}

// moveContent copies a file durably and then empties it.
func moveContent(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	err = errors.Join(err, out.Sync(), out.Close(), disk.SyncDir(vfs.Default, filepath.Dir(to)))
	if err == nil {
		err = os.Truncate(from, 0)
	}
	if err != nil {
		_ = os.Remove(to) // frees its number for the retry
	}
	return err
}

func (f *file) sync() error {
	if f.f == nil || !f.info.Mode().IsRegular() {
		return nil
	}
	return f.f.Sync()
}

func (f *file) close() error {
	if f.f == nil {
		return nil
	}
	err := f.f.Close()
	f.f = nil
	return err
}
