package daemon

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/lifecycle"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/handshake"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/node/agent"
	"github.com/kvorum/kvorum/internal/util/logqueue"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// damageVariable passes the reason for a repair to the program that restartForRepair executes.
const damageVariable = "KVORUM_FOUND_DAMAGE"

// removedExitDelay is the time that an installer has between removing a member with --auto-join and
// deleting its container.
const removedExitDelay = 2 * time.Minute

// runMembers runs the member until it stops. With autopilot, a member that stops because of damage
// is opened again, with that failure among its facts. Each open member is sent on opened.
func runMembers(ctx context.Context, cfg node.Config, opened chan<- *node.Node) error {
	var last lifecycle.Failure
	if reason := os.Getenv(damageVariable); reason != "" && cfg.Server.Autopilot {
		last.Err = fmt.Errorf("%w: %s", member.ErrNeedsRepair, reason)
		_ = os.Unsetenv(damageVariable)
	}
	up, err := agent.Attach(cfg.Server.Name)
	if err != nil {
		return err
	}
	if up != nil {
		cfg.Up = up
	}
	var probes probeServer
	defer probes.start(cfg.Server.Logger)()
	for removed := false; ; {
		n, err := openMember(ctx, cfg, last)
		// A member that was stopped while it waited for its cluster or loaded its history has not
		// failed, and neither has a removed one.
		if errors.Is(err, context.Canceled) || removed && errors.Is(err, member.ErrRemoved) {
			return nil
		}
		cause := err
		if err == nil {
			opened <- n
			if up != nil {
				up.Follow(n.Local())
			}
			probes.member.Store(n)
			err = serveUntilDone(ctx, n, cfg.Server.Logger)
			probes.member.Store(nil)
			cause = n.Err()
		}
		served := n != nil && wait.IsClosed(n.Ready())
		if served && cfg.Entry.AutoJoin && errors.Is(cause, member.ErrRemoved) {
			cfg.Server.Logger.Info("delaying the exit, because a restart would add this member "+
				"to the cluster again", "delay", removedExitDelay)
			wait.For(ctx, removedExitDelay)
		}
		// A member that is rejected as removed before it is ready may run on an old copy of its
		// directory. In a StatefulSet, it rejoins after the restart of its container.
		oldCopy := errors.Is(cause, member.ErrRemoved) && cfg.Set == nil && !served &&
			!errors.Is(cause, lifecycle.ErrNotRepaired)
		repairs := cfg.Server.Autopilot && (oldCopy || lifecycle.IsDamage(cause))
		// A pod may have been added to the recovered cluster, and tenants may have been kept.
		leftBehind := n != nil && errors.Is(cause, handshake.ErrLeftBehind) &&
			(cfg.Set != nil || n.HasTenants())
		if ctx.Err() != nil || !repairs && !leftBehind {
			return err
		}
		last = lifecycle.Failure{Err: cause, Ran: n != nil, Repeated: last.Err != nil && !served}
		removed = oldCopy && n != nil
	}
}

// restartForRepair handles a fatal error of the database. If the cause is corruption or a missing
// file, it executes the program again in this process, because the member may hold locks that are
// never released. It returns if the cause is another, or if the system cannot do that.
// It never unlocks restarting, so that only the first of several failures restarts the program.
func restartForRepair(cause error, restarting *sync.Mutex, log *slog.Logger) {
	if !lifecycle.IsDamage(cause) && !errors.Is(cause, fs.ErrNotExist) {
		return
	}
	restarting.Lock()
	log.Error("autopilot: the database is corrupt; restarting to have this member replaced",
		"error", cause)
	logqueue.Flush(log)
	err := execute(append(os.Environ(), damageVariable+"="+command.Shorten(cause.Error())))
	log.Error("autopilot failed to restart the member", "error", err)
}
