package divergence

import (
	"errors"
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/group"
)

// MarkerPath returns the file that marks the data directory dir as diverged.
func MarkerPath(fs vfs.FS, dir string) string { return fs.PathJoin(dir, divergedFile) }

var errDivergedBefore = fmt.Errorf("%w before this member's restart", hoststate.ErrDiverged)

// CheckMarker keeps a member that stopped with ErrDiverged from serving or applying commands
// again, unless it has Config.Skip. It must be called before the other methods.
func (m *Monitor) CheckMarker() (halted bool, err error) {
	marked, err := disk.Exists(m.cfg.FS, MarkerPath(m.cfg.FS, m.cfg.Dir))
	if !marked || m.cfg.Skip {
		return false, err
	}
	_ = m.cfg.State.Halt(errDivergedBefore)
	return true, nil
}

// StopReason returns the stop reason of a member whose replica stopped with err, and records a
// divergence in the data directory. replayEnd is the last entry that the Raft log had at the start.
func (m *Monitor) StopReason(err error, replayEnd group.Index) error {
	halted := m.cfg.State.HaltError()
	d, detected := errors.AsType[*hoststate.Divergence](halted)
	remedy := fmt.Sprintf("make Apply deterministic, then delete %s and restart this member with "+
		"--join and the addresses of the other members; if only the encodings differ, as with "+
		"gob or protobuf maps, set Config.SkipDivergenceCheck instead", m.cfg.Dir)
	switch {
	case halted == nil:
		return err
	case !errors.Is(halted, hoststate.ErrDiverged):
		return halted
	case detected && d.Detected <= replayEnd:
		// The directory is not marked, because the right program can still replay the log.
		return fmt.Errorf("%w: if the program has changed since it last ran, restart the previous "+
			"program; otherwise %s", halted, remedy)
	case detected:
		mark := strings.NewReader(halted.Error() + "\n")
		if err := disk.Replace(m.cfg.FS, MarkerPath(m.cfg.FS, m.cfg.Dir), mark); err != nil {
			m.cfg.Logger.Warn("failed to record the divergence in the data directory", "error", err)
		}
	}
	return fmt.Errorf("%w: %s", halted, remedy)
}
