package autopilot

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/replica/group"
)

// ownFiles watches this member's data directory. It belongs to one goroutine.
type ownFiles struct {
	*Pilot
	// recorded is the feature level at which the cluster got this member's location, or 0.
	recorded uint64
}

func (f *ownFiles) step(ctx context.Context) {
	table := f.store().MemberTable()
	own, found := table.Lookup(f.id)
	if !found || !f.isReady() {
		return
	}
	if last := f.store().Autopilot().Last; last.Old == f.id && table.Config.Contains(last.New) {
		// The process was interrupted between the grant and the move of its files.
		f.stopForRepair(ctx, "the cluster is already replacing this member")
		return
	}
	if damage := f.damage(); damage != "" {
		// Until the others can take over, the open files may be the last copy of the data.
		if err := f.mayStop(ctx, table, own); err != nil {
			f.setBlocked(f.cfg.Name, fmt.Errorf("%s; the member keeps running, so that you can "+
				"save a snapshot; %w", damage, err))
		} else if f.damage() != "" {
			f.stopForRepair(ctx, damage)
		}
		return
	}
	if f.store().AlarmActive(pb.AlarmType_CORRUPT, f.id) {
		f.setBlocked(f.cfg.Name, errDiverged)
		return
	}
	f.setBlocked(f.cfg.Name, nil)
	if own.AutoPromote || table.Config.IsJoint() {
		return
	}
	if current := f.store().FeatureLevel(); current > f.recorded && f.record(ctx, current) == nil {
		f.recorded = current
		if err := f.Adopt(true); err != nil {
			f.cfg.Logger.Warn("autopilot will be off after a recovery", "error", err)
		}
	}
}

// mayStop is Cluster.MayReplace for this member. It still votes, so the leader's quorum does not
// prove that the witness works.
func (f *ownFiles) mayStop(ctx context.Context, table store.MemberTable, own store.Member) error {
	c := f.assess(ctx, table)
	if err := c.MayReplace(own); err != nil {
		return err
	}
	others := slices.DeleteFunc(c.Healthy, func(id group.MemberID) bool { return id == own.ID })
	ctx, cancel := context.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	if !table.Config.IsQuorum(others...) && f.member.Ping(ctx, table.Config.Witness) != nil {
		return fmt.Errorf("%w: the witness is unreachable: restore access to it", ErrNoQuorum)
	}
	return nil
}

func (f *ownFiles) stopForRepair(ctx context.Context, reason string) {
	ctx, cancel := context.WithTimeout(ctx, f.cfg.ElectionTimeout())
	defer cancel()
	_ = f.member.Cluster.HandOver(ctx) // otherwise the others elect a leader
	cause := member.ErrNeedsRepair
	if id, err := f.member.VerifyFiles(); err == nil && id.Disk != f.member.Local.Disk() {
		cause = member.ErrOutdated // for example, a volume was mounted over the directory
	}
	f.member.Local.Fail(fmt.Errorf("%w: %s", cause, reason))
}

// record publishes the location of this member's files, and completes the record of the replacement
// that added this member.
func (f *ownFiles) record(ctx context.Context, clusterLevel uint64) error {
	location := bootstrap.Locate(f.cfg.DataDir, f.cfg.LogDir)
	location.Member = f.id
	if clusterLevel < level.MountSources {
		location.DataSource, location.LogSource = "", ""
	}
	state := f.store().Autopilot()
	was, known := state.Location(f.id)
	if was == location {
		return nil
	}
	change := command.Autopilot{Location: &location}
	if !known && state.Last.New == f.id {
		reason := "there were no old files to keep"
		name := bootstrap.KeptName(f.id, f.store().MemberTable().Lineage)
		all, err := datadir.ListKept(f.cfg.FS, f.cfg.DataDir, f.cfg.LogDir)
		if i := slices.IndexFunc(all, func(k datadir.Kept) bool { return k.Name == name }); i >= 0 {
			reason = "the old files are kept in " + strings.Join(all[i].Paths, " and ")
		} else if err != nil {
			reason = "failed to list the old files: " + err.Error()
		}
		change.Action = command.NewAction(command.ActionRejoin, time.Now(),
			fmt.Sprintf("member %s (%s) has replaced member %s", f.cfg.Name, f.id,
				state.Last.Old),
			"it has caught up with the leader; "+reason)
	}
	return f.act(ctx, &pb.InternalRaftRequest{}, change)
}

// damage returns what is wrong with this running member's files, or "". Open files stay usable
// after they are deleted, so the member would otherwise notice only at its next restart.
func (p *Pilot) damage() string {
	id, err := p.member.VerifyFiles()
	switch {
	case errors.Is(err, datadir.ErrDamaged):
		return err.Error()
	case err == nil && id.Disk != p.member.Local.Disk():
		return fmt.Sprintf("the files in %s were deleted or replaced while the member was running",
			p.cfg.DataDir)
	}
	return ""
}
