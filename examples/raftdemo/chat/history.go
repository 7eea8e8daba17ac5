package main

import (
	"bufio"
	"errors"
	"io"

	"github.com/kvorum/kvorum/examples/raftdemo/command"
)

const (
	// maxLines is the number of lines retained for slow clients and replays.
	maxLines = 100_000
	// maxSenders is the number of senders tracked to deduplicate resent lines.
	maxSenders = 10_000
	// maxLineBytes is the maximum size of a line, including its room name.
	maxLineBytes = 64 << 10
)

// line is a chat message: Key is the room, Value is the text, and ID is its sequence number across
// all rooms. In a proposal, Port identifies the sender and ID is the sender's own sequence number;
// both are empty if the sender never resends.
type line = command.Command

// history is the state machine.
type history struct {
	// lines holds the most recent lines. Their IDs are consecutive and end at last.
	lines []line
	last  uint64
	// sent maps each sender to its latest sequence number. senders lists them in eviction order.
	sent    map[string]uint64
	senders []string
}

func newHistory() *history { return &history{sent: make(map[string]uint64)} }

// Apply implements host.StateMachine.
func (h *history) Apply(data []byte) ([]byte, error) {
	l, err := command.Parse(data)
	if err != nil {
		return nil, err
	}
	if l.Port != "" && !h.isNew(l.Port, l.ID) {
		return nil, nil
	}
	h.last++
	h.lines = append(h.lines, line{ID: h.last, Op: command.Set, Key: l.Key, Value: l.Value})
	if len(h.lines) > maxLines {
		h.lines = h.lines[1:]
	}
	return nil, nil
}

// isNew reports whether n is a new sequence number for the sender, and records it.
func (h *history) isNew(sender string, n uint64) bool {
	last, known := h.sent[sender]
	if n <= last {
		return false
	}
	h.sent[sender] = n
	if !known {
		h.senders = append(h.senders, sender)
	}
	if len(h.senders) > maxSenders {
		delete(h.sent, h.senders[0])
		h.senders = h.senders[1:]
	}
	return true
}

// after returns a room's lines after sequence number n, and the last number that it scanned.
func (h *history) after(n uint64, room string) (out []line, upTo uint64) {
	const most = 1000 // limits how long one client holds the state machine
	first := h.last - uint64(len(h.lines)) + 1
	if n >= h.last {
		return nil, n
	}
	from := max(n+1, first) - first
	look := h.lines[from:min(from+most, uint64(len(h.lines)))]
	for _, l := range look {
		if l.Key == room {
			out = append(out, l)
		}
	}
	return out, look[len(look)-1].ID
}

// Snapshot implements host.StateMachine. It writes a get record for each sender, then a record for
// each line.
func (h *history) Snapshot(w io.Writer) error {
	b := bufio.NewWriter(w)
	var record []byte
	write := func(l line) {
		record = l.AppendRecord(record[:0])
		_, _ = b.Write(record) // Flush returns the error
	}
	for _, sender := range h.senders {
		write(line{Op: command.Get, Port: sender, ID: h.sent[sender]})
	}
	for _, l := range h.lines {
		write(l)
	}
	return b.Flush()
}

// Restore implements host.StateMachine.
func (h *history) Restore(r io.Reader) error {
	restored := newHistory()
	for b := bufio.NewReader(r); ; {
		l, err := command.ReadRecord(b)
		switch {
		case errors.Is(err, io.EOF):
			*h = *restored
			return nil
		case err != nil:
			return err
		case l.Op == command.Get:
			restored.isNew(l.Port, l.ID)
		default:
			restored.lines, restored.last = append(restored.lines, l), l.ID
		}
	}
}
