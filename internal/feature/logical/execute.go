package logical

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// transferTimeout limits a leadership transfer, and archiveTimeout a wait for the archive.
const transferTimeout, archiveTimeout = time.Second, 10 * time.Second

// reconcile observes the member, and executes one step. busy is set if another is needed soon.
func (r *runner) reconcile(s *stored) (busy bool, err error) {
	if s.runs() || !s.isKept() {
		r.scrubber.stop()
	}
	m := &memberState{machine: r.name, runState: r.runState}
	if r.mayRun(s.Entry) { // otherwise the member is stopped in any state
		if err := r.reap(); err != nil {
			return false, err
		}
		r.observeMember(m, s.Entry)
	}
	actions, busy := step(s, m, time.Now())
	for _, a := range actions {
		switch err := r.execute(a, s.Entry, m); {
		case errors.Is(err, errWitnessPending):
			busy = true
		case err != nil:
			return busy, err
		}
	}
	return busy, nil
}

// observeMember completes m if a member is running. It also passes on what that member waits for.
func (r *runner) observeMember(m *memberState, e *Entry) {
	in := r.current.Load()
	if in == nil {
		return
	}
	status, root := in.Leadership(), r.roster.root()
	if status.Leader != 0 || r.lastLeader.IsZero() {
		r.lastLeader = time.Now()
	}
	if r.preferred != e.Machines[0] {
		r.preferred, r.preferredSince = e.Machines[0], time.Now()
	}
	r.admitted = r.admitted || e.Active()
	m.runState, m.id, m.role, m.superseded = r.runState, in.ID(), status.Role, in.superseded(e)
	m.hasLeader, m.rootHasLeader = status.Leader != 0, root != nil && root.Local.HasLeader()
	m.preferredIsLossy = r.roster.losesLargePackets(r.preferred)
	m.table, m.recorded = r.roster.memberTable(in), in.MemberTable()
	m.located, m.connectedSince = r.roster.located(m.table), make(map[group.MemberID]time.Time)
	for _, row := range m.table.Rows {
		if in.Connected(row.ID) {
			m.connectedSince[row.ID] = in.ConnectedSince(row.ID)
		}
	}
	m.alone = len(m.table.Rows) == 1 && root != nil && !e.isHeldBy(r.roster.connected()...)
	// Only a leader can record a new address, and its election may depend on that address.
	for _, row := range m.located {
		in.server.LearnAddress(row.ID, row.PeerURLs[0])
	}
	if e.live() {
		in.releaseLeases()
	}
	if m.isVoter() {
		in.releaseSlot()
	}
	if !m.superseded && m.shouldLeave(e) {
		removal := replica.Reconfiguration{Remove: []group.MemberID{m.id}}
		m.dispensable = in.server.Cluster.Manager.CheckQuorum(r.ctx, removal) == nil
		m.role = in.Leadership().Role // the check can take seconds
	}
}

// execute performs an action that step has derived from e and m.
func (r *runner) execute(a action, e *Entry, m *memberState) error {
	switch in, index := r.current.Load(), m.table.ConfigIndex; a.op {
	case startMember:
		return r.start(e)
	case stopMember:
		r.stop()
	case retireMember:
		r.retire(recovered)
	case checkStranded:
		r.checkStranded(in, e, m.table)
	case finishArchive:
		if in != nil && r.resources.archiveOf(e) != nil && r.roster.root() != nil {
			unlessFatal(in.fatal, func() { r.finishArchive(in, e) })
		}
	case eraseFiles:
		if e.Phase != purged {
			return violated(e, "only a purged cluster is erased")
		}
		return r.files.remove(r.files.clusterDir(e))
	case keepCopy:
		r.renameKeptLog(e)
		if r.scrubber.start(r.ctx, e); !r.hasCopy(e) {
			return r.catalog.requestCopy(e)
		}
	case admitClients, holdClients:
		in.serving.Store(a.op == admitClients)
	case dismissClients: // they reconnect through the same endpoints
		r.log.Info("leaving the logical cluster, which has moved to other machines")
		r.leaving = true
		in.node.StopClients()
	case campaign:
		return in.Replica().Campaign(r.ctx)
	case transferLeadership:
		return r.transfer(in, a.member)
	case removeMember:
		return r.reconfigure(in, membership.Change{If: index,
			Remove: []group.MemberID{a.member.ID}})
	case updateAddress:
		return r.reconfigure(in, membership.Change{If: index, Set: []store.Member{a.member}})
	case setRootPassword:
		return r.setRootPassword(in, e)
	case followWitness:
		return r.followWitness(in, compare(m.table, e.Machines, m.reachable).connected)
	}
	return nil
}

