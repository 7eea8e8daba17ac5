package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/host/internal/clock"
	"github.com/kvorum/kvorum/host/internal/recovery"
	"github.com/kvorum/kvorum/host/internal/storage"
	"github.com/kvorum/kvorum/internal/raft/leadertask"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/archive"
)

// archiveFlushTimeout limits how long Close waits for the archive to be flushed.
const archiveFlushTimeout = time.Second

// Archive returns the recorder of the continuous backup, which reports the archive's status and can
// wait for entries to be archived. It is nil without Config.Archive and until the member has a
// group.
func (m *Member) Archive() *archive.Recorder {
	if m.replicaOrNil() == nil {
		return nil
	}
	return m.recorder
}

// flushArchive uploads the entries that are not archived yet.
func (m *Member) flushArchive() {
	if r := m.Archive(); r != nil {
		m.divergence.Settle(m.ctx)
		ctx, cancel := context.WithTimeout(context.Background(), archiveFlushTimeout)
		defer cancel()
		r.Flush(ctx)
	}
}

// Recall restores a group's state at a point in time from its archive. into must not be in use by a
// member. p selects an entry or a time; its zero value selects the latest state. If a base snapshot
// is corrupt, Recall uses an earlier one and replays more of the log, and reports that in
// Restored.Passed. For an Engine, use RecallEngine.
//
// The restored data is available in the application's StateMachine, or through Disk.View. A Disk
// keeps it in unnamed files below os.TempDir until Disk.Forget or the end of the process, or in
// memory if no such files can be created.
//
// If the replayed commands have different effects than they had in the group, Restored.Diverged is
// set and a warning goes to the default logger; see ErrDiverged.
//
// To bootstrap a new group from the state, pass it to the first member at its first start
// (Config.State and Config.Bootstrap). Config.RestoreArchive does the same without a temporary
// copy.
func Recall(ctx context.Context, from archive.Store, p archive.Point, into State) (
	*archive.Restored, error,
) {
	return archive.RestoreAround(from, func(from archive.Store) (*archive.Restored, error) {
		return recall(into, true, func(s archive.State) (*archive.Restored, error) {
			return archive.Restore(ctx, from, p, s, nil)
		})
	})
}

// Retrace is like Recall, but replays the history between two points: it restores into to a state
// no later than after, and then applies every command up to p. Unlike Recall, it does not compare
// the state machine's results and writes with the group's.
func Retrace(ctx context.Context, from archive.Store, after, p archive.Point, into State) (
	*archive.Restored, error,
) {
	return archive.RestoreAround(from, func(from archive.Store) (*archive.Restored, error) {
		c, err := archive.Load(ctx, from)
		if err != nil {
			return nil, err
		}
		return recall(into, false, func(s archive.State) (*archive.Restored, error) {
			return c.Replay(ctx, from, after, p, s, nil)
		})
	})
}

func recall(
	into State, compare bool, restore func(archive.State) (*archive.Restored, error),
) (*archive.Restored, error) {
	if _, ok := into.(*engineState); ok {
		return nil, errors.New("host: an Engine needs a directory: use RecallEngine")
	}
	if err := into.claim(); err != nil {
		return nil, fmt.Errorf("host: %w", err)
	}
	defer into.free()
	if err := into.origin().discard(); err != nil {
		return nil, err
	}
	var fs vfs.FS = vfs.NewMem()
	const dir = "state"
	_, isDisk := into.(*Disk)
	if isDisk {
		fs = disk.NewTempFS()
	}
	cleanUp := func() error { return fs.RemoveAll(dir) }
	o := offlineOptions(fs, dir)
	o.Host.SkipCheck = !compare
	state, err := into.open(o)
	if err != nil {
		return nil, errors.Join(err, cleanUp())
	}
	done, err := replayArchive(state, restore)
	switch {
	case err != nil:
		err = errors.Join(err, state.Close())
	case isDisk: // reopen the database to free its memtables and its cache
		if err = errors.Join(state.Flush(), state.Close()); err == nil {
			state, err = into.open(o)
		}
	default: // free the copy of the base snapshot
		err = cleanUp()
	}
	if err != nil {
		return nil, errors.Join(err, cleanUp())
	}
	*into.origin() = ancestry{recalled: recovery.FromArchive(state, done), cleanUp: cleanUp}
	return done, nil
}

// replayArchive lets restore fill an empty state, and reports a divergence from the group.
func replayArchive(
	state storage.Machine, restore func(archive.State) (*archive.Restored, error),
) (*archive.Restored, error) {
	done, err := restore(replica.NewReplay(state))
	err = cmp.Or(state.Host().HaltError(), err)
	if d := state.Host().Mismatch(); d != nil && err == nil {
		done.Diverged = d
		slog.Warn("the restored state may differ from the group's: check that this is the "+
			"program that the group ran", "error", d)
	}
	return done, err
}

// clockedSource waits for the clock in Read, because a recorder begins with a read and then takes a
// mark.
type clockedSource struct {
	archive.Source
	clock *clock.Clock
}

func (s clockedSource) Read(ctx context.Context) (Index, error) {
	if err := s.clock.AwaitCheck(ctx); err != nil {
		return 0, err
	}
	return s.Source.Read(ctx)
}

// startArchiver starts continuous backup, if an archive is configured. The leader writes the
// archive, and the other members retain their Raft log until the entries are archived.
func (m *Member) startArchiver(r *replica.Member) {
	tests := m.prepareRestoreTests()
	if m.cfg.Archive == nil {
		return
	}
	cfg := *m.cfg.Archive
	cfg.Source, cfg.Now = clockedSource{archive.SourceOf(r), m.clock}, m.clock.Cluster.Now
	cfg.Group, cfg.Writer = fmt.Sprintf("%x", m.identity.Cluster), m.cfg.ID
	restore := "Config.RestoreArchive or host.Recall"
	if m.cfg.archiveFlags != nil {
		restore = "--restore-archive"
	}
	cfg.Advice = cmp.Or(cfg.Advice, "give this group its own backup location, or, to recover the "+
		"archived state, start one member with an empty data directory and "+restore)
	if cfg.Members == nil && !m.cfg.Records {
		cfg.Members = func() (names []string) {
			for _, p := range m.state.Members().Peers {
				names = append(names, p.Name)
			}
			return names
		}
	}
	cfg.DescendsFrom = func(group string) bool {
		id, err := strconv.ParseUint(group, 16, 64)
		return err == nil && slices.Contains(m.state.Members().RestoredFrom, id)
	}
	if cfg.Logger == nil {
		cfg.Logger = m.cfg.Logger
	}
	recorder := archive.New(cfg)
	m.recorder = recorder
	record := func(ctx context.Context) {
		recorder.RecordAndTest(disk.WithMemberDir(ctx, m.cfg.FS, m.cfg.DataDir), tests)
	}
	m.running.Go(func() { recorder.Follow(m.ctx) })
	if m.cfg.Records {
		m.running.Go(func() { record(m.ctx) })
		return
	}
	m.running.Go(func() {
		leadertask.Run(m.ctx, r, func(ctx context.Context, _ replica.Term) { record(ctx) })
	})
}
