// Package offline lets package hosttest drive a host.State without a Raft group, and move the clock
// of a member, through an interface that is not public. Package host provides the implementation.
package offline

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/replica/group"
)

// Open opens a host.State in dir, which starts at the given application version if it is new. An
// Engine uses the real file system, and other states use memory. Open is set by package host.
var Open func(state any, memory vfs.FS, dir string, version uint64) (State, error)

// Application returns the host.StateMachine or the host.Engine of a host.State, or nil for a
// host.Disk. It is set by package host.
var Application func(state any) any

// MaxVersion returns the highest application version of a host.State. It is set by package host.
var MaxVersion func(state any) uint64

// SetClockOffset makes the member of a *host.Config add offset, in nanoseconds, to its timestamps.
// It is set by package host.
var SetClockOffset func(cfg any, offset *atomic.Int64)

// FireTimers applies the timers that are due on a *host.Member, and returns the time until the
// next one, if there is one. It is set by package host.
var FireTimers func(ctx context.Context, member any) (next time.Duration, pending bool, err error)

// Command is the content of a Raft entry, with its timestamp.
type Command struct {
	Data []byte
	Time time.Time
	// Timer fires the earliest timer instead of applying Data.
	Timer bool
	// Upgrade, if not 0, raises the application version instead of applying Data.
	Upgrade uint64
}

// Rejection is the result of a rejected command. Members do not compare error messages.
const Rejection = "a rejection"

// State is an open host.State. Command number n, counted from 0, has the index n+2.
type State interface {
	group.StateMachine
	// Execute applies the commands as one batch of entries. It describes their results, their
	// timers and events and, for a host.Disk, their writes.
	Execute(commands ...Command) (results []string, writes string, err error)
	// Interrupt applies one command, and then fails before the end of the batch, as in a crash.
	// Only Close may be called afterward.
	Interrupt(Command)
	// NextTimer returns the earliest deadline, and whether there is a timer.
	NextTimer() (time.Time, bool)
	// Describe returns the state's hash, if it has one, and its responses to the queries.
	Describe(queries [][]byte) (string, error)
}
