package simos

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
	"unsafe"
)

const (
	firstPID = 100
	// firstFD is above every real descriptor, because the runtime passes descriptors to epoll, and
	// finalizers close them, outside of the simulation.
	firstFD = 1 << 30
	// loadTime passes between the start of a process and its main function.
	loadTime = 10 * time.Millisecond
)

// Process is one run of a program. The overlay calls its exported methods.
type Process struct {
	// Args replaces os.Args. The three files replace those of package os, whose locks all processes
	// would share.
	Args                  []string
	Stdin, Stdout, Stderr *os.File

	world   *World
	machine *Machine
	pid     int
	path    string
	group   unsafe.Pointer // the runtime's record of its goroutines and timers
	env     []string
	dir     string
	files   map[int]*file
	// device is added to device numbers. A package's list of the files that "this process" has
	// locked then never matches those of another process.
	device   uint64
	handlers []handler

	exited bool
	status syscall.WaitStatus
	ended  event
}

// handler is a call of signal.Notify.
type handler struct {
	c       chan<- os.Signal
	signals []os.Signal
}

func (w *World) newProcess(m *Machine, args, env []string, dir string) *Process {
	p := &Process{
		Args: args, world: w, machine: m, pid: firstPID + len(w.processes), env: env, dir: dir,
		files: make(map[int]*file),
	}
	p.group = newGroup(p)
	w.processes = append(w.processes, p)
	return p
}

func (w *World) process(pid int) *Process {
	if pid < firstPID || pid >= firstPID+len(w.processes) {
		return nil
	}
	return w.processes[pid-firstPID]
}

// StartProcess is syscall.StartProcess. It switches the machine on if necessary.
func (p *Process) StartProcess(
	path string, args []string, attr *syscall.ProcAttr,
) (pid int, handle uintptr, err error) {
	if p.world.programs[path] == nil {
		return 0, 0, syscall.ENOENT
	}
	machine, line := p.machine, strings.Join(args, " ")
	for _, m := range p.world.machines[1:] {
		if strings.Contains(line, m.mountPoint+"/") {
			machine = m
		}
	}
	child := p.world.newProcess(machine, args, attr.Env, cmp.Or(attr.Dir, p.dir))
	child.path = path
	for i, fd := range attr.Files {
		child.files[i] = p.files[int(fd)]
		child.files[i].refs++
	}
	machine.PowerOn()
	child.load()
	return child.pid, 0, nil
}

func (p *Process) load() {
	p.world.work += startWork
	p.device = uint64(p.world.lastFD) << 16
	defer enterGroup(enterGroup(p.group))
	for fd, to := range []**os.File{&p.Stdin, &p.Stdout, &p.Stderr} {
		*to = os.NewFile(uintptr(p.addFile(p.files[fd])), fmt.Sprint("/dev/fd/", fd))
	}
	time.AfterFunc(loadTime, func() { p.Exit(p.world.programs[p.path](p)) })
}

// Exec is syscall.Exec of the same command line.
func (p *Process) Exec(env []string) {
	p.unload(firstFD)
	p.env, p.group, p.handlers = env, newGroup(p), nil
	p.load()
	select {}
}

// Exit is os.Exit.
func (p *Process) Exit(status int) {
	if p.pid == firstPID {
		panic("the first process has called os.Exit")
	}
	p.end(syscall.WaitStatus(status << 8))
	select {}
}

func (p *Process) end(status syscall.WaitStatus) {
	if !p.exited {
		p.unload(0)
		p.exited, p.status = true, status
		p.ended.signal()
	}
}

// unload stops all goroutines permanently. It closes the sockets, and the descriptors from fromFD.
func (p *Process) unload(fromFD int) {
	stopGroup(p.group, true, true)
	for _, fd := range slices.Sorted(maps.Keys(p.files)) {
		if fd >= fromFD {
			p.closeFile(fd)
		}
	}
	p.closeSockets()
}

// Notify is signal.Notify.
func (p *Process) Notify(c chan<- os.Signal, signals ...os.Signal) {
	p.handlers = append(p.handlers, handler{c, signals})
}

// StopNotify is signal.Stop.
func (p *Process) StopNotify(c chan<- os.Signal) {
	p.handlers = slices.DeleteFunc(p.handlers, func(h handler) bool { return h.c == c })
}

func (p *Process) signal(s syscall.Signal) {
	if p.exited || s == 0 {
		return
	}
	if s == syscall.SIGSTOP || s == syscall.SIGCONT {
		stopGroup(p.group, s == syscall.SIGSTOP, false)
		return
	}
	handled := false
	for _, h := range p.handlers {
		if slices.Contains(h.signals, os.Signal(s)) {
			handled = true
			select {
			case h.c <- s:
			default:
			}
		}
	}
	if !handled {
		p.end(syscall.WaitStatus(s))
	}
}

// haltIfKilled does not return if the calling goroutine has just ended its own process.
func (p *Process) haltIfKilled() {
	if p.exited {
		runtime.Gosched()
	}
}

// Getpid is os.Getpid.
func (p *Process) Getpid() int { return p.pid }

// Geteuid is os.Geteuid. All processes run as root.
func (p *Process) Geteuid() int { return 0 }

// Environ is syscall.Environ.
func (p *Process) Environ() []string { return slices.Clone(p.env) }

// Getenv is syscall.Getenv.
func (p *Process) Getenv(key string) (value string, found bool) {
	for _, variable := range slices.Backward(p.env) {
		if value, found := strings.CutPrefix(variable, key+"="); found {
			return value, true
		}
	}
	return "", false
}

// specialFile returns the contents of the files in /proc and /dev that exist.
func (p *Process) specialFile(path string) (text string, exists bool) {
	switch path {
	case "/dev/null":
		return "", true
	case "/proc/meminfo":
		return "MemTotal:        8388608 kB\n", true
	case "/proc/self/mountinfo":
		for i, m := range p.world.machines {
			text += fmt.Sprintf("%d 1 8:%[1]d / %s rw - ext4 disk rw\n", i+1, m.mountPoint)
		}
		return text, true
	}
	var pid int
	if strings.HasPrefix(path, "/proc/") {
		_, err := fmt.Sscanf(path, "/proc/%d/cmdline", &pid)
		if other := p.world.process(pid); err == nil && other != nil && !other.exited {
			return strings.Join(other.Args, "\x00") + "\x00", true
		}
	}
	return "", false
}
