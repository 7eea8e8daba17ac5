package hosttest

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/host/internal/offline"
)

// checker runs a workload several times, on one state at a time.
type checker struct {
	Workload
	t         *testing.T
	root      string
	memory    vfs.FS
	patience  time.Duration // see blockedAfter
	instances int
	from, to  uint64        // a run applies Commands at each of these application versions
	order     []int         // the indexes of Commands that a run applies at each version
	steps     []step        // of a run, as the first one has planned them
	want      []observation // of the first run, by step

	state       offline.State // nil if it is closed
	application any           // of the latest state
	dir         string
}

// step is a command of the workload, a timer or an upgrade.
type step struct {
	offline.Command
	name string
}

// observation describes the effects of a command, and the state after it.
type observation struct{ result, writes, state string }

// difference is the error for an observation that differs from that of the first run.
type difference struct {
	command int
	error
}

// run applies the commands to a new state. disturb, if not nil, is called after each command,
// with the number of commands applied.
func (c *checker) run(disturb func(applied int) error) error {
	return c.withNewState(func() error {
		for n := range c.steps {
			if err := c.step(n, disturb); err != nil {
				return err
			}
		}
		return nil
	})
}

// firstRun applies the commands at each version, and the timers that they set. It records these
// steps and their effects for the later runs.
func (c *checker) firstRun() error {
	c.steps, c.want = nil, nil
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	add := func(command offline.Command, name string) error {
		command.Time = now
		c.steps = append(c.steps, step{command, name})
		return c.step(len(c.steps)-1, nil)
	}
	// fire is limited because a timer can set the next one. If wait is set, time passes.
	fire := func(limit int, wait bool) error {
		for range limit {
			at, pending := c.state.NextTimer()
			if !pending || (at.After(now) && !wait) || at.Year() > lastYear {
				break
			}
			if at.After(now) {
				now = at.UTC()
			}
			name := "the timer for " + at.UTC().Format(time.RFC3339Nano)
			if err := add(offline.Command{Timer: true}, name); err != nil {
				return err
			}
		}
		return nil
	}
	return c.withNewState(func() error {
		for version := c.from; ; version++ {
			for _, i := range c.order {
				name := fmt.Sprintf("Commands[%d] (%.100q)", i, c.Commands[i])
				if c.to > 0 {
					name += fmt.Sprintf(" at version %d", version)
				}
				if err := add(offline.Command{Data: c.Commands[i]}, name); err != nil {
					return err
				}
				now = now.Add(time.Second)
				if err := fire(timersPerCommand, false); err != nil {
					return err
				}
			}
			if version == c.to {
				return fire(timersPerCommand+len(c.steps), true)
			}
			name := fmt.Sprintf("the upgrade to version %d", version+1)
			if err := add(offline.Command{Upgrade: version + 1}, name); err != nil {
				return err
			}
		}
	})
}

func (c *checker) step(n int, disturb func(applied int) error) error {
	results, writes, err := c.state.Execute(c.command(n))
	if err == nil && disturb != nil {
		err = disturb(n + 1)
	}
	if err != nil {
		return c.errorAt(n, err)
	}
	state, err := c.state.Describe(c.Queries)
	if err != nil {
		return c.errorAt(n, err)
	}
	if n == len(c.want) {
		c.want = append(c.want, observation{results[0], writes, state})
	}
	want := c.want[n]
	return cmp.Or(c.compare(n, want.result, results[0]), c.compare(n, want.writes, writes),
		c.compare(n, want.state, state))
}

func (c *checker) command(n int) offline.Command { return c.steps[n].Command }

func (c *checker) errorAt(n int, err error) error {
	return fmt.Errorf("at %s: %w", c.steps[n].name, err)
}

// compareState checks the state against that of the first run after step n.
func (c *checker) compareState(n int) error {
	state, err := c.state.Describe(c.Queries)
	if err != nil {
		return c.errorAt(n, err)
	}
	return c.compare(n, c.want[n].state, state)
}

func (c *checker) compare(n int, want, got string) error {
	if got == want {
		return nil
	}
	return c.errorAt(n, &difference{n, errors.New(contrast("first run", want, "this run", got))})
}

// contrast shows two texts on labeled lines, from shortly before their first difference.
func contrast(labelA, a, labelB, b string) string {
	same := 0
	for same < min(len(a), len(b)) && a[same] == b[same] {
		same++
	}
	from := max(0, same-100)
	return fmt.Sprintf("\n%11s: %.300s\n%11s: %.300s", labelA, a[from:], labelB, b[from:])
}

func (c *checker) withNewState(f func() error) (err error) {
	defer func() { err = errors.Join(err, c.discard()) }()
	if err := c.openNew(); err != nil {
		return err
	}
	return f()
}

func (c *checker) openNew() error {
	c.instances++
	c.dir = filepath.Join(c.root, strconv.Itoa(c.instances))
	return c.open()
}

func (c *checker) open() (err error) {
	state := c.NewState()
	c.application = offline.Application(state)
	c.state, err = offline.Open(state, c.memory, c.dir, c.from)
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
