// Package offline lets package hosttest drive a host.State without a Raft group, through an
// interface that is not public. Package host provides the implementation.
package offline

import (
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/replica/group"
)

// Open opens a host.State in dir. An Engine uses the real file system, and other states use memory.
// Open is set by package host.
var Open func(state any, memory vfs.FS, dir string) (State, error)

// Application returns the host.StateMachine or the host.Engine of a host.State, or nil for a
// host.Disk. It is set by package host.
var Application func(state any) any

// Command is an application command with its timestamp.
type Command struct {
	Data []byte
	Time time.Time
}

// Rejection is the result of a rejected command. Members do not compare error messages.
const Rejection = "a rejection"

// State is an open host.State. Command number n, counted from 0, has the index n+2.
type State interface {
	group.StateMachine
	// Execute applies the commands as one batch of entries. It describes their results and, for a
	// host.Disk, all writes of the batch.
	Execute(commands ...Command) (results []string, writes string, err error)
	// Interrupt applies one command, and then fails before the end of the batch, as in a crash.
	// Only Close may be called afterward.
	Interrupt(Command)
	// Describe returns the state's hash, if it has one, and its responses to the queries.
	Describe(queries [][]byte) (string, error)
}
