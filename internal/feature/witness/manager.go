package witness

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/member/members"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica/group"
)

// manager is a member's view of the witness. Every member has one, because a witness can be added
// at any time. Its methods are safe for concurrent use.
type manager struct {
	*witnessctl.Controller
	config  witnessctl.Config
	members *members.Service
}

// fenceFirst rejects --force-new-cluster if another member has already been recovered.
func (m *manager) fenceFirst() error {
	if err := m.config.FenceFirst(m.config.Group.State().Setting); err != nil {
		return usage.Errorf("cannot force a new cluster: %w", err)
	}
	return nil
}

// fence invalidates the witness of the cluster that --force-new-cluster has replaced. It must be
// called once the whole Raft log has been applied.
func (m *manager) fence() { m.config.FenceAndLog(m.config.Group.State().Setting) }

var actions = map[memberspb.WitnessChangeRequest_Action]witnessctl.Action{
	memberspb.WitnessChangeRequest_ADD:     witnessctl.Add,
	memberspb.WitnessChangeRequest_REPLACE: witnessctl.Replace,
	memberspb.WitnessChangeRequest_REMOVE:  witnessctl.Remove,
}

// serveChange implements members.Service.WitnessChanges.
func (m *manager) serveChange(
	ctx context.Context, req *memberspb.WitnessChangeRequest,
) (_ *memberspb.WitnessChangeResponse, err error) {
	// Parse first, so that a location with credentials is not written to the audit log.
	action, location, invalid := m.parseChange(req)
	end, err := m.members.BeginMemberChange(ctx, "ChangeWitness", "action", req.Action.String(),
		"location", location)
	if err != nil {
		return nil, err
	}
	defer end(&err)
	switch {
	case m.members.Local.Etcd() != nil:
		return nil, engine.AfterCutover("a witness")
	case invalid != nil:
		return nil, fmt.Errorf("%w: %w", witnessctl.ErrRejected, invalid)
	}
	next, err := m.Change(ctx, action, location)
	if err != nil {
		return nil, err
	}
	return &memberspb.WitnessChangeResponse{
		Header: m.members.MemberHeader(), Id: uint64(next.ID), PreviousLocation: next.Previous,
	}, nil
}

// parseChange returns the arguments of Change for a client's request. location never contains
// credentials, and may be logged even if there is an error.
func (m *manager) parseChange(
	req *memberspb.WitnessChangeRequest,
) (action witnessctl.Action, location string, err error) {
	if req.Action != memberspb.WitnessChangeRequest_REMOVE {
		location, err = m.config.Provider.Resolve(req.Location)
	}
	action, known := actions[req.Action]
	switch {
	case !known:
		err = fmt.Errorf("unknown action %d", req.Action)
	case err != nil:
	case location != "" && !strings.Contains(req.Location, "://") && !filepath.IsAbs(req.Location):
		err = fmt.Errorf("%q is a relative path: specify an absolute path on the members",
			req.Location)
	}
	return action, location, err
}

// Status returns this member's view of the witness, or nil if there is none.
func (m *manager) Status() *witnessctl.Status {
	if st, ok := m.Controller.Status(); ok {
		return &st
	}
	return nil
}

// View is Status in the form that clients and peers receive.
func (m *manager) View() *memberspb.Witness {
	st := m.Status()
	if st == nil {
		return nil
	}
	w := &memberspb.Witness{
		Location: st.Location, State: st.State, Engaged: st.Engaged, SingleCopy: st.SingleCopy,
		LastContact: st.LastContact, Problem: st.Problem, Note: st.Note,
	}
	if st.ID != 0 {
		w.ID = st.ID.String()
	}
	if st.Blocked {
		w.WaitsFor = m.awaited(st.Record.Member)
	}
	return w
}

// awaited names the member that has the writes that this one lacks. If this member has used the
// witness last, it has been restored from an older copy, and any other voter may have them.
func (m *manager) awaited(lastUser group.MemberID) string {
	table := m.members.Local.MemberTable()
	nameOf := func(id group.MemberID) string {
		row, _ := table.Lookup(id)
		return cmp.Or(row.Name, id.String())
	}
	if lastUser != m.config.Self {
		return nameOf(lastUser)
	}
	var names []string
	for _, id := range table.Config.Voters {
		if id != lastUser {
			names = append(names, nameOf(id))
		}
	}
	return strings.Join(names, " or ")
}
