package host

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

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

// prepareData restores a backup or forces a new group, if requested. Afterward the data directory
// is that of an ordinary member.
func (m *Member) prepareData() (err error) {
	if err := m.cfg.applyArchiveFlags(m.identity.Complete); err != nil {
		return err
	}
	defer func() { m.leftBehind.opened = time.Now() }()
	origin, id := m.cfg.State.origin(), &m.identity
	var load func() (*restored, error)
	switch file, store := m.cfg.RestoreSnapshot != "", m.cfg.RestoreArchive != nil; {
	case file && store || (file || store) && m.cfg.ForceNewCluster:
		return errors.New("--force-new-cluster, --restore-snapshot and --restore-archive are " +
			"mutually exclusive: use one of them")
	case !store && m.cfg.RestorePoint != (archive.Point{}):
		return errors.New("--restore-to requires --restore-archive: set it to the backup location")
	case file:
		load = m.loadSnapshot
	case store:
		load = m.loadArchive
	case origin.recalled != nil && m.cfg.Bootstrap && !id.Complete:
		load = m.loadRecalled
	}
	defer func() { err = errors.Join(err, origin.discard()) }()
	switch {
	case load != nil && !id.Complete && m.cfg.BootstrapExpect > 0:
		// Members that share this command line would each restore into a group of their own.
		return errors.New("a restore cannot be combined with --bootstrap-expect: restore on one " +
			"member only, with --bootstrap-expect 0, and start the others without the restore flag")
	case load != nil && !id.Complete:
		return m.restore(load)
	case load != nil && id.InitialState == restoredMark:
		m.cfg.Logger.Warn("ignoring the restore flag because this member was already restored; " +
			"remove the flag. To restore again, move the data directory away first")
	case load != nil:
		return fmt.Errorf("cannot restore into %s, because it holds a member's data: move the "+
			"directory away, or start without the restore flag", m.dir.Path())
	case id.InitialState == restoringMark:
		return fmt.Errorf("a restore into %s did not complete: repeat the restore, or delete the "+
			"directory", m.dir.Path())
	case id.InitialState == restoredMark:
		id.InitialState = ""
		if err := m.dir.Write(*id); err != nil {
			return err
		}
	}
	return m.forceNewCluster()
}

// restore creates a new group from the state that load writes to the data directory. The identity
// is completed last, so a partial restore is never served. The mark stays after a failure too, so
// that a start without the restore flag does not bootstrap an empty group by mistake.
func (m *Member) restore(load func() (*restored, error)) error {
	m.identity = datadir.Identity{
		Name: m.cfg.ID, Member: m.id, Cluster: randomID(), InitialState: restoringMark,
	}
	if err := m.dir.Write(m.identity); err != nil {
		return err
	}
	m.cfg.Logger.Info("restoring a backup", "id", m.cfg.ID)
	old, err := load()
	if err != nil {
		return errors.Join(fmt.Errorf("restore: %w", err), m.dir.Reset())
	}
	at := old.state.Position().Index
	if err = m.checkAddressUnused(old.state.records().members().Peers); err == nil {
		err = m.succeed(old, false)
	}
	pos := old.state.Position()
	if err := errors.Join(err, old.state.Close()); err != nil {
		return errors.Join(fmt.Errorf("restore: %w", err), m.dir.Reset())
	}
	if err := m.createLog(pos); err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	m.identity.Complete, m.identity.InitialState = true, restoredMark
	if err := m.dir.Write(m.identity); err != nil {
		return err
	}
	m.cfg.Logger.Info("restore completed; start the other members with empty data directories "+
		"and --join "+m.cfg.Address, "restored-index", uint64(at), "first-index", uint64(pos.Index))
	return nil
}

// succeed makes old the first state of the group in this member's identity.
func (m *Member) succeed(old *restored, keepSessions bool) error {
	first, clockOK := firstIndex(max(old.highest, old.state.Position().Index), time.Now())
	if !clockOK {
		m.cfg.Logger.Warn("the system clock is behind the restored state; if the same state was "+
			"restored before, indexes may repeat", "first-index", uint64(first))
	}
	return startGroup(old.state, newGroup{
		ID: m.identity.Cluster, From: old.group, KeepSessions: keepSessions,
		Member: Peer{Name: m.cfg.ID, ID: m.id, Address: m.cfg.Address},
	}, first)
}

