package hosttest

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/kvorum/kvorum/replica/group"
)

// openSnapshots is the number of snapshots that are open while a command is applied.
const openSnapshots = 2

var errBlocked = errors.New("a write waits until an open snapshot is closed, so a slow backup " +
	"would stall the member; with bbolt, set Options.InitialMmapSize above the largest size of " +
	"the database")

type snapshot struct {
	pos  group.Position
	data bytes.Buffer
}

// readSnapshot reads and closes a view.
func readSnapshot(view group.View) (*snapshot, error) {
	s := &snapshot{pos: view.Position()}
	_, err := view.WriteTo(&s.data)
	return s, errors.Join(err, view.Close())
}

// moveBySnapshot replaces the state with a new one that is restored from its snapshot.
func (c *checker) moveBySnapshot(int) error {
	view, err := c.state.View()
	if err != nil {
		return err
	}
	s, err := readSnapshot(view)
	if err := errors.Join(err, c.discard()); err != nil {
		return err
	}
	if err := c.openNew(); err != nil {
		return err
	}
	if err := c.state.Stage(s.pos, &s.data); err != nil {
		return err
	}
	return c.state.Install(s.pos)
}

// checkOverlappingSnapshots acts as a busy leader, and then as a follower that lags behind.
func (c *checker) checkOverlappingSnapshots() error {
	var all []*snapshot
	if err := c.withNewState(func() (err error) {
		all, err = c.takeSlowSnapshots()
		return err
	}); err != nil {
		return err
	}
	return c.withNewState(func() error {
		for n, s := range all {
			if err := c.restoreOverPrevious(n, s); err != nil {
				return err
			}
		}
		return nil
	})
}

// takeSlowSnapshots opens a snapshot after each command, and reads it after later commands.
func (c *checker) takeSlowSnapshots() (all []*snapshot, err error) {
	var open []group.View
	finish := func(keep int) (err error) {
		for ; len(open) > keep; open = open[1:] {
			s, readErr := readSnapshot(open[0])
			all, err = append(all, s), errors.Join(err, readErr)
		}
		return err
	}
	for n := 0; n < len(c.steps) && err == nil; n++ {
		var view group.View
		err = c.besideSnapshots(func() (err error) {
			if err = c.step(n, nil); err == nil {
				view, err = c.state.View()
			}
			return err
		}, func() error { return finish(0) })
		if view != nil {
			open = append(open, view)
		}
		err = errors.Join(err, finish(openSnapshots))
	}
	err = errors.Join(err, finish(0))
	return all, err
}

// besideSnapshots calls write. If write blocks, release is called to close the open snapshots.
func (c *checker) besideSnapshots(write, release func() error) error {
	released := make(chan error, 1)
	timer := time.AfterFunc(c.patience, func() { released <- release() })
	err := write()
	if timer.Stop() {
		return err
	}
	if c.NonBlockingSnapshots {
		return errors.Join(errBlocked, err, <-released)
	}
	c.t.Logf("hosttest: it appears that %v", errBlocked)
	c.patience /= 2 // bounds the total wait if every write blocks
	return errors.Join(err, <-released)
}

// restoreOverPrevious installs the snapshot of step n in the state of the step before.
func (c *checker) restoreOverPrevious(n int, s *snapshot) error {
	if err := c.state.Stage(s.pos, &s.data); err != nil {
		return c.errorAt(n, err)
	}
	if n > 0 {
		if err := c.compareState(n - 1); err != nil {
			return fmt.Errorf("receiving a snapshot changed the open database: %w", err)
		}
	}
	if err := c.state.Install(s.pos); err != nil {
		return c.errorAt(n, err)
	}
	return c.compareState(n)
}
