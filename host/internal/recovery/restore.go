package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/storage"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/hostbackup"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// These marks are stored in the data directory's identity. The texts must not change.
const (
	// restoringMark is set while a restore writes the directory.
	restoringMark = "restoring"
	// restoredMark is set from the end of a restore until the first start without the option.
	restoredMark = "restored"
)

// Job prepares a member's data directory. It needs exclusive access to Member.Identity.
type Job struct {
	Member
	FS           vfs.FS
	SegmentBytes int64 // of the Raft log, or 0
	// OpenState opens the state in the data directory. Kind is "InMemory", "OnDisk" or "OnEngine".
	OpenState func() (storage.Machine, error)
	Kind      string
	// Recalled is the result of host.Recall, or nil. The caller closes it.
	Recalled *Source

	// The remaining fields are those of host.Config.
	RestoreSnapshot     string
	RestoreArchive      archive.Store
	RestorePoint        archive.Point
	ForceNewCluster     bool
	Bootstrap           bool
	BootstrapExpect     int
	SkipDivergenceCheck bool
	Witness             string
	WitnessProvider     witnessctl.Provider
}

// Validate rejects options that contradict each other.
func (j *Job) Validate() error {
	switch file, store := j.RestoreSnapshot != "", j.RestoreArchive != nil; {
	case file && store || (file || store) && j.ForceNewCluster:
		return errors.New("--force-new-cluster, --restore-snapshot and --restore-archive are " +
			"mutually exclusive: use one of them")
	case !store && j.RestorePoint != (archive.Point{}):
		return errors.New("--restore-to requires --restore-archive: set it to the backup location")
	}
	return nil
}

// Run restores a backup or forces a new group, if requested. Afterward the data directory
// is that of an ordinary member. The job must be valid.
func (j *Job) Run(ctx context.Context) error {
	id := j.Identity
	var load func() (*Source, error)
	switch {
	case j.RestoreSnapshot != "":
		load = j.loadSnapshot
	case j.RestoreArchive != nil:
		load = func() (*Source, error) { return j.loadArchive(ctx) }
	case j.Recalled != nil && j.Bootstrap:
		load = j.loadRecalled
	}
	switch {
	case load != nil && !id.Complete && j.BootstrapExpect > 0:
		// Members that share this command line would each restore into a group of their own.
		return errors.New("a restore cannot be combined with --bootstrap-expect: restore on one " +
			"member only, with --bootstrap-expect 0, and start the others without the restore flag")
	case load != nil && !id.Complete:
		return j.restore(ctx, load)
	case load != nil && id.InitialState == restoredMark:
		if err := j.checkSameBackup(); err != nil {
			return err
		}
		j.Logger.Warn("ignoring the restore flag because this member was already restored; " +
			"remove the flag. To restore again, move the data directory away first")
	case load != nil:
		return fmt.Errorf("cannot restore into %s, because it holds a member's data: move the "+
			"directory away, or start without the restore flag", j.Dir.Path())
	case id.InitialState == restoringMark:
		return fmt.Errorf("a restore into %s did not complete: "+
			"repeat the restore, or delete the directory", j.Dir.Path())
	case id.InitialState == restoredMark:
		id.InitialState = ""
		if err := j.Dir.Write(*id); err != nil {
			return err
		}
	}
	return j.forceNewCluster(ctx)
}

// restore creates a new group from the state that load writes to the data directory. The identity
// is completed last, so a partial restore is never served. The mark stays after a failure too, so
// that a start without the restore flag does not bootstrap an empty group by mistake.
func (j *Job) restore(ctx context.Context, load func() (*Source, error)) error {
	*j.Identity = datadir.Identity{
		Name: j.Self.Name, Member: j.Self.ID, Cluster: hoststate.RandomID(),
		InitialState: restoringMark,
	}
	if err := j.Dir.Write(*j.Identity); err != nil {
		return err
	}
	j.Logger.Info("restoring a backup", "id", j.Self.Name)
	old, err := load()
	if err != nil {
		return errors.Join(fmt.Errorf("restore: %w", err), j.Dir.Reset())
	}
	at := old.State.Position().Index
	if err = j.checkAddressUnused(ctx, old.State.Members().Peers); err == nil {
		err = j.succeed(old, false)
	}
	pos := old.State.Position()
	if err := errors.Join(err, old.State.Close()); err != nil {
		return errors.Join(fmt.Errorf("restore: %w", err), j.Dir.Reset())
	}
	if err := j.createLog(pos); err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	if err := j.recordBackup(j.describeBackup(old.group, at)); err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	j.Identity.Complete, j.Identity.InitialState = true, restoredMark
	if err := j.Dir.Write(*j.Identity); err != nil {
		return err
	}
	j.Logger.Info("restore completed; start the other members with empty data directories "+
		"and --join "+j.Self.Address, "restored-index", uint64(at),
		"first-index", uint64(pos.Index))
	return nil
}

