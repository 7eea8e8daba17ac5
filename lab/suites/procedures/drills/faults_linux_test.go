package drills

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/harness/simos"
	"github.com/kvorum/kvorum/lab/harness/simrun"
)

// recoveryTime is how long after the end of a fault requests and commands may still fail.
const recoveryTime = 12 * time.Second

// fault strikes a simulated machine some time after one of the operator's actions.
type fault struct {
	kind            simrun.Fault
	machine, action int // both count from 1
	delay, duration time.Duration
}

// interrupt is the fault that kills the operator's latest command.
const interrupt = "interrupt"

var faultKinds = slices.Concat(simrun.Faults, []simrun.Fault{{Name: interrupt}})

const faultFormat = "%s %d at %d +%v for %v"

func (f fault) String() string {
	return fmt.Sprintf(faultFormat, f.kind.Name, f.machine, f.action, f.delay, f.duration)
}

func parseFault(text string) (f fault, err error) {
	var name, delay, duration string
	_, _ = fmt.Sscanf(text, faultFormat, &name, &f.machine, &f.action, &delay, &duration)
	f.delay, _ = time.ParseDuration(delay)
	f.duration, err = time.ParseDuration(duration)
	at := slices.IndexFunc(faultKinds, func(k simrun.Fault) bool { return k.Name == name })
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
	// call is nil except in a sweep. restarted is set once it has led to a restart by the operator.
	call      *simrun.CallFault
	restarted bool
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
		if !wait.For(d.Ctx, f.delay+time.Millisecond) {
			return
		}
	}
	if calm := time.Now().Add(f.duration + recoveryTime); calm.After(d.faults.calmAt) {
		d.faults.calmAt = calm
	}
	d.transcript.Println("FAULT", f.kind.Name, "on", member.Name)
	d.faults.struck = append(d.faults.struck, m)
	end := d.startFault(f.kind, m)
	lasting, cancel := context.WithTimeout(d.Ctx, f.duration)
	defer cancel()
	go d.checkStatus(lasting)
	if strings.HasPrefix(f.kind.Name, "stalled") {
		go d.checkResponds(lasting, member)
	}
	<-lasting.Done()
	end()
	d.faults.struck = slices.DeleteFunc(d.faults.struck,
		func(s *simos.Machine) bool { return s == m })
	d.transcript.Println("FAULT", f.kind.Name, "on", member.Name, "ends")
	for d.disturbedSince(time.Now()) && wait.For(d.Ctx, d.Poll.Interval) {
		d.supervise()
	}
}

func (d *drill) startFault(kind simrun.Fault, m *simos.Machine) (end func()) {
	if kind.Name == interrupt {
		d.faults.interrupt()
		return func() {}
	}
	target := simrun.Target{Machine: m, World: d.world}
	for _, member := range d.Members {
		target.All = append(target.All, d.machine(member))
	}
	return kind.Start(target)
}

// checkResponds checks that a member that serves HTTP reports its health without its disk.
func (d *drill) checkResponds(ctx context.Context, m *harness.Member) {
	get := func(path string) error {
		ctx, cancel := context.WithTimeout(ctx, 6*time.Second)
		defer cancel()
		_, err := m.Get(ctx, path)
		return err
	}
	for pid := m.PID(); wait.For(ctx, 2*time.Second); {
		if get("/version") == nil && errors.Is(get("/metrics"), context.DeadlineExceeded) &&
			get("/version") == nil && m.PID() == pid {
			panic(m.Name + " serves no metrics while its disk hangs") // the stacks show why
		}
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
			for wait.For(ctx, time.Second/2) {
				if _, err := client.Delete(ctx, "absent"); err == nil || d.root.load != load {
					cancel()
				}
			}
		}()
	}
	if wait.For(ctx, 10*time.Second) && status.Run() == nil && wait.For(ctx, 2*time.Second) {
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
	wait.For(d.Ctx, time.Until(d.faults.calmAt))
	return func() { d.faults.holds-- }
}
