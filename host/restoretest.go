package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"runtime/debug"

	"github.com/kvorum/kvorum/host/internal/probe"
	"github.com/kvorum/kvorum/internal/raft/scratch"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/archive"
)

// restoreTestMemory keeps the database of a restore test small next to the member's own.
var restoreTestMemory = memoryLimits{cacheBytes: 8 << 20, memTableBytes: 2 << 20}

// restoreTest restores the archive into the result of Config.RestoreTestState.
type restoreTest struct {
	m   *Member
	dir scratch.Dir
}

// prepareRestoreTests removes the files of an interrupted test, and returns the tests to run.
func (m *Member) prepareRestoreTests() archive.RestoreTests {
	path := m.cfg.FS.PathJoin(m.dir.Path(), datadir.ArchiveScratch)
	if err := m.cfg.FS.RemoveAll(path); err != nil {
		m.cfg.Logger.Warn("failed to remove the temporary directory of a restore test",
			"error", err)
	}
	tests := archive.RestoreTests{Interval: m.cfg.RestoreTestInterval}
	if m.cfg.Archive != nil && m.cfg.RestoreTestState != nil {
		t := restoreTest{m, scratch.Dir{FS: m.cfg.FS, Path: path, Archive: m.cfg.Archive.Store}}
		tests.Ready, tests.Run = t.dir.Ready, t.run
	} else if tests.Interval == 0 {
		// Tests are opt-in: they take memory, and an application may fail on Status.Problem.
		tests.Interval = -1
	}
	return tests
}

func (t restoreTest) run(ctx context.Context) (at archive.Mark, err error) {
	// The restored state is compared with the group's at each checkpoint that it replays. Without
	// a new one, there might be none after the base snapshot.
	if t.m.state.Versions().Level > 0 {
		t.m.divergence.Force(ctx)
	}
	index, err := t.m.replica.Read(ctx)
	for err != nil && wait.For(ctx, probe.PollInterval) { // not a fault of the archive
		index, err = t.m.replica.Read(ctx)
	}
	if err != nil {
		return at, err
	}
	err = t.dir.Use(ctx, func(ctx context.Context, fs *scratch.FS) (err error) {
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("the state machine panicked: %v", p)
				t.m.cfg.Logger.Error("restore test panicked", "stack", string(debug.Stack()))
			}
		}()
		at, err = t.restore(ctx, fs, index)
		return err
	})
	return at, err
}

func (t restoreTest) restore(
	ctx context.Context, fs *scratch.FS, index Index,
) (at archive.Mark, err error) {
	into := t.m.cfg.RestoreTestState()
	if into == nil || sharesApplication(into, t.m.cfg.State) || into.claim() != nil {
		return at, errors.New("Config.RestoreTestState must return a new state machine")
	}
	defer into.free()
	if d, ok := into.(*Disk); ok {
		d.memory, d.fatal = restoreTestMemory, fs.Fail
	}
	o := offlineOptions(fs, t.dir.Path)
	o.Host.SkipCheck = t.m.cfg.SkipDivergenceCheck
	state, err := into.open(o)
	if err != nil {
		return at, err
	}
	defer func() { err = errors.Join(err, state.Close()) }()
	// An Engine does not write through fs.
	progress := func(_, _ int64) { fs.CheckReserve() }
	at, err = t.m.recorder.Restore(ctx, index, replica.NewReplay(state), progress)
	if d := state.Host().Mismatch(); d != nil && err == nil {
		err = fmt.Errorf("%w: check that snapshots include the whole state, and that Apply is "+
			"deterministic and has not changed without a new version", d)
	}
	return at, cmp.Or(state.Host().HaltError(), err)
}

// sharesApplication reports whether a and b wrap the same StateMachine or Engine.
func sharesApplication(a, b State) bool {
	x, y := reflect.ValueOf(applicationOf(a)), reflect.ValueOf(applicationOf(b))
	return x.Kind() == y.Kind() && (x.Kind() == reflect.Pointer || x.Kind() == reflect.Map) &&
		x.Pointer() == y.Pointer()
}
