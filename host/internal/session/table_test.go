package session

import (
	"errors"
	"strings"
	"testing"
)

// send applies a command at feature level 0. The command is its own result.
func send(t *Table, session, answered, call uint64, command string) Reply {
	h := Header{Session: session, Answered: answered, Call: call}
	return t.Once(h, 0, nil, func() Reply { return Reply{Result: []byte(command)} })
}

func TestSessionsAreEvictedByCount(t *testing.T) {
	table := NewTable(0)
	for range MaxSessions {
		table.Open(nil)
	}
	if r := send(table, 1, 0, 0, "x"); r.Err != nil { // session 2 is now the least recently used
		t.Fatal(r.Err)
	}
	table.Open(nil)
	for session, want := range map[uint64]error{1: nil, 2: ErrExpired, 3: nil} {
		if r := send(table, session, 0, 0, "x"); !errors.Is(r.Err, want) {
			t.Errorf("session %d: %v, want %v", session, r.Err, want)
		}
	}
}

func TestSessionsAreEvictedBySize(t *testing.T) {
	table := NewTable(0)
	table.Open(nil)
	table.Open(nil)
	large := strings.Repeat("x", MaxKeptBytes/4)
	for call := range uint64(3) {
		if r := send(table, 1, 0, call, large); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	if r := send(table, 2, 0, 0, large); r.Err != nil {
		t.Fatal(r.Err)
	}
	if r := send(table, 1, 0, 0, large); !errors.Is(r.Err, ErrExpired) {
		t.Errorf("at %d bytes, the least recently used session returned %v", table.clients.bytes,
			r.Err)
	}
}

// TestEvictionIgnoresErrorMessages fills the cache almost to its limit, and then rejects a command
// as two programs might. Only level 0, which must match release 8451e20, counts the message.
func TestEvictionIgnoresErrorMessages(t *testing.T) {
	large := Reply{Result: make([]byte, MaxKeptBytes-500)}
	for level := range uint64(2) {
		for _, length := range []int{1, 1023} {
			table := NewTable(0)
			for _, r := range []Reply{large, {Err: errors.New(strings.Repeat("x", length))}} {
				table.Once(Header{Session: table.Open(nil)}, level, nil, func() Reply { return r })
			}
			if evicted := table.Len() < 2; evicted != (level == 0 && length > 1) {
				t.Errorf("level %d, message of %d bytes: evicted is %t", level, length, evicted)
			}
		}
	}
}

func TestOpenCallsAreBounded(t *testing.T) {
	table := NewTable(0)
	table.Open(nil)
	for call := range uint64(MaxOpenCalls) {
		send(table, 1, 0, call, "x")
	}
	if r := send(table, 1, 0, MaxOpenCalls, "x"); !errors.Is(r.Err, ErrTooManyCalls) {
		t.Errorf("one too many: %v", r.Err)
	}
	if r := send(table, 1, 1, MaxOpenCalls, "x"); r.Err != nil {
		t.Errorf("after an acknowledgment: %v", r.Err)
	}
}
