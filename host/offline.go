package host

import (
	"errors"
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/offline"
	"github.com/kvorum/kvorum/host/internal/session"
	"github.com/kvorum/kvorum/host/internal/storage"
	"github.com/kvorum/kvorum/replica/group"
)

func init() { offline.Open, offline.Application = openOffline, applicationOf }

func applicationOf(state any) any {
	switch s := state.(type) {
	case *engineState:
		return s.engine
	case *inMemory:
		return s.app
	}
	return nil
}

// offlineState implements offline.State.
type offlineState struct {
	storage.Machine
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
	o := offlineOptions(fs, dir)
	o.First = hoststate.Initial{
		Peers:    []hoststate.Peer{{Name: "a", ID: 1, Address: "a:1"}},
		Versions: hoststate.Versions{Level: hoststate.FeatureLevel, Version: s.maxVersion()},
	}
	m, err := s.open(o)
	if err != nil {
		s.free()
		return nil, err
	}
	return offlineState{m, s}, nil
}

// entries returns an entry for each command, and the position after them.
func (s offlineState) entries(commands ...offline.Command) (all []group.Entry, pos group.Position) {
	pos = s.Position()
	for _, c := range commands {
		pos.Index++
		framed := hoststate.AppendCommand(hoststate.AppendStamp(nil, c.Time, 0), c.Data)
		all = append(all, group.Entry{
			Index: pos.Index, Term: pos.Term, Local: true, Commands: [][]byte{framed},
		})
	}
	return all, pos
}

func (s offlineState) Execute(
	commands ...offline.Command,
) (results []string, writes string, err error) {
	s.Host().TakeHash()
	entries, pos := s.entries(commands...)
	if err := s.Apply(entries, pos); err != nil {
		return nil, "", err
	}
	for _, e := range entries {
		if r := e.Results[0].(*session.Reply); r.Err != nil {
			results = append(results, offline.Rejection)
		} else {
			results = append(results, fmt.Sprintf("result %q", r.Result))
		}
	}
	if _, isDisk := s.state.(*Disk); isDisk {
		writes = fmt.Sprintf("writes %016x", s.Host().TakeHash())
	}
	return results, writes, nil
}

func (s offlineState) Interrupt(c offline.Command) {
	entries, pos := s.entries(c)
	future := hoststate.Versions{Level: hoststate.FeatureLevel + 1}
	unsupported := hoststate.UpgradeCommand(future, pos.ConfigIndex, c.Time)
	entries[0].Commands = append(entries[0].Commands, unsupported)
	_ = s.Apply(entries, pos) // halts the state
}

func (s offlineState) Describe(queries [][]byte) (string, error) {
	var parts []string
	if hasher, ok := applicationOf(s.state).(StateHasher); ok {
		hash := hasher.StateHash(s.Versions().Version)
		parts = append(parts, fmt.Sprintf("state hash %x", hash))
	}
	for _, q := range queries {
		answer, err := s.state.query(s.Machine, q)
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
	return s.Machine.Close()
}
