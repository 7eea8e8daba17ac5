package sim

import (
	"bytes"
	"time"

	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/internal/raft/historyfile"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/internal/util/disk"
)

// historySaveDelay is how long a history waits to be saved. A crash in that time loses it.
const historySaveDelay = 5 * time.Millisecond

// saveHistory implements driver.Config.SaveHistory.
func (m *member) saveHistory(encoded []byte) {
	m.after(historySaveDelay, func() { writeHistory(m.disk, encoded) })
}

// writeHistory stores a history next to the log. As in production, a failure is ignored.
func writeHistory(fs *simdisk.FS, encoded []byte) {
	_ = disk.Replace(fs, fs.PathJoin(logDir, history.File), bytes.NewReader(encoded))
}

// readHistory returns the history on a disk, or nil.
func readHistory(fs *simdisk.FS) *history.History {
	h, err := historyfile.Read(fs, logDir)
	if err != nil {
		return nil
	}
	return &h
}

// checkNoConflict fails the run if members of one history take each other for conflicting.
func (m *member) checkNoConflict() {
	for _, c := range m.driver.History().Conflicts() {
		m.w.fail("member %s reports a conflict with member %s, which has the same history: %v; "+
			"%+v; %+v", m.id, c.Peer, &c, c.Local, c.Remote)
	}
}
