package logical

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// A move adds first and removes last. The new machine joins as a learner, and the leader promotes
// it. Once all listed machines have a voter, each other member sends its clients away and removes
// itself. The leader removes those that are down.

const (
	// transferTimeout limits a leadership transfer, and archiveTimeout a wait for the archive.
	transferTimeout, archiveTimeout = time.Second, 10 * time.Second
	// A leader hands over to the preferred machine once that has been connected for settleTime, and
	// only within transferWindow. A later "move-leader" is therefore not undone.
	settleTime     = 3 * time.Second
	transferWindow = time.Minute
	// strandedTime is how long a member waits for a leader before it checks whether its cluster has
	// moved on without it.
	strandedTime = 10 * time.Second
)

// steering is a runner's state for one run of its member.
type steering struct {
	// releaseSlot, if not nil, ends a learner's share of maxJoins.
	releaseSlot func()
	// admitted is set once the member may have clients, and leaving once they have been sent away.
	admitted, leaving bool
	// preferred is the preferred leader, and preferredSince the time when it became that.
	preferred      string
	preferredSince time.Time
	lastLeader     time.Time // when the member last knew a leader
	lastChecked    time.Time // when a sole member last called checkStranded
}

func (r *runner) resetSteering() {
	if r.releaseSlot != nil {
		r.releaseSlot()
	}
	r.steering = steering{}
}

// placement compares a cluster's members with the machines that its entry lists.
type placement struct {
	// complete is set if each listed machine has a voter, and connected if all of those are
	// reachable.
	complete, connected bool
	// reached has each listed machine with a voter, and whether that voter is reachable.
	reached map[string]bool
	// extra holds the members on other machines.
	extra []store.Member
	// learners is set if a listed machine has a learner.
	learners bool
}

func compare(
	table store.MemberTable, machines []string, reachable func(group.MemberID) bool,
) placement {
	p := placement{connected: true, reached: make(map[string]bool)}
	for _, row := range table.Rows {
		switch {
		case !slices.Contains(machines, row.Name):
			p.extra = append(p.extra, row)
		case row.IsLearner:
			p.learners = true
		default:
			p.reached[row.Name] = reachable(row.ID)
			p.connected = p.connected && p.reached[row.Name]
		}
	}
	p.complete = len(p.reached) == len(machines) && !table.Config.IsJoint()
	return p
}

func (p placement) settled() bool { return p.complete && !p.learners && len(p.extra) == 0 }

// mayRemove reports whether an extra member on a machine is no longer needed. A member whose
// machine was replaced waits only for its successor, and not for other machines that are down.
func (p placement) mayRemove(m store.Member, machine string) bool {
	return m.IsLearner || p.complete && (p.connected || p.reached[machine])
}

// mayLeave reports whether the other voters have a quorum without this member. It may have to keep
// its clients until the leader has removed the extra members that are down.
func (in *instance) mayLeave(ctx context.Context) bool {
	removal := replica.Reconfiguration{Remove: []group.MemberID{in.ID()}}
	return in.server.Cluster.Manager.CheckQuorum(ctx, removal) == nil
}

func (in *instance) reachable(id group.MemberID) bool {
	return id == in.ID() || in.Connected(id)
}

