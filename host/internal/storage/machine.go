package storage

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/replica/group"
)

// Machine is an open state. The methods that it adds to group.StateMachine are safe for concurrent
// use, and only Read can wait for Apply.
type Machine interface {
	group.StateMachine
	// Read calls f so that it sees a consistent state of the application. It fails only if ctx is
	// done while it waits.
	Read(ctx context.Context, f func()) error
	// Host returns the host's part of the state. Members and Versions are those of that part.
	Host() *hoststate.State
	Members() *hoststate.MemberTable
	Versions() hoststate.Versions
	// Peers returns the index of the current configuration, and its members with Learner set.
	Peers() (group.Index, []hoststate.Peer)
	Watchdog() *Watchdog
}

// Options apply to all kinds of state.
type Options struct {
	FS  vfs.FS
	Dir string
	// First is used only if Dir has no state yet. It is zero for a member that waits for a
	// snapshot.
	First  hoststate.Initial
	Host   hoststate.Options
	Logger *slog.Logger
	// AwaitReplay, if set, is called before each Disk.ReadKeys.
	AwaitReplay func() error
}

// base is the part that all kinds of state have in common.
type base struct {
	host     *hoststate.State
	watchdog Watchdog
	pos      atomic.Pointer[group.Position]
}

// newBase returns the base of a state that loads its records from a database.
func newBase(o Options) base {
	return base{host: hoststate.New(hoststate.Initial{}, o.Host), watchdog: Watchdog{log: o.Logger}}
}

func (m *base) Position() group.Position                { return *m.pos.Load() }
func (m *base) CheckConfig(c *group.ConfigChange) error { return m.host.CheckConfig(c) }
func (m *base) Host() *hoststate.State                  { return m.host }
func (m *base) Members() *hoststate.MemberTable         { return m.host.Members() }
func (m *base) Versions() hoststate.Versions            { return m.host.Versions() }
func (m *base) Watchdog() *Watchdog                     { return &m.watchdog }

func (m *base) Peers() (group.Index, []hoststate.Peer) {
	for {
		pos := m.Position()
		b := m.Members()
		if m.Position().ConfigIndex != pos.ConfigIndex {
			continue
		}
		out := make([]hoststate.Peer, 0, len(b.Peers))
		for _, p := range b.Peers {
			p.Learner = !pos.Config.IsVoter(p.ID)
			out = append(out, p)
		}
		return pos.ConfigIndex, out
	}
}

func voters(first hoststate.Initial) (ids []group.MemberID) {
	for _, p := range first.Peers {
		ids = append(ids, p.ID)
	}
	return ids
}
