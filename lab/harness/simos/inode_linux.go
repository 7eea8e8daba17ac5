package simos

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"syscall"
	"time"
)

const (
	pageBytes = 4096
	// sectorBytes is the unit that a power loss keeps or loses.
	sectorBytes = 512
)

type page [pageBytes]byte

var zeroPage page

// inode is a file or a directory.
type inode struct {
	machine  *Machine
	number   uint64
	mode     uint32
	links    int
	modified time.Time
	locks    map[*file]bool // true for an exclusive lock

	entries, syncedEntries map[string]*inode
	mounted                *Machine
	readOnly               bool
	target                 string // of a symbolic link

	// pages omits zeros, because most of a Raft log is preallocated. synced has the durable
	// contents of the pages that have changed since the last sync.
	pages, synced    map[int64]*page
	size, syncedSize int64
	// unwritten is like synced, for the pages that count as clean after a failed sync.
	unwritten map[int64]*page
}

func (m *Machine) newInode(mode uint32) *inode {
	m.world.lastInode++
	n := &inode{
		machine: m, number: m.world.lastInode, mode: mode, modified: time.Now(),
		locks: make(map[*file]bool),
	}
	if n.isDir() {
		n.entries, n.syncedEntries = make(map[string]*inode), make(map[string]*inode)
	} else {
		n.pages, n.synced = make(map[int64]*page), make(map[int64]*page)
	}
	return n
}

func (n *inode) isDir() bool { return n.mode&syscall.S_IFMT == syscall.S_IFDIR }

func (n *inode) addLinks(count int) {
	if n.links += count; n.links == 0 {
		n.machine.usedBytes -= n.size
	}
}

func (n *inode) readAt(b []byte, offset int64) int {
	b = b[:max(0, min(int64(len(b)), n.size-offset))]
	for done := 0; done < len(b); {
		at := offset + int64(done)
		done += copy(b[done:], cmp.Or(n.pages[at/pageBytes], &zeroPage)[at%pageBytes:])
	}
	return len(b)
}

func (n *inode) writeAt(b []byte, offset int64) syscall.Errno {
	if errno := n.resize(max(n.size, offset+int64(len(b)))); errno != 0 {
		return errno
	}
	for len(b) > 0 {
		part := b[:min(len(b), int(pageBytes-offset%pageBytes))]
		if n.pages[offset/pageBytes] != nil || !bytes.Equal(part, zeroPage[:len(part)]) {
			copy(n.dirtyPage(offset / pageBytes)[offset%pageBytes:], part)
		}
		b, offset = b[len(part):], offset+int64(len(part))
	}
	return 0
}

func (n *inode) dirtyPage(i int64) *page {
	if n.synced[i] == nil {
		n.synced[i] = cmp.Or(n.pages[i], &zeroPage)
		n.pages[i] = new(*n.synced[i])
		if durable := n.unwritten[i]; durable != nil {
			n.synced[i] = durable
			delete(n.unwritten, i)
		}
	}
	return n.pages[i]
}

func (n *inode) resize(size int64) syscall.Errno {
	if m := n.machine; n.links > 0 {
		if size > n.size && m.usedBytes+size-n.size > m.CapacityBytes {
			return syscall.ENOSPC
		}
		m.usedBytes += size - n.size
	}
	if size < n.size {
		n.clearFrom(size)
	}
	n.size, n.modified = size, time.Now()
	return 0
}

func (n *inode) clearFrom(offset int64) {
	for i := range n.pages {
		if i >= offset/pageBytes {
			clear(n.dirtyPage(i)[max(0, offset-i*pageBytes):])
		}
	}
}

func (n *inode) sync() {
	clear(n.synced)
	n.syncedSize = n.size
}

// revert returns a tree to its durable entries, and counts its links and bytes again. survives
// decides for each sector and size that was not synced.
func (n *inode) revert(survives func() bool, seen map[uint64]bool) {
	if seen[n.number] {
		n.links++
		return
	}
	seen[n.number], n.links, n.entries = true, 1, maps.Clone(n.syncedEntries)
	for _, name := range slices.Sorted(maps.Keys(n.entries)) {
		n.entries[name].revert(survives, seen)
	}
	n.dropUnwritten()
	if time.Since(n.modified) < writebackDelay {
		for _, i := range slices.Sorted(maps.Keys(n.synced)) {
			for at := 0; at < pageBytes; at += sectorBytes {
				if !survives() {
					copy(n.pages[i][at:at+sectorBytes], n.synced[i][at:])
				}
			}
		}
		if !survives() {
			n.size = n.syncedSize
		}
		n.clearFrom(n.size)
	}
	n.sync()
	n.machine.usedBytes += n.size
}
