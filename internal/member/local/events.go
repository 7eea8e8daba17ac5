package local

import (
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// RaftEvents is like replica.Member.Events, with the members' names. There are no events before the
// cutover from etcd.
func (l *Member) RaftEvents(after uint64) []replica.Event {
	r := l.Replica()
	if r == nil {
		return nil
	}
	return r.Events(after, l.NameOf)
}

// NameOf returns a member's name. For one that has not started, it returns the peer URL, and for
// an unknown one the ID.
func (l *Member) NameOf(id group.MemberID) string {
	table := l.MemberTable()
	row, _ := table.Lookup(id)
	switch {
	case row.Replaces != 0 && row.Name != "": // it may have the name of the member that it replaces
		return "the new " + row.Name
	case id == l.ID():
		return l.Name()
	case row.Name != "":
		return row.Name
	case len(row.PeerURLs) > 0:
		return row.PeerURLs[0]
	case table.Removed(id):
		return "former member " + id.String()
	}
	return id.String()
}
