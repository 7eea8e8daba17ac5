package faults

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/hammer/runner"
)

const (
	// stopTimeout is how long a member may take to shut down before it is killed.
	stopTimeout = 10 * time.Second
	// lineMax limits how much of a member's last log line is reported.
	lineMax = 200
)

// need is the lab facility that an action requires.
type need int

const (
	ofProcess need = iota // always available
	ofNetwork
	ofDisk
	ofPower
	ofFreezer
)

// actions lists all actions that Act supports. "start" and "mend" undo faults; mend restarts only
// members that exited on their own.
var actions = map[string]need{
	"kill": ofProcess, "stop": ofProcess, "pause": ofProcess, "resume": ofProcess,
	"start": ofProcess, "mend": ofProcess,
	"delay": ofNetwork, "jitter": ofNetwork, "loss": ofNetwork, "duplicate": ofNetwork,
	"reorder": ofNetwork, "narrow": ofNetwork, "mute": ofNetwork, "deaf": ofNetwork,
	"cut":       ofNetwork,
	"slow-disk": ofDisk, "stalled-disk": ofDisk, "full-disk": ofDisk, "sync-error": ofDisk,
	"power": ofPower, "freeze": ofFreezer, "thaw": ofFreezer,
}

// undoActions are the actions that undo a fault.
var undoActions = []string{"start", "mend", "resume", "thaw"}

// errorFaults are the disk faults that return I/O errors.
var errorFaults = []string{"full-disk", "sync-error"}

// errLate is runner.ErrNotReady for a cluster in which other members are ready.
var errLate = errors.New("restarted, but some members were not ready")

// Can returns nil if the lab supports an action, and the reason otherwise.
func (l *Lab) Can(action string) error {
	a, known := actions[action]
	if !known {
		return fmt.Errorf("unknown action %q", action)
	}
	if a == ofFreezer && l.freezer == nil && l.missing[a] == nil {
		// The cgroup is outside the lab's directory, so only runs that use it create it.
		l.freezer, l.missing[a] = newFreezer(l.dir)
	}
	return l.missing[a]
}

// Act applies an action to members and waits for it to complete. seen describes the members that
// exited on their own since the fault was injected. A member that exited unexpectedly is restarted
// before a new fault is injected, and is reported by Ended.
func (l *Lab) Act(action string, members []string) (seen string, err error) {
	if err := l.Can(action); err != nil {
		return "", err
	}
	var hit []int
	for m, member := range l.cluster.Members {
		if slices.Contains(members, member.Name) {
			hit = append(hit, m)
		}
	}
	each := func(f func(m int) error) (err error) {
		for _, m := range hit {
			err = errors.Join(err, f(m))
		}
		return err
	}
	if !slices.Contains(undoActions, action) {
		if err := l.revive(hit); err != nil {
			return "", err
		}
	}
	switch action {
	case "kill":
		return "", each(func(m int) error { return l.cluster.Members[m].Kill() })
	case "stop":
		return "", each(func(m int) error { return l.cluster.Members[m].Stop(stopTimeout) })
	case "pause":
		return "", each(func(m int) error { return l.cluster.Members[m].Pause() })
	case "resume":
		return "", each(func(m int) error { return l.cluster.Members[m].Resume() })
	case "freeze":
		return "", each(func(m int) error { return l.freezer.freeze(l.cluster.Members[m].PID()) })
	case "thaw":
		return "", each(func(m int) error { return l.freezer.thaw(l.cluster.Members[m].PID()) })
	case "power":
		return "", errors.Join(
			each(func(m int) error { return l.cluster.Members[m].Pause() }),
			each(func(m int) error { return l.disks[m].Cut() }),
			each(func(m int) error { return l.cluster.Members[m].Kill() }),
			each(func(m int) error { return l.disks[m].Restore() }))
	case "mend":
		seen = l.ended(hit)
		l.crashed(hit)
		err := l.restart(hit)
		if errors.Is(err, runner.ErrExited) { // the exit may be a late effect of the fault
			err = l.restart(hit)
		}
		return seen, err
	case "start":
		return "", l.restart(hit)
	}
	for _, m := range hit {
		if actions[action] == ofNetwork {
			l.network.Break(m, action)
		} else {
			l.disks[m].Break(action)
			l.mayExit[m] = l.mayExit[m] || slices.Contains(errorFaults, action)
		}
	}
	return "", nil
}

