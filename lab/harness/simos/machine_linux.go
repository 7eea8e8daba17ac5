package simos

import (
	"math/rand/v2"
	"slices"
	"syscall"
	"time"
)

const (
	defaultDiskBytes = 200 << 30
	// writebackDelay is how long Linux keeps a change in memory without a sync.
	writebackDelay = 30 * time.Second
)

// Op is a kind of disk operation.
type Op int

// The operations that Machine.BeforeOp sees. OpEntry creates, renames or removes a name.
const (
	OpRead Op = iota
	OpWrite
	OpSync
	OpEntry
)

// Machine is a disk, and the processes that use it.
type Machine struct {
	// BeforeOp, if set, runs before each operation of the machine's processes on its disk. It may
	// block, call PowerOff, or return the operation's error.
	BeforeOp func(op Op, path string) syscall.Errno
	// CapacityBytes is the size of the disk. Writes that would exceed it fail with ENOSPC.
	CapacityBytes int64

	world      *World
	id         uint64
	mountPoint string
	root       *inode
	usedBytes  int64
	pending    []change // oldest first
	off        bool
}

// change is a change of directory entries that is not durable yet. It removes one name, adds
// one, or does both atomically.
type change struct {
	from, to entry
	node     *inode
	at       time.Time
}

// entry is a name in a directory. dir is nil for none.
type entry struct {
	dir  *inode
	name string
}

func (e entry) node() *inode {
	if e.name == "." {
		return e.dir
	}
	return e.dir.entries[e.name]
}

func (w *World) newMachine(mountPoint string, capacityBytes int64) *Machine {
	m := &Machine{
		world: w, id: uint64(len(w.machines) + 1), mountPoint: mountPoint,
		CapacityBytes: capacityBytes,
	}
	m.root = m.newInode(syscall.S_IFDIR | 0o755)
	w.machines = append(w.machines, m)
	return m
}

// Machine returns the machine whose disk was last mounted at a path, or nil.
func (w *World) Machine(mountPoint string) *Machine {
	for _, m := range slices.Backward(w.machines) {
		if m.mountPoint == mountPoint {
			return m
		}
	}
	return nil
}

// UsedBytes returns the total size of the files.
func (m *Machine) UsedBytes() int64 { return m.usedBytes }

// Signal sends a signal to every process of the machine.
func (m *Machine) Signal(s syscall.Signal) {
	for _, p := range m.world.processes {
		if p.machine == m {
			p.signal(s)
		}
	}
}

// PowerOff ends the processes without a packet to their peers. Of the changes that were not synced,
// the disk keeps none, all, or some sectors and the oldest changes of directories.
func (m *Machine) PowerOff() {
	m.off = true
	m.Signal(syscall.SIGKILL)
	percent := []int{0, 100, rand.N(100), rand.N(100)}[rand.N(4)]
	for i, c := range m.pending {
		if i*100 < len(m.pending)*percent || time.Since(c.at) > writebackDelay {
			c.persist()
		}
	}
	m.pending, m.usedBytes = nil, 0
	m.root.revert(func() bool { return rand.N(100) < percent }, make(map[uint64]bool))
}

// PowerOn makes the machine respond to packets again.
func (m *Machine) PowerOn() {
	if m.off {
		m.off = false
		m.world.wakeSockets()
	}
}

// relink makes a change of directory entries.
func (m *Machine) relink(from, to entry, n *inode) {
	if to.dir != nil {
		if replaced := to.node(); replaced != nil {
			replaced.addLinks(-1)
		}
		to.dir.entries[to.name], to.dir.modified = n, time.Now()
		n.addLinks(1)
	}
	if from.dir != nil {
		delete(from.dir.entries, from.name)
		from.dir.modified = time.Now()
		n.addLinks(-1)
	}
	m.pending = append(m.pending, change{from, to, n, time.Now()})
}

// syncDir makes the changes of a directory durable, with the earlier changes of the directories to
// which a rename connects it. As in POSIX, the sync of a file does not make its name durable.
func (m *Machine) syncDir(dir *inode) {
	dirs, due := []*inode{dir}, make([]bool, len(m.pending))
	for i, c := range slices.Backward(m.pending) {
		due[i] = slices.Contains(dirs, c.from.dir) || slices.Contains(dirs, c.to.dir) ||
			time.Since(c.at) > writebackDelay
		if due[i] && c.from.dir != nil && c.to.dir != nil && c.from.dir != c.to.dir {
			dirs = append(dirs, c.from.dir, c.to.dir)
		}
	}
	rest := m.pending[:0]
	for i, c := range m.pending {
		if due[i] {
			c.persist()
		} else {
			rest = append(rest, c)
		}
	}
	m.pending = rest
}

func (c change) persist() {
	if c.from.dir != nil {
		delete(c.from.dir.syncedEntries, c.from.name)
	}
	if c.to.dir != nil {
		c.to.dir.syncedEntries[c.to.name] = c.node
	}
}
