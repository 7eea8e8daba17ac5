package replica

import (
	"errors"
	"io/fs"

	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/internal/raft/historyfile"
)

// Conflict describes a peer whose log has another history than this member's: the two belong to
// separate installations, or they diverged after a disk was reverted or copied. Such members
// exchange no Raft messages, and both keep their data until an operator chooses one side.
type Conflict struct {
	Peer MemberID
	// Local and Remote are the last entries that this member and the peer have committed.
	Local, Remote Index
	// Shared is the index up to which both have the same entries, or 0 if none is known.
	Shared Index
	// Description explains the conflict to an operator.
	Description string
	// History is the peer's history, in the format of Member.History.
	History []byte
}

// Conflicts returns the peers with a conflicting history that were heard from in the last few
// seconds, sorted by ID. Report them in your health checks: the side that has a quorum keeps
// serving, but may lack acknowledged commands that the other side has.
func (m *Member) Conflicts() (all []Conflict) {
	for _, c := range m.driver.History().Conflicts() {
		all = append(all, Conflict{
			Peer: c.Peer, Local: c.Local.Committed, Remote: c.Remote.Committed,
			Shared: c.Local.Shared(c.Remote), Description: c.Error(), History: c.Remote.Encode(),
		})
	}
	return all
}

// History implements transport.HistoryHandler.
func (m *Member) History() []byte { return m.driver.History().History().Encode() }

// CheckHistory implements transport.HistoryHandler.
func (m *Member) CheckHistory(from MemberID, encoded []byte) (related bool, err error) {
	theirs, err := history.Decode(encoded)
	if err != nil {
		return false, err
	}
	if c := m.driver.History().Compare(from, theirs); c != nil {
		return c.Related(), c
	}
	return true, nil
}

// PeerAdmitted implements transport.HistoryHandler.
func (m *Member) PeerAdmitted(from MemberID, encoded []byte) {
	if theirs, err := history.Decode(encoded); err == nil {
		m.driver.History().Admitted(from, theirs)
	}
}

// savedHistory returns the history that the member saved last, or nil. The file only adds to what
// the log shows, and the leader supplies that again, so the member can start without it.
func savedHistory(cfg Config) *history.History {
	h, err := historyfile.Read(cfg.FS, cfg.Dir)
	if err == nil {
		return &h
	}
	if !errors.Is(err, fs.ErrNotExist) {
		cfg.Logger.Warn("failed to read the history file; until this member has reached its "+
			"leader, it may not detect a peer with another history", "dir", cfg.Dir, "error", err)
	}
	return nil
}
