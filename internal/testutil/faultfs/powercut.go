package faultfs

import (
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// Cutter simulates a power failure before each write operation.
type Cutter struct {
	// Mem is the underlying file system. Direct operations on it are not checked.
	Mem *vfs.MemFS
	// Ops counts the operations that were checked.
	Ops int
	// SkipRepeats skips a state that was checked at an earlier operation. The check's expectations
	// must then change only in Between, or a missing sync would go unnoticed.
	SkipRepeats bool

	halves int
	rng    *rand.Rand
	mu     sync.Mutex
	check  func(fs *vfs.MemFS, name string) // nil disables checking
	seen   map[uint64]bool                  // hashes of the checked states
}

// NewCutter returns a Cutter with an empty file system. halves is the number of crash states with a
// random half of the unsynced data to check at each crash point; see Leftovers.
func NewCutter(halves int) *Cutter {
	return &Cutter{Mem: vfs.NewCrashableMem(), halves: halves, rng: rand.New(rand.NewPCG(1, 1))}
}

// FS returns the file system to pass to the code under test.
func (c *Cutter) FS() vfs.FS {
	return errorfs.Wrap(exclusiveFS{c.Mem, &c.mu}, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			c.Cut(fmt.Sprintf("%v %s", op.Kind, op.Path))
		}
		return nil
	}))
}

// exclusiveFS keeps Cut from running during the operations in which MemFS takes its read lock
// twice. A CrashClone between the two would deadlock.
type exclusiveFS struct {
	vfs.FS
	mu *sync.Mutex
}

// Lock implements vfs.FS.
func (fs exclusiveFS) Lock(name string) (io.Closer, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return fs.FS.Lock(name)
}

// Link implements vfs.FS.
func (fs exclusiveFS) Link(from, to string) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return fs.FS.Link(from, to)
}

// ReuseForWrite implements vfs.FS.
func (fs exclusiveFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return fs.FS.ReuseForWrite(from, to, c)
}

// Unwrap implements vfs.FS.
func (fs exclusiveFS) Unwrap() vfs.FS { return fs.FS }

// Set installs the check to run at each crash point, or disables checking if it is nil. check may
// modify the file system that it receives; name identifies the crash point.
func (c *Cutter) Set(check func(fs *vfs.MemFS, name string)) {
	c.Between(func() { c.check = check })
}

// SetTwice is like Set for a check that performs recovery. In every n-th recovery, where n is the
// parameter every, it also simulates a power failure before each of the recovery's own operations.
// twice counts those nested checks.
func (c *Cutter) SetTwice(every int, verify func(fs vfs.FS, name string)) (twice *int) {
	recoveries, twice := 0, new(int)
	c.Set(func(fs *vfs.MemFS, name string) {
		again := &Cutter{Mem: fs, rng: c.rng, SkipRepeats: true}
		if recoveries++; recoveries%every == 0 {
			again.check = func(fs *vfs.MemFS, then string) {
				*twice++
				verify(fs, name+", then "+then)
			}
		}
		verify(again.FS(), name)
		again.Set(nil)
	})
	return twice
}

// Between calls f while no check is running, so that f can update the state that checks read.
func (c *Cutter) Between(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seen = nil
	f()
}

// Cut runs the check on the distinct states that a power failure would leave now.
func (c *Cutter) Cut(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.check == nil {
		return
	}
	c.Ops++
	if c.seen == nil || !c.SkipRepeats {
		c.seen = make(map[uint64]bool)
	}
	for i, fs := range Leftovers(c.Mem, c.rng, c.halves) {
		var h maphash.Hash
		h.SetSeed(hashSeed)
		if err := writeTree(&h, fs, "/"); err != nil {
			panic(err) // nothing else uses this copy
		}
		if sum := h.Sum64(); !c.seen[sum] {
			c.seen[sum] = true
			c.check(fs, fmt.Sprintf("before operation %d (%s), crash %d", c.Ops, name, i))
		}
	}
}

var hashSeed = maphash.MakeSeed()

// writeTree writes the names and contents of path and of everything below it.
func writeTree(h *maphash.Hash, fs *vfs.MemFS, path string) error {
	info, err := fs.Stat(path)
	if err != nil {
		return err
	}
	fmt.Fprintln(h, path, info.IsDir(), info.Size())
	if !info.IsDir() {
		data, err := fs.UnsafeGetFileDataBuffer(path)
		_, _ = h.Write(data)
		return err
	}
	names, err := fs.List(path)
	slices.Sort(names)
	for _, name := range names {
		err = errors.Join(err, writeTree(h, fs, fs.PathJoin(path, name)))
	}
	return err
}

// Leftovers returns file systems that a power failure could leave: one without any unsynced data,
// one with all of it, and additional ones that each keep a random half of it. halves is the number
// of additional ones.
func Leftovers(mem *vfs.MemFS, rng *rand.Rand, halves int) []*vfs.MemFS {
	out := []*vfs.MemFS{
		mem.CrashClone(vfs.CrashCloneCfg{}),
		mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rng}),
	}
	for range halves {
		out = append(out, mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: rng}))
	}
	return out
}
