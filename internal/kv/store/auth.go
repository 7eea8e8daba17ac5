package store

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// Tokens is notified of changes to simple tokens after they are committed. Its methods run on the
// apply goroutine and must not block.
type Tokens interface {
	// Apply applies the changes in order.
	Apply([]auth.TokenChange)
	// DropAll is called when a snapshot has replaced the database. It is then unknown which tokens
	// are still valid.
	DropAll()
}

// ObserveTokens registers t for token changes. Call it once, before the first Apply.
func (s *Store) ObserveTokens(t Tokens) { s.tokens = t }

// Auth returns the users and roles as of this member's applied index.
func (r *metadataReader) Auth() *auth.State {
	g := r.db.acquire()
	defer r.db.release(g)
	return g.auth.load()
}

// admit records the sender of a command in a.caller, and checks permissions and alarms. It does
// nothing for a replayed command, which has already passed etcd's checks.
func (a *applier) admit(c *command.Command) error {
	if c.Replayed {
		return nil
	}
	if a.auth.State().Enabled() {
		header := c.Request.Header
		a.caller = auth.Identity{User: header.GetUsername(), Revision: header.GetAuthRevision()}
		if err := a.authorize(c); err != nil {
			return err
		}
	}
	return a.alarms.checkAllowed(c.Operation)
}

// authorize checks the permissions of a.caller against the users and roles as of the current entry.
// The check that the server made when it proposed the request may be outdated (invariant R26).
func (a *applier) authorize(c *command.Command) error {
	state := a.auth.State()
	// Only the leader's own commands, such as the expiry of leases, have a term. The leader acts as
	// an administrator, so the permissions for the affected keys do not matter.
	if c.Term != 0 {
		return state.RequireAdmin(a.caller)
	}
	return c.Operation.Authorize(state, a.caller, leaseKeys{a.leases.table})
}

// leaseKeys adapts a lease table to auth.Leases.
type leaseKeys struct{ *lease.Table }

func (l leaseKeys) AttachedKeys(id int64) []string { return l.Attached(lease.ID(id)) }

func (l leaseKeys) AttachedSpan(id int64) (first, last string) { return l.Span(lease.ID(id)) }

// AttachedSpan implements auth.Leases.
func (r *metadataReader) AttachedSpan(id int64) (first, last string) {
	g := r.db.acquire()
	defer r.db.release(g)
	return g.leases.Span(lease.ID(id))
}

// AttachedKeys implements auth.Leases. It returns the keys attached to a lease as of this member's
// applied index.
func (r *metadataReader) AttachedKeys(id int64) []string {
	g := r.db.acquire()
	defer r.db.release(g)
	return g.leases.Attached(lease.ID(id))
}

// changeAuth executes a request of etcd's Auth service; data is its encoded form. isAuth is false
// if c is any other kind of request.
func (a *applier) changeAuth(
	c *command.Command, data []byte,
) (resp proto.Message, isAuth bool, err error) {
	req := c.Request
	a.auth.FeatureLevel = a.level.load()
	switch {
	case c.Replayed && req.AuthRoleGrantPermission != nil:
		isAuth = true
		err = a.auth.ReplayGrant(req.AuthRoleGrantPermission)
		if err == nil {
			resp = &pb.AuthRoleGrantPermissionResponse{}
		}
	case c.Replayed && req.Authenticate != nil:
		// etcd names a token after the index that precedes its entry, and the token must be the
		// same on etcd and Kvorum members.
		resp, isAuth, err = a.auth.Do(req, a.index-1)
	default:
		resp, isAuth, err = a.auth.Do(req, a.index)
	}
	if resp != nil {
		// Add the request to the rolling hash, so that the members' hashes differ if one interprets
		// it differently (invariant R30).
		a.Roll(data)
		setHeader(resp, revisionHeader(a.Revision()))
	}
	return resp, isAuth, err
}

// setHeader sets the header field of any response type that has one.
func setHeader(resp proto.Message, h *pb.ResponseHeader) {
	m := resp.ProtoReflect()
	if f := m.Descriptor().Fields().ByName("header"); f != nil {
		m.Set(f, protoreflect.ValueOfMessage(h.ProtoReflect()))
	}
}

// writeAuth adds the changed user and role records to the batch.
func (a *applier) writeAuth(b pebbledb.Batch) error {
	return a.auth.Records(b.Set, b.Delete)
}
