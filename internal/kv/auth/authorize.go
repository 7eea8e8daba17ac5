package auth

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Identity is an authenticated caller: a user name, and the auth revision at which the credentials
// were issued. The zero Identity is anonymous.
type Identity struct {
	User     string
	Revision uint64
	// PasswordID is the State.PasswordID with which a JWT was issued. It is empty for other
	// credentials, and for the JWTs of other issuers.
	PasswordID string
}

// Leases looks up the keys attached to a lease. The keys are in no particular order, and an unknown
// lease has none.
type Leases interface {
	AttachedKeys(lease int64) []string
	// AttachedSpan returns, in constant time, inclusive bounds of those keys. They may be wider.
	AttachedSpan(lease int64) (first, last string)
}

// Checker authorizes the requests of one caller. Each method checks every part of its request. The
// table in package command assigns a method to each operation.
type Checker struct {
	state    *State
	identity Identity
	leases   Leases
}

// Checker returns the Checker for a caller. leases may be nil if there are no leases.
func (s *State) Checker(id Identity, leases Leases) Checker { return Checker{s, id, leases} }

// RequireUser returns an error unless the caller is an existing user.
func (s *State) RequireUser(id Identity) error {
	switch {
	case !s.enabled:
		return nil
	case id.User == "":
		return ErrUserEmpty
	case s.users[id.User] == nil:
		return ErrPermissionDenied
	}
	return nil
}

// RequireAdmin returns an error unless the caller has the root role. As in etcd, it ignores the
// auth revision, so the member that receives a JWT must first call CheckJWT.
func (s *State) RequireAdmin(id Identity) error {
	switch {
	case !s.enabled:
		return nil
	case id.User == "":
		return ErrUserEmpty
	case s.users[id.User] == nil:
		return ErrUserNotFound
	case !s.hasRole(id.User, Root):
		return ErrPermissionDenied
	}
	return nil
}

// ReadUser returns an error unless the caller may read the given user, which requires the root role
// or being that user.
func (s *State) ReadUser(id Identity, user string) error {
	if err := s.RequireAdmin(id); err != nil && (id.User == "" || id.User != user) {
		return err
	}
	return nil
}

// ReadRole returns an error unless the caller may read the given role, which requires the root role
// or that role.
func (s *State) ReadRole(id Identity, role string) error {
	if err := s.RequireAdmin(id); err != nil && !s.hasRole(id.User, role) {
		return err
	}
	return nil
}

// ReadKeys returns an error unless the caller may read or watch the range, which is given as in a
// RangeRequest.
func (s *State) ReadKeys(id Identity, key, end []byte) error {
	return s.keys(id, func(p *permissions) ranges { return p.read }, key, end)
}

// KeysOf returns the key ranges that the caller may read and those that it may write. Each list is
// sorted, and its ranges neither overlap nor touch.
func (s *State) KeysOf(id Identity) (read, write []KeyRange, err error) {
	if err := s.RequireUser(id); err != nil {
		return nil, nil, err
	}
	if s.RequireAdmin(id) == nil {
		all := []KeyRange{{Key: []byte{0}, End: []byte{0}}}
		return all, all, nil
	}
	p := s.permissionsOf(id.User)
	return p.read.list(), p.write.list(), nil
}

// ReadLease returns an error unless the caller may list the keys of a lease, which requires read
// permission for all of them.
func (s *State) ReadLease(id Identity, lease int64, leases Leases) error {
	return s.attached(id, lease, leases, s.ReadKeys)
}

// WriteLease returns an error unless the caller may attach a key to the lease, keep it alive or
// revoke it, which requires write permission for all of its keys.
func (s *State) WriteLease(id Identity, lease int64, leases Leases) error {
	return s.attached(id, lease, leases, s.writeKeys)
}

func (s *State) writeKeys(id Identity, key, end []byte) error {
	return s.keys(id, func(p *permissions) ranges { return p.write }, key, end)
}

func (s *State) attached(
	id Identity, lease int64, leases Leases, check func(Identity, []byte, []byte) error,
) error {
	if !s.enabled {
		return nil
	}
	if err := s.RequireUser(id); err != nil {
		return err
	}
	if leases == nil || s.RequireAdmin(id) == nil {
		return nil
	}
	// One permission usually covers all keys, of which a lease can have very many.
	first, last := leases.AttachedSpan(lease)
	if check(id, []byte(first), []byte(last+"\x00")) == nil {
		return nil
	}
	for _, key := range leases.AttachedKeys(lease) {
		if err := check(id, []byte(key), nil); err != nil {
			return err
		}
	}
	return nil
}

