package auth

import (
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/proto"
)

// Table is the content of a State, for import and export. It omits the sign-outs, which matter only
// to open streams.
type Table struct {
	Enabled  bool
	Revision uint64
	// Users, which include their password hashes, and Roles are sorted by name. The messages must
	// not be modified.
	Users []*authpb.User
	Roles []*authpb.Role
}

// Table returns the content of the state.
func (s *State) Table() Table {
	t := Table{Enabled: s.enabled, Revision: s.revision}
	for _, name := range slices.Sorted(maps.Keys(s.users)) {
		t.Users = append(t.Users, s.users[name])
	}
	for _, name := range slices.Sorted(maps.Keys(s.roles)) {
		t.Roles = append(t.Roles, s.roles[name])
	}
	return t
}

// Records calls set for each record of an imported table, in a deterministic order. If the table is
// inconsistent, it returns ErrMalformed without calling set.
func (t Table) Records(set func(key, value []byte) error) error {
	s := Empty()
	w := &Writer{private: true, state: s, users: make(map[string]bool),
		roles: make(map[string]bool)}
	s.enabled, s.revision = t.Enabled, max(t.Revision, firstRevision)
	for _, r := range t.Roles {
		s.roles[string(r.Name)], w.roles[string(r.Name)] = r, true
	}
	for _, u := range t.Users {
		u := proto.Clone(u).(*authpb.User)
		slices.Sort(u.Roles)
		s.users[string(u.Name)], w.users[string(u.Name)] = u, true
	}
	if t.Enabled && !s.hasRole(Root, Root) {
		return fmt.Errorf("%w: authentication is enabled, but there is no user %s with the role %s",
			ErrMalformed, Root, Root)
	}
	return w.Records(set, nil)
}
