package server

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/witness"
)

// witnessGroup adapts a Server to witnessctl.Group.
type witnessGroup struct {
	*witnessctl.Controller
	config  witnessctl.Config
	server  *Server
	replica atomic.Pointer[replica.Member] // nil until the replica has been opened
	// settingUp is set while a new cluster with --witness starts. Client writes and health checks
	// wait for setupDone, so that a cluster that appears to work survives the loss of a member.
	settingUp atomic.Bool
	setupDone chan struct{}
}

// newWitnessGroup must be called once the server's IDs are known.
func (s *Server) newWitnessGroup() (*witnessGroup, error) {
	location := s.cfg.Witness
	if location != "" {
		var err error
		if location, err = (witness.Provider{}).Resolve(location); err != nil {
			return nil, fmt.Errorf("witness: %w", err)
		}
	}
	g := &witnessGroup{server: s, setupDone: make(chan struct{})}
	g.config = witnessctl.Config{
		Cluster: s.cluster, Self: s.id, Group: g, Provider: witness.Provider{}, Location: location,
		Logger: s.cfg.Logger,
	}
	g.Controller = witnessctl.New(g.config)
	return g, nil
}

// fence invalidates the witness of the cluster that --force-new-cluster has replaced. It must be
// called once the whole Raft log has been applied.
func (g *witnessGroup) fence() { g.config.FenceAndLog(g.State().Setting) }

// fenceFirst rejects --force-new-cluster if another member has already been recovered.
func (g *witnessGroup) fenceFirst() error {
	if err := g.config.FenceFirst(g.State().Setting); err != nil {
		return usage.Errorf("cannot force a new cluster: %w", err)
	}
	return nil
}

// finishSetup returns once the witness has been added, or an attempt has failed.
func (g *witnessGroup) finishSetup(ctx context.Context) {
	g.Settle(ctx)
	close(g.setupDone)
	g.settingUp.Store(false)
}

// delays reports whether a caller's write must wait for finishSetup.
func (g *witnessGroup) delays(who auth.Caller) bool {
	return g != nil && g.settingUp.Load() && !who.IsInternal()
}

// awaitSetup blocks for as long as delays is true.
func (g *witnessGroup) awaitSetup(ctx context.Context, who auth.Caller) error {
	if !g.delays(who) {
		return nil
	}
	select {
	case <-g.setupDone:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%w: the new cluster is still starting: %w", replica.ErrNoLeader,
			context.Cause(ctx))
	}
}

func (g *witnessGroup) State() witnessctl.State {
	table := g.server.store.MemberTable()
	return witnessctl.State{
		Config: table.Config, ConfigIndex: table.ConfigIndex,
		Setting:   (*witnessctl.Setting)(table.Witness),
		Supported: g.server.store.FeatureLevel() >= 1,
	}
}

func (g *witnessGroup) Replica() *replica.Member { return g.replica.Load() }

func (g *witnessGroup) Context(s witnessctl.Setting) []byte {
	return store.EncodeMemberChange(store.MemberChange{Witness: (*store.WitnessSetting)(&s)})
}

func (g *witnessGroup) Peer(id group.MemberID) (string, grpc.ClientConnInterface, error) {
	conn, err := g.server.peers.Conn(id)
	return g.nameOf(id), conn, err
}

func (g *witnessGroup) nameOf(id group.MemberID) string {
	m, _ := g.server.lookUp(id)
	return cmp.Or(m.Name, id.String())
}

// validateWitness rejects a witness for a new cluster that could not use it. A single member is
// accepted, because a cluster that grows by --join starts with one.
func (c Config) validateWitness() error {
	if n := len(c.InitialCluster); c.Witness != "" && c.Join == nil && n > 1 &&
		!witnessctl.IsUseful(n) {
		return usage.Errorf("a witness breaks ties between 2 or 4 members, but the initial "+
			"cluster has %d: remove --witness, or change the number of members", n)
	}
	return nil
}

// ChangeWitness adds, replaces or removes the witness. It requires the root role.
func (s *Server) ChangeWitness(
	ctx context.Context, req *memberspb.WitnessChangeRequest,
) (_ *memberspb.WitnessChangeResponse, err error) {
	// Resolve first, so that a location with credentials is not written to the audit log.
	location, invalid := "", error(nil)
	if req.Action != memberspb.WitnessChangeRequest_REMOVE {
		location, invalid = witness.Provider{}.Resolve(req.Location)
	}
	end, err := s.beginAdmin(ctx, "ChangeWitness", "action", req.Action.String(),
		"location", location)
	if err != nil {
		return nil, err
	}
	defer end(&err)
	action, known := witnessActions[req.Action]
	switch {
	case s.following():
		return nil, afterCutover("a witness")
	case !known:
		return nil, fmt.Errorf("%w: unknown action %d", witnessctl.ErrRejected, req.Action)
	case invalid != nil:
		return nil, fmt.Errorf("%w: %w", witnessctl.ErrRejected, invalid)
	case location != "" && !strings.Contains(req.Location, "://") && !filepath.IsAbs(req.Location):
		return nil, fmt.Errorf("%w: %q is a relative path: specify an absolute path on the members",
			witnessctl.ErrRejected, req.Location)
	}
	next, err := s.witness.Change(ctx, action, location)
	if err != nil {
		return nil, err
	}
	return &memberspb.WitnessChangeResponse{
		Header: s.memberHeader(), Id: uint64(next.ID), PreviousLocation: next.Previous,
	}, nil
}

var witnessActions = map[memberspb.WitnessChangeRequest_Action]witnessctl.Action{
	memberspb.WitnessChangeRequest_ADD:     witnessctl.Add,
	memberspb.WitnessChangeRequest_REPLACE: witnessctl.Replace,
	memberspb.WitnessChangeRequest_REMOVE:  witnessctl.Remove,
}

// witnessStatus returns this member's view of the witness, or nil if there is none.
func (s *Server) witnessStatus() *witnessctl.Status {
	if st, ok := s.witness.Status(); ok {
		return &st
	}
	return nil
}

// witnessView is witnessStatus in the form that clients and peers receive.
func (s *Server) witnessView() *memberspb.Witness {
	st := s.witnessStatus()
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
		w.WaitsFor = s.witness.awaited(st.Record.Member)
	}
	return w
}

// awaited names the member that has the writes that this one lacks. If this member has used the
// witness last, it has been restored from an older copy, and any other voter may have them.
func (g *witnessGroup) awaited(lastUser group.MemberID) string {
	if lastUser != g.server.id {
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

// leadersWitness returns the witness status of the leader, whose view is exact, or else that of the
// member that collected the view.
func (v ClusterView) leadersWitness() *memberspb.Witness {
	var own *memberspb.Witness
	for _, m := range v.Members {
		if m.ID == v.Leader && m.Witness != nil {
			return m.Witness
		}
		if m.ID == v.Asked {
			own = m.Witness
		}
	}
	return own
}