func (s *State) keys(id Identity, kind func(*permissions) ranges, key, end []byte) error {
	switch {
	case !s.enabled:
		return nil
	case id.Revision == 0:
		return ErrUserEmpty
	case id.Revision < s.revision:
		return ErrOldRevision
	case s.users[id.User] == nil:
		return ErrPermissionDenied
	case s.hasRole(id.User, Root):
		return nil
	case kind(s.permissionsOf(id.User)).cover(spanOf(key, end)):
		return nil
	}
	return ErrPermissionDenied
}

func (c Checker) read(key, end []byte) error { return c.state.ReadKeys(c.identity, key, end) }

func (c Checker) write(key, end []byte) error { return c.state.writeKeys(c.identity, key, end) }

// Range requires read permission for the range.
func (c Checker) Range(m *pb.RangeRequest) error { return c.read(m.Key, m.RangeEnd) }

// Put requires write permission for the key, and read permission for its previous value.
func (c Checker) Put(m *pb.PutRequest) error {
	if err := c.write(m.Key, nil); err != nil {
		return err
	}
	if m.Lease != 0 {
		// Require permission for the lease's other keys, because they are deleted together with the
		// lease.
		if err := c.state.WriteLease(c.identity, m.Lease, c.leases); err != nil {
			return err
		}
	}
	if m.PrevKv {
		return c.read(m.Key, nil)
	}
	return nil
}

// DeleteRange requires write permission for the range, and read permission for previous values.
func (c Checker) DeleteRange(m *pb.DeleteRangeRequest) error {
	if err := c.write(m.Key, m.RangeEnd); err != nil {
		return err
	}
	if m.PrevKv {
		return c.read(m.Key, m.RangeEnd)
	}
	return nil
}

// Txn checks both branches, so that a permission error does not reveal which one would be taken.
func (c Checker) Txn(m *pb.TxnRequest) error {
	if m == nil {
		return ErrPermissionDenied
	}
	if c.state.enabled && c.identity.Revision == 0 {
		return ErrUserEmpty // even for an empty transaction
	}
	for _, compare := range m.Compare {
		if err := c.read(compare.GetKey(), compare.GetRangeEnd()); err != nil {
			return err
		}
	}
	for _, list := range [][]*pb.RequestOp{m.Success, m.Failure} {
		for _, op := range list {
			if err := c.operation(op); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c Checker) operation(op *pb.RequestOp) error {
	switch m := op.GetRequest().(type) {
	case *pb.RequestOp_RequestRange:
		if m.RequestRange != nil {
			return c.Range(m.RequestRange)
		}
	case *pb.RequestOp_RequestPut:
		if m.RequestPut != nil {
			return c.Put(m.RequestPut)
		}
	case *pb.RequestOp_RequestDeleteRange:
		if m.RequestDeleteRange != nil {
			return c.DeleteRange(m.RequestDeleteRange)
		}
	case *pb.RequestOp_RequestTxn:
		return c.Txn(m.RequestTxn)
	}
	return ErrPermissionDenied
}

// LeaseRevoke requires write permission for the lease's keys.
func (c Checker) LeaseRevoke(m *pb.LeaseRevokeRequest) error {
	return c.state.WriteLease(c.identity, m.ID, c.leases)
}

// Alarm lets every user list the alarms, and requires the root role to change them.
func (c Checker) Alarm(m *pb.AlarmRequest) error {
	if m.Action == pb.AlarmRequest_GET {
		return c.RequireUser()
	}
	return c.RequireAdmin()
}

// UserGet applies State.ReadUser.
func (c Checker) UserGet(m *pb.AuthUserGetRequest) error {
	return c.state.ReadUser(c.identity, m.Name)
}

// RoleGet applies State.ReadRole.
func (c Checker) RoleGet(m *pb.AuthRoleGetRequest) error {
	return c.state.ReadRole(c.identity, m.Role)
}

// RequireUser applies State.RequireUser.
func (c Checker) RequireUser() error { return c.state.RequireUser(c.identity) }

// RequireAdmin applies State.RequireAdmin.
func (c Checker) RequireAdmin() error { return c.state.RequireAdmin(c.identity) }

// Unguarded lists the requests that a release of etcd serves without credentials, although
// authentication is enabled.
type Unguarded struct {
	// Basic covers leases, the member list, alarms and compaction.
	Basic bool
	// Maintenance covers Status and MoveLeader.
	Maintenance bool
	// Disruptive is false if only reads and lease renewals among those requests are unguarded. The
	// list of leases then stays guarded too, because it would let anyone renew every lease.
	Disruptive bool
}
