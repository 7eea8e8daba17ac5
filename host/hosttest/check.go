package hosttest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/internal/raft/offline"
)

const (
	// replays is how often the commands are repeated. Iterating over a map with two entries yields
	// the less likely order one time in eight.
	replays = 64
	// flushEvery is the number of commands between two flushes in the crash check.
	flushEvery = 3
	// firstIndex is the index of the first command.
	firstIndex = 2
)

// Workload is the input of Check.
type Workload struct {
	// NewState returns a new, empty state on each call.
	NewState func() host.State
	// Commands are applied in order, with timestamps one second apart. Include every kind of
	// command, some that are rejected, and some whose results depend on earlier ones.
	Commands [][]byte
	// Queries are run after each command. Check compares only results, writes to a host.Batch, the
	// host.StateHasher and these responses, so they should reveal the rest of the state.
	Queries [][]byte
}

// Check fails the test if the state machine would make the members of a group diverge, and names
// the first command after which it differs from a first run of the workload. It checks
//
//   - determinism, by repeating the commands, also with a system clock that is years behind;
//   - snapshots, by moving the state to a new instance after each command;
//   - crash recovery, by interrupting each command before it is stored, and replaying from what
//     the state has kept. An Engine is closed in that case; power loss is not simulated.
//
// Check must not be called inside synctest.Test, which it uses to change the clock. Closing the
// state must therefore stop the goroutines that it has started.
func Check(t *testing.T, w Workload) {
	t.Helper()
	if err := check(t, w); err != nil {
		t.Error(err)
	}
}

func check(t *testing.T, w Workload) (err error) {
	if w.NewState == nil || len(w.Commands) == 0 {
		return errors.New("hosttest: Workload.NewState and Workload.Commands are required")
	}
	c := &checker{Workload: w, root: t.TempDir(), memory: vfs.NewMem()}
	if err := c.run(nil); err != nil {
		return fmt.Errorf("first run: %w", err)
	}
	// A difference can be missed by chance, so all runs take place and the earliest one counts.
	var first error
	earliest := len(w.Commands)
	for i := range replays {
		if i%2 == 0 {
			err = c.run(nil)
		} else {
			synctest.Test(t, func(*testing.T) {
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
	if first != nil {
		return fmt.Errorf("the state machine is not deterministic; check for map iteration, the "+
			"clock, random numbers and global variables: %w", first)
	}
	if err := c.run(c.moveBySnapshot); err != nil {
		return fmt.Errorf("the state machine fails a snapshot round trip; check that the snapshot "+
			"has every field: %w", err)
	}
	if err := c.run(c.crash); err != nil {
		return fmt.Errorf("the state machine does not recover from a crash; check that it stores "+
			"commands only together with the host's metadata: %w", err)
	}
	return nil
}

// checker runs a workload several times.
type checker struct {
	Workload
	root      string
	memory    vfs.FS
	instances int
	want      []string // observations of the first run, by command

	state offline.State // nil if it is closed
	dir   string
}

// difference is the error for an observation that differs from that of the first run.
type difference struct {
	command int
	error
}

// run applies the commands to a new state. disturb, if not nil, is called after each command,
// with the number of commands applied.
func (c *checker) run(disturb func(applied int) error) (err error) {
	defer func() { err = errors.Join(err, c.discard()) }()
	if err := c.openNew(); err != nil {
		return err
	}
	for n := range c.Commands {
		effects, err := c.state.Execute(c.Commands[n], timestamp(n))
		if err == nil && disturb != nil {
			err = disturb(n + 1)
		}
		if err == nil {
			err = c.compare(n, effects)
		}
		if err != nil {
			return c.errorAt(n, err)
		}
	}
	return nil
}

func timestamp(n int) time.Time { return time.Date(2030, 1, 1, 0, 0, n, 0, time.UTC) }

func (c *checker) errorAt(n int, err error) error {
	return fmt.Errorf("at Commands[%d] (%.100q): %w", n, c.Commands[n], err)
}

// compare checks the effects of command n, and the state after it, against the first run.
func (c *checker) compare(n int, effects string) error {
	state, err := c.state.Describe(c.Queries)
	if err != nil {
		return err
	}
	got := strings.TrimSuffix(effects+", "+state, ", ")
	if n == len(c.want) {
		c.want = append(c.want, got)
	}
	if got == c.want[n] {
		return nil
	}
	same := 0
	for same < min(len(got), len(c.want[n])) && got[same] == c.want[n][same] {
		same++
	}
	from := max(0, same-100)
	return &difference{n, fmt.Errorf("\n  first run: %.300s\n   this run: %.300s", c.want[n][from:],
		got[from:])}
}

// moveBySnapshot replaces the state with a new one that is restored from its snapshot.
func (c *checker) moveBySnapshot(int) error {
	view, err := c.state.View()
	if err != nil {
		return err
	}
	var snapshot bytes.Buffer
	pos := view.Position()
	_, err = view.WriteTo(&snapshot)
	if err := errors.Join(err, view.Close(), c.discard()); err != nil {
		return err
	}
	if err := c.openNew(); err != nil {
		return err
	}
	if err := c.state.Stage(pos, &snapshot); err != nil {
		return err
	}
	return c.state.Install(pos)
}

// crash interrupts the next command, reopens the state and replays the commands that it lacks.
func (c *checker) crash(applied int) error {
	if applied%flushEvery == 0 {
		if err := c.state.Flush(); err != nil {
			return err
		}
	}
	durable := c.state.DurableIndex()
	if applied < len(c.Commands) {
		c.state.Interrupt(c.Commands[applied], timestamp(applied))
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
		if _, err := c.state.Execute(c.Commands[n], timestamp(n)); err != nil {
			return err
		}
	}
	return nil
}

func (c *checker) openNew() error {
	c.instances++
	c.dir = filepath.Join(c.root, strconv.Itoa(c.instances))
	return c.open()
}

func (c *checker) open() (err error) {
	c.state, err = offline.Open(c.NewState(), c.memory, c.dir)
	return err
}

func (c *checker) close() error {
	state := c.state
	if c.state = nil; state == nil {
		return nil
	}
	return state.Close()
}

// discard closes the state and deletes its files.
func (c *checker) discard() error {
	return errors.Join(c.close(), c.memory.RemoveAll(c.dir), os.RemoveAll(c.dir))
}
