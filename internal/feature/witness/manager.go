package witness

import (
	"cmp"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"

	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// Member is the member on which a Manager runs. Its methods must be safe for concurrent use.
type Member interface {
	ID() group.MemberID
	ClusterID() uint64
	MemberTable() store.MemberTable
	FeatureLevel() uint64
	// Replica returns nil until the replica has been opened.
	Replica() *replica.Member
	Conn(id group.MemberID) (grpc.ClientConnInterface, error)
}

// Manager is a member's view of the witness. Every member has one, because a witness can be added
// at any time. Its methods are safe for concurrent use.
type Manager struct {
	*witnessctl.Controller
	config witnessctl.Config
	group  storeGroup
}

// New returns the Manager of a member whose IDs are known. location is its --witness, or "".
func New(
	member Member, provider witnessctl.Provider, location string, logger *slog.Logger,
) (*Manager, error) {
	return open(member, provider, location, nil, logger)
}

// NewFollower is like New for the member of a logical cluster, whose witness is managed by Follow.
func NewFollower(
	member Member, provider witnessctl.Provider, location string, model witnessctl.Model,
	logger *slog.Logger,
) (*Manager, error) {
	return open(member, provider, location, model, logger)
}

func open(
	member Member, provider witnessctl.Provider, location string, model witnessctl.Model,
	logger *slog.Logger,
) (*Manager, error) {
	if location != "" {
		var err error
		if location, err = provider.Resolve(location); err != nil {
			return nil, fmt.Errorf("witness: %w", err)
		}
	}
	g := storeGroup{member}
	config := witnessctl.Config{
		Cluster: member.ClusterID(), Self: member.ID(), Group: g, Provider: provider,
		Location: location, Model: model, Logger: logger,
	}
	if model != nil {
		config.Location, config.Alternative = "", location
	}
	return &Manager{witnessctl.New(config), config, g}, nil
}

// Start is the Manager's supervisor.Component.
func (m *Manager) Start(tasks *supervisor.Supervisor) { tasks.Go(m.Run) }

// FenceFirst rejects --force-new-cluster if another member has already been recovered.
func (m *Manager) FenceFirst() error {
	if err := m.config.FenceFirst(m.group.State().Setting); err != nil {
		return usage.Errorf("cannot force a new cluster: %w", err)
	}
	return nil
}

// Fence invalidates the witness of the cluster that --force-new-cluster has replaced. It must be
// called once the whole Raft log has been applied.
func (m *Manager) Fence() { m.config.FenceAndLog(m.group.State().Setting) }

var actions = map[memberspb.WitnessChangeRequest_Action]witnessctl.Action{
	memberspb.WitnessChangeRequest_ADD:     witnessctl.Add,
	memberspb.WitnessChangeRequest_REPLACE: witnessctl.Replace,
	memberspb.WitnessChangeRequest_REMOVE:  witnessctl.Remove,
}

// ParseChange returns the arguments of Change for a client's request. location never contains
// credentials, and may be logged even if there is an error.
func (m *Manager) ParseChange(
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
func (m *Manager) Status() *witnessctl.Status {
	if st, ok := m.Controller.Status(); ok {
		return &st
	}
	return nil
}

// View is Status in the form that clients and peers receive.
func (m *Manager) View() *memberspb.Witness {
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
		w.WaitsFor = m.group.awaited(st.Record.Member)
	}
	return w
}

// storeGroup adapts a Member to witnessctl.Group.
type storeGroup struct{ Member }

func (g storeGroup) State() witnessctl.State {
	table := g.MemberTable()
	if table.Witness == nil && table.IsRehearsal() {
		table.Witness = new(store.WitnessSetting) // as after a removal, --witness is ignored
	}
	return witnessctl.State{
		Config: table.Config, ConfigIndex: table.ConfigIndex,
		Setting:   (*witnessctl.Setting)(table.Witness),
		Supported: g.FeatureLevel() >= 1,
	}
}

func (g storeGroup) Context(base []byte, s witnessctl.Setting) []byte {
	change, err := store.DecodeMemberChange(base)
	if err != nil {
		return base // the store rejects the change with this error
	}
	change.Witness = (*store.WitnessSetting)(&s)
	return store.EncodeMemberChange(change)
}

func (g storeGroup) Peer(id group.MemberID) (string, grpc.ClientConnInterface, error) {
	conn, err := g.Conn(id)
	return g.nameOf(id), conn, err
}

func (g storeGroup) nameOf(id group.MemberID) string {
	m, _ := g.MemberTable().Lookup(id)
	return cmp.Or(m.Name, id.String())
}

// awaited names the member that has the writes that this one lacks. If this member has used the
// witness last, it has been restored from an older copy, and any other voter may have them.
func (g storeGroup) awaited(lastUser group.MemberID) string {
	if lastUser != g.ID() {
		return g.nameOf(lastUser)
	}
	var names []string
	for _, id := range g.State().Config.Voters {
		if id != lastUser {
			names = append(names, g.nameOf(id))
		}
	}
	return strings.Join(names, " or ")
}
