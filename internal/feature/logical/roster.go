package logical

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/feature/backup"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/replica/archive"
)

// The root's member list is the source of all addresses. While "kvorum member replace" runs, two
// machines can have one name. A cluster treats that as a move: the new machine joins, the member on
// the old one leaves, and only then does the root exchange the two.

// roster is what the root's member knows about the machines, and the means to query them. Its
// methods are safe for concurrent use.
type roster struct {
	name   string // of this machine
	member atomic.Pointer[member.Server]
	backup *backup.Archiver // the root's; set before member
	// scaledDown is the argument of Machine.Leave, or nil.
	scaledDown atomic.Pointer[func(machine string) bool]
}

// root returns the root's member, or nil before Machine.Attach. Members that have data run without
// it.
func (r *roster) root() *member.Server { return r.member.Load() }

// atSettingsLevel reports whether the root is known to have reached level.ClusterSettings.
func (r *roster) atSettingsLevel() bool {
	root := r.root()
	return root != nil && root.Local.FeatureLevel() >= level.ClusterSettings
}

// maxLevel keeps the feature level of a cluster from passing the root's, because any machine may
// have to host the cluster, or be rolled back.
func (r *roster) maxLevel() uint64 {
	if root := r.root(); root != nil {
		return max(root.Local.FeatureLevel(), level.Catalog)
	}
	return level.Catalog
}

// requireSettingsLevel rejects a setting that the feature level does not support yet.
func (r *roster) requireSettingsLevel(setting string) error {
	if !r.atSettingsLevel() {
		return rejected("%s requires feature level %d: upgrade and start all members, and run "+
			"them without --hold-upgrade", setting, level.ClusterSettings)
	}
	return nil
}

func (r *roster) hasWitness() bool { return r.root().Cluster.Witness.Exists() }

// rehearsal implements member.Policy.IsRehearsal.
func (r *roster) rehearsal() bool {
	root := r.root()
	return root != nil && root.Rehearsal()
}

// surveyLinks implements monitor.Network.SharedSurvey.
func (r *roster) surveyLinks(ctx context.Context) monitor.LossyLinks {
	root := r.root()
	if root == nil {
		return nil
	}
	return root.Monitor.Meter.Network.Survey(ctx)
}

// losesLargePackets reports whether the root has found that its link to a machine does that.
func (r *roster) losesLargePackets(machine string) bool {
	root := r.root()
	return root != nil && slices.ContainsFunc(root.Local.Members(), func(m store.Member) bool {
		return m.Name == machine && root.Monitor.Meter.Network.LosesLargePackets(m.ID)
	})
}

// retention returns the longest backup retention of any machine.
func (r *roster) retention(ctx context.Context) (archive.Retention, error) {
	root := r.root()
	if root == nil {
		return archive.Retention{}, errors.New("the root's member is not running")
	}
	return r.backup.Retention(ctx)
}

// isLeaving reports whether Leave has been called, and covers the named machine.
func (r *roster) isLeaving(name string) bool {
	gone := r.scaledDown.Load()
	return gone != nil && (*gone)(name)
}

// successor returns the member of the root that has started at another address to replace old.
func successor(rows []store.Member, old store.Member) (_ store.Member, found bool) {
	for _, row := range rows {
		if row.IsLearner && row.Replaces == old.ID && !row.Pending() &&
			!slices.Equal(row.PeerURLs, old.PeerURLs) {
			return row, true
		}
	}
	return store.Member{}, false
}

// successorNames maps each machine that is being replaced under another name to that name.
func successorNames(rows []store.Member) map[string]string {
	names := make(map[string]string)
	for _, row := range rows {
		if next, found := successor(rows, row); found && next.Name != row.Name {
			names[row.Name] = next.Name
		}
	}
	return names
}

// isMachine reports whether a member of the root has started, and is not merely the new identity of
// a machine that the root still lists.
func isMachine(rows []store.Member, m store.Member) bool {
	return !m.Pending() && !slices.ContainsFunc(rows, func(old store.Member) bool {
		return m.IsLearner && m.Replaces == old.ID && slices.Equal(m.PeerURLs, old.PeerURLs)
	})
}

// rootMembers returns the root's members that have started. It returns nil before Attach.
func (r *roster) rootMembers() []store.Member {
	root := r.root()
	if root == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(root.Local.Members()), store.Member.Pending)
}

// addresses maps the name of a machine to its peer URLs.
type addresses = map[string][]string

// currentURLs returns the machines on which members should run. replaced has those whose successor
// has taken over their name.
func (r *roster) currentURLs() (current, replaced addresses) {
	rows := r.rootMembers()
	current, replaced = make(addresses), make(addresses)
	for _, row := range rows {
		if next, found := successor(rows, row); found && next.Name == row.Name {
			replaced[row.Name] = row.PeerURLs
		} else {
			current[row.Name] = row.PeerURLs
		}
	}
	return current, replaced
}

// peerURLs is like currentURLs, but this machine's name always refers to this machine.
func (r *roster) peerURLs() addresses {
	urls, _ := r.currentURLs()
	delete(urls, r.name)
	for _, row := range r.rootMembers() {
		if row.ID == r.root().Local.ID() {
			urls[row.Name] = row.PeerURLs
		}
	}
	return urls
}

// otherMachines returns the peer URLs of all other machines. Those with one name share an element.
func (r *roster) otherMachines() addresses {
	urls, own, rows := make(addresses), r.peerURLs()[r.name], r.rootMembers()
	for _, row := range rows {
		if isMachine(rows, row) && !slices.Equal(row.PeerURLs, own) {
			urls[row.Name] = append(urls[row.Name], row.PeerURLs...)
		}
	}
	return urls
}

// memberTable returns the members of a cluster. A member that has been succeeded by one on the new
// machine has no name in the result, so it counts as being on a machine that no entry lists.
func (r *roster) memberTable(in *instance) store.MemberTable {
	table := in.MemberTable()
	rows := table.Rows
	for i, old := range rows {
		for _, next := range rows {
			if next.Name != old.Name || slices.Equal(next.PeerURLs, old.PeerURLs) ||
				next.Replaces == old.ID { // the promotion removes old
				continue
			}
			if current, _ := r.currentURLs(); slices.Equal(next.PeerURLs, current[next.Name]) {
				table.Rows = slices.Clone(table.Rows)
				table.Rows[i].Name = ""
			}
		}
	}
	return table
}

// located returns the members whose machines are known, with the current URLs of those machines.
func (r *roster) located(table store.MemberTable) (rows []store.Member) {
	current, replaced := r.currentURLs()
	for _, row := range table.Rows {
		row.PeerURLs = current[row.Name]
		if len(row.PeerURLs) > 0 && replaced[row.Name] == nil {
			rows = append(rows, row)
		}
	}
	return rows
}

// connected returns the other machines to which the root's member is connected.
func (r *roster) connected() (names []string) {
	for _, row := range r.rootMembers() {
		if root := r.root().Local; row.ID != root.ID() && root.Connected(row.ID) {
			names = append(names, row.Name)
		}
	}
	return names
}

// connectedFirst moves the other machines to the end, because each may take forwardTimeout.
func (r *roster) connectedFirst(machines []string) []string {
	last := without(machines, r.connected()...)
	return append(without(machines, last...), last...)
}
