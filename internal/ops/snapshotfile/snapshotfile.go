package snapshotfile

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/osfile"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// partSuffix marks an incomplete file. A random string follows it, because two processes may save
// to the same path concurrently.
const partSuffix = ".part-"

// Saved describes a saved snapshot file.
type Saved struct {
	File      string `json:"file"`
	SizeBytes int64  `json:"size_bytes"`
	SHA256    string `json:"sha256"`
	Version   string `json:"version"`
	Kept      *Kept  `json:"kept,omitempty"`
}

// ProgressFunc is called periodically to report progress.
type ProgressFunc func(format string, args ...any)

// Stream returns the next message of a snapshot, or io.EOF after the last one.
type Stream func() (*pb.SnapshotResponse, error)

// Save writes a snapshot stream to path. An existing file is replaced only when the new one is
// complete and durable, and is renamed instead if the new one does not supersede it.
func Save(next Stream, path string, show ProgressFunc) (saved *Saved, err error) {
	kept, err := replace(path, func(part *os.File) error {
		saved, err = receive(next, &osfile.Writeback{File: part}, path, show)
		return err
	})
	if err != nil {
		return nil, err
	}
	saved.Kept = kept
	return saved, nil
}

// StandardStream is the file name that stands for standard output or standard input.
const StandardStream = "-"

// Copy writes a snapshot stream to out. After an error, out has an incomplete or corrupt snapshot.
func Copy(next Stream, out io.Writer, show ProgressFunc) (*Saved, error) {
	return receive(next, out, StandardStream, show)
}

// CheckInput rejects a path that cannot be a snapshot file or a directory of them. A snapshot is
// not read in order, so it cannot come from a pipe. The caller reports a path that does not exist.
func CheckInput(path string) error {
	if path == "" {
		return usage.Errorf("the name of the snapshot is empty: specify a file")
	}
	info, err := os.Stat(path)
	isStream := err == nil && !info.Mode().IsRegular() && !info.IsDir()
	if isStream || path == StandardStream {
		return usage.Errorf("cannot read a snapshot from standard input, a pipe or a device (%s): "+
			"write it to a file, and specify that", path)
	}
	return nil
}

// replace durably replaces path with the temporary file that write fills.
func replace(path string, write func(*os.File) error) (kept *Kept, _ error) {
	if err := checkReplaced(path); err != nil {
		return nil, err
	}
	part := path + partSuffix + rand.Text()
	f, err := os.OpenFile(part, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		if named := (*os.PathError)(nil); errors.As(err, &named) {
			named.Path = path // the temporary name means nothing to the user
		}
		if errors.Is(err, os.ErrNotExist) {
			err = fmt.Errorf("%w: create the parent directory first", err)
		}
		return nil, err
	}
	err = write(f)
	if err == nil {
		err = f.Sync()
	}
	err = errors.Join(err, f.Close())
	if err == nil {
		kept, err = keepExisting(path, part)
	}
	if err == nil {
		err = os.Rename(part, path)
	}
	if err != nil && kept != nil {
		err = errors.Join(err, os.Rename(kept.File, path))
	}
	if err != nil {
		return nil, errors.Join(err, os.Remove(part))
	}
	if err := osfile.SyncDir(filepath.Dir(path)); err != nil {
		return kept, err
	}
	if kept != nil {
		kept.Deleted = limitKept(path, kept.File)
	}
	return kept, nil
}

// checkReplaced rejects paths that must not be replaced by a file, such as /dev/stdout. That path
// is a system-wide symlink, and it resolves to a regular file if output is redirected.
func checkReplaced(path string) error {
	info, err := os.Stat(path)
	switch {
	case isDescriptorLink(path):
	case diskerr.IsTemporary(err):
		return err
	case err != nil || info.Mode().IsRegular():
		// after a Stat error, either the file does not exist or creating it reports the cause
		return nil
	case info.IsDir():
		return errDirectory(path)
	}
	return fmt.Errorf("%s is a device, a pipe or a socket: specify a regular file, or - for "+
		"standard output", path)
}

