package hosttest

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/internal/offline"
)

const (
	// defaultReplays is how often the commands are repeated. Iterating over a map with two entries
	// yields the less likely order one time in eight.
	defaultReplays = 64
	// flushEvery is the number of commands between two flushes in the crash check.
	flushEvery = 3
	// firstIndex is the index of the first command.
	firstIndex = 2
	// maxVersions is how many of the latest application versions are checked. A program that uses
	// dates as versions would otherwise take forever.
	maxVersions = 16
	// timersPerCommand is how many timers can fire between two commands.
	timersPerCommand = 4
	// lastYear leaves out the timers that are not meant to fire.
	lastYear = 2200
	// blockedAfter is how long a write may take beside an open snapshot. suspectedAfter
	// replaces it if exceeding the limit is no failure.
	blockedAfter, suspectedAfter = 15 * time.Second, time.Second
)

// Workload is the input of Check.
type Workload struct {
	// NewState returns a new, empty state on each call.
	NewState func() host.State
	// Commands are applied in order, with timestamps one second apart. Include every kind of
	// command, some that are rejected, and some whose results depend on earlier ones. Their timers
	// fire when they are due, and after the last command.
	Commands [][]byte
	// MinVersion is the oldest application version that the program still implements.
	MinVersion uint64
	// Queries are run after each command. Check compares only results, writes to a host.Batch,
	// timers, events, the host.StateHasher and these responses, so they should reveal the rest of
	// the state.
	Queries [][]byte
	// NonBlockingSnapshots fails the test if a write waits for an open snapshot, because a slow
	// backup would then stall the member. By default, Check only logs that.
	NonBlockingSnapshots bool
}

// Check fails the test if the state machine would make the members of a group diverge, and names
// the first command after which it differs from a first run of the workload. It checks
//
//   - determinism, by repeating the commands, also with a system clock that is years behind;
//   - that a rejected command changes nothing, and that batches of commands have the same effects
//     as single ones, also with a rejected command repeated after each of the others;
//   - snapshots, by moving the state to a new instance after each command, by reading them only
//     after later commands, and by restoring them over an older state;
//   - that an Engine hides its open transaction from queries, and stores and deletes binary
//     metadata;
//   - crash recovery, by interrupting each command before it is stored, and replaying from what
//     the state has kept. An Engine is closed in that case; power loss is not simulated.
//
// It does so for a new group at each application version from Workload.MinVersion to the state's
// MaxVersion, and for one group that is upgraded through all of them and repeats the commands at
// each. Of more than 16 versions, it checks the latest 16.
//
// Check must not be called inside synctest.Test, which it uses to change the clock. Closing the
// state must therefore stop the goroutines that it has started.
func Check(t *testing.T, w Workload) {
	t.Helper()
	patience := suspectedAfter
	if w.NonBlockingSnapshots {
		patience = blockedAfter
	}
	if err := check(t, w, defaultReplays, patience); err != nil {
		t.Error(err)
	}
}

func check(t *testing.T, w Workload, replays int, patience time.Duration) error {
	if w.NewState == nil || len(w.Commands) == 0 {
		return errors.New("hosttest: Workload.NewState and Workload.Commands are required")
	}
	c := &checker{Workload: w, t: t, root: t.TempDir(), memory: vfs.NewMem(), patience: patience}
	for n := range w.Commands {
		c.order = append(c.order, n)
	}
	newest := offline.MaxVersion(w.NewState())
	if w.MinVersion > newest {
		return fmt.Errorf("hosttest: Workload.MinVersion is %d, but the state's MaxVersion is %d",
			w.MinVersion, newest)
	}
	oldest := newest - min(newest-w.MinVersion, maxVersions-1)
	for older := range newest - oldest + 1 {
		if err := c.checkVersions(newest-older, newest-older, replays); err != nil {
			return err
		}
	}
	if oldest == newest {
		return nil
	}
	return c.checkVersions(oldest, newest, replays)
}

