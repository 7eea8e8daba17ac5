package simos

import (
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"runtime"
	"runtime/debug"
	"syscall"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"
)

const (
	// The garbage collector runs after this much work. A call counts as 1, a process as startWork.
	collectAfterWork = 100_000
	startWork        = 1000
)

// Program is the main function of an executable. It returns the exit status.
type Program func(p *Process) int

// World is one simulation.
type World struct {
	// Latency is the longest delay of a packet on a working link.
	Latency time.Duration
	// OnWrite, if set, sees what the first process writes to files named *.log.
	OnWrite func(path string, data []byte)
	// BeforeFileCall, if set, sees each call of the other processes that a disk can fail. It must
	// not block. If it returns an error, the call fails with it.
	BeforeFileCall func(FileCall) syscall.Errno

	programs  map[string]Program // by path
	processes []*Process         // by PID, from firstPID
	machines  []*Machine         // the first has the root file system, and runs main
	listeners map[netip.AddrPort]*listener
	conns     []*conn
	links     map[[2]*Machine]Link

	lastFD, lastPort int
	lastInode        uint64
	work             int // since the last garbage collection
}

// Run runs main as the first process, and then report outside of the simulation. The goroutines of
// killed processes never end, so Run does not return: it exits with the status from report.
func Run(t *testing.T, seed uint64, main func(*World), report func() int) {
	if !Available || runtime.GOMAXPROCS(0) != 1 {
		t.Fatal(`the simulation requires its overlay and GOMAXPROCS=1: ` +
			`run "make suite NAME=sim-machines"`)
	}
	cryptotest.SetGlobalRandom(t, seed)
	time.Local = time.UTC
	debug.SetGCPercent(-1)
	// The heap reuses this block. With small pages, page faults take a third of a seed's time.
	_ = syscall.Madvise(make([]byte, 1<<30), syscall.MADV_HUGEPAGE)
	runtime.GC()
	runtime.GC() // a sync.Pool outlasts one collection
	synctest.Test(t, func(*testing.T) {
		time.Sleep(time.Until(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)))
		setSeed(seed)
		w := &World{
			Latency: time.Millisecond, lastFD: firstFD, programs: make(map[string]Program),
			listeners: make(map[netip.AddrPort]*listener), links: make(map[[2]*Machine]Link),
		}
		go w.runCollector()
		p := w.newProcess(w.newMachine("/", defaultDiskBytes), nil, []string{"PATH=/bin"}, "/")
		enterGroup(p.group)
		must(errors.Join(os.Mkdir("/bin", 0o755), os.MkdirAll("/proc/self", 0o555),
			os.Mkdir("/tmp", fs.ModeSticky|0o777)))
		main(w)
		enterGroup(nil)
		for _, p := range w.processes {
			stopGroup(p.group, true, true)
		}
		os.Exit(report())
	})
}

// runCollector collects garbage at points that the seed determines, because a collection empties
// every sync.Pool.
func (w *World) runCollector() {
	for range time.Tick(time.Second + 1) {
		runtime.Gosched() // for goroutines outside of the simulation, such as the profiler
		if w.work > collectAfterWork {
			w.work = 0
			synctest.Wait()
			state := setSeed(0)
			runtime.GC()
			setSeed(state)
		}
	}
}

// Install creates the executable /bin/NAME, and returns its path.
func (w *World) Install(name string, main Program) string {
	path := "/bin/" + name
	must(os.WriteFile(path, nil, 0o755))
	w.programs[path] = main
	return path
}

// Fingerprint identifies the run so far. Every wakeup of a goroutine changes it.
func Fingerprint() uint64 {
	state := setSeed(0)
	setSeed(state)
	return state
}

// Outside runs f on the real machine. f must not block on another goroutine.
func Outside(f func()) {
	defer setSeed(setSeed(0))
	defer enterGroup(enterGroup(nil))
	f()
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

// event wakes all goroutines that wait for a change. The zero value is ready for use.
type event struct{ waiting chan struct{} }

// wait returns after the next signal, or at a deadline that is not zero.
func (e *event) wait(deadline time.Time) {
	if e.waiting == nil {
		e.waiting = make(chan struct{})
	}
	if deadline.IsZero() {
		<-e.waiting
		return
	}
	select {
	case <-e.waiting:
	case <-time.After(time.Until(deadline)):
	}
}

func (e *event) signal() {
	if e.waiting != nil {
		close(e.waiting)
		e.waiting = nil
	}
}
