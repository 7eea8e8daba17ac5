package store

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/replica/group"
)

// MemberChange is the JSON-encoded context of a Raft configuration change. It describes the
// accompanying changes to the member table. The configuration change itself determines which
// members are removed, and which are voters or learners.
type MemberChange struct {
	// New lists the members that the change adds.
	New []Member `json:"new,omitempty"`
	// Set updates PeerURLs and AutoPromote of existing members. Other fields are ignored.
	Set []Member `json:"set,omitempty"`
	// MaxLearners limits the number of learners after a change that increases that number. Learners
	// with AutoPromote are not counted. 0 means no limit.
	MaxLearners int `json:"maxLearners,omitempty"`
	// Promote marks the change as a promotion of learners. If it adds a member that is already a
	// voter, it is rejected with ErrMemberNotLearner.
	Promote bool `json:"promote,omitempty"`
	// Lineage, if not empty, is the new lineage ID; see MemberTable.Lineage.
	Lineage string `json:"lineage,omitempty"`
	// Bump is added to the revision if the change sets Lineage and removes a voter. Such a change
	// is never in the Raft log, and no other member applies it.
	Bump int64 `json:"bump,omitempty"`
	// ResetHash resets the rolling hash; see Store.AwaitsHashReset.
	ResetHash bool `json:"settle,omitempty"`
	// Witness, if not nil, is the new MemberTable.Witness. It requires feature level 1.
	Witness *WitnessSetting `json:"witness,omitempty"`
	// Autopilot, if not nil, records the change as a replacement by autopilot.
	Autopilot *AutopilotChange `json:"autopilot,omitempty"`
}

// EncodeMemberChange encodes c as the context of a configuration change.
func EncodeMemberChange(c MemberChange) []byte {
	// Only a time outside the years 0 to 9999 cannot be encoded.
	return assert.Must(json.Marshal(c))
}

// DecodeMemberChange decodes the output of EncodeMemberChange. Empty input yields the zero
// MemberChange. Invalid input yields an error that wraps ErrInvalidRequest.
func DecodeMemberChange(b []byte) (MemberChange, error) {
	var c MemberChange
	if len(b) == 0 {
		return c, nil
	}
	if err := json.Unmarshal(b, &c); err != nil {
		return MemberChange{}, fmt.Errorf("%w: cannot decode the membership change: %w",
			ErrInvalidRequest, err)
	}
	if c.Autopilot != nil && !c.Autopilot.isValid() {
		return MemberChange{}, ErrInvalidRequest
	}
	for _, m := range slices.Concat(c.New, c.Set) {
		if err := m.check(); err != nil {
			return MemberChange{}, err
		}
	}
	return c, nil
}

// CheckConfig implements group.StateMachine. It returns an error if the member table does not allow
// the change.
func (s *Store) CheckConfig(c *group.ConfigChange) error {
	current := s.MemberTable()
	change, err := DecodeMemberChange(c.Change.Context)
	if err != nil {
		return err
	}
	if change.Lineage != "" {
		return fmt.Errorf("%w: a membership change must not set a lineage ID; only "+
			"--force-new-cluster does", ErrInvalidRequest)
	}
	if err := s.checkWitness(change.Witness); err != nil {
		return err
	}
	if err := current.checkRows(c, change); err != nil {
		return err
	}
	if err := current.checkURLs(c, change); err != nil {
		return err
	}
	for _, id := range c.Change.Add {
		if change.Promote && slices.Contains(c.Before.Voters, id) {
			return ErrMemberNotLearner
		}
	}
	return current.checkLearners(c, change)
}

// checkLearners enforces change.MaxLearners.
func (t MemberTable) checkLearners(c *group.ConfigChange, change MemberChange) error {
	before := t.learners(c.Before, nil)
	after := t.learners(c.Config, change.New)
	exceedsLimit := change.MaxLearners > 0 && after > change.MaxLearners
	// A cluster that is above the limit, because that was lowered, must still be able to promote
	// and remove members.
	if exceedsLimit && after > before {
		return ErrTooManyLearners
	}
	return nil
}

// learners counts the learners in c that are not promoted automatically. added lists members that
// are not in the table yet.
func (t MemberTable) learners(c group.Configuration, added []Member) (n int) {
	for _, id := range slices.Concat(c.Learners, c.LearnersNext) {
		m, found := t.Lookup(id)
		i := indexOfMember(added, id)
		if !found && i >= 0 {
			m = added[i]
		}
		if !m.AutoPromote {
			n++
		}
	}
	return n
}

// checkRows checks that the change has a member table row for each added member and for no other,
// and that the IDs of the added members have never been used (invariant R24).
func (t MemberTable) checkRows(c *group.ConfigChange, change MemberChange) error {
	isNew := func(id group.MemberID) bool { return c.Config.Contains(id) && !c.Before.Contains(id) }
	for i, m := range change.New {
		_, exists := t.Lookup(m.ID)
		switch {
		case t.Removed(m.ID):
			return ErrMemberRemoved
		case exists:
			return ErrMemberExists
		case !isNew(m.ID):
			return fmt.Errorf("%w: the membership change describes member %s but does not add it",
				ErrInvalidRequest, m.ID)
		case containsMember(change.New[:i], m.ID):
			return ErrMemberExists
		case m.Replaces != 0 && t.hasReplacement(m.Replaces, c.Change.Remove):
			return ErrMemberReplaced // two voters would end up replacing one
		}
	}
	// Without a row, the other members would have no address for an added member.
	for _, id := range c.Config.Members() {
		if isNew(id) && !containsMember(change.New, id) {
			if t.Removed(id) {
				return ErrMemberRemoved
			}
			return ErrMemberNotFound
		}
	}
	for _, m := range change.Set {
		if _, exists := t.Lookup(m.ID); !exists {
			return ErrMemberNotFound
		}
	}
	return nil
}

// hasReplacement reports whether a learner that is not in leaving replaces the given member.
func (t MemberTable) hasReplacement(id group.MemberID, leaving []group.MemberID) bool {
	return slices.ContainsFunc(t.Rows, func(m Member) bool {
		return m.Replaces == id && !slices.Contains(leaving, m.ID)
	})
}

// checkURLs checks that no two members share a peer URL. It ignores members that are being removed
// or replaced.
func (t MemberTable) checkURLs(c *group.ConfigChange, change MemberChange) error {
	var replaced []group.MemberID
	for _, m := range slices.Concat(change.New, t.Rows) {
		if m.Replaces != 0 {
			replaced = append(replaced, m.Replaces)
		}
	}
	taken := make(map[string]group.MemberID)
	for _, m := range t.Rows {
		isLeaving := slices.Contains(replaced, m.ID) || slices.Contains(c.Change.Remove, m.ID)
		getsNewURLs := containsMember(change.Set, m.ID) // which are checked below
		if isLeaving || getsNewURLs {
			continue
		}
		for _, u := range m.PeerURLs {
			taken[u] = m.ID
		}
	}
	for _, m := range slices.Concat(change.New, change.Set) {
		for _, u := range m.PeerURLs {
			owner, isTaken := taken[u]
			if isTaken && owner != m.ID {
				return ErrPeerURLExists
			}
			taken[u] = m.ID
		}
	}
	return nil
}
