package replica

import (
	"io"

	"github.com/kvorum/kvorum/replica/group"
)

// ScrubLog verifies the member's log on disk; see raftlog.Log.Scrub. It never stops the member.
func (m *Member) ScrubLog(pace func(bytes int) error) error { return m.log.Scrub(pace) }

// BacklogFull reports whether the state machine has failed, and the log has since grown beyond
// Limits.LogCatchUpBytes. The member then acknowledges no further entries until Repair.
func (m *Member) BacklogFull() bool { return m.driver.BacklogFull() }

// Repair replaces a state machine that implements core.Repairable with a copy from any other member
// of the group. r holds the output of that member's View, which is at pos. The member keeps its ID,
// its log and its vote, and no quorum is required. After an error, it continues as before.
func (m *Member) Repair(pos group.Position, r io.Reader) error {
	m.receiving.Lock()
	defer m.receiving.Unlock()
	select {
	case err := <-m.driver.Repair(pos, r):
		return err
	case <-m.stop:
		return ErrStopped
	}
}
