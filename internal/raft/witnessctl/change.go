package witnessctl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kvorum/kvorum/internal/raft/quorum"
	"github.com/kvorum/kvorum/internal/raft/voting"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// ErrRejected is returned, wrapped, for a change that was not made.
var ErrRejected = errors.New("the witness was not changed")

var (
	errNoProvider = errors.New("this program has no witness provider: call " +
		"host.Config.AddWitnessFlag or set Config.WitnessProvider")
	errUnsupported = errors.New("a witness requires feature level 1: upgrade and start all " +
		"members, and run them without --hold-upgrade")
)

const (
	// maxLocationBytes limits the length of a location.
	maxLocationBytes = 2048
	// changeTimeout limits a change, including the test of the location.
	changeTimeout = time.Minute
	// quorumTimeout limits each wait for a quorum within a change.
	quorumTimeout = 10 * time.Second
	// resumeTimeout limits the delay that a new witness adds to a change of members.
	resumeTimeout = 3 * time.Second
	// retryInterval is the delay before a change that lost against another one is retried.
	retryInterval = 20 * time.Millisecond
)

// Action is a change that an operator requests.
type Action int

// The actions.
const (
	Add Action = iota + 1
	Replace
	Remove
)

func rejected(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrRejected, fmt.Errorf(format, args...))
}

func errVoters(voters int) error {
	return fmt.Errorf("a witness breaks ties between 2 or 4 voting members, but the cluster has "+
		"%d: add or remove a member", voters)
}

