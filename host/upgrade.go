package host

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/util/retry"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/transport"
)

// ErrUpgradePending is returned for a proposal that members of an earlier release could not apply,
// while the group is still compatible with that release: a proposal that is restricted to one
// leader's term (8451e20), or that has an idempotency key or belongs to another group's RPC
// (0.2.0). The command was not applied.
var ErrUpgradePending = errors.New("the group does not support this kind of proposal yet: " +
	"upgrade and start all members, and run them without --hold-upgrade")

// support is what a member announces in the handshake of each Raft connection. Announcements are
// not replicated, because a member can be rolled back at any time. Release 8451e20 announces
// nothing, which decodes to level 0.
type support struct {
	versions
	hold bool // Config.HoldUpgrade
}

const supportFormat = "level=%d version=%d hold=%t"

func (s support) encode() string { return fmt.Sprintf(supportFormat, s.Level, s.Version, s.hold) }

func decodeSupport(text string) (s support) {
	if _, err := fmt.Sscanf(text, supportFormat, &s.Level, &s.Version, &s.hold); err != nil {
		return support{}
	}
	return s
}

func (m *Member) ownSupport() support {
	return support{versions{featureLevel, m.state.records().maxVersion}, m.cfg.HoldUpgrade}
}

// announcements holds the latest support of each peer that has connected.
type announcements struct{ byMember sync.Map }

func (a *announcements) of(id MemberID) support {
	s, _ := a.byMember.Load(id)
	known, _ := s.(support)
	return known
}

// admitSupported admits a peer that admit accepts and that supports the group's feature level. A
// member of release 8451e20 would ignore the commands that it cannot decode. Without a connection,
// it can neither vote nor serve a linearizable read.
func (m *Member) admitSupported(g transport.Greeting) error {
	if err := m.admit(g); err != nil {
		return err
	}
	m.contacts.record(g.From)
	if !g.Again {
		m.announced.byMember.Store(g.From, decodeSupport(g.Began))
	}
	if level := m.state.records().features().Level; m.announced.of(g.From).Level < level {
		return fmt.Errorf("%w: member %s does not support the group's feature level %d: run the "+
			"program that the other members run", ErrVersion, g.From, level)
	}
	return nil
}

// firstVersions returns the versions of a group that this member bootstraps.
func (m *Member) firstVersions() versions {
	if m.cfg.HoldUpgrade {
		return versions{}
	}
	return versions{featureLevel, m.cfg.State.maxVersion()}
}

// runUpgrades raises the feature level and the application version while this member is the leader,
// and logs each rise.
func (m *Member) runUpgrades() {
	l := m.state.records()
	logged := l.features().versions
	for wait := pollInterval; retry.For(m.ctx, wait); wait = checkInterval {
		if m.ownSupport().exceeds(l.features().versions) && m.IsLeader() {
			m.tryUpgrade()
		}
		if now := l.features().versions; now != logged {
			logged = now
			m.cfg.Logger.Info("group version changed", "version", now.Version,
				"feature-level", now.Level)
		}
	}
}

// commonSupport returns what all members support, and whether that allows an upgrade.
func (m *Member) commonSupport(members []MemberID) (common versions, upgrade bool) {
	common = m.ownSupport().versions
	for _, id := range members {
		s := m.announced.of(id)
		if id == m.id {
			s = m.ownSupport()
		}
		if s.hold || s.Level == 0 {
			return versions{}, false
		}
		common = versions{min(common.Level, s.Level), min(common.Version, s.Version)}
	}
	return common, common.exceeds(m.state.records().features().versions)
}

// tryUpgrade proposes an upgrade if all members support it. A member may have been stopped for a
// rollback since its announcement, so each must first acknowledge a new entry.
func (m *Member) tryUpgrade() {
	pos := m.state.Position()
	members := pos.Config.Members()
	to, upgrade := m.commonSupport(members)
	if !upgrade || !m.allMembers(func(p core.Progress) bool { return p.Active }) {
		return
	}
	probe, ok := m.proposeOwn([]byte{kindStarted})
	acknowledged := func(p core.Progress) bool { return p.Match >= probe }
	for deadline := time.Now().Add(peerCallTimeout); ok && !m.allMembers(acknowledged); {
		ok = time.Now().Before(deadline) && retry.For(m.ctx, pollInterval/10)
	}
	if again, _ := m.commonSupport(members); ok && again == to {
		m.proposeOwn(upgradeCommand(to, pos.ConfigIndex, m.clock.now()))
	}
}

// allMembers reports whether this member is the leader and all other members satisfy f.
func (m *Member) allMembers(f func(core.Progress) bool) bool {
	all, err := m.replica.Progress(m.ctx)
	return err == nil && all != nil && !slices.ContainsFunc(all, func(p core.Progress) bool {
		return p.Member != m.id && !f(p)
	})
}
