package upgrade

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/probe"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// checkInterval is how often the leader checks whether an upgrade is due.
const checkInterval = 500 * time.Millisecond

// baseLevel is the feature level of 0.6.0, the oldest release that can be a peer.
const baseLevel = 3

// State is the member's applied state. It must be safe for concurrent use.
type State interface {
	Position() group.Position
	Versions() hoststate.Versions
}

// Config has the settings and the operations of the member that a Coordinator uses.
type Config struct {
	Self      group.MemberID
	Supported hoststate.Versions // the highest that the program implements
	Hold      bool               // host.Config.HoldUpgrade
	State     State
	IsLeader  func() bool
	// Progress returns nil unless the member is the leader.
	Progress func(context.Context) ([]core.Progress, error)
	// Propose replicates a command, with a timeout, and returns its index.
	Propose func(context.Context, []byte) (group.Index, error)
	// Now returns the timestamp for a command.
	Now    func() time.Time
	Logger *slog.Logger
}

// Coordinator tracks what the members support. It is safe for concurrent use.
type Coordinator struct {
	cfg       Config
	own       support
	announced sync.Map // the latest support of each peer that has connected, by ID
}

// New returns a coordinator that has no announcements yet.
func New(cfg Config) *Coordinator {
	return &Coordinator{cfg: cfg, own: support{cfg.Supported, cfg.Hold}}
}

// Announcement returns the text for this member's handshakes.
func (c *Coordinator) Announcement() string { return c.own.encode() }

// Admit records the announcement of a peer, and rejects the peer unless it supports the group's
// feature level. An older member would ignore the commands that it cannot decode. Without a
// connection, it can neither vote nor serve a linearizable read.
func (c *Coordinator) Admit(g transport.Greeting) error {
	if !g.Again {
		c.announced.Store(g.From, decodeSupport(g.Began))
	}
	supported := c.supportOf(g.From).Level
	if supported < min(baseLevel, c.own.Level) {
		return fmt.Errorf("%w: member %s runs a Kvorum release before 0.6.0: upgrade all members "+
			"to 0.6.0 first", hoststate.ErrVersion, g.From)
	}
	if level := c.cfg.State.Versions().Level; supported < level {
		return fmt.Errorf("%w: member %s does not support the group's feature level %d: run the "+
			"program that the other members run", hoststate.ErrVersion, g.From, level)
	}
	return nil
}

// Run raises the feature level and the application version while this member is the leader,
// and logs each rise.
func (c *Coordinator) Run(ctx context.Context) {
	logged := c.cfg.State.Versions()
	for pause := probe.PollInterval; wait.For(ctx, pause); pause = checkInterval {
		if c.own.Exceeds(c.cfg.State.Versions()) && c.cfg.IsLeader() {
			c.tryUpgrade(ctx)
		}
		if now := c.cfg.State.Versions(); now != logged {
			logged = now
			c.cfg.Logger.Info("group version changed", "version", now.Version,
				"feature-level", now.Level)
		}
	}
}

// commonSupport returns what all members support, and whether that allows an upgrade.
func (c *Coordinator) commonSupport(
	members []group.MemberID,
) (common hoststate.Versions, upgrade bool) {
	common = c.own.Versions
	for _, id := range members {
		s := c.supportOf(id)
		if id == c.cfg.Self {
			s = c.own
		}
		if s.Level == 0 {
			return hoststate.Versions{}, false
		}
		if s.hold {
			// No rollback needs a level below baseLevel, where commands can lack a time and retries
			// are inexact. An upgrade never lowers a number, so this keeps all others as they are.
			s.Versions = hoststate.Versions{Level: min(s.Level, baseLevel)}
		}
		common.Level, common.Version = min(common.Level, s.Level), min(common.Version, s.Version)
	}
	return common, common.Exceeds(c.cfg.State.Versions())
}

// tryUpgrade proposes an upgrade if all members support it. A member may have been stopped for a
// rollback since its announcement, so each must first acknowledge a new entry.
func (c *Coordinator) tryUpgrade(ctx context.Context) {
	pos := c.cfg.State.Position()
	members := pos.Config.Members()
	to, upgrade := c.commonSupport(members)
	if !upgrade || !c.allMembers(ctx, func(p core.Progress) bool { return p.Active }) {
		return
	}
	entry, err := c.cfg.Propose(ctx, hoststate.StartedCommand())
	ok := err == nil
	acknowledged := func(p core.Progress) bool { return p.Match >= entry }
	for deadline := time.Now().Add(probe.CallTimeout); ok && !c.allMembers(ctx, acknowledged); {
		ok = time.Now().Before(deadline) && wait.For(ctx, probe.PollInterval/10)
	}
	if again, _ := c.commonSupport(members); ok && again == to {
		// After a failure, the next check repeats the attempt.
		_, _ = c.cfg.Propose(ctx, hoststate.UpgradeCommand(to, pos.ConfigIndex, c.cfg.Now()))
	}
}

// allMembers reports whether this member is the leader and all other members satisfy f.
func (c *Coordinator) allMembers(ctx context.Context, f func(core.Progress) bool) bool {
	all, err := c.cfg.Progress(ctx)
	return err == nil && all != nil && !slices.ContainsFunc(all, func(p core.Progress) bool {
		return p.Member != c.cfg.Self && !f(p)
	})
}

func (c *Coordinator) supportOf(id group.MemberID) support {
	s, _ := c.announced.Load(id)
	known, _ := s.(support)
	return known
}
