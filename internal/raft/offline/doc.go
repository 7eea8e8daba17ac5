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

// State is an open host.State. Command number n, counted from 0, has the index n+2.
type State interface {
	group.StateMachine
	// Execute applies one command, and describes its result and its writes.
	Execute(command []byte, at time.Time) (effects string, err error)
	// Interrupt applies one command, and then fails before the end of the batch, as in a crash.
	// Only Close may be called afterward.
	Interrupt(command []byte, at time.Time)
	// Describe returns the state's hash, if it has one, and its responses to the queries.
	Describe(queries [][]byte) (string, error)
}
