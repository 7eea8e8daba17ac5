package drills

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/kvorum/kvorum/internal/util/retry"
	"github.com/kvorum/kvorum/interop/harness"
	"github.com/kvorum/kvorum/interop/simos"
)

// recoveryTime is how long after the end of a fault requests and commands may still fail.
const recoveryTime = 12 * time.Second

// fault strikes a simulated machine some time after one of the operator's actions.
type fault struct {
	kind            faultKind
	machine, action int // both count from 1
	delay, duration time.Duration
}

type faultKind struct {
	name  string
	start startFunc
}

// startFunc starts a fault, which lasts until end is called.
type startFunc func(d *drill, m *simos.Machine) (end func())

var faultKinds = []faultKind{
	{"kill", signals(syscall.SIGKILL, 0)},
	{"pause", signals(syscall.SIGSTOP, syscall.SIGCONT)},
	{"power", powerLoss},
	{"power-at-write", powerLossAt(simos.OpWrite, simos.OpSync)},
	{"power-at-rename", powerLossAt(simos.OpEntry)},
	{"blackout", everywhere(powerLoss)},
	{"stalled-storage", everywhere(delaySyncs(time.Hour))},
	{"storage-errors", everywhere(failReads)},
	{"slow-disk", delaySyncs(400 * time.Millisecond)},
	{"stalled-disk", delaySyncs(time.Hour)},
	{"no-space", fillDisk},
	{"read-errors", failReads},
	{"isolate", changeLinks(simos.Link{Silent: true}, true)},
	{"silent-link", changeLinks(simos.Link{Silent: true}, false)},
	{"cut-link", changeLinks(simos.Link{Cut: true}, false)},
	{"slow-links", changeLinks(simos.Link{Delay: 200 * time.Millisecond}, true)},
	{"interrupt", func(d *drill, _ *simos.Machine) func() {
		d.faults.interrupt()
		return func() {}
	}},
}

const faultFormat = "%s %d at %d +%v for %v"

func (f fault) String() string {
	return fmt.Sprintf(faultFormat, f.kind.name, f.machine, f.action, f.delay, f.duration)
}

func parseFault(text string) (f fault, err error) {
	var name, delay, duration string
	_, _ = fmt.Sscanf(text, faultFormat, &name, &f.machine, &f.action, &delay, &duration)
	f.delay, _ = time.ParseDuration(delay)
	f.duration, err = time.ParseDuration(duration)
	at := slices.IndexFunc(faultKinds, func(k faultKind) bool { return k.name == name })
	if err != nil || at < 0 || f.machine < 1 {
		return f, fmt.Errorf("invalid step %q: expected a procedure, or a fault such as %q", text,
			"power 2 at 3 +40ms for 5s")
	}
	f.kind = faultKinds[at]
	return f, nil
}

// faults is the state of the injected faults. It stays empty on real machines. In the simulation,
// no two goroutines run at once.
type faults struct {
	armed   []fault
	actions int // since the start of the procedure
	struck  []*simos.Machine
	// calmAt is the time from which the faults so far excuse nothing.
	calmAt time.Time
	holds  int
	// interrupt kills the latest command.
	interrupt func()
}

// act logs an action of the operator, and schedules the faults that follow it.
func (d *drill) act(what ...any) {
	if d.transcript.Println(what...); d.world == nil || !d.installed {
		return
	}
	d.faults.actions++
	for _, f := range d.faults.armed {
		if f.action == d.faults.actions {
			time.AfterFunc(f.delay, func() { d.strike(f) })
		}
	}
}

func (d *drill) strike(f fault) {
	member := d.Members[(f.machine-1)%len(d.Members)]
	m := d.machine(member)
	for d.faults.holds > 0 || slices.Contains(d.faults.struck, m) {
		if !retry.For(d.Ctx, f.delay+time.Millisecond) {
			return
		}
	}
	if calm := time.Now().Add(f.duration + recoveryTime); calm.After(d.faults.calmAt) {
		d.faults.calmAt = calm
	}
	d.transcript.Println("FAULT", f.kind.name, "on", member.Name)
	d.faults.struck = append(d.faults.struck, m)
	end := f.kind.start(d, m)
	lasting, cancel := context.WithTimeout(d.Ctx, f.duration)
	defer cancel()
	go d.checkStatus(lasting)
	<-lasting.Done()
	end()
	d.faults.struck = slices.DeleteFunc(d.faults.struck,
		func(s *simos.Machine) bool { return s == m })
	d.transcript.Println("FAULT", f.kind.name, "on", member.Name, "ends")
	for d.disturbedSince(time.Now()) && retry.For(d.Ctx, d.Poll.Interval) {
		d.supervise()
	}
}

