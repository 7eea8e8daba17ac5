package store

import (
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/replica/group"
)

var _ group.QuickApplier = (*Store)(nil)

// maxQuickCommands limits the number of commands that ApplyQuick accepts, and thus the memory that
// it retains.
const maxQuickCommands = 64

// decodedCommand is a command that was decoded ahead of its execution.
type decodedCommand struct {
	reader  *command.Reader // owns the memory of command
	command *command.Command
	err     error
}

// ApplyQuick implements group.QuickApplier. It decodes all commands first to check that each is
// cheap, and then applies the decoded commands.
func (s *Store) ApplyQuick(entries []group.Entry, pos group.Position) (bool, error) {
	if s.mayWaitForDisk() {
		return false, nil // the caller's goroutine must keep sending heartbeats and votes
	}
	n := 0
	for i := range entries {
		for _, data := range entries[i].Commands {
			if n == maxQuickCommands {
				return false, nil
			}
			// A Reader reuses its memory, so each command that waits for execution needs its own.
			if n == len(s.decoded) {
				s.decoded = append(s.decoded, decodedCommand{reader: command.NewReader()})
			}
			c := &s.decoded[n]
			c.command, c.err = c.reader.Read(data)
			// Rejecting an invalid command is cheap too.
			if c.err == nil && !isQuick(c.command.Operation) {
				return false, nil
			}
			n++
		}
	}
	return true, s.apply(entries, pos, s.decoded[:n])
}

// mayWaitForDisk reports whether even a cheap command could wait for the disk: for a flush, for a
// lookup in the disk index, or for a full key index to be written.
func (s *Store) mayWaitForDisk() bool {
	if s.opts.Deterministic { // no other goroutine could wait instead
		return false
	}
	g := s.acquire()
	defer s.release(g)
	return g.monitor.stall.mayWait() || g.state.UsesDiskIndex() || g.state.IsFull()
}

// isQuick reports whether an operation is cheap enough for the goroutine that sends heartbeats. A
// request for few keys can still read or copy many megabytes of their values.
func isQuick(o command.Operation) bool {
	req, _ := o.Request().(proto.Message) // nil if the request is not a protobuf message
	return o.IsQuick() && !MayHaveLargeResponse(req)
}
