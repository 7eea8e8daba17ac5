package host

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/offline"
	"github.com/kvorum/kvorum/host/internal/session"
	"github.com/kvorum/kvorum/host/internal/storage"
	"github.com/kvorum/kvorum/replica/group"
)

func init() {
	offline.Open, offline.Application, offline.FireTimers = openOffline, applicationOf, fireTimersOf
	offline.MaxVersion = func(state any) uint64 { return state.(State).maxVersion() }
	offline.SetClockOffset = func(cfg any, offset *atomic.Int64) {
		cfg.(*Config).test.clockOffset = offset
	}
}

// testSettings are the parts of a Config that only tests can set.
type testSettings struct {
	clockOffset   *atomic.Int64 // see clock.Config.Offset
	missingLevels uint64        // makes the member act as a release with a lower feature level
}

func fireTimersOf(ctx context.Context, member any) (next time.Duration, pending bool, err error) {
	m := member.(*Member)
	if err := m.readBarrier(ctx); err != nil {
		return 0, false, err
	}
	if err := m.fireTimers(ctx); err != nil {
		return 0, false, err
	}
	// The leader's own proposal may have removed a timer whose successor is not visible yet.
	if err := m.readBarrier(ctx); err != nil {
		return 0, false, err
	}
	at, pending := m.state.Host().NextTimer()
	return at.Sub(m.clock.Now()), pending, nil
}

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

func openOffline(state any, fs vfs.FS, dir string, version uint64) (offline.State, error) {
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
		Versions: hoststate.Versions{Level: hoststate.FeatureLevel, Version: version},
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
		framed := hoststate.AppendStamp(nil, c.Time, 0)
		switch {
		case c.Upgrade != 0:
			to := hoststate.Versions{Level: hoststate.FeatureLevel, Version: c.Upgrade}
			framed = hoststate.UpgradeCommand(to, pos.ConfigIndex, c.Time)
		case c.Timer:
			framed = hoststate.AppendTimer(framed)
		default:
			framed = hoststate.AppendCommand(framed, c.Data)
		}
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
	return results, fmt.Sprintf("writes, timers and events %016x", s.Host().TakeHash()), nil
}

func (s offlineState) NextTimer() (time.Time, bool) { return s.Host().NextTimer() }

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
		answer, err := s.state.query(q)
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
