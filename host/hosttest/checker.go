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
	order     []int         // the steps of a run, as indexes of Commands
	want      []observation // of the first run, by step

	state       offline.State // nil if it is closed
	application any           // of the latest state
	dir         string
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
		for n := range c.order {
			if err := c.step(n, disturb); err != nil {
				return err
			}
		}
		return nil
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

func (c *checker) command(n int) offline.Command {
	return offline.Command{
		Data: c.Commands[c.order[n]], Time: time.Date(2030, 1, 1, 0, 0, n, 0, time.UTC),
	}
}

func (c *checker) errorAt(n int, err error) error {
	return fmt.Errorf("at Commands[%d] (%.100q): %w", c.order[n], c.command(n).Data, err)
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
	c.state, err = offline.Open(state, c.memory, c.dir)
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
