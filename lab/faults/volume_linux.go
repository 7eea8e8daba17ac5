package faults

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
	"unsafe"
)

const (
	// volumeBytes is the size of a volume: several times a member's default quota, to leave space
	// for its log and compactions. The image is sparse.
	volumeBytes = 16 << 30
	// minFreeBytes is the free space below which a disk counts as full. Members preallocate log
	// segments of about this size.
	minFreeBytes = 128 << 20
	// releaseTimeout limits how long Restore and Close wait for other users of the volume, and
	// releasePause is the polling interval.
	releaseTimeout, releasePause = 20 * time.Second, 5 * time.Millisecond
	// shutDown is the EXT4_IOC_SHUTDOWN ioctl. The noFlush flag discards everything that has not
	// reached the disk, including the journal.
	shutDown, noFlush = 0x8004587d, uint32(2)
)

// mkfsOptions create a file system with little overhead: a small journal, few inodes, and no
// reserved blocks.
var mkfsOptions = []string{"-q", "-F", "-J", "size=32", "-N", "65536", "-m", "0"}

// Volume is an ext4 file system in a file, mounted at a directory.
//
// That file is on a second file system, whose page cache acts as a disk's volatile write cache.
// Without it, a write with O_DIRECT would survive a power cut even if it was never synced.
type Volume struct {
	dir, options          string
	mounted, cacheMounted bool
	wait                  time.Duration // how long to wait for other users or mounts of the volume
}

// Eager holds mount options that write data to the disk every second, even if it is not synced. By
// default, that can take 30 seconds.
const Eager = "nodelalloc,commit=1"

// NewVolume creates dir, and mounts a new file system on it whose image is next to dir. options
// holds additional mount options, or is "". On failure, nothing is left behind.
func NewVolume(dir, options string) (*Volume, error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	v := &Volume{dir: dir, options: strings.TrimSuffix("loop,"+options, ","), wait: releaseTimeout}
	if err := v.make(); err != nil {
		return nil, errors.Join(err, v.Close(), v.remove())
	}
	return v, nil
}

func (v *Volume) make() error {
	if err := os.Mkdir(v.cacheDir(), 0o700); err != nil {
		return err
	}
	if err := makeImage(v.image(), volumeBytes+volumeBytes/8); err != nil {
		return err
	}
	if err := v.mountCache(); err != nil {
		return fmt.Errorf("this kernel or container cannot mount loop devices: %w", err)
	}
	if err := makeImage(v.cachedImage(), volumeBytes); err != nil {
		return err
	}
	return v.mount()
}

func makeImage(path string, size int64) error {
	image, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if err := errors.Join(image.Truncate(size), image.Sync(), image.Close()); err != nil {
		return err
	}
	if err := run("mkfs.ext4", append(slices.Clone(mkfsOptions), path)...); err != nil {
		return fmt.Errorf("failed to create a file system for power cuts: %w", err)
	}
	return nil
}

// image is mounted at cacheDir, and contains cachedImage, which is mounted at dir.
func (v *Volume) image() string       { return v.dir + ".disk" }
func (v *Volume) cacheDir() string    { return v.dir + ".cache" }
func (v *Volume) cachedImage() string { return filepath.Join(v.cacheDir(), "image") }

func (v *Volume) mountCache() error {
	err := run("mount", "-o", "loop", v.image(), v.cacheDir())
	v.cacheMounted = err == nil
	return err
}

func (v *Volume) mount() error {
	err := run("mount", "-o", v.options, v.cachedImage(), v.dir)
	v.mounted = err == nil
	return err
}

// remove deletes the files of a volume that is closed.
func (v *Volume) remove() error {
	return errors.Join(os.RemoveAll(v.image()), os.Remove(v.cacheDir()), os.Remove(v.dir))
}

// Cut cuts the power: nothing can be read or written until Restore. Writers should be suspended
// before the call, so that they do not see the errors, and killed after it.
func (v *Volume) Cut() error {
	f, err := os.Open(v.dir)
	if err != nil {
		return err
	}
	defer f.Close()
	cache, err := os.Open(v.cacheDir())
	if err != nil {
		return err
	}
	defer cache.Close()
	for _, root := range []*os.File{cache, f} {
		how := noFlush
		if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, root.Fd(), shutDown,
			uintptr(unsafe.Pointer(&how))); errno != 0 {
			return fmt.Errorf("failed to cut the power of %s: %w", root.Name(), errno)
		}
	}
	return nil
}

// Restore restores the power. All files on the volume must be closed. It may be called again after
// an error.
func (v *Volume) Restore() error {
	if err := v.Close(); err != nil {
		return err
	}
	if err := v.waitReleased(); err != nil {
		return err
	}
	if err := v.mountCache(); err != nil {
		return err
	}
	return v.mount()
}

// waitReleased waits until the kernel has released the file system, which would otherwise be
// remounted in its shut-down state. A mount namespace that was created in the meantime, such as a
// container's, may still hold it.
func (v *Volume) waitReleased() error {
	for until := time.Now().Add(v.wait); v.isAttached(); time.Sleep(releasePause) {
		if time.Now().After(until) {
			return fmt.Errorf("another program, such as a recently started container, also has "+
				"the disk %s mounted: stop that program, or rerun without it", v.image())
		}
	}
	return nil
}

// isAttached reports whether the image is attached to a loop device. It returns false if /sys is
// unavailable.
func (v *Volume) isAttached() bool {
	image, err := filepath.EvalSymlinks(v.image())
	if err == nil {
		image, err = filepath.Abs(image)
	}
	devices, _ := filepath.Glob("/sys/block/loop*/loop/backing_file") // the pattern is valid
	return err == nil && slices.ContainsFunc(devices, func(device string) bool {
		file, _ := os.ReadFile(device) // the device may have been detached
		return strings.TrimSpace(string(file)) == image
	})
}

// Close unmounts the volume if it is mounted, and keeps the image.
func (v *Volume) Close() error {
	if err := v.unmount(); err != nil || !v.cacheMounted {
		return err
	}
	// The cache stays in use until the kernel has released the volume.
	err := run("umount", "-l", v.cacheDir())
	v.cacheMounted = err != nil
	return err
}

func (v *Volume) unmount() error {
	if !v.mounted {
		return nil
	}
	// Retry, because a process that is being forked briefly holds all of its parent's files open,
	// including that of a concurrent Cut.
	err := run("umount", v.dir)
	for until := time.Now().Add(v.wait); err != nil && time.Now().Before(until); {
		time.Sleep(releasePause)
		err = run("umount", v.dir)
	}
	v.mounted = err != nil
	return err
}

// Move copies a directory from the volume to the directory to, and removes the volume. On failure,
// the image is kept.
func (v *Volume) Move(folder, to string) error {
	err := run("cp", "-a", filepath.Join(v.dir, folder)+"/.", to)
	if err = errors.Join(err, v.Close()); err != nil {
		return fmt.Errorf("%w; to access the data, run: mount -o loop %s %s && mount -o loop %s %s",
			err, v.image(), v.cacheDir(), v.cachedImage(), v.dir)
	}
	return v.remove()
}

// Full reports whether the file system that contains dir is nearly out of space.
func Full(dir string) bool {
	var s syscall.Statfs_t
	return syscall.Statfs(dir, &s) == nil && s.Bfree*uint64(s.Bsize) < minFreeBytes
}

// run runs a tool in its own process group, so that the terminal's Ctrl-C cannot interrupt it.
func run(name string, args ...string) error {
	tool := exec.Command(name, args...)
	tool.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if out, err := tool.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, bytes.TrimSpace(out))
	}
	return nil
}
