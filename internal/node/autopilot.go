package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/migration/etcdmigrate"
	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/internal/server"
	"github.com/kvorum/kvorum/internal/server/autopilot"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// This file decides whether a starting member needs to be replaced. autopilotwait.go waits for the
// replacement. Package autopilot describes the protocol.

// ErrNotRepaired is returned, together with the cause, if autopilot gives up on a damaged member.
var ErrNotRepaired = errors.New("autopilot cannot replace this member")

// pollWindow is how long a member listens for polls before it concludes that no running cluster has
// a member at its address.
const pollWindow = 6 * autopilot.PollInterval

// IsDamage reports whether an error from Open or Node.Err means that the member's data is lost,
// corrupt or outdated. Failures of the environment, such as I/O errors, a full disk or wrong
// permissions, are not damage, and neither are wrong flags or a newer format. Nor is a failed
// initial corruption check, which does not show which member is wrong.
func IsDamage(err error) bool {
	if errno, ok := errors.AsType[syscall.Errno](err); err == nil ||
		ok && !errors.Is(errno, fs.ErrNotExist) || errors.Is(err, ErrNotRepaired) {
		return false
	}
	for _, target := range []error{
		datadir.ErrDamaged, raftlog.ErrDamaged, store.ErrDamaged, server.ErrWiped,
		autopilot.ErrNeedsRepair, core.ErrLogMismatch,
	} {
		if errors.Is(err, target) {
			return true
		}
	}
	// The other cases of ErrBroken are bugs or disk failures, which a replacement would hide.
	return errors.Is(err, fs.ErrNotExist) &&
		(errors.Is(err, replica.ErrBroken) || errors.Is(err, raftlog.ErrBroken))
}

// enter finds the cluster of a member that has no data or, with autopilot, no usable data.
func enter(ctx context.Context, cfg *Config, l *listeners) error {
	e, s := joiner{cfg}, &cfg.Server
	if !s.Autopilot || s.ForceNewCluster || etcdmigrate.HasEtcdData(s.FS, s.DataDir) {
		if cfg.Damage != nil {
			return fmt.Errorf("%w: %w while its directory holds etcd's data, or with "+
				"--force-new-cluster", cfg.Damage, ErrNotRepaired)
		}
		return bootstrapOrJoin(ctx, cfg, l, nil)
	}
	id, err := datadir.Verify(s.FS, s.DataDir, s.LogDir)
	switch {
	case cfg.Damage != nil:
		return e.repair(ctx, l, id, cfg.Damage)
	case errors.Is(err, datadir.ErrDamaged):
		return e.repair(ctx, l, id, err)
	case err != nil || id.Complete && !cfg.rejoins():
		return bootstrapOrJoin(ctx, cfg, l, nil)
	}
	return e.enterEmpty(ctx, l, id)
}

// repair waits until the cluster has replaced this damaged member.
func (e joiner) repair(ctx context.Context, l *listeners, id datadir.Identity, damage error) error {
	s := &e.Server
	if err := datadir.CheckUsable(s.FS, s.DataDir, s.LogDir); err != nil {
		return usage.Errorf("%w: %w: correct that and restart the member (it stopped because: %w)",
			ErrNotRepaired, err, damage)
	}
	w := e.newWaiter(l, autopilot.Request{
		Reason: withoutRemedy(damage), Cluster: id.Cluster, Member: id.Member,
	}, e.holdings(id, damage))
	defer w.close()
	// Without a flag that names other members, this may be the only one. The same applies to a
	// removed member, unless its directory is an old copy and the cluster polls its address.
	if (!e.HasPeers || errors.Is(damage, server.ErrRemoved)) && !w.polledWithin(ctx, 2*pollWindow) {
		return errors.Join(ctx.Err(), fmt.Errorf("%w (%w: no running cluster has a member at its "+
			"address; its files are unchanged)", openError(s.DataDir, damage), ErrNotRepaired))
	}
	return w.await(ctx)
}

// holdings describes the data that a replacement would set aside.
func (e joiner) holdings(id datadir.Identity, damage error) (h autopilot.Holdings) {
	s := &e.Server
	h.Intact = id.Complete && (errors.Is(damage, server.ErrWiped) ||
		errors.Is(damage, server.ErrRemoved) || errors.Is(damage, autopilot.ErrOutdated))
	id.LogDir = cmp.Or(id.LogDir, s.LogDir) // the identity may be unreadable
	if saved, err := history.ReadStopped(s.FS, id.LogPath(s.FS, s.DataDir)); err == nil {
		h.History = &saved
		h.Intact = h.Intact && (saved.HasEntries() || server.BeganWithKeys(id))
	}
	return h
}

// withoutRemedy returns the text of an error up to its advice for a manual repair.
func withoutRemedy(err error) string {
	text := err.Error()
	for _, advice := range []string{
		": restore ", "; restore ", "; the member cannot safely", ": locate the corruption",
		": check its data directory", ": run kvorum member", ": remove the member", ": to rejoin",
		". If the other members",
	} {
		text, _, _ = strings.Cut(text, advice)
	}
	return text
}

// enterEmpty handles an empty data directory, which belongs either to a new member or to one that
// has lost its data. It takes the usual path of a new member until the cluster shows otherwise.
// id is zero, unless a first start was interrupted or the member of a pod was removed.
func (e joiner) enterEmpty(ctx context.Context, l *listeners, id datadir.Identity) error {
	s := &e.Server
	if err := server.PrepareDataDir(*s); err != nil { // selects the layout
		return openError(s.DataDir, err)
	}
	dir, err := datadir.Open(s.FS, s.DataDir)
	if err == nil {
		err = dir.Close()
	}
	if err == nil { // a replacement that cannot start would block all others
		err = datadir.CheckUsable(s.FS, s.DataDir, s.LogDir)
	}
	if err != nil {
		return openError(s.DataDir, err)
	}
	w := e.newWaiter(l, autopilot.Request{
		Empty: true, Reason: fmt.Sprintf("the data directory %s is empty", s.DataDir),
		Cluster: id.Cluster, Earlier: len(e.Entry.Join.At) == 0 && !e.Entry.Existing,
	}, autopilot.Holdings{})
	defer w.close()
	usual, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(w.polled, cancel)()
	err = bootstrapOrJoin(usual, e.Config, l, w)
	window := time.Duration(0)
	if err != nil || s.Join == nil && len(s.InitialCluster) == 1 {
		// The flags may be outdated. The first member of a cluster that grew later has none that
		// name its peers, and would bootstrap a second cluster.
		window = pollWindow
	}
	if errors.Is(err, ErrBootstrapped) || w.polledWithin(ctx, window) {
		return w.await(ctx)
	}
	return errors.Join(err, ctx.Err())
}
