package faults

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// delayLatency is the one-way latency of the delay fault.
const delayLatency = 50 * time.Millisecond

// totalLoss drops all packets.
var totalLoss = LinkFaults{Loss: 1}

// networkFaults holds the faults for a member's outgoing and incoming packets, by action.
var networkFaults = map[string][2]LinkFaults{
	"delay":     both(LinkFaults{DelayLeast: delayLatency, DelayMost: delayLatency}),
	"jitter":    both(LinkFaults{DelayMost: 2 * delayLatency}),
	"loss":      both(LinkFaults{Loss: 0.1}),
	"duplicate": both(LinkFaults{Duplicate: 0.3}),
	"reorder":   both(LinkFaults{Reorder: 0.3}),
	"narrow":    both(LinkFaults{BytesPerSecond: 1e6}),
	"mute":      {totalLoss, {}},
	"deaf":      {{}, totalLoss},
	"cut":       both(totalLoss),
}

func both(f LinkFaults) [2]LinkFaults { return [2]LinkFaults{f, f} }

// diskFaults holds the disk faults by action.
var diskFaults = map[string]DiskFaults{
	"slow-disk":    {Slow: 20 * time.Millisecond},
	"stalled-disk": {Stalled: true},
	"full-disk":    {Full: true},
	"sync-error":   {Unsynced: true},
}

// switchNetwork implements network with a Switch.
type switchNetwork struct{ *Switch }

func newNetwork(size int, seed uint64) (network, error) {
	s, err := NewSwitch(size, seed)
	if err != nil {
		return nil, err
	}
	return switchNetwork{s}, nil
}

// Break implements network.
func (w switchNetwork) Break(member int, action string) {
	f := networkFaults[action]
	for other := range w.Size() {
		w.SetLink(member, other, f[0])
		w.SetLink(other, member, f[1])
	}
}

// drive implements storage. It mounts a backing directory at the member's data directory through
// FUSE. The backing directory is on a separate volume if power cuts are enabled.
type drive struct {
	dir      string // the member's data directory
	volume   *Volume
	disk     *Disk
	powerOff bool // the power is cut
}

func newStorage(dir string, power bool) (storage, error) {
	s, err := newDrive(dir, power)
	if err != nil {
		return nil, withRootHint(os.Geteuid(), err)
	}
	return s, nil
}

// withRootHint adds a hint about root privileges to err, unless the user ID is root's.
func withRootHint(id int, err error) error {
	if id == 0 {
		return err
	}
	return fmt.Errorf("root privileges are required: %w", err)
}

func newDrive(dir string, power bool) (*drive, error) {
	d := &drive{dir: dir}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if power {
		v, err := NewVolume(d.backingRoot(), Eager)
		if err != nil {
			return nil, err
		}
		d.volume = v
	}
	if err := d.mount(); err != nil {
		if d.volume != nil {
			err = errors.Join(err, d.volume.Close())
		}
		return nil, err
	}
	return d, nil
}

func (d *drive) backingRoot() string { return d.dir + ".below" }

// data returns the backing directory. It is a subdirectory, because the root of a file system
// contains lost+found.
func (d *drive) data() string { return filepath.Join(d.backingRoot(), "data") }

func (d *drive) mount() error {
	if err := os.MkdirAll(d.data(), 0o700); err != nil {
		return err
	}
	shown, err := MountDisk(d.data(), d.dir)
	if err == nil {
		d.disk = shown
	}
	return err
}

// Break implements storage.
func (d *drive) Break(action string) { d.disk.Set(diskFaults[action]) }

// full reports whether the file system that contains dir is out of space.
func full(dir string) bool { return Full(dir) }

// Full implements storage.
func (d *drive) Full() bool { return Full(d.backingRoot()) }

// Cut implements storage.
func (d *drive) Cut() error {
	d.powerOff = true
	return d.volume.Cut()
}

// Restore implements storage.
func (d *drive) Restore() error {
	if !d.powerOff {
		return nil
	}
	err := d.disk.Close()
	if err == nil {
		err = d.volume.Restore()
	}
	if err == nil {
		err = d.mount()
	}
	if err != nil {
		return fmt.Errorf("failed to restore power: %w", err)
	}
	d.powerOff = false
	return nil
}

// Close implements storage.
func (d *drive) Close() error {
	err := d.disk.Close()
	if err == nil && d.volume != nil {
		err = d.volume.Close()
	}
	return err
}

// Keep implements storage.
func (d *drive) Keep() error {
	if err := d.disk.Close(); err != nil {
		return fmt.Errorf("%w; the data is in %s", err, d.data())
	}
	if d.volume != nil {
		return d.volume.Move("data", d.dir)
	}
	if err := os.Remove(d.dir); err != nil { // the mount point is empty
		return err
	}
	if err := os.Rename(d.data(), d.dir); err != nil {
		return err
	}
	return os.Remove(d.backingRoot())
}