// revive restarts members that have exited on their own since the last action.
func (l *Lab) revive(members []int) error {
	if down := l.crashed(members); len(down) > 0 {
		return l.restart(down)
	}
	return nil
}

// crashed returns the members that are not running. It records each exit that no injected fault
// explains, for Ended to report.
func (l *Lab) crashed(members []int) (down []int) {
	for _, m := range members {
		if l.cluster.Members[m].Running() {
			continue
		}
		if down = append(down, m); !l.mayExit[m] {
			l.crashes = append(l.crashes, l.ended([]int{m}))
		}
	}
	return down
}

// ended describes the members that are not running, with their last log lines.
func (l *Lab) ended(members []int) string {
	var lines []string
	for _, m := range members {
		if member := l.cluster.Members[m]; !member.Running() {
			lines = append(lines, fmt.Sprintf("%s exited on its own: %s", member.Name,
				shorten(member.LastLine())))
		}
	}
	return strings.Join(lines, "; ")
}

// Ended returns an error that describes the members that exited unexpectedly, including those that
// were restarted since the previous call. It returns nil if there are none.
func (l *Lab) Ended() error {
	lines := l.crashes
	l.crashes = nil
	for m := range l.cluster.Members {
		if now := l.ended([]int{m}); now != "" && !slices.Contains(lines, now) {
			lines = append(lines, now)
		}
	}
	if len(lines) > 0 {
		return errors.New(strings.Join(lines, "; "))
	}
	return nil
}

// mend repairs a member: it clears its network and disk faults, and starts it if it is not running.
func (l *Lab) mend(m int) error {
	if l.network != nil {
		l.network.Break(m, "")
	}
	if l.disks != nil {
		l.disks[m].Break("")
	}
	if l.cluster.Members[m].Running() {
		return nil
	}
	if l.disks != nil { // without its disk, the member would start with an empty data directory
		if err := l.disks[m].Restore(); err != nil {
			return err
		}
	}
	return l.startMember(m)
}

// restart clears the members' faults, starts those that are not running, and waits until they are
// ready.
func (l *Lab) restart(members []int) (err error) {
	for _, m := range members {
		err = errors.Join(err, l.mend(m))
	}
	if err != nil {
		return err
	}
	return l.ready(members)
}

// ready waits until the started members are ready. If one exits, it stops waiting, because the
// others may need that member for a quorum.
func (l *Lab) ready(members []int) error {
	ctx, cancel := context.WithTimeout(context.Background(), l.readyTimeout)
	defer cancel()
	errs := make([]error, len(members))
	var all sync.WaitGroup
	for i, m := range members {
		all.Go(func() {
			if errs[i] = l.cluster.Members[m].Ready(ctx); errs[i] != nil {
				cancel()
			}
		})
	}
	all.Wait()
	late := slices.IndexFunc(errs, func(err error) bool { return err != nil })
	if late < 0 {
		return nil
	}
	ended := l.ended(members)
	for _, m := range members {
		if full(l.dir) || l.disks != nil && l.disks[m].Full() {
			return fmt.Errorf("%w (member %s): reduce the load or its duration; %s",
				runner.ErrLabFull, l.cluster.Members[m].Name,
				cmp.Or(ended, "the member is running but not ready"))
		}
	}
	if ended != "" {
		return fmt.Errorf("%w: %s", runner.ErrExited, ended)
	}
	silent := runner.ErrNotReady
	if slices.Contains(errs, nil) {
		silent = errLate
	}
	m := l.cluster.Members[members[late]]
	return fmt.Errorf("%w after %v; the last log line of %s is: %s", silent,
		l.readyTimeout.Round(time.Second), m.Name,
		shorten(m.LastLine()))
}

func shorten(line string) string {
	if len(line) > lineMax {
		return line[:lineMax] + "…"
	}
	return line
}