// checkStatus checks that "kvorum status" fails after ten seconds in which no machine has accepted
// a write. It gives up when ctx is done.
func (d *drill) checkStatus(ctx context.Context) {
	load := d.root.load
	if load == nil {
		return // the procedure may depend on the absence of writes
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	status := d.Command(ctx, append([]string{d.binary}, d.at(d.root, "status")...)...)
	for _, endpoint := range d.endpoints(d.root) {
		client := d.connect(d.root.admin, endpoint)
		go func() {
			defer client.Close()
			for retry.For(ctx, time.Second/2) {
				if _, err := client.Delete(ctx, "absent"); err == nil || d.root.load != load {
					cancel()
				}
			}
		}()
	}
	if retry.For(ctx, 10*time.Second) && status.Run() == nil && retry.For(ctx, 2*time.Second) {
		d.T.Fatal("kvorum status succeeds, although no write has for ten seconds")
	}
}

func (d *drill) machine(m *harness.Member) *simos.Machine { return d.world.Machine(disk(m)) }

// disturbedSince reports whether a fault excuses the failure of something that began at a time.
func (d *drill) disturbedSince(began time.Time) bool { return d.faults.calmAt.After(began) }

// holdFaults waits until the faults so far are over, and delays others until release is called.
func (d *drill) holdFaults() (release func()) {
	if d.world == nil {
		return func() {}
	}
	d.faults.holds++
	retry.For(d.Ctx, time.Until(d.faults.calmAt))
	return func() { d.faults.holds-- }
}

func signals(first, second syscall.Signal) startFunc {
	return func(_ *drill, m *simos.Machine) func() {
		m.Signal(first)
		return func() { m.Signal(second) }
	}
}

func powerLoss(_ *drill, m *simos.Machine) (end func()) {
	m.PowerOff()
	return m.PowerOn
}

// everywhere starts a fault on all machines at once.
func everywhere(start startFunc) startFunc {
	return func(d *drill, _ *simos.Machine) func() {
		var ends []func()
		for _, m := range d.Members {
			ends = append(ends, start(d, d.machine(m)))
		}
		return func() {
			for _, end := range ends {
				end()
			}
		}
	}
}

// powerLossAt cuts the power before one of the next operations of some kinds.
func powerLossAt(kinds ...simos.Op) startFunc {
	return func(d *drill, m *simos.Machine) func() {
		left := 1 + rand.N(1+rand.N(100))
		m.BeforeOp = func(op simos.Op, path string) syscall.Errno {
			// Package datadir opens a lock file under a mutex that the simulated processes share.
			if slices.Contains(kinds, op) && !strings.EqualFold(filepath.Base(path), "lock") {
				if left--; left == 0 {
					m.PowerOff()
					d.world.Go(func() { d.transcript.Println("FAULT power loss before", path) })
				}
			}
			return 0
		}
		return func() {
			m.BeforeOp = nil
			m.PowerOn()
		}
	}
}

func delaySyncs(limit time.Duration) startFunc {
	return func(d *drill, m *simos.Machine) func() {
		lasting, end := context.WithCancel(d.Ctx)
		m.BeforeOp = func(op simos.Op, _ string) syscall.Errno {
			if op == simos.OpSync {
				retry.For(lasting, rand.N(limit))
			}
			return 0
		}
		return end
	}
}

func fillDisk(_ *drill, m *simos.Machine) (end func()) {
	capacity := m.CapacityBytes
	m.CapacityBytes = m.UsedBytes()
	return func() { m.CapacityBytes = capacity }
}

func failReads(_ *drill, m *simos.Machine) (end func()) {
	oneIn := 1 + rand.N(2)*rand.N(20)
	m.BeforeOp = func(op simos.Op, _ string) syscall.Errno {
		if op == simos.OpRead && rand.N(oneIn) == 0 {
			return syscall.EIO
		}
		return 0
	}
	return func() { m.BeforeOp = nil }
}

// changeLinks changes the links to all other machines, or to one. Clients are not affected.
func changeLinks(link simos.Link, all bool) startFunc {
	return func(d *drill, m *simos.Machine) func() {
		others := slices.DeleteFunc(d.Others(), func(o *harness.Member) bool {
			return d.machine(o) == m
		})
		if !all && len(others) > 1 {
			others = others[rand.N(len(others)):][:1]
		}
		set := func(l simos.Link) {
			for _, other := range others {
				d.world.SetLink(m, d.machine(other), l)
			}
		}
		set(link)
		return func() { set(simos.Link{}) }
	}
}
