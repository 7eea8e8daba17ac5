package storage

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/session"
	"github.com/kvorum/kvorum/replica/group"
)

// echo is a stateless state machine that returns its commands.
type echo struct{}

func (echo) Apply(_ hoststate.CommandInfo, command []byte) ([]byte, error) {
	if len(command) > 0 && command[0] == '!' {
		return nil, errors.New("no")
	}
	return bytes.Clone(command), nil
}

func (echo) BeginSnapshot(w io.Writer) (func(io.Writer) error, error) {
	_, err := w.Write([]byte("state"))
	return nil, err
}

func (echo) Restore(r io.Reader) error {
	if b, err := io.ReadAll(r); err != nil || string(b) != "state" {
		return fmt.Errorf("%q, %v", b, err)
	}
	return nil
}

func newCombined() *combined {
	return &combined{app: echo{}, base: newBase(Options{})}
}

// apply applies a command in its own entry.
func apply(m *combined, command []byte) session.Reply {
	entry := group.Entry{Index: 1, Local: true, Commands: [][]byte{command}}
	m.cursor = commandCursor{entries: []group.Entry{entry}}
	m.batchEnd = new(group.Position)
	return *m.Apply(command).(*session.Reply)
}

// send applies a numbered command.
func send(m *combined, id, answered, call uint64, command string) session.Reply {
	h := session.Header{Session: id, Answered: answered, Call: call}
	return apply(m, hoststate.AppendNumbered(nil, h, []byte(command)))
}

// TestSnapshotHasTheSessions compares a state with one restored from its snapshot, before and after
// further commands.
func TestSnapshotHasTheSessions(t *testing.T) {
	m := newCombined()
	err := m.host.Load(func(add func(key, value []byte) error) error {
		const members = `{"removed": [7], "peers": [{"id": 10, "name": "a", "address": "a:1"}]}`
		return add([]byte("m"), []byte(members))
	})
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		apply(m, hoststate.OpenCommand())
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
		if r := send(m, 1, 0, 5, "!"); r.Err == nil || r.Err.Error() != "no" {
			t.Errorf("retry of a rejected call: %v", r.Err)
		}
		if r := send(m, 2, 0, 0, "other"); string(r.Result) != "x" {
			t.Errorf("retry: %q", r.Result)
		}
		if r := apply(m, hoststate.OpenCommand()); !bytes.Equal(r.Result, []byte{4}) {
			t.Errorf("the next session is %x", r.Result)
		}
	}
	if got, want := snapshot(again), snapshot(m); !bytes.Equal(got, want) {
		t.Errorf("the states diverged:\n%x\n%x", got, want)
	}
}

// observedLog calls onSnapshot in BeginSnapshot.
type observedLog struct {
	appendLog
	onSnapshot func()
}

func (s *observedLog) BeginSnapshot(w io.Writer) (func(io.Writer) error, error) {
	s.onSnapshot()
	return s.appendLog.BeginSnapshot(w)
}

func TestSnapshotWaitsForReaders(t *testing.T) {
	var called atomic.Bool
	open := inMemoryOf(&observedLog{onSnapshot: func() { called.Store(true) }})
	s := openSoleState(t, vfs.NewMem(), open)
	state := s.Machine.(*Memory)
	for _, snapshot := range []func(){func() { _ = s.Flush() }, func() { _, _ = s.View() }} {
		called.Store(false)
		var wg sync.WaitGroup
		_ = s.Read(t.Context(), func() {
			wg.Go(snapshot)
			for !called.Load() && state.snapshotMu.rw.TryRLock() { // until the snapshot waits
				state.snapshotMu.readUnlock()
				runtime.Gosched()
			}
			if s.Position(); called.Load() { // Position must not wait for the snapshot
				t.Error("Snapshot was called during a read")
			}
		})
		wg.Wait()
	}
}

// capturingLog calls onWrite before it writes a captured snapshot.
type capturingLog struct {
	appendLog
	onWrite func()
}

func (s *capturingLog) BeginSnapshot(io.Writer) (func(io.Writer) error, error) {
	captured := slices.Clone(s.text)
	return func(w io.Writer) error {
		s.onWrite()
		_, err := w.Write(captured)
		return err
	}, nil
}

func TestCapturedSnapshotBlocksNothing(t *testing.T) {
	fs, app := vfs.NewMem(), &capturingLog{onWrite: func() {}}
	s := openSoleState(t, fs, inMemoryOf(app))
	s.do(hoststate.AppendCommand(nil, []byte{'1'}))
	app.onWrite = func() {
		s.do(hoststate.AppendCommand(nil, []byte{'2'}))
		s.do(hoststate.OpenCommand())
		_ = s.Read(t.Context(), func() {})
	}
	if err := s.Flush(); err != nil || string(app.text) != "12" {
		t.Fatalf("the state is %q: %v", app.text, err)
	}
	restored := &appendLog{}
	again := openSoleState(t, fs, inMemoryOf(restored))
	at, sessions := again.Position().Index, again.Host().Sessions()
	if string(restored.text) != "1" || at != 2 || sessions != 0 {
		t.Errorf("the snapshot has %q and %d sessions at index %d", restored.text, sessions, at)
	}
}
