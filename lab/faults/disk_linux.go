package faults

import (
	"fmt"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// DiskFaults describes the faults of a Disk. The zero value is a healthy disk.
type DiskFaults struct {
	// Slow is the extra latency of each read, write and sync. SlowSync is added to that for
	// a sync.
	Slow, SlowSync time.Duration
	// Stalled blocks all reads, writes and syncs.
	Stalled bool
	// Full fails all writes with ENOSPC, and Unsynced fails all syncs with EIO.
	Full, Unsynced bool
}

// closeTimeout limits the wait for open files to be closed.
const closeTimeout = 10 * time.Second

// Disk is a FUSE mount that passes operations through to another directory and injects faults. Its
// methods are safe for concurrent use.
type Disk struct {
	dir     string
	server  *fuse.Server
	handles sync.WaitGroup // open files

	mu     sync.Mutex
	faults DiskFaults
	// changed is closed when the faults change.
	changed chan struct{}
}

// MountDisk mounts the directory from at dir. Both must exist.
func MountDisk(from, dir string) (*Disk, error) {
	below, err := fs.NewLoopbackRoot(from)
	if err != nil {
		return nil, err
	}
	d := &Disk{dir: dir, changed: make(chan struct{})}
	top := &node{LoopbackNode: below.(*fs.LoopbackNode), disk: d}
	top.RootData.RootNode = top
	keep := time.Second // nothing else modifies the backing directory
	d.server, err = fs.Mount(dir, top, &fs.Options{
		AttrTimeout: &keep, EntryTimeout: &keep,
		MountOptions: fuse.MountOptions{
			Name: "badfs", FsName: from, DirectMount: true, MaxWrite: 1 << 20,
			DisableXAttrs: true, ExplicitDataCacheControl: true,
			// Reads of MaxWrite bytes do not fit in a pipe, so splicing would log an error for
			// each.
			DisableSplice: true,
		},
	})
	if err != nil {
		return nil, fmt.Errorf("failed to mount the FUSE file system: %w", err)
	}
	return d, nil
}

// Set replaces the faults, including for operations that are already blocked.
func (d *Disk) Set(f DiskFaults) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.faults = f
	close(d.changed)
	d.changed = make(chan struct{})
}

// Close clears the faults and unmounts the directory. All files in it must be closed.
func (d *Disk) Close() error {
	d.Set(DiskFaults{})
	closed := make(chan struct{})
	go func() {
		d.handles.Wait()
		close(closed)
	}()
	if !wait.Within(closeTimeout, closed) {
		return fmt.Errorf("failed to unmount %s: files are still open", d.dir)
	}
	if err := d.server.Unmount(); err != nil {
		return fmt.Errorf("failed to unmount %s: %w", d.dir, err)
	}
	return nil
}

// wait blocks for as long as the faults require, and returns the faults that are then in effect.
func (d *Disk) wait() DiskFaults {
	began := time.Now()
	for {
		d.mu.Lock()
		f, changed := d.faults, d.changed
		d.mu.Unlock()
		left := time.Until(began.Add(f.Slow))
		if !f.Stalled && left <= 0 {
			return f
		}
		if f.Stalled {
			<-changed
			continue
		}
		timer := time.NewTimer(left)
		select {
		case <-timer.C:
		case <-changed:
			timer.Stop()
		}
	}
}