// Change adds, replaces or removes the witness, and returns the new Setting. location is ignored
// for Remove.
func (c *Controller) Change(ctx context.Context, a Action, location string) (Setting, error) {
	if a != Remove {
		var err error
		if location, err = c.resolve(location); err != nil {
			return Setting{}, rejected("%w", err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	if err := c.lock(ctx); err != nil {
		return Setting{}, rejected("%w", err)
	}
	defer c.unlock()
	for {
		s, err := c.changeOnce(ctx, a, location)
		if !lostRace(err) || !wait.For(ctx, retryInterval) {
			return s, err
		}
	}
}

func (c *Controller) resolve(location string) (string, error) {
	switch {
	case c.cfg.Provider == nil:
		return "", errNoProvider
	case len(location) > maxLocationBytes:
		return "", fmt.Errorf("the location has %d bytes, the maximum is %d", len(location),
			maxLocationBytes)
	}
	return c.cfg.Provider.Resolve(location)
}

func (c *Controller) lock(ctx context.Context) error {
	select {
	case c.changing <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("another change is in progress: %w", context.Cause(ctx))
	}
}

func (c *Controller) unlock() { <-c.changing }

func lostRace(err error) bool {
	return errors.Is(err, replica.ErrConfigChanged) || errors.Is(err, replica.ErrReconfiguring)
}

// currentState returns a state that includes every change that completed before the call.
func (c *Controller) currentState(ctx context.Context) (State, error) {
	r := c.cfg.Group.Replica()
	if r == nil {
		return State{}, errUnsupported
	}
	ctx, cancel := context.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	if _, err := r.Read(ctx); err != nil {
		return State{}, fmt.Errorf("the cluster has no quorum: start its members (%v)", err)
	}
	return c.cfg.Group.State(), nil
}

func (c *Controller) changeOnce(ctx context.Context, a Action, location string) (Setting, error) {
	state, err := c.currentState(ctx)
	if err != nil {
		return Setting{}, rejected("%w", err)
	}
	has := state.Setting != nil && state.Setting.ID != 0
	switch voters := len(state.Config.Voters); {
	case !state.Supported:
		return Setting{}, rejected("%w", errUnsupported)
	case state.Config.IsJoint():
		return Setting{}, replica.ErrReconfiguring
	case a == Add && has:
		return Setting{}, rejected("the cluster already has a witness at %s: replace or remove it",
			state.Setting.Location)
	case a != Add && !has:
		return Setting{}, rejected("the cluster has no witness: add one first")
	case a == Remove:
		return c.remove(ctx, state)
	case !voting.IsWitnessUseful(voters):
		return Setting{}, rejected("%w", errVoters(voters))
	}
	return c.install(ctx, state, location, location)
}

// successor returns the Setting that follows the one in a state.
func (s State) successor(id group.MemberID, location string) Setting {
	next := Setting{ID: id, Location: location}
	if s.Setting != nil {
		next.PreviousID, next.Previous = s.Setting.ID, s.Setting.Location
	}
	return next
}

// install creates a witness and makes it the group's, in place of any other. local is this member's
// path to location.
func (c *Controller) install(
	ctx context.Context, state State, location, local string,
) (Setting, error) {
	next, err := c.createRecord(ctx, state, location, local)
	if err != nil {
		return Setting{}, err
	}
	err = c.reconfigure(ctx, state, next)
	c.finishAddition(ctx, next, local, err)
	return next, err
}

// createRecord creates the record of a new witness, which the voters in state can use.
func (c *Controller) createRecord(
	ctx context.Context, state State, location, local string,
) (Setting, error) {
	next := state.successor(replica.NewWitnessID(), location)
	if state.Config.Witness == 0 && c.isFenced(ctx, next.PreviousID) {
		// The next recovery would take the fence of this group's own start for that of a rival.
		next.PreviousID, next.Previous = 0, ""
	}
	if err := c.cfg.Provider.Create(ctx, c.cfg.Cluster, next.ID, local); err != nil {
		return Setting{}, rejected("%w", err)
	}
	if err := c.checkShared(ctx, state, next); err != nil {
		c.finishAddition(ctx, next, local, err)
		return Setting{}, err
	}
	return next, nil
}

// finishAddition logs a witness that was added, and deletes the record of one that never will be.
func (c *Controller) finishAddition(ctx context.Context, s Setting, local string, err error) {
	switch {
	case err == nil:
		c.cfg.Logger.Info("added a witness", "witness-id", s.ID.String(), "location", s.Location)
	case errors.Is(err, ErrRejected), errors.Is(err, group.ErrNotStarted), lostRace(err):
		_ = c.cfg.Provider.Delete(ctx, c.cfg.Cluster, s.ID, local) // a leftover is harmless
	}
}

// checkShared checks that the other voters can use a new record. An unmounted directory would
// otherwise look like a working witness until it is needed. A witness can be replaced while a
// member is down, because that may be the only way to keep the quorum.
func (c *Controller) checkShared(ctx context.Context, state State, next Setting) error {
	for _, p := range c.probeVoters(ctx, state, next) {
		switch {
		case p.unreachable != nil && state.Config.Witness == 0:
			return rejected("member %s is unreachable (%v): start it or, if it is running, "+
				"repair the network; otherwise remove it", p.name, p.unreachable)
		case p.problem != "":
			return rejected("member %s cannot use the new record (%s): give all members access "+
				"to the same location; if its path differs on a member, set --witness there",
				p.name, p.problem)
		}
	}
	return nil
}

func (c *Controller) remove(ctx context.Context, state State) (Setting, error) {
	change := replica.Reconfiguration{RemoveWitness: state.Config.Witness}
	if err := (quorum.Checker{Ping: c.Ping}).Check(ctx, state.Config, change); err != nil {
		return Setting{}, rejected("%v", err) // the APIs replace the text of ErrUnhealthy
	}
	next := state.successor(0, "")
	if err := c.reconfigure(ctx, state, next); err != nil {
		return Setting{}, err
	}
	c.cfg.Logger.Info("removed the witness", "location", next.Previous)
	return next, nil
}

// reconfigure makes next the Setting, and its witness the only one.
func (c *Controller) reconfigure(ctx context.Context, state State, next Setting) error {
	return c.propose(ctx, replica.Reconfiguration{
		If: state.ConfigIndex, AddWitness: next.ID, RemoveWitness: state.Config.Witness,
		Context: c.cfg.Group.Context(nil, next),
	})
}

func (c *Controller) propose(ctx context.Context, r replica.Reconfiguration) error {
	ctx, cancel := context.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	_, err := c.cfg.Group.Replica().Reconfigure(ctx, r)
	return err
}
