package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/host/internal/divergence"
	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/storage"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// forcingMark is stored in the identity, with the old group's ID, while a new group is being
// forced. The text must not change.
const forcingMark = "forcing from %x"

// forceNewCluster implements host.Config.ForceNewCluster, in steps that are safe to repeat:
//
//  1. Record the new group ID. From here on, every start completes the operation.
//  2. Apply the whole Raft log, fence the witness, and turn the state into the new group's first.
//  3. Replace the log, and record the completion.
func (j *Job) forceNewCluster(ctx context.Context) error {
	id := j.Identity
	switch action, err := j.Dir.DecideForceNew(id, j.ForceNewCluster, j.Logger); {
	case action == datadir.SkipForceNew:
		return err
	case action == datadir.BeginForceNew && !id.Complete:
		return j.errNothingToForce()
	}
	marker := divergence.MarkerPath(j.FS, j.Dir.Path())
	diverged, err := disk.Exists(j.FS, marker)
	if err != nil || (diverged && !j.SkipDivergenceCheck) {
		return cmp.Or(err, fmt.Errorf("%w on this member: force another member or restore a "+
			"backup; to keep this member's state anyway, delete %s and set "+
			"Config.SkipDivergenceCheck", hoststate.ErrDiverged, marker))
	}
	if err := storage.CheckPresent(j.FS, j.Dir.StatePath()); err != nil {
		return err
	}
	state, err := j.OpenState()
	if err != nil {
		return err
	}
	err = j.replayError(state, j.forceState(ctx, state))
	pos := state.Position()
	if err = errors.Join(err, state.Close()); err == nil {
		err = j.createLog(pos)
	}
	if err != nil {
		return fmt.Errorf("--force-new-cluster: %w", err)
	}
	id.ForceNew, id.InitialState = datadir.ForceNewDone, ""
	if err := j.Dir.Write(*id); err != nil {
		return err
	}
	j.Logger.Info("forced a new group; start the other members with empty data directories "+
		"and --join "+j.Self.Address, "first-index", uint64(pos.Index))
	return nil
}

func (j *Job) errNothingToForce() error {
	return fmt.Errorf("%s has no data to force a new group from: "+
		"check --raft_id and --raft_data_dir, choose another surviving member, "+
		"or use --restore-snapshot instead of --force-new-cluster", j.Dir.Path())
}

// forceState performs the first two steps of forceNewCluster.
func (j *Job) forceState(ctx context.Context, state storage.Machine) (err error) {
	id := j.Identity
	old, resumed := id.Cluster, id.ForceNew == datadir.ForceNewStarted
	if resumed {
		if _, err := fmt.Sscanf(id.InitialState, forcingMark, &old); err != nil {
			return fmt.Errorf("%s does not name the old group: restore a backup", j.Dir.Path())
		}
		if slices.Contains(state.Members().RestoredFrom, old) {
			return nil
		}
	}
	log, err := raftlog.Open(j.logOptions(old))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	applier, err := core.NewApplier(j.Self.ID, log, state)
	if err != nil {
		return err
	}
	if !state.Position().Config.Contains(j.Self.ID) {
		return j.errNothingToForce()
	}
	witness := witnessctl.Config{
		Cluster: old, Self: j.Self.ID, Provider: j.WitnessProvider, Location: j.Witness,
		Logger: j.Logger,
	}
	err = applier.BeginAlone(log, func() error {
		if resumed {
			return nil
		}
		peers := state.Members().Peers
		if err := j.checkQuorumLost(ctx, state.Position().Config, peers); err != nil {
			return err
		}
		if err := witness.FenceFirst(state.Members().Witness); err != nil {
			return err
		}
		j.Logger.Warn("UNSAFE: --force-new-cluster is removing all other members; writes "+
			"that this member has not received are lost", "id", j.Self.Name, "members", len(peers))
		id.Cluster, id.ForceNew = hoststate.RandomID(), datadir.ForceNewStarted
		id.InitialState = fmt.Sprintf(forcingMark, old)
		return j.Dir.Write(*id)
	}, nil)
	if err != nil {
		return err
	}
	witness.FenceAndLog(state.Members().Witness)
	return j.succeed(&Source{State: state, group: old}, true)
}
