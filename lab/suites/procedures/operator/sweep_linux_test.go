package operator

import (
	"context"
	"fmt"
	"os/signal"
	"regexp"
	"syscall"
	"testing"

	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/harness/simos"
	"github.com/kvorum/kvorum/lab/harness/simrun"
	"github.com/kvorum/kvorum/lab/suites/procedures/operator/hostapp/app"
)

// sweptStories cover package host. The drills cover the store.
var sweptStories = []string{
	"host 1: stop a, start a, write, backup, kill a, force a, start a, write",
	"host 1: backup, stop a, restore a, start a, write",
	"host-on-disk 1: stop a, start a, write, backup, kill a, force a, start a, write",
	"host-on-disk 1: backup, stop a, restore a, start a, write",
	"host 2: kill a, write, start a, write, kill b, join b, write",
	"host-on-disk 3: kill a, join a, write, stop abc, start abc, write",
}

// manifestPanic matches how host.OnDisk ends the process if Pebble fails to update its manifest,
// after which Pebble can neither continue nor close.
var manifestPanic = regexp.MustCompile(
	`^\s*panic: .*(unrecoverable disk error in the state machine: MANIFEST|` +
		`\n+goroutine .*\n.*atomicfs\.\(\*Marker\)\.Move)`)

func runStory(t testing.TB, w *simos.World, story string) {
	s, err := Parse(story)
	harness.Must(t, err)
	fault := simrun.StartCallFault(w, func() bool { return true }, func() {})
	hostapp := w.Install("hostapp", simrun.Program(func(p *simos.Process) error {
		return superviseCallFault(p, fault)
	}))
	programs := binaries{kvorum: simrun.Kvorum, hostapp: hostapp, world: w, fault: fault}
	harness.Must(t, run(t, s, programs).err)
}

// superviseCallFault runs the program. If the failed call of a sweep stops it, a supervisor starts
// it again, once. That happens within the process, because the oracle allows no exit.
func superviseCallFault(p *simos.Process, fault *simrun.CallFault) error {
	terminated, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	isRestart := fault.HasStruck()
	err := app.Run(p.Args[1:], p.Stderr)
	if err == nil || isRestart || !fault.HasStruck() || terminated.Err() != nil {
		return err
	}
	if fault.Call.Name == "statfs" {
		panic(fmt.Sprint("a failure to measure the free space has stopped a member: ", err))
	}
	fmt.Fprintln(p.Stderr, "restarting after:", err)
	p.Exec(p.Environ())
	return nil
}
