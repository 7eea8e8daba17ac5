package host

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/replica/group"
)

// echo is a stateless state machine that returns its commands.
type echo struct{}

func (echo) Apply(command []byte) ([]byte, error) {
	if len(command) > 0 && command[0] == '!' {
		return nil, errors.New("no")
	}
	return bytes.Clone(command), nil
}
func (echo) Snapshot(w io.Writer) error { _, err := w.Write([]byte("state")); return err }
func (echo) Restore(r io.Reader) error {
	if b, err := io.ReadAll(r); err != nil || string(b) != "state" {
		return fmt.Errorf("%q, %v", b, err)
	}
	return nil
}

func newCombined() *combined {
	return &combined{app: echo{}, host: newHostState(&memberTable{})}
}

// apply applies a command in its own entry.
func apply(m *combined, command []byte) reply {
	entry := group.Entry{Index: 1, Local: true, Commands: [][]byte{command}}
	m.cursor = commandCursor{entries: []group.Entry{entry}}
	m.host.entry.position = new(group.Position)
	return *m.Apply(command).(*reply)
}

// send applies a numbered command.
func send(m *combined, session, answered, call uint64, command string) reply {
	n := commandID{session: session, answered: answered, step: step{call: call}}
	return apply(m, append(n.append([]byte{kindNumbered}), command...))
}

func TestSessionsAreEvictedByCount(t *testing.T) {
	m := newCombined()
	for range MaxSessions {
		apply(m, []byte{kindOpen})
	}
	if r := send(m, 1, 0, 0, "x"); r.err != nil { // session 2 is now the least recently used
		t.Fatal(r.err)
	}
	apply(m, []byte{kindOpen})
	for session, want := range map[uint64]error{1: nil, 2: ErrSessionExpired, 3: nil} {
		if r := send(m, session, 0, 0, "x"); !errors.Is(r.err, want) {
			t.Errorf("session %d: %v, want %v", session, r.err, want)
		}
	}
}

func TestSessionsAreEvictedBySize(t *testing.T) {
	m := newCombined()
	apply(m, []byte{kindOpen})
	apply(m, []byte{kindOpen})
	large := strings.Repeat("x", MaxKeptBytes/4)
	for call := range uint64(3) {
		if r := send(m, 1, 0, call, large); r.err != nil {
			t.Fatal(r.err)
		}
	}
	if r := send(m, 2, 0, 0, large); r.err != nil {
		t.Fatal(r.err)
	}
	if r := send(m, 1, 0, 0, large); !errors.Is(r.err, ErrSessionExpired) {
		t.Errorf("at %d bytes, the least recently used session returned %v", m.host.sessions.bytes,
			r.err)
	}
}

// TestEvictionIgnoresErrorMessages fills the cache almost to its limit, and then rejects a command
// as two programs might. Only level 0, which must match release 8451e20, counts the message.
func TestEvictionIgnoresErrorMessages(t *testing.T) {
	large := reply{result: make([]byte, MaxKeptBytes-500)}
	for level := range uint64(2) {
		for _, length := range []int{1, 1023} {
			l := newHostState(&memberTable{versions: versions{Level: level}})
			for _, r := range []reply{large, {err: errors.New(strings.Repeat("x", length))}} {
				n := commandID{session: l.sessions.open(nil)}
				l.apply(n.append([]byte{kindNumbered}), func([]byte) reply { return r })
			}
			if evicted := len(l.sessions.byID) < 2; evicted != (level == 0 && length > 1) {
				t.Errorf("level %d, message of %d bytes: evicted is %t", level, length, evicted)
			}
		}
	}
}

func TestOpenCallsAreBounded(t *testing.T) {
	m := newCombined()
	apply(m, []byte{kindOpen})
	for call := range uint64(MaxOpenCalls) {
		send(m, 1, 0, call, "x")
	}
	if r := send(m, 1, 0, MaxOpenCalls, "x"); !errors.Is(r.err, ErrTooManyCalls) {
		t.Errorf("one too many: %v", r.err)
	}
	if r := send(m, 1, 1, MaxOpenCalls, "x"); r.err != nil {
		t.Errorf("after an acknowledgment: %v", r.err)
	}
}

