package host

import (
	"time"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/session"
)

// ErrVersion is returned, wrapped, by Open, Member.Err and Recall if the program is older than the
// group: the group's version exceeds the state machine's MaxVersion, or the group requires a newer
// release of this package.
var ErrVersion = hoststate.ErrVersion

// ErrUpgradePending is returned for a request that needs a higher feature level than the group has,
// and was not applied. Timers and subscriptions need level 4, which release 0.7.0 lacks.
var ErrUpgradePending = session.ErrUpgradePending

// CommandInfo describes the command that is being applied. It is the same on all members, in a
// replay after a crash, and in Recall, so Apply may depend on it. Its methods set timers and
// publish events. In a CommandInfo that a test has constructed, they have no effect.
type CommandInfo struct {
	// Index is the index of the command's Raft entry; see Indexed.
	Index Index
	// Time is the time in UTC at which the command was proposed, by the median of the voters'
	// clocks, or the Time of the previous command if that is later. It never decreases. If Time
	// gets more than a minute ahead of the clocks, it keeps its lead and continues to pass at the
	// normal rate.
	//
	// It is the zero Time only at feature level 0, which a group of an earlier release leaves as
	// soon as all its members are running, even with Config.HoldUpgrade.
	Time time.Time
	// Version is the group's application version; see Versioned.
	Version uint64

	effects *hoststate.Effects
}

func commandInfo(c hoststate.CommandInfo) CommandInfo {
	return CommandInfo{Index: c.Index, Time: c.Time, Version: c.Version, effects: c.Effects}
}

// Informed is an optional interface for a StateMachine that needs the time or the application
// version of each command, timers or events. An on-disk state uses the methods of Batch.
type Informed interface {
	// SetCommandInfo is called before each Apply.
	SetCommandInfo(info CommandInfo)
}

// Versioned is an optional interface for a StateMachine whose behavior changes between releases.
// An on-disk state sets Disk.MaxVersion.
//
// A group has a replicated application version, which never decreases. It rises to the lowest
// MaxVersion of the members, including learners, once all of them are running and connected; see
// Config.HoldUpgrade. Apply must behave as the older program did until CommandInfo.Version reaches
// the version that introduced a change. A member whose MaxVersion is below the group's version
// stops with ErrVersion.
type Versioned interface {
	// MaxVersion returns the highest application version that the program implements. It must be
	// constant. A state machine without this method implements version 0.
	MaxVersion() uint64
}

// Version returns the group's application version as of the last command applied on this member.
// It is 0 until the member has a group. See Versioned.
func (m *Member) Version() uint64 {
	if m.replicaOrNil() == nil {
		return 0
	}
	return m.state.Versions().Version
}

// firstVersions returns the versions of a group that this member bootstraps. HoldUpgrade does not
// lower them, because a new group has no earlier program to roll back to.
func (c *Config) firstVersions() hoststate.Versions {
	level := hoststate.FeatureLevel - c.test.missingLevels
	return hoststate.Versions{Level: level, Version: c.State.maxVersion()}
}