// isDescriptorLink reports whether path is a symlink to a file descriptor of the calling process.
func isDescriptorLink(path string) bool {
	to, err := os.Readlink(path)
	if err != nil {
		return false
	}
	if !filepath.IsAbs(to) {
		in, err := filepath.Abs(filepath.Dir(path))
		if err != nil {
			return true // if in doubt, reject the path
		}
		to = filepath.Join(in, to)
	}
	return strings.HasPrefix(to, "/proc/") || strings.HasPrefix(to, "/dev/fd/")
}

func errDirectory(path string) error {
	return fmt.Errorf("%s is a directory: specify a file", path)
}

// receive copies the stream to out, and verifies its length and its trailing hash.
func receive(
	next Stream, out io.Writer, path string, show ProgressFunc,
) (*Saved, error) {
	saved, database := &Saved{File: path}, etcdsnap.NewHashWriter(out)
	defer database.Sum()
	var trailer []byte
	total := int64(-1)
	for {
		m, err := next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		if total < 0 {
			total, saved.Version = int64(m.RemainingBytes)+int64(len(m.Blob)), m.Version
			if err := checkFreeSpace(path, total+etcdsnap.TrailerBytes); err != nil {
				return nil, err
			}
		}
		n := min(int64(len(m.Blob)), total-saved.SizeBytes)
		if _, err := database.Write(m.Blob[:n]); err != nil {
			return nil, err
		}
		trailer = append(trailer, m.Blob[n:]...)
		saved.SizeBytes += n
		show("%s of %s", terminal.Size(saved.SizeBytes), terminal.Size(total))
	}
	if err := database.Flush(); err != nil {
		return nil, err
	}
	if _, err := out.Write(trailer); err != nil {
		return nil, err
	}
	sum := database.Sum()
	switch {
	case total < 0 || saved.SizeBytes < total || len(trailer) < etcdsnap.TrailerBytes:
		return nil, fmt.Errorf("the snapshot stream ended after %d of %d bytes: retry the command",
			saved.SizeBytes+int64(len(trailer)), max(total, 0)+etcdsnap.TrailerBytes)
	case !bytes.Equal(sum, trailer):
		return nil, fmt.Errorf("snapshot checksum mismatch: the received data has SHA-256 %x, "+
			"but the member sent %x: retry the command",
			sum, trailer)
	}
	saved.SizeBytes += int64(len(trailer))
	saved.SHA256 = fmt.Sprintf("%x", sum)
	return saved, nil
}

// checkFreeSpace returns an error if the file would not fit on its disk.
func checkFreeSpace(path string, needBytes int64) error {
	if path == StandardStream {
		return nil
	}
	free, known := osfile.FreeBytes(filepath.Dir(path))
	if !known || uint64(needBytes) <= free {
		return nil // if the free space is unknown, the write reports a full disk
	}
	return fmt.Errorf("not enough disk space in %s: %d bytes required, %d available: free up "+
		"space, or specify another path", filepath.Dir(path), needBytes, free)
}

// Open opens a snapshot file. The returned function closes it.
func Open(path string, skipHash bool) (*etcdsnap.Reader, func(), error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, nil, err
	}
	done := func() { _ = f.Close() }
	info, err := f.Stat()
	if err == nil && info.IsDir() {
		err = errDirectory(path)
	}
	var r *etcdsnap.Reader
	if err == nil {
		r, err = etcdsnap.NewReader(path, f, info.Size(), skipHash)
	}
	if err != nil {
		done()
		return nil, nil, err
	}
	return r, done, nil
}

// AddSkipHash registers the --skip-hash-check flag.
func AddSkipHash(flags *pflag.FlagSet) *bool {
	return flags.Bool("skip-hash-check", false,
		"accept a file without a trailing integrity hash, such as a database copied from etcd's "+
			"data directory")
}

// CheckHash calls read and, unless skip is set, meanwhile verifies the file against its trailing
// hash. A wrong hash is returned rather than the error of read, which it would explain.
func CheckHash(r *etcdsnap.Reader, skip bool, show ProgressFunc, read func() error) error {
	if skip {
		return read()
	}
	var readErr error
	hashErr := r.CheckHash(func() { readErr = read() }, func(n int64) {
		show("%s of %s checked", terminal.Size(n), terminal.Size(r.SizeBytes()))
	})
	return cmp.Or(hashErr, readErr)
}
