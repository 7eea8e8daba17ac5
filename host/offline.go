package host

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/raft/offline"
	"github.com/kvorum/kvorum/replica/group"
)

func init() { offline.Open = openOffline }

// offlineState implements offline.State.
type offlineState struct {
	machine
	state State
}

func openOffline(state any, fs vfs.FS, dir string) (offline.State, error) {
	s := state.(State)
	if _, ok := s.(*engineState); ok {
		fs = vfs.Default
	}
	if err := s.claim(); err != nil {
		return nil, err
	}
	first := &memberTable{
		Peers:    []Peer{{Name: "a", ID: 1, Address: "a:1"}},
		versions: versions{featureLevel, s.maxVersion()},
	}
	m, err := s.open(fs, dir, first, slog.New(slog.DiscardHandler))
	if err != nil {
		s.free()
		return nil, err
	}
	return offlineState{m, s}, nil
}

func (s offlineState) applyEntry(command []byte, at time.Time, more ...[]byte) ([]any, error) {
	pos := s.Position()
	pos.Index++
	framed := append(append(appendStamp(nil, at, 0), kindCommand), command...)
	entries := []group.Entry{{
		Index: pos.Index, Term: pos.Term, Local: true, Commands: append([][]byte{framed}, more...),
	}}
	err := s.Apply(entries, pos)
	return entries[0].Results, err
}

func (s offlineState) Execute(command []byte, at time.Time) (string, error) {
	l := s.records()
	l.running.hash = firstHash
	results, err := s.applyEntry(command, at)
	if err != nil {
		return "", err
	}
	r := results[0].(*reply)
	switch _, isDisk := s.state.(*Disk); {
	case r.err != nil: // members do not compare messages
		return "a rejection", nil
	case isDisk:
		return fmt.Sprintf("result %q, writes %016x", r.result, l.running.hash), nil
	}
	return fmt.Sprintf("result %q", r.result), nil
}

func (s offlineState) Interrupt(command []byte, at time.Time) {
	unsupported := upgradeCommand(versions{Level: featureLevel + 1}, s.Position().ConfigIndex, at)
	_, _ = s.applyEntry(command, at, unsupported) // halts the state
}

func (s offlineState) Describe(queries [][]byte) (string, error) {
	var parts []string
	if l := s.records(); l.hasher != nil {
		hash := l.hasher.StateHash(l.features().Version)
		parts = append(parts, fmt.Sprintf("state hash %x", hash))
	}
	for _, q := range queries {
		answer, err := s.query(q)
		switch {
		case errors.Is(err, errNoQueries):
			return "", err
		case err != nil:
			parts = append(parts, fmt.Sprintf("query %q fails", q))
		default:
			parts = append(parts, fmt.Sprintf("query %q returns %q", q, answer))
		}
	}
	return strings.Join(parts, ", "), nil
}

func (s offlineState) Close() error {
	defer s.state.free()
	return s.machine.Close()
}
