package osfile

import (
	"cmp"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/kvorum/kvorum/internal/util/diskerr"
)

// maxLinks limits the symbolic links that FollowLinks follows.
const maxLinks = 40

// FollowLinks returns the path of the file that path links to, which need not exist. ok is false if
// the file must not be renamed or replaced, because path names a file descriptor, as /dev/stdout
// does, or because the links form a loop.
func FollowLinks(path string) (target string, ok bool) {
	for range maxLinks {
		dir, name := filepath.Split(path)
		if resolved, err := filepath.EvalSymlinks(dir); err == nil && dir != "" {
			dir, path = resolved+string(filepath.Separator), filepath.Join(resolved, name)
		}
		if dir == "/dev/fd/" || strings.HasPrefix(dir, "/proc/") {
			return "", false
		}
		next, err := diskerr.Reread(func() (string, error) { return os.Readlink(path) })
		if err != nil {
			return path, true
		}
		if path = next; !filepath.IsAbs(next) {
			path = dir + next
		}
	}
	return "", false
}

// WriteOutput writes a command's output to a path that the user chose. Unlike os.WriteFile, it
// keeps the previous content if it fails. The path may be a link, a pipe, a device or a mounted
// file. An existing file keeps its mode and its owner.
func WriteOutput(path string, data []byte, mode fs.FileMode) error {
	return StreamOutput(path, mode, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// StreamOutput is like WriteOutput for the output of write. It calls write a second time if it
// finds that the file can only be overwritten.
func StreamOutput(path string, mode fs.FileMode, write func(io.Writer) error) error {
	target, ok := FollowLinks(path)
	old, err := os.Stat(path)
	switch {
	case !ok && err == nil && old.Mode().IsRegular() && old.Size() > 0:
		return overwriteWhenComplete(path, write)
	case !ok, err == nil && !old.Mode().IsRegular():
		f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, mode)
		if err != nil {
			return err
		}
		return cmp.Or(write(f), f.Close())
	case err == nil:
		// A rename would ignore that the file is read-only.
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		_ = f.Close() // nothing was written
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	err = replaceOutput(target, write, mode, old)
	if old != nil && (diskerr.Of(err) == diskerr.Denied || errors.Is(err, syscall.EBUSY) ||
		errors.Is(err, errors.ErrUnsupported)) {
		return overwriteWhenComplete(path, write)
	}
	if named, ok := errors.AsType[*fs.PathError](err); ok {
		named.Path = path // the temporary name means nothing to the user
	}
	return err
}

// replaceOutput renames a complete temporary file to path. old describes the previous file, if any.
func replaceOutput(
	path string, write func(io.Writer) error, mode fs.FileMode, old fs.FileInfo,
) error {
	temp := filepath.Join(filepath.Dir(path), ".part-"+rand.Text())
	f, err := os.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	defer os.Remove(temp)
	if old != nil {
		err = errors.Join(copyOwner(f, old), f.Chmod(old.Mode().Perm()))
	}
	if err == nil {
		err = write(f)
	}
	if err == nil {
		err = f.Sync()
	}
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return err
	}
	return Rename(temp, path)
}

// overwriteWhenComplete writes a file that cannot be replaced. It must not change if write fails.
func overwriteWhenComplete(path string, write func(io.Writer) error) error {
	var complete overwriteBuffer
	if err := write(&complete); err != nil {
		return err
	}
	return overwrite(path, complete)
}

// maxOverwriteBytes limits the output for a file that cannot be replaced.
const maxOverwriteBytes = 1 << 30

// overwriteBuffer holds the output for overwrite.
type overwriteBuffer []byte

func (b *overwriteBuffer) Write(p []byte) (int, error) {
	if len(p) > maxOverwriteBytes-len(*b) {
		return 0, errors.New("the file cannot be replaced, and the output exceeds 1 GiB: write " +
			"to a new file instead")
	}
	*b = append(*b, p...)
	return len(p), nil
}

// overwrite writes a file in place, and restores its content if that fails.
func overwrite(path string, data []byte) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	old := make([]byte, len(data)) // only the part that is overwritten: the file may be huge
	kept, err := f.ReadAt(old, 0)
	if err != nil && err != io.EOF {
		return errors.Join(err, f.Close())
	}
	n, err := f.Write(data)
	if err == nil {
		err = f.Truncate(int64(n))
	} else {
		_, restoreErr := f.WriteAt(old[:min(n, kept)], 0)
		if err = errors.Join(err, restoreErr); n > kept {
			err = errors.Join(err, f.Truncate(int64(kept)))
		}
	}
	return errors.Join(err, f.Sync(), f.Close())
}
