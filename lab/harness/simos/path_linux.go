package simos

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
)

// location is the result of resolving a path. The entry need not exist.
type location struct {
	entry
	path     string
	errno    syscall.Errno
	readOnly bool
}

// resolve starts a relative name at the open directory dirFD, or else at the working directory.
func (p *Process) resolve(dirFD int, name string) location {
	if rest, ok := strings.CutPrefix(name, "/proc/self/cwd"); ok {
		name = p.dir + rest
	}
	l := location{entry: entry{p.world.machines[0].root, "."}, path: path.Clean(name)}
	rest := l.path
	switch f := p.files[dirFD]; {
	case name == "":
		return location{errno: syscall.ENOENT}
	case path.IsAbs(name):
	case f != nil:
		l.dir, l.path = f.node, path.Join(f.path, name)
	default:
		l.path = path.Join(p.dir, name)
		rest = l.path
	}
	for part := range strings.FieldsFuncSeq(rest, func(r rune) bool { return r == '/' }) {
		l = p.follow(l)
		dir, errno := l.existing()
		if errno != 0 || !dir.isDir() {
			return location{path: l.path, errno: cmp.Or(errno, syscall.ENOTDIR)}
		}
		l.entry, l.readOnly = entry{dir, part}, l.readOnly || dir.readOnly
	}
	return l
}

// follow returns the target of a symbolic link, which must be absolute, or else l.
func (p *Process) follow(l location) location {
	if n, errno := l.existing(); errno == 0 && n.target != "" {
		target := p.resolve(0, n.target)
		l.entry, l.errno = target.entry, target.errno
	}
	return l
}

func (p *Process) symlink(l location, target string) syscall.Errno {
	errno := p.create(l, syscall.S_IFLNK|0o777)
	if errno == 0 {
		l.node().target = target
	}
	return errno
}

// existing returns the inode, or the root of the disk that is mounted on it.
func (l location) existing() (*inode, syscall.Errno) {
	if l.errno != 0 || l.node() == nil {
		return nil, cmp.Or(l.errno, syscall.ENOENT)
	}
	if m := l.node().mounted; m != nil {
		return m.root, 0
	}
	return l.node(), 0
}

func (p *Process) open(l location, flags int, mode uint32) (int, syscall.Errno) {
	if text, special := p.specialFile(l.path); special {
		n := p.world.machines[0].newInode(syscall.S_IFCHR | 0o666)
		return p.addFile(&file{node: n, flags: flags}), n.writeAt([]byte(text), 0)
	}
	if flags&os.O_CREATE != 0 {
		errno := p.create(l, syscall.S_IFREG|mode)
		if errno != 0 && (errno != syscall.EEXIST || flags&os.O_EXCL != 0) {
			return 0, errno
		}
	}
	n, errno := l.existing()
	switch {
	case errno != 0:
		return 0, errno
	case n.isDir() && flags&syscall.O_ACCMODE != os.O_RDONLY:
		return 0, syscall.EISDIR
	case !n.isDir() && flags&syscall.O_DIRECTORY != 0:
		return 0, syscall.ENOTDIR
	case flags&os.O_TRUNC != 0:
		errno = n.resize(0)
	}
	// As on a real disk, the names are in no particular order.
	names := slices.Collect(maps.Keys(n.entries))
	return p.addFile(&file{node: n, path: l.path, flags: flags, names: names}), errno
}

// beforeChange must precede the checks of a change, because other goroutines can run meanwhile.
func (p *Process) beforeChange(l location) syscall.Errno {
	if l.errno != 0 || l.readOnly {
		return cmp.Or(l.errno, syscall.EROFS)
	}
	return p.beforeOp(OpEntry, l.dir, l.path)
}

// relink changes directory entries. A change on another machine's disk is durable at once.
func (p *Process) relink(from, to entry, n *inode) {
	if n.machine.relink(from, to, n); n.machine != p.machine {
		n.machine.syncDir(cmp.Or(from.dir, to.dir))
	}
}

func (p *Process) create(l location, mode uint32) syscall.Errno {
	const umask = 0o022
	if errno := p.beforeChange(l); errno != 0 || l.node() != nil {
		return cmp.Or(errno, syscall.EEXIST)
	}
	p.relink(entry{}, l.entry, l.dir.machine.newInode(mode&^umask))
	return 0
}

func (p *Process) remove(l location, isDir bool) syscall.Errno {
	if errno := p.beforeChange(l); errno != 0 || l.node() == nil {
		return cmp.Or(errno, syscall.ENOENT)
	}
	errno := checkRemoval(l.node(), isDir)
	if errno == 0 {
		p.relink(l.entry, entry{}, l.node())
	}
	return errno
}

func checkRemoval(n *inode, asDir bool) syscall.Errno {
	switch {
	case n.isDir() && !asDir:
		return syscall.EISDIR
	case !n.isDir() && asDir:
		return syscall.ENOTDIR
	case n.mounted != nil:
		return syscall.EBUSY
	case len(n.entries) > 0:
		return syscall.ENOTEMPTY
	}
	return 0
}

// rename is rename(2), or link(2) if keep is set.
func (p *Process) rename(from, to location, keep bool) syscall.Errno {
	errno := p.beforeChange(to)
	n, missing := from.existing()
	switch {
	case errno != 0 || missing != 0:
		return cmp.Or(errno, missing)
	case from.node().mounted != nil:
		return syscall.EBUSY
	case n.machine != to.dir.machine:
		return syscall.EXDEV
	case strings.HasPrefix(to.path, from.path+"/"):
		return syscall.EINVAL
	case keep && to.node() != nil:
		return syscall.EEXIST
	case keep:
		from.entry = entry{}
	case to.node() == n:
		return 0
	case to.node() != nil:
		errno = checkRemoval(to.node(), n.isDir())
	}
	if errno == 0 {
		p.relink(from.entry, to.entry, n)
	}
	return errno
}

// mount mounts the empty disk of a new machine. The only option is that of tmpfs, as in size=64m.
func (p *Process) mount(l location, options string) {
	sizeMiB := int64(defaultDiskBytes >> 20)
	_, _ = fmt.Sscanf(options, "size=%dm", &sizeMiB) // it is optional
	l.node().mounted = p.world.newMachine(l.path, sizeMiB<<20)
}
