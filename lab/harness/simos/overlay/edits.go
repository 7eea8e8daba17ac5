package main

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"
)

// edit replaces every occurrence of a text in a file. No edit adds a line, so that stack traces
// match the installed source.
type edit struct{ file, old, new string }

func after(file, text, code string) edit { return edit{file, text, text + " " + code} }

func edits() []edit { return slices.Concat(seeded, processes, collector, system, pointerKeys()) }

const indexLimits = "internal/kv/mvcc/internal/index/limits.go"

// limits are edits of Kvorum itself. They make the few keys of a drill fill several runs of the
// disk index, which no flag can do.
var limits = []edit{
	{indexLimits, "MaxKeyIndexBytes = 64 << 20", "MaxKeyIndexBytes = 4 << 10"},
	{indexLimits, "maxPageBytes = 4 << 10", "maxPageBytes = 256"},
}

// seeded makes the seed decide random numbers, select, ties of timers and the order of wakeups. No
// goroutine is preempted, except one that spins on the clock.
var seeded = []edit{
	{"runtime/rand.go", "globalRand.state.Init(*seed)", "globalRand.state.Init([32]byte{1})"},
	after("runtime/rand.go", "func rand() uint64 {",
		"if getg().bubble != nil { return simRand() }"),
	{"runtime/select.go", "cheaprandn(", "randn("},
	{"runtime/time.go", "t.rand = cheaprand()", "t.rand = uint32(simRand())"},
	// A select starts its timers in the order of this key, and addresses differ between runs.
	{"runtime/select.go", "return uintptr(unsafe.Pointer(c))", "return c.serial"},
	after("runtime/chan.go", "bubble   *synctestBubble", "; serial uintptr"),
	after("runtime/chan.go", "c.elemtype = elem", "; c.serial = simChannels.Add(1)"),
	after("runtime/proc.go", "func retake(now int64) uint32 {", "if simOn { return 0 }"),
	after("runtime/proc.go", "if pp.schedtick%61 == 0 &&", "!simOn &&"),
	after("runtime/proc.go", "func runqput(pp *p, gp *g, next bool) {",
		"if simOn && next { next = gp.bubble != nil && simRand()&1 == 0 }"),
	after("runtime/sema.go", "func internal_sync_nanotime() int64 {",
		"if b := getg().bubble; b != nil { return b.now }"),
	after("runtime/runtime2.go", "bubble  *synctestBubble", "; clockAt, clockReads int64"),
	after("runtime/time.go", "func time_runtimeNow() (sec int64, nsec int32, mono int64) {",
		"simYieldIfSpinning();"),
}

// processes makes goroutines and timers inherit their process, which can be stopped.
var processes = []edit{
	after("runtime/runtime2.go", "bubble  *synctestBubble", "; process *simProcess"),
	after("runtime/proc.go", "newg.bubble = callergp.bubble", "; newg.process = callergp.process"),
	after("runtime/proc.go", "gp.bubble = nil", "; gp.process = nil"),
	after("runtime/proc.go", "\t\tresetspinning()\n\t}",
		"; if gp.process != nil && gp.process.stopped { simHold(gp); goto top }"),
	after("runtime/time.go", "type timer struct {", "process *simProcess"),
	after("runtime/time.go", "t.isFake = true", "; t.process = getg().process"),
	after("runtime/time.go", "gp.bubble = bubble", "; gp.process = t.process"),
	after("runtime/time.go", "gp.bubble = nil", "; gp.process = nil"),
	after("runtime/time.go", `t.trace("unlockAndRun")`,
		"; if t.process != nil && t.process.dead { t.period = 0 }"),
}

const inProcess = "if getg().process != nil "

// collector hides the garbage collector, which all processes share, from each of them.
var collector = []edit{
	// Rare collections make the heap large, and its page faults would take a fifth of the time.
	{"runtime/mem_linux.go", "if debug.disablethp != 0 {",
		"if simOn { sysHugePageOS(v, n) } else if debug.disablethp != 0 {"},
	after("runtime/mgc.go", "func GC() {", inProcess+"{ return }"),
	after("runtime/mheap.go", "func runtime_debug_freeOSMemory() {", inProcess+"{ return }"),
	after("runtime/mstats.go", "func ReadMemStats(m *MemStats) {", inProcess+"{ return }"),
	after("runtime/mstats.go", "func readGCStats(pauses *[]uint64) {",
		inProcess+"{ *pauses = (*pauses)[:3]; return }"),
	after("runtime/mgcpacer.go", "func setGCPercent(in int32) (out int32) {",
		inProcess+"{ return 100 }"),
	after("runtime/mgcpacer.go", "func setMemoryLimit(in int64) (out int64) {",
		inProcess+"{ return 1<<63 - 1 }"),
	after("runtime/metrics.go", "data.compute(&agg, &sample.value)",
		"; "+inProcess+"{ sample.value.scalar = 0 }"),
}