// TestSnapshotHasTheSessions compares a state with one restored from its snapshot, before and after
// further commands.
func TestSnapshotHasTheSessions(t *testing.T) {
	m := newCombined()
	m.host.table = &memberTable{
		Peers: []Peer{{Name: "a", ID: 10, Address: "a:1"}}, Removed: []MemberID{7},
	}
	for range 3 {
		apply(m, []byte{kindOpen})
	}
	send(m, 2, 0, 0, "x")
	send(m, 1, 0, 5, "!")
	send(m, 3, 2, 2, "y")
	snapshot := func(m *combined) []byte {
		var b bytes.Buffer
		if err := m.Snapshot(&b); err != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	first := snapshot(m)
	// This is a stored format: the bytes must not change.
	want := "016d3e7b227065657273223a5b7b226e616d65223a2261222c226964223a31302c226164647265737322" +
		"3a22613a31227d5d2c2272656d6f766564223a5b375d7d"
	if got := hex.EncodeToString(first); !strings.HasPrefix(got, want) {
		t.Errorf("the members are written as\n%s", got)
	}
	again := newCombined()
	if err := again.Restore(bytes.NewReader(first)); err != nil {
		t.Fatal(err)
	}
	for _, m := range []*combined{m, again} {
		if r := send(m, 1, 0, 5, "!"); r.err == nil || r.err.Error() != "no" {
			t.Errorf("retry of a rejected call: %v", r.err)
		}
		if r := send(m, 2, 0, 0, "other"); string(r.result) != "x" {
			t.Errorf("retry: %q", r.result)
		}
		if r := apply(m, []byte{kindOpen}); !bytes.Equal(r.result, []byte{4}) {
			t.Errorf("the next session is %x", r.result)
		}
	}
	if got, want := snapshot(again), snapshot(m); !bytes.Equal(got, want) {
		t.Errorf("the states diverged:\n%x\n%x", got, want)
	}
}

func TestInvalidMemberTables(t *testing.T) {
	a := Peer{Name: "a", ID: 1, Address: "a:1"}
	for name, b := range map[string]memberTable{
		"no name":             {Peers: []Peer{{ID: 1, Address: "a:1"}}},
		"a path":              {Peers: []Peer{{Name: "../a", ID: 1, Address: "a:1"}}},
		"a long name":         {Peers: []Peer{{Name: strings.Repeat("a", 257), ID: 1, Address: "a:1"}}},
		"no address":          {Peers: []Peer{{Name: "a", ID: 1}}},
		"a long address":      {Peers: []Peer{{Name: "a", ID: 1, Address: strings.Repeat("a", 4097)}}},
		"the same name":       {Peers: []Peer{a, {Name: "a", ID: 2, Address: "b:1"}}},
		"the same address":    {Peers: []Peer{a, {Name: "b", ID: 2, Address: "a:1"}}},
		"a name with a comma": {Peers: []Peer{{Name: "a,b", ID: 1, Address: "a:1"}}},
	} {
		if err := b.check(); !errors.Is(err, ErrBadChange) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// FuzzRestore checks that arbitrary snapshots never cause a panic.
func FuzzRestore(f *testing.F) {
	m := newCombined()
	apply(m, []byte{kindOpen})
	send(m, 1, 0, 0, "x")
	var b bytes.Buffer
	if err := m.Snapshot(&b); err != nil {
		f.Fatal(err)
	}
	f.Add(b.Bytes())
	f.Fuzz(func(t *testing.T, data []byte) {
		m := newCombined()
		if m.Restore(bytes.NewReader(data)) == nil {
			var out bytes.Buffer
			if err := m.Snapshot(&out); err != nil {
				t.Error(err)
			}
			apply(m, []byte{kindOpen})
		}
	})
}

// FuzzApply applies arbitrary commands to the host's state.
func FuzzApply(f *testing.F) {
	f.Add([]byte{kindNumbered, 1, 0, 0, 0, 'x'})
	f.Add([]byte{kindConditional, 0, 0, 1, 0, 0, 0, 'x'})
	f.Add(slices.Concat([]byte{kindMembers}, []byte(`{"set":[{"name":"a"}]}`)))
	f.Fuzz(func(t *testing.T, command []byte) {
		m := newCombined()
		apply(m, []byte{kindOpen})
		first, again := apply(m, command), apply(m, command)
		if len(command) > 0 && command[0] == kindNumbered &&
			!bytes.Equal(first.result, again.result) {
			t.Errorf("%x, and again %x", first.result, again.result)
		}
	})
}