// steer takes a running member one step toward its entry.
func (r *runner) steer(in *instance, e *Entry) (busy bool, err error) {
	table, status := r.roster.memberTable(in), in.Leadership()
	p := compare(table, e.Machines, in.reachable)
	self, found := table.Lookup(in.ID())
	voter := found && !self.IsLearner
	listed := slices.Contains(e.Machines, r.name) && (!voter || self.Name != "")
	r.admitted = r.admitted || e.Phase == active
	if e.live() {
		in.releaseLeases()
	}
	// Only a leader can record a new address, and its election may depend on that address.
	for _, row := range r.roster.located(table) {
		in.server.LearnAddress(row.ID, row.PeerURLs[0])
	}
	if voter && r.releaseSlot != nil {
		r.releaseSlot()
	}
	if status.Leader != 0 || r.lastLeader.IsZero() {
		r.lastLeader = time.Now()
	}
	if r.preferred != e.Machines[0] {
		r.preferred, r.preferredSince = e.Machines[0], time.Now()
	}
	// A request to replace this member can take effect after the member has resumed.
	unused := slices.IndexFunc(table.Rows, func(m store.Member) bool {
		return m.Pending() && m.Replaces == in.ID() &&
			slices.Equal(m.PeerURLs, self.PeerURLs)
	})
	switch {
	case in.superseded(e):
		r.retire(recovered)
		return true, nil
	case listed && r.leaving: // the move was reversed, and the client APIs cannot be restarted
		r.stop()
		return true, nil
	case time.Since(r.lastLeader) > strandedTime:
		in.serving.Store(voter && e.Phase == active && listed)
		return false, r.checkStranded(in, e, table)
	case unused >= 0 && status.Leader != 0:
		return true, r.reconfigure(in, membership.Change{
			If: table.ConfigIndex, Remove: []group.MemberID{table.Rows[unused].ID},
		})
	case !listed && status.Leader != 0 && found &&
		!e.usesAny(self.Name) && // a renamed machine is listed under its former name
		p.mayRemove(self, r.name) && in.mayLeave(r.ctx):
		return true, r.leave(in, e, table, p)
	case !listed && len(table.Rows) == 1 && time.Since(r.lastChecked) > idleInterval:
		// A sole member elects itself, even from a copy of its disk that predates a move.
		r.lastChecked = time.Now()
		return true, r.checkStranded(in, e, table)
	}
	in.serving.Store(voter && e.Phase == active && !r.leaving && (listed || status.Leader != 0))
	if status.Role == replica.Leader {
		err = r.lead(in, e, table, p)
	} else if e.Phase == creating && r.name == r.preferred && status.Leader == 0 &&
		status.Role == replica.Follower && p.complete && p.connected {
		err = in.Replica().Campaign(r.ctx) // a new cluster need not wait for an election timeout
	}
	if err == nil && e.RootHash != nil {
		err = r.setRootPassword(in, e)
	}
	if err == nil && p.settled() {
		busy, err = r.followWitness(in, p.connected)
	}
	return busy || !p.settled() || e.Phase == creating, err
}

// leave sends the clients away, which reconnect through the same endpoints, and removes the member.
func (r *runner) leave(in *instance, e *Entry, table store.MemberTable, p placement) error {
	if in.Leadership().Role == replica.Leader {
		first := slices.IndexFunc(e.Machines, func(name string) bool { return p.reached[name] })
		return r.transfer(in, table, e.Machines[max(first, 0)])
	}
	if !r.leaving {
		r.log.Info("leaving the logical cluster, which has moved to other machines")
		r.leaving = true
		in.serving.Store(false)
		in.node.StopClients()
		return nil // that can take seconds, so the next step checks the quorum again
	}
	return r.reconfigure(in, membership.Change{
		If: table.ConfigIndex, Remove: []group.MemberID{in.ID()},
	})
}

// checkStranded retires the member if its cluster has removed it, and none of the peers that it
// knows is left to report that. Its files are kept, under a name that is never opened.
func (r *runner) checkStranded(in *instance, e *Entry, table store.MemberTable) error {
	if r.roster.root() == nil {
		return nil
	}
	query := statusQuery{Cluster: e.ID, Lineage: true}
	for _, machine := range r.roster.survey(r.ctx, query, nil) {
		c := machine.Clusters[e.ID]
		// Only the catalog decides whether a recovery replaces this member's data.
		foreign := table.ConfigIndex != 0 && c.Voters != nil && c.Lineage != table.Lineage
		if foreign || c.ConfigIndex <= uint64(table.ConfigIndex) ||
			slices.Contains(c.Members, in.ID()) {
			continue
		}
		if table.ConfigIndex == 0 {
			r.retire(neverJoined)
		} else {
			r.retire("the logical cluster has removed this member")
		}
		return nil
	}
	return nil
}

// retire stops a superseded member, whose files the next plan sets aside.
func (r *runner) retire(reason string) {
	r.stop()
	r.superseded = reason
	signal(r.wake)
}

