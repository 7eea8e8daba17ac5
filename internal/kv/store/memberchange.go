package store

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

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
	// ResetHash resets the rolling hash; see Store.AwaitsHashReset.
	ResetHash bool `json:"settle,omitempty"`
	// Witness, if not nil, is the new MemberTable.Witness. It requires feature level 1.
	Witness *WitnessSetting `json:"witness,omitempty"`
	// Autopilot, if not nil, records the change as a replacement by autopilot.
	Autopilot *AutopilotChange `json:"autopilot,omitempty"`
}

// EncodeMemberChange encodes c as the context of a configuration change.
func EncodeMemberChange(c MemberChange) []byte {
	b, err := json.Marshal(c)
	if err != nil {
		panic(err) // cannot happen: c contains only strings, numbers and booleans
	}
	return b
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
			ErrInvalidRequest,
			err)
	}
	if a := c.Autopilot; a != nil && (!a.Action.Valid() || len(a.Replacement.Name) > maxNameBytes) {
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
	table := s.MemberTable()
	change, err := DecodeMemberChange(c.Change.Context)
	if err != nil {
		return err
	}
	if change.Lineage != "" {
		return fmt.Errorf("%w: a membership change must not set a lineage ID; only "+
			"--force-new-cluster does",
			ErrInvalidRequest)
	}
	if err := s.checkWitness(change.Witness); err != nil {
		return err
	}
	if err := table.checkRows(c, change); err != nil {
		return err
	}
	if err := table.checkURLs(c, change); err != nil {
		return err
	}
	for _, id := range c.Change.Add {
		if change.Promote && slices.Contains(c.Before.Voters, id) {
			return ErrMemberNotLearner
		}
	}
	if before, after := table.learners(c.Before, nil),
		table.learners(c.Config, change.New); change.MaxLearners > 0 &&
		after > change.MaxLearners && after > before {
		return ErrTooManyLearners
	}
	return nil
}

// learners counts the learners in c that are not promoted automatically. added lists members that
// are not in the table yet.
func (t MemberTable) learners(c group.Configuration, added []Member) (n int) {
	for _, id := range slices.Concat(c.Learners, c.LearnersNext) {
		m, found := t.Lookup(id)
		if i := slices.IndexFunc(added, func(m Member) bool { return m.ID == id }); !found &&
			i >= 0 {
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
				ErrInvalidRequest,
				m.ID)
		case slices.ContainsFunc(change.New[:i], func(o Member) bool { return o.ID == m.ID }):
			return ErrMemberExists
		case m.Replaces != 0 && slices.ContainsFunc(t.Rows, func(o Member) bool {
			return o.Replaces == m.Replaces && !slices.Contains(c.Change.Remove, o.ID)
		}):
			return ErrMemberReplaced // two voters would end up replacing one
		}
	}
	for _, id := range c.Config.Members() {
		if isNew(id) &&
			!slices.ContainsFunc(change.New, func(m Member) bool { return m.ID == id }) {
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

// checkURLs checks that no two members share a peer URL. It ignores members that are being removed
// or replaced.
func (t MemberTable) checkURLs(c *group.ConfigChange, change MemberChange) error {
	var replaced []group.MemberID
	for _, m := range slices.Concat(change.New, t.Rows) {
		replaced = append(replaced, m.Replaces)
	}
	taken := make(map[string]group.MemberID)
	for _, m := range t.Rows {
		if slices.Contains(replaced, m.ID) || slices.Contains(c.Change.Remove, m.ID) ||
			slices.ContainsFunc(change.Set, func(s Member) bool { return s.ID == m.ID }) {
			continue
		}
		for _, u := range m.PeerURLs {
			taken[u] = m.ID
		}
	}
	for _, m := range slices.Concat(change.New, change.Set) {
		for _, u := range m.PeerURLs {
			if other, ok := taken[u]; ok && other != m.ID {
				return ErrPeerURLExists
			}
			taken[u] = m.ID
		}
	}
	return nil
}

// configure updates the table for a configuration change: it adds and updates members, sets their
// learner status and records removed IDs. It reports whether the change resets the rolling hash.
func (t *memberTable) configure(c *group.ConfigChange, at group.Index) (resetHash bool) {
	now := t.load()
	rows := slices.Clone(now.Rows)
	// CheckConfig has already rejected a change that cannot be decoded.
	change, _ := DecodeMemberChange(c.Change.Context)
	for _, m := range change.New {
		rows = withRow(rows, m)
	}
	for _, m := range change.Set {
		if i := slices.IndexFunc(rows, func(r Member) bool { return r.ID == m.ID }); i >= 0 {
			rows[i].PeerURLs, rows[i].AutoPromote = m.PeerURLs, m.AutoPromote
		}
	}
	next := MemberTable{
		ConfigIndex: at, Config: c.Config, Lineage: cmp.Or(change.Lineage, now.Lineage),
		Witness: cmp.Or(change.Witness, now.Witness), removed: slices.Clone(now.removed),
	}
	for _, m := range rows {
		m.IsLearner = slices.Contains(c.Config.Learners, m.ID)
		if !m.IsLearner {
			m.AutoPromote, m.Replaces = false, 0
		}
		if c.Config.Contains(m.ID) {
			next.Rows = append(next.Rows, m)
		}
	}
	for _, id := range c.Removed() {
		if i, found := slices.BinarySearch(next.removed, id); !found {
			next.removed = slices.Insert(next.removed, i, id)
			t.removed = append(t.removed, id)
		}
	}
	t.set(next)
	return change.ResetHash
}