// createLog replaces the Raft log with an empty one that starts after pos.
func (m *Member) createLog(pos group.Position) error {
	dir := m.dir.LogPath()
	names, err := m.cfg.FS.List(dir) // the directory itself may be a mount point
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	for _, name := range names {
		if name != "lost+found" {
			if err := m.cfg.FS.RemoveAll(m.cfg.FS.PathJoin(dir, name)); err != nil {
				return err
			}
		}
	}
	log, err := raftlog.Create(m.logOptions(m.identity.Cluster),
		raftlog.Snapshot{Index: pos.Index, Term: pos.Term})
	if err != nil {
		return err
	}
	return log.Close()
}

func (m *Member) logOptions(cluster uint64) raftlog.Options {
	return raftlog.Options{
		FS: m.cfg.FS, Dir: m.dir.LogPath(), Logger: m.cfg.Logger,
		Identity:         raftlog.Identity{Cluster: cluster, Member: m.id},
		SegmentSizeBytes: cmp.Or(m.cfg.Limits.SegmentBytes, replica.DefaultSegmentBytes),
	}
}

// fillState empties the data directory, opens a state in it and passes that to fill.
func (m *Member) fillState(fill func(*replica.Replay) error) (machine, error) {
	if err := m.dir.Reset(); err != nil {
		return nil, err
	}
	state, err := m.cfg.State.open(m.cfg.FS, m.dir.StatePath(), nil, m.cfg.Logger)
	if err != nil {
		return nil, err
	}
	m.configureChecks(state)
	if err := m.replayError(state, fill(replica.NewReplay(state))); err != nil {
		return nil, errors.Join(err, state.Close())
	}
	return state, nil
}

// replayError returns the error of an offline replay into state that returned err.
func (m *Member) replayError(state machine, err error) error {
	if d := state.records().mismatch.Load(); d != nil {
		m.logDivergence(d)
	}
	halted := state.records().haltError()
	if errors.Is(halted, ErrDiverged) {
		return fmt.Errorf("%w: use the program that the group ran, or set "+
			"Config.SkipDivergenceCheck to accept the difference", halted)
	}
	return cmp.Or(halted, err)
}

func (m *Member) loadSnapshot() (*restored, error) {
	path := m.cfg.RestoreSnapshot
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
	case backup.Kind != kindOf(m.cfg.State):
		return nil, fmt.Errorf("%s was created with host.%s, but Config.State uses host.%s: "+
			"restore it with the application that wrote it", path, backup.Kind, kindOf(m.cfg.State))
	}
	state, err := m.fillState(func(r *replica.Replay) error {
		return r.Begin(Index(backup.Index), group.Term(backup.Term), backup.Snapshot)
	})
	return &restored{state: state, group: backup.Group}, err
}

func (m *Member) loadArchive() (*restored, error) {
	var state machine
	done, err := archive.RestoreAround(m.cfg.RestoreArchive,
		func(from archive.Store) (done *archive.Restored, err error) {
			state, err = m.fillState(func(r *replica.Replay) (err error) {
				done, err = archive.Restore(m.ctx, from, m.cfg.RestorePoint, r, nil)
				return err
			})
			return done, err
		})
	if err != nil {
		return nil, err
	}
	if done.Warning != "" {
		m.cfg.Logger.Warn("the restored state may not be that of the requested time",
			"reason", done.Warning)
	}
	for _, why := range done.Passed {
		m.cfg.Logger.Warn("skipped a corrupt base snapshot and used an earlier one", "error", why)
	}
	return restoredFromArchive(state, done), nil
}

// loadRecalled copies the result of Recall to the data directory.
func (m *Member) loadRecalled() (*restored, error) {
	out := *m.cfg.State.origin().recalled
	view, err := out.state.View()
	if err != nil {
		return nil, err
	}
	defer view.Close()
	out.state, err = m.fillState(func(r *replica.Replay) error {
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