// succeed makes old the first state of the group in this member's identity.
func (j *Job) succeed(old *Source, keepSessions bool) error {
	first, clockOK := firstIndex(max(old.highest, old.State.Position().Index), time.Now())
	if !clockOK {
		j.Logger.Warn("the system clock is behind the restored state; if the same state was "+
			"restored before, indexes may repeat", "first-index", uint64(first))
	}
	return startGroup(old.State, hoststate.NewGroup{
		ID: j.Identity.Cluster, From: old.group, KeepSessions: keepSessions,
		Member: j.Self,
	}, first)
}

// createLog replaces the Raft log with an empty one that starts after pos.
func (j *Job) createLog(pos group.Position) error {
	dir := j.Dir.LogPath()
	names, err := j.FS.List(dir) // the directory itself may be a mount point
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	for _, name := range names {
		if name != "lost+found" {
			if err := j.FS.RemoveAll(j.FS.PathJoin(dir, name)); err != nil {
				return err
			}
		}
	}
	log, err := raftlog.Create(j.logOptions(j.Identity.Cluster),
		raftlog.Snapshot{Index: pos.Index, Term: pos.Term})
	if err != nil {
		return err
	}
	return log.Close()
}

func (j *Job) logOptions(cluster uint64) raftlog.Options {
	return raftlog.Options{
		FS: j.FS, Dir: j.Dir.LogPath(), Logger: j.Logger,
		Identity:         raftlog.Identity{Cluster: cluster, Member: j.Self.ID},
		SegmentSizeBytes: cmp.Or(j.SegmentBytes, replica.DefaultSegmentBytes),
	}
}

// fillState empties the data directory, opens a state in it and passes that to fill.
func (j *Job) fillState(fill func(*replica.Replay) error) (storage.Machine, error) {
	if err := j.Dir.Reset(); err != nil {
		return nil, err
	}
	state, err := j.OpenState()
	if err != nil {
		return nil, err
	}
	if err := j.replayError(state, fill(replica.NewReplay(state))); err != nil {
		return nil, errors.Join(err, state.Close())
	}
	return state, nil
}

// replayError returns the error of an offline replay into state that returned err.
func (j *Job) replayError(state storage.Machine, err error) error {
	halted := state.Host().HaltError()
	if errors.Is(halted, hoststate.ErrDiverged) {
		return fmt.Errorf("%w: use the program that the group ran, or set "+
			"Config.SkipDivergenceCheck to accept the difference", halted)
	}
	return cmp.Or(halted, err)
}

func (j *Job) loadSnapshot() (*Source, error) {
	path := j.RestoreSnapshot
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	backup, err := hostbackup.Open(f, info.Size())
	switch {
	case info.IsDir():
		return nil, fmt.Errorf("%s is a directory: for an archive, use --restore-archive", path)
	case errors.Is(err, hostbackup.ErrNotBackup):
		return nil, fmt.Errorf("%s: %w: specify a file that \"kvorum snapshot save\" or "+
			"Member.Backup wrote for this application", path, err)
	case err != nil:
		return nil, fmt.Errorf("%s: %w", path, err)
	case backup.Kind != j.Kind:
		return nil, fmt.Errorf("%s was created with host.%s, but Config.State uses host.%s: "+
			"restore it with the application that wrote it", path, backup.Kind, j.Kind)
	}
	state, err := j.fillState(func(r *replica.Replay) error {
		return r.Begin(group.Index(backup.Index), group.Term(backup.Term), backup.Snapshot)
	})
	return &Source{State: state, group: backup.Group}, err
}

func (j *Job) loadArchive(ctx context.Context) (*Source, error) {
	var state storage.Machine
	done, err := archive.RestoreAround(j.RestoreArchive,
		func(from archive.Store) (done *archive.Restored, err error) {
			state, err = j.fillState(func(r *replica.Replay) (err error) {
				done, err = archive.Restore(ctx, from, j.RestorePoint, r, nil)
				return err
			})
			return done, err
		})
	if err != nil {
		return nil, err
	}
	if done.Warning != "" {
		j.Logger.Warn("the restored state may not be that of the requested time",
			"reason", done.Warning)
	}
	for _, why := range done.Passed {
		j.Logger.Warn("skipped a corrupt base snapshot and used an earlier one", "error", why)
	}
	return FromArchive(state, done), nil
}

// loadRecalled copies the result of Recall to the data directory.
func (j *Job) loadRecalled() (*Source, error) {
	out := *j.Recalled
	view, err := out.State.View()
	if err != nil {
		return nil, err
	}
	defer view.Close()
	out.State, err = j.fillState(func(r *replica.Replay) error {
		from, to := io.Pipe()
		written := make(chan struct{})
		go func() {
			defer close(written)
			_, err := view.WriteTo(to)
			to.CloseWithError(err)
		}()
		err := r.Begin(view.Position().Index, view.Position().Term, from)
		_ = from.Close()
		<-written
		return err
	})
	return &out, err
}
