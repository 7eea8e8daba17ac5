package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
)

// ErrNotRepaired is returned, together with the cause, if autopilot gives up on a damaged member.
var ErrNotRepaired = errors.New("autopilot cannot replace this member")

// Action is what a starting member does next.
type Action string

// The values of Action.
const (
	Resume    Action = "resume"    // open the data directory
	Bootstrap Action = "bootstrap" // start as an initial member
	Join      Action = "join"      // start as a new member of a running cluster
	Replace   Action = "replace"   // obtain a new membership, call Discard, and join
	Repair    Action = "repair"    // vote without a database, until a peer has supplied one
	Retire    Action = "retire"    // call Discard, and start no member
	Wait      Action = "wait"      // change nothing, and observe again
	Refuse    Action = "refuse"    // change nothing, and fail with Plan.Err
)

// Plan is the result of Decide.
type Plan struct {
	Action Action
	// Reason explains the action. Remedy is what an operator can do to end a wait.
	Reason, Remedy string
	// Routine is set for a wait that is part of a normal start.
	Routine bool
	// Err is the error of Refuse, and includes its remedy.
	Err error

	disposal disposal // unexported, so that only Decide can permit one
}

// disposal is what may happen to the files in the data directory.
type disposal int

const (
	untouched disposal = iota
	setAside
	erase
)

// Directory is the data directory of a stopped member.
type Directory interface {
	// SetAside makes room for a new member, and keeps the files. Erase deletes them. Both are
	// durable, and can be repeated after an interruption.
	SetAside() error
	Erase() error
}

// Discard clears a directory in the way that the proof behind the plan permits (invariant R65). It
// fails for a plan that has no proof.
func (p Plan) Discard(dir Directory) error {
	switch p.disposal {
	case setAside:
		return dir.SetAside()
	case erase:
		return dir.Erase()
	}
	return fmt.Errorf("the plan to %s does not permit discarding the data directory", p.Action)
}

// String returns the reason and the remedy.
func (p Plan) String() string {
	if p.Remedy == "" {
		return p.Reason
	}
	return p.Reason + ": " + p.Remedy
}

// Log writes the plan as one line.
func (p Plan) Log(log *slog.Logger) {
	level, attributes := slog.LevelInfo, []any{"action", string(p.Action), "reason", p.Reason}
	if p.Action == Wait && !p.Routine {
		level = slog.LevelWarn
	}
	if p.Remedy != "" {
		attributes = append(attributes, "remedy", p.Remedy)
	}
	log.Log(context.Background(), level, "startup plan", attributes...)
}
