package archive

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestNewGroupChangesItsLeader stops a leader before its first upload of the log. Its group has
// only an empty entry at first, as after a bootstrap or a restore.
func TestNewGroupChangesItsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, m := newMemory(), &member{first: 1}
		cfg := Config{Store: store, Source: m, Group: "g"}
		m.propose("")
		_, end := recorded(t, cfg)
		m.propose("a")
		time.Sleep(DefaultInterval / 2)
		crashed := store.clone()
		end()

		m.propose("b")
		cfg.Store = crashed
		r, end := recorded(t, cfg)
		defer end()
		time.Sleep(2 * DefaultInterval)
		if s := r.Status(); !s.GapFound.IsZero() || s.Base.Index == 0 || s.Archived.Index != 3 {
			t.Errorf("the history was not continued: %+v", s)
		}
	})
}

func TestGroupWithoutProposalsIsArchived(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &member{first: 1}
		m.propose("")
		r, end := recorded(t, Config{Store: newMemory(), Source: m, Group: "g"})
		defer end()
		time.Sleep(3 * DefaultInterval)
		if s := r.Status(); s.Base.Index != 1 {
			t.Errorf("no base snapshot: %+v", s)
		}
	})
}