// lead performs the leader's share: it removes members that cannot leave on their own, follows the
// addresses in the root's member list, and hands over to the preferred machine.
func (r *runner) lead(in *instance, e *Entry, table store.MemberTable, p placement) error {
	for _, row := range p.extra {
		recorded, _ := in.MemberTable().Lookup(row.ID) // a replaced member has no name in row
		if !in.reachable(row.ID) && p.mayRemove(row, recorded.Name) {
			return r.reconfigure(in, membership.Change{
				If: table.ConfigIndex, Remove: []group.MemberID{row.ID},
			})
		}
	}
	for _, row := range r.roster.located(table) {
		// A connection outlasts a change of the URLs, so it does not show that they are right.
		if old, _ := table.Lookup(row.ID); !slices.Equal(old.PeerURLs, row.PeerURLs) &&
			p.settled() && (!in.reachable(row.ID) || r.roster.root().Local.HasLeader()) {
			return r.reconfigure(in, membership.Change{
				If: table.ConfigIndex, Set: []store.Member{row},
			})
		}
	}
	var preferred store.Member
	for _, row := range table.Rows {
		if row.Name == r.preferred && !row.IsLearner {
			preferred = row
		}
	}
	since := in.ConnectedSince(preferred.ID) // zero for this member and for none
	if since.IsZero() || e.Phase == active && time.Since(since) < settleTime ||
		min(time.Since(since), time.Since(r.preferredSince)) > transferWindow {
		return nil
	}
	return r.transfer(in, table, r.preferred)
}

// followWitness gives the cluster a witness wherever the root has one. busy is set while the result
// is expected soon.
func (r *runner) followWitness(in *instance, connected bool) (busy bool, err error) {
	root := r.roster.root()
	if root == nil || root.Local.ServedFor() == 0 ||
		in.FeatureLevel() < settingsLevel {
		return false, nil
	}
	pending, err := in.server.Witness.Follow(r.ctx, connected)
	if err != nil { // the member's findings report it, and the cluster works without a witness
		return false, waiting{err}
	}
	return pending && in.ServedFor() < witnessTimeout, nil
}

// witnessModel implements server.Logical.WitnessModel.
func (r *runner) witnessModel() (*witnessctl.Controller, int) {
	if !r.roster.atSettingsLevel() {
		return nil, 0
	}
	return r.roster.root().Witness.Controller, len(r.entry.Load().Machines)
}

// transfer hands leadership to a machine.
func (r *runner) transfer(in *instance, table store.MemberTable, machine string) error {
	i := slices.IndexFunc(table.Rows, func(m store.Member) bool {
		return m.Name == machine && !m.IsLearner
	})
	if i < 0 || !r.archiveCatchUp(in) {
		return nil
	}
	ctx, cancel := context.WithTimeout(r.ctx, transferTimeout)
	defer cancel()
	// Writes wait during a transfer, so it must not begin while the target is catching up.
	if !in.server.Cluster.CaughtUp(ctx, table.Rows[i].ID) {
		return nil
	}
	if err := in.Replica().TransferLeadership(ctx, table.Rows[i].ID); err != nil {
		return waiting{fmt.Errorf("failed to transfer leadership to %s: %w", machine, err)}
	}
	return nil
}

// archiveCatchUp reports whether a new leader could continue the backup without a gap.
func (r *runner) archiveCatchUp(in *instance) bool {
	ctx, cancel := context.WithTimeout(r.ctx, archiveTimeout)
	defer cancel()
	return in.archiveApplied(ctx)
}

func (r *runner) reconfigure(in *instance, c membership.Change) error {
	_, err := in.server.Cluster.Manager.Change(r.ctx, c)
	if errors.Is(err, membership.ErrUnhealthy) {
		return waiting{err}
	}
	for _, expected := range []error{
		replica.ErrRemoved, replica.ErrStopped, replica.ErrConfigChanged, replica.ErrReconfiguring,
	} {
		if errors.Is(err, expected) {
			return nil
		}
	}
	return err
}