// system sends the calls of a process to its methods.
var system = []edit{
	syscall("Syscall(trap, a1, a2, a3", "0, 0, 0"),
	syscall("Syscall6(trap, a1, a2, a3, a4, a5, a6", "a4, a5, a6"),
	syscall("RawSyscall6(trap, a1, a2, a3, a4, a5, a6", "a4, a5, a6"),
	method("runtime/proc.go", "os_beforeExit(exitCode int)", "Exit(int)", "p.Exit(exitCode)"),
	method("syscall/env_unix.go", "Getenv(key string) (value string, found bool)", "",
		"return p.Getenv(key)"),
	method("syscall/env_unix.go", "Environ() []string", "", "return p.Environ()"),
	method("syscall/exec_unix.go", "Exec(argv0 string, argv []string, envv []string) (err error)",
		"Exec([]string)", "p.Exec(envv)"),
	method("syscall/exec_unix.go", "StartProcess(argv0 string, argv []string, attr *ProcAttr) "+
		"(pid int, handle uintptr, err error)", "", "return p.StartProcess(argv0, argv, attr)"),
	method("os/exec.go", "Getpid() int", "", "return p.Getpid()"),
	method("os/proc.go", "Geteuid() int", "", "return p.Geteuid()"),
	method("os/signal/signal.go", "Notify(c chan<- os.Signal, sig ...os.Signal)", "",
		"p.Notify(c, sig...); return"),
	method("os/signal/signal.go", "Stop(c chan<- os.Signal)", "StopNotify(chan<- os.Signal)",
		"p.StopNotify(c); return"),
	method("net/dial.go", "DialContext(ctx context.Context, network, address string) (Conn, error)",
		"Dial(context.Context, *Dialer, string, string) (Conn, error)",
		"return p.Dial(ctx, d, network, address)"),
	method("net/dial.go", "Listen(ctx context.Context, network, address string) (Listener, error)",
		"", "return p.Listen(ctx, network, address)"),
}

func syscall(head, rest string) edit {
	return after("syscall/syscall_linux.go", "func "+head+" uintptr) (r1, r2 uintptr, err Errno) {",
		"if r, e, ok := simSyscall(trap, a1, a2, a3, "+rest+"); ok { return r, 0, Errno(e) }")
}

// method makes a function run code if its caller's process p has the wanted method. By default,
// that has the signature of the function.
func method(file, signature, wanted, code string) edit {
	if wanted == "" {
		wanted = signature
	}
	return after(file, " "+signature+" {",
		fmt.Sprintf("if p, ok := simCurrent().(interface{ %s }); ok { %s };", wanted, code))
}

// pointerKeys makes the order of a map independent of addresses, which differ between runs. All
// keys of such a map collide, so it must fit into one table.
func pointerKeys() []edit {
	const dir = "internal/runtime/maps/"
	all := []edit{{dir + "table.go", "maxTableCapacity = 1024", "maxTableCapacity = 1 << 13"}}
	for _, name := range strings.Fields("map.go table.go runtime.go runtime_fast64.go") {
		all = append(all, edit{dir + name, "typ.Hasher(", "simHashMask(typ) & typ.Hasher("})
	}
	return all
}

//go:embed runtime.txt
var runtimeText string

func newFiles() map[string]string {
	const current = `
import _ "unsafe"

//go:linkname simCurrent runtime.simCurrent
func simCurrent() any
`
	return map[string]string{
		"runtime/zsim.go":   runtimeText,
		"os/zsim.go":        "package os" + current,
		"net/zsim.go":       "package net" + current,
		"os/signal/zsim.go": "package signal" + current,
		"syscall/zsim.go": "package syscall" + current + `
//go:linkname simSyscall runtime.simSyscall
func simSyscall(trap, a1, a2, a3, a4, a5, a6 uintptr) (r, errno uintptr, ok bool)
`,
		"internal/runtime/maps/zsim.go": `package maps
import "internal/abi"

func simHashMask(typ *abi.MapType) uintptr {
	if k := typ.Key.Kind(); k == abi.Pointer || k == abi.Chan || k == abi.Interface {
		return 0
	}
	return ^uintptr(0)
}
`,
	}
}