func (in *instance) reachable(id group.MemberID) bool { return id == in.ID() || in.Connected(id) }

// checkStranded retires the member if its cluster has moved on without it, and no peer that it
// knows is left to report that. Its files are kept, under a name that is never opened.
func (r *runner) checkStranded(in *instance, e *Entry, table store.MemberTable) {
	defer func() { r.lastChecked = time.Now() }()
	if r.roster.root() == nil {
		return
	}
	var names []string // all, because the entry of a member without a leader may be outdated
	if in.HasLeader() && !r.lastChecked.IsZero() {
		names = e.holders()
	}
	for _, machine := range r.roster.survey(r.ctx, statusQuery{Cluster: e.ID, Lineage: true},
		names) {
		found := standingOf(in.ID(), table, in.MemberTable(), machine.Clusters[e.ID])
		if found != notStranded {
			r.retire(string(found))
			return
		}
	}
}

// superseded reports whether a recovery has replaced the member's history.
func (in *instance) superseded(e *Entry) bool {
	return e.wasRecovered() && e.supersedes(in.MemberTable(), in.server.State().Revision())
}

// retire stops a superseded member, whose files the next plan sets aside.
func (r *runner) retire(reason string) {
	r.stop()
	r.superseded = reason
	wait.Signal(r.wake)
}

// errWitnessPending is returned by followWitness while its result is expected soon.
var errWitnessPending = errors.New("the witness is being added")

// followWitness gives the cluster a witness wherever the root has one.
func (r *runner) followWitness(in *instance, connected bool) error {
	root := r.roster.root()
	if root == nil || root.Local.ServedFor() == 0 || in.FeatureLevel() < level.ClusterSettings {
		return nil
	}
	switch pending, err := in.server.Cluster.Witness.Follow(r.ctx, connected); {
	case err != nil: // the member's findings report it, and the cluster works without a witness
		return waiting{err}
	case pending && in.ServedFor() < witnessTimeout:
		return errWitnessPending
	}
	return nil
}

// witnessModel implements Wiring.WitnessModel.
func (r *runner) witnessModel() (*witnessctl.Controller, int) {
	if !r.roster.atSettingsLevel() {
		return nil, 0
	}
	return r.roster.root().Cluster.Witness, len(r.entry.Load().Machines)
}

// transfer hands leadership to a voter, once that could continue the backup without a gap.
func (r *runner) transfer(in *instance, to store.Member) error {
	ctx, cancel := context.WithTimeout(r.ctx, archiveTimeout)
	defer cancel()
	if !in.archiveApplied(ctx) {
		return nil
	}
	ctx, cancel = context.WithTimeout(r.ctx, transferTimeout)
	defer cancel()
	// Writes wait during a transfer, so it must not begin while the target is catching up.
	if !in.server.Cluster.CanLead(ctx, to.ID) {
		return nil
	}
	if err := in.Replica().TransferLeadership(ctx, to.ID); err != nil {
		return waiting{fmt.Errorf("failed to transfer leadership to %s: %w", to.Name, err)}
	}
	return nil
}

func (r *runner) reconfigure(in *instance, c membership.Change) error {
	_, err := in.server.Cluster.Manager.Change(r.ctx, c)
	if errors.Is(err, membership.ErrUnhealthy) {
		return waiting{err}
	}
	if errors.Is(err, replica.ErrRemoved) || errors.Is(err, replica.ErrStopped) ||
		errors.Is(err, replica.ErrConfigChanged) || errors.Is(err, replica.ErrReconfiguring) {
		return nil
	}
	return err
}
