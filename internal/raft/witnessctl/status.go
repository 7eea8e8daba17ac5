package witnessctl

import (
	"errors"
	"fmt"

	"github.com/kvorum/kvorum/internal/raft/voting"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
)

// Status is one member's view of the witness.
type Status struct {
	// WitnessStatus is zero unless the witness votes.
	replica.WitnessStatus
	State string
	// Location is the path or URL that this member uses.
	Location string
	// Problem states why the witness cannot break a tie, and the remedy. Note describes a setting
	// that is harmless but probably unintended.
	Problem, Note string
}

// Status returns this member's view of the witness. ok is false if the group has none and this
// member requests none. It performs no I/O.
func (c *Controller) Status() (st Status, ok bool) {
	s := c.cfg.Group.State()
	has := s.Setting != nil && s.Setting.ID != 0
	_, _, expected := c.model(s)
	if !has && c.cfg.Location == "" && !expected {
		return st, false
	}
	st.Location, st.Note = c.cfg.Location, c.note()
	if has {
		st.Location = c.localLocation(*s.Setting)
	}
	if r := c.cfg.Group.Replica(); r != nil && s.Config.Witness != 0 {
		if w, _ := r.Witness(); w.ID == s.Config.Witness { // the replica may be a change behind
			st.WitnessStatus = w
		}
		st.ID, st.State = s.Config.Witness, st.Health.String()
		if st.Health == replica.WitnessHealthy && !c.isDurable(r, s) {
			st.Health, st.State = replica.WitnessUnknown, replica.WitnessUnknown.String()
		}
		st.Problem = problem(st.WitnessStatus)
		return st, true
	}
	c.mu.Lock()
	setupErr := c.setupErr
	c.mu.Unlock()
	st.State = voting.WitnessPending
	switch voters := len(s.Config.Voters); {
	case s.Setting != nil && !has && !expected:
		st.State = voting.WitnessRemoved
	case !voting.IsWitnessUseful(voters):
		st.State = voting.WitnessSuspended
	case !s.Supported:
		st.Problem = errUnsupported.Error()
	case setupErr != nil:
		st.Problem = setupErr.Error()
	default:
		st.Problem = voting.WitnessNotAddedYet
	}
	return st, true
}

// problem returns why a witness that votes is not healthy, and the remedy.
func problem(w replica.WitnessStatus) string {
	switch w.Health {
	case replica.WitnessHealthy:
		return ""
	case replica.WitnessUnknown:
		return "this member has not tested the witness yet, which requires a leader: wait before " +
			"you stop a member"
	case replica.WitnessUnreachable:
		return fmt.Sprintf("%v: restore access to the witness, or replace it", w.Err)
	case replica.WitnessUnwritable:
		return fmt.Sprintf("failed to write the record (%v): check the permissions and the free "+
			"space of the location, or replace the witness", w.Err)
	}
	if errors.Is(w.Err, core.ErrWitnessRolledBack) { // the directory may hold logical clusters
		return w.Err.Error() + " (on a Kvorum server, see \"kvorum set-aside --help\")"
	}
	return w.Err.Error()
}

// note returns a warning about a setting that has no effect, or "".
func (c *Controller) note() string {
	s := c.cfg.Group.State()
	has, voters := s.Setting != nil && s.Setting.ID != 0, len(s.Config.Voters)
	switch {
	case !has && c.cfg.Location == "", voters == 0, s.Config.IsJoint():
		return ""
	case s.Setting != nil && !has:
		return "ignoring --witness because the witness was removed: remove the flag, or add a " +
			"witness again"
	case !voting.IsWitnessUseful(voters):
		return fmt.Sprintf("the witness is suspended until the cluster has 2 or 4 voting "+
			"members; it has %d", voters)
	case !has || c.cfg.Location == "" || c.cfg.Location == c.localLocation(*s.Setting):
		return ""
	}
	if r := c.cfg.Group.Replica(); r != nil {
		store, _ := c.Store(s.Setting.ID)
		_, isNamed := store.(fmt.Stringer)
		w, _ := r.Witness()
		if isNamed && w.ID == s.Setting.ID && w.Health == replica.WitnessHealthy {
			return fmt.Sprintf("this member uses the witness at %s, not --witness %s: update the "+
				"flag, or replace the witness to move it", s.Setting.Location, c.cfg.Location)
		}
	}
	return ""
}
