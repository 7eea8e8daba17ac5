package logical

import (
	"slices"

	"github.com/kvorum/kvorum/internal/kv/store"
)

// The root's member list is the source of all addresses. While "kvorum member replace" runs, two
// machines can have one name. A cluster treats that as a move: the new machine joins, the member on
// the old one leaves, and only then does the root exchange the two.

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
func (m *Machine) rootMembers() []store.Member {
	root := m.root.Load()
	if root == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(root.Local.Members()), store.Member.Pending)
}

// addresses maps the name of a machine to its peer URLs.
type addresses = map[string][]string

// currentURLs returns the machines on which members should run. replaced has those whose successor
// has taken over their name.
func (m *Machine) currentURLs() (current, replaced addresses) {
	rows := m.rootMembers()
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
func (m *Machine) peerURLs() addresses {
	urls, _ := m.currentURLs()
	delete(urls, m.name)
	for _, row := range m.rootMembers() {
		if row.ID == m.root.Load().Local.ID() {
			urls[row.Name] = row.PeerURLs
		}
	}
	return urls
}

// otherMachines returns the peer URLs of all other machines. Those with one name share an element.
func (m *Machine) otherMachines() addresses {
	urls, own, rows := make(addresses), m.peerURLs()[m.name], m.rootMembers()
	for _, row := range rows {
		if isMachine(rows, row) && !slices.Equal(row.PeerURLs, own) {
			urls[row.Name] = append(urls[row.Name], row.PeerURLs...)
		}
	}
	return urls
}

// memberTable returns the members of a cluster. A member that has been succeeded by one on the new
// machine has no name in the result, so it counts as being on a machine that no entry lists.
func (m *Machine) memberTable(in *instance) store.MemberTable {
	table := in.MemberTable()
	rows := table.Rows
	for i, old := range rows {
		for _, next := range rows {
			if next.Name != old.Name || slices.Equal(next.PeerURLs, old.PeerURLs) ||
				next.Replaces == old.ID { // the promotion removes old
				continue
			}
			if current, _ := m.currentURLs(); slices.Equal(next.PeerURLs, current[next.Name]) {
				table.Rows = slices.Clone(table.Rows)
				table.Rows[i].Name = ""
			}
		}
	}
	return table
}

// located returns the members whose machines are known, with the current URLs of those machines.
func (m *Machine) located(table store.MemberTable) (rows []store.Member) {
	current, replaced := m.currentURLs()
	for _, row := range table.Rows {
		if row.PeerURLs = current[row.Name]; len(row.PeerURLs) > 0 && replaced[row.Name] == nil {
			rows = append(rows, row)
		}
	}
	return rows
}