// checkVersions runs all checks on a state that starts at one version and is upgraded to another.
func (c *checker) checkVersions(from, to uint64, replays int) error {
	c.from, c.to = from, to
	for _, step := range []struct {
		run     func() error
		failure string
	}{
		{c.firstRun, "first run"},
		{func() error { return c.checkDeterminism(replays) },
			"the state machine is not deterministic; " +
				"check for map iteration, the clock, random numbers and global variables"},
		{func() error { return c.run(c.moveBySnapshot) }, "the state machine fails a snapshot " +
			"round trip; check that the snapshot has every field"},
		{func() error { return c.run(c.crash) }, "the state machine does not recover from a " +
			"crash; check that it stores commands only together with the host's metadata"},
		{c.checkBatches, "the state machine fails with batches or rejections; check that a " +
			"command sees those before it, and that a rejection undoes exactly its own changes"},
		{c.checkEngine, "the engine breaks a rule of host.Engine"},
		{c.checkOverlappingSnapshots, "the state machine fails with overlapping operations; " +
			"check that a snapshot captures the state when it is opened, and that restoring it " +
			"replaces the whole state"},
	} {
		if err := step.run(); err != nil {
			return fmt.Errorf("%s: %w", step.failure, err)
		}
	}
	return nil
}

func (c *checker) checkDeterminism(replays int) (err error) {
	// A difference can be missed by chance, so all runs take place and the earliest one counts.
	var first error
	earliest := len(c.steps)
	for i := range replays {
		if i%2 == 0 {
			err = c.run(nil)
		} else {
			synctest.Test(c.t, func(*testing.T) {
				time.Sleep(time.Duration(i) * 1234567891011 * time.Microsecond) // in fake time
				err = c.run(nil)
			})
		}
		if d, ok := errors.AsType[*difference](err); !ok && err != nil {
			return fmt.Errorf("repeated run: %w", err)
		} else if ok && d.command < earliest {
			first, earliest = err, d.command
		}
	}
	return first
}

// checkBatches checks the workload, and a variant in which a rejected command follows each command.
func (c *checker) checkBatches() error {
	var rejected []int
	for n, want := range c.want {
		s := c.steps[n]
		if want.result == offline.Rejection && !s.Timer {
			same := func(command []byte) bool { return bytes.Equal(command, s.Data) }
			rejected = append(rejected, slices.IndexFunc(c.Commands, same))
		}
	}
	if err := c.checkOrder(); err != nil {
		return err
	}
	if len(rejected) == 0 {
		c.t.Log("hosttest: rejections were not checked; add a command that is rejected")
		return nil
	}
	mixed := *c
	mixed.order = nil
	for n := range c.Commands {
		mixed.order = append(mixed.order, n, rejected[n%len(rejected)])
	}
	err := mixed.firstRun()
	if err == nil {
		err = mixed.checkOrder()
	}
	if err != nil {
		return fmt.Errorf("with a rejected command repeated after each command: %w", err)
	}
	return nil
}

// checkOrder checks the rejections of the first run, and repeats that run in batches.
func (c *checker) checkOrder() error {
	// These state machines are notified before each command, and may keep its index or time.
	_, indexed := c.application.(host.Indexed)
	_, informed := c.application.(host.Informed)
	for n := 1; n < len(c.want) && !indexed && !informed; n++ {
		if before, now := c.want[n-1], c.want[n]; now.result == offline.Rejection &&
			now.state != before.state {
			return c.errorAt(n, fmt.Errorf("the rejected command changed the state:%s",
				contrast("before", before.state, "after", now.state)))
		}
	}
	for _, size := range []int{2, 3, len(c.steps)} {
		if err := c.withNewState(func() error { return c.applyInBatches(size) }); err != nil {
			return fmt.Errorf("in batches of %d: %w", size, err)
		}
	}
	return nil
}

func (c *checker) applyInBatches(size int) error {
	var all []offline.Command
	for n := range c.steps {
		all = append(all, c.command(n))
	}
	n := 0
	for batch := range slices.Chunk(all, size) {
		results, _, err := c.state.Execute(batch...)
		if err != nil {
			return c.errorAt(n, err)
		}
		for _, result := range results {
			if err := c.compare(n, c.want[n].result, result); err != nil {
				return err
			}
			n++
		}
		if err := c.compareState(n - 1); err != nil {
			return err
		}
	}
	return nil
}

// crash interrupts the next command, reopens the state and replays the commands that it lacks.
func (c *checker) crash(applied int) error {
	if applied%flushEvery == 0 {
		if err := c.state.Flush(); err != nil {
			return err
		}
	}
	durable := c.state.DurableIndex()
	if applied < len(c.steps) {
		c.state.Interrupt(c.command(applied))
	}
	if err := c.close(); err != nil {
		return err
	}
	if err := c.open(); err != nil {
		return err
	}
	kept := c.state.Position().Index
	if kept < durable {
		return fmt.Errorf("the state is at index %d, although index %d was synced", kept, durable)
	}
	for n := int(kept) + 1 - firstIndex; n < applied; n++ {
		if _, _, err := c.state.Execute(c.command(n)); err != nil {
			return err
		}
	}
	return nil
}
