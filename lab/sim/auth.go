package sim

import (
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/lab/sim/statemachine"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// clientUser is the user of the simulated clients. Its role, clientRole, may read and write
	// some of the keys.
	clientUser = "client"
	clientRole = "clients"
)

// attachAuthModel passes the entries that m applies to the authorization model.
func (m *member) attachAuthModel() {
	var ok bool
	if m.users, ok = m.state.(statemachine.Guarded); ok {
		m.users.OnApply(func(entries []group.Entry) {
			if m.captured == nil {
				m.w.authModel.applied(m, entries)
			}
		})
	}
}

// asRoot returns root's identity at m's current auth revision.
func (w *world) asRoot(m *member) auth.Identity {
	if m.users == nil {
		return auth.Identity{}
	}
	return auth.Identity{User: auth.Root, Revision: m.users.Auth().Revision()}
}

// identify returns the identity of c's request at m. The client keeps its token until it is
// rejected or randomly refreshed. Range reads and requests that must succeed use root.
func (w *world) identify(m *member, c *client, o *history.Operation) auth.Identity {
	if m.users == nil {
		return auth.Identity{}
	}
	if c.retry || o.End != "" {
		return w.asRoot(m)
	}
	if c.revision == 0 || w.rng.IntN(8) == 0 {
		c.revision = m.users.Auth().Revision()
	}
	return auth.Identity{User: clientUser, Revision: c.revision}
}

// deniesWrite sets the request's identity, and reports whether m rejects the write before proposing
// it.
func (w *world) deniesWrite(m *member, r *request, c *client) bool {
	r.caller = w.identify(m, c, &r.op)
	if m.users == nil || r.op.Kind == history.Get || r.op.Kind == history.Range {
		return false
	}
	table := m.users.Auth()
	denied := table.Enabled() &&
		command.OperationOf(statemachine.Request(&r.op)).Authorize(table, r.caller, nil) != nil
	if denied {
		w.counts[DeniedBefore]++
		c.revision = 0
	}
	return denied
}

// deniesRead reports whether m rejects a read that is about to be served.
func (w *world) deniesRead(m *member, r *request) bool {
	if m.users == nil || r.op.Kind == statemachine.KindLease {
		return false
	}
	table := m.users.Auth()
	denied := table.Enabled() && table.ReadKeys(r.caller, []byte(r.op.Key), []byte(r.op.End)) != nil
	if denied {
		w.counts[DeniedBefore]++
	}
	return denied
}

// authModel is a reference model of authorization. It evaluates every command once, in log order,
// and determines whether it must be denied.
type authModel struct {
	enabled  bool
	revision uint64
	allowed  map[string]bool // keys that clientUser may access
	alarmModel
	tenants  tenantModel
	index    group.Index // last index evaluated
	verdicts map[group.Index][]verdict
}

// verdict is the model's expected result for a command.
type verdict uint8

const (
	allowed verdict = iota
	denied
	noSpace
	overQuota
	notChecked // the command affects neither keys nor auth
)

func newAuthModel() authModel {
	return authModel{
		revision: 1, allowed: map[string]bool{}, alarmModel: alarmModel{full: map[uint64]bool{}},
		verdicts: map[group.Index][]verdict{}, tenants: newTenantModel(),
	}
}

// applied compares m's results for entries with the model.
func (g *authModel) applied(m *member, entries []group.Entry) {
	real := m.users.(statemachine.StoreMachine).Store
	for i := range entries {
		e := &entries[i]
		if e.Index > g.index {
			var verdicts []verdict
			for _, c := range e.Commands {
				req := statemachine.Decode(c)
				v := g.evaluate(req)
				if m.w.profile.tenants && (v == allowed || v == notChecked) &&
					!g.tenants.evaluate(req, real.MemberTable().ConfigIndex) {
					v = overQuota
				}
				verdicts = append(verdicts, v)
			}
			g.index, g.verdicts[e.Index] = e.Index, verdicts
		}
		if m.w.profile.tenants && i == len(entries)-1 && e.Index == g.index {
			if err := g.tenants.compare(real); err != nil {
				m.w.fail("member %s at entry %d: %w", m.id, e.Index, err)
				return
			}
		}
		if !e.Local || e.Config != nil {
			continue
		}
		for at, result := range e.Results {
			got, ok := result.(*store.Result)
			if !ok || at >= len(g.verdicts[e.Index]) {
				m.w.fail("member %s: result %d of entry %d is unexpected: %v", m.id, at, e.Index,
					result)
				return
			}
			if want := g.verdicts[e.Index][at]; want != notChecked &&
				((want == denied) != statemachine.IsDenied(got.Err) ||
					(want == noSpace) != statemachine.IsNoSpace(got.Err) ||
					(want == overQuota) != statemachine.IsOverQuota(got.Err)) {
				m.w.fail("member %s: command %d of entry %d, %v, returned %v; expected denied: "+
					"%v, out of space: %v, over a quota: %v (auth revision %d)",
					m.id, at, e.Index, statemachine.Decode(e.Commands[at]), got.Err, want == denied,
					want == noSpace, want == overQuota, g.revision)
				return
			}
			switch {
			case statemachine.IsDenied(got.Err):
				m.w.counts[DeniedAtApply]++
			case statemachine.IsNoSpace(got.Err):
				m.w.counts[WithoutSpace]++
			case statemachine.IsOverQuota(got.Err):
				m.w.counts[OverQuota]++
			}
		}
	}
}

// evaluate applies the next command in the log to the model. Auth changes always come from root.
// Key changes must be authenticated at the current auth revision.
func (g *authModel) evaluate(req *pb.InternalRaftRequest) verdict {
	who, key := req.Header.GetUsername(), keyOf(req)
	if ext, _ := command.ExtensionOf(req); (ext.Quota != nil || ext.Catalog != nil) &&
		g.enabled && who != auth.Root {
		return denied
	}
	if key == "" {
		g.alarmModel.change(req.Alarm)
		if !g.change(req) {
			return notChecked
		}
		return allowed
	}
	switch {
	case g.enabled && (who == "" || req.Header.GetAuthRevision() < g.revision):
		return denied
	case g.enabled && who != auth.Root && !g.allowed[key]:
		return denied
	case g.rejects(req):
		return noSpace
	}
	return allowed
}

func keyOf(req *pb.InternalRaftRequest) string {
	switch {
	case req.Put != nil:
		return string(req.Put.Key)
	case req.DeleteRange != nil:
		return string(req.DeleteRange.Key)
	case req.Txn != nil:
		return string(req.Txn.Compare[0].Key)
	}
	return ""
}

// change applies an auth change to the model. It reports whether req is an auth change.
func (g *authModel) change(req *pb.InternalRaftRequest) bool {
	switch {
	case req.AuthEnable != nil:
		g.enabled = true
	case req.AuthDisable != nil:
		if g.enabled {
			g.enabled = false
			g.revision++
		}
	case req.AuthRoleGrantPermission != nil:
		g.allowed[string(req.AuthRoleGrantPermission.Perm.Key)] = true
		g.revision++
	case req.AuthRoleRevokePermission != nil:
		if key := string(req.AuthRoleRevokePermission.Key); g.allowed[key] {
			delete(g.allowed, key)
			g.revision++
		}
	case req.AuthUserAdd != nil, req.AuthRoleAdd != nil, req.AuthUserGrantRole != nil:
		g.revision++
	default:
		return false
	}
	return true
}

// admin is the simulated administrator. It creates users and roles, and then grants and revokes
// permissions, enables and disables authentication, and raises and clears alarms.
type admin struct{ w *world }

// begin creates the initial users and roles.
func (g *admin) begin() {
	user := func(name string) *pb.InternalRaftRequest {
		return &pb.InternalRaftRequest{
			AuthUserAdd: &pb.AuthUserAddRequest{
				Name: name, Options: &authpb.UserAddOptions{NoPassword: true},
			},
		}
	}
	role := func(name string) *pb.InternalRaftRequest {
		return &pb.InternalRaftRequest{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: name}}
	}
	grant := func(user, role string) *pb.InternalRaftRequest {
		return &pb.InternalRaftRequest{
			AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: user, Role: role},
		}
	}
	g.all([]*pb.InternalRaftRequest{
		user(auth.Root), role(auth.Root), grant(auth.Root, auth.Root), user(clientUser),
		role(clientRole), grant(clientUser, clientRole),
	}, g.scheduleChange)
}

// all applies requests in order. It gives up after an unknown outcome, because no request may be
// applied twice.
func (g *admin) all(requests []*pb.InternalRaftRequest, done func()) {
	if len(requests) == 0 {
		done()
		return
	}
	g.submit(requests[0], func(outcome history.Outcome) {
		switch outcome {
		case history.Done:
			g.all(requests[1:], done)
		case history.Refused:
			g.all(requests, done)
		}
	})
}

// scheduleChange makes a random change after a random delay, and repeats.
func (g *admin) scheduleChange() {
	w := g.w
	w.after(drawMean(w.rng, time.Second), func() {
		if w.healing {
			g.disarm()
			return
		}
		key := fmt.Appendf(nil, "%s%d", lowestKey, w.rng.IntN(w.profile.keys))
		var req *pb.InternalRaftRequest
		switch n := w.rng.IntN(10); {
		case n < 4:
			req = &pb.InternalRaftRequest{
				AuthRoleGrantPermission: &pb.AuthRoleGrantPermissionRequest{
					Name: clientRole,
					Perm: &authpb.Permission{Key: key, PermType: authpb.Permission_READWRITE},
				},
			}
		case n < 6:
			req = &pb.InternalRaftRequest{
				AuthRoleRevokePermission: &pb.AuthRoleRevokePermissionRequest{
					Role: clientRole, Key: key,
				},
			}
		case n < 8:
			req = &pb.InternalRaftRequest{AuthEnable: &pb.AuthEnableRequest{}}
		case n < 9:
			req = g.alarm()
		default:
			req = &pb.InternalRaftRequest{AuthDisable: &pb.AuthDisableRequest{}}
		}
		g.submit(req, func(history.Outcome) { g.scheduleChange() })
	})
}

// submit sends a request to a random member.
func (g *admin) submit(req *pb.InternalRaftRequest, done func(history.Outcome)) {
	w := g.w
	m := pick(w.rng, w.active...)
	r := &request{op: history.Operation{Kind: statemachine.KindAuth, Node: m.id.String()}}
	r.done = func(o history.Operation) {
		if o.Outcome == history.Done {
			w.counts[AuthChanges]++
		}
		w.after(drawTime(w.rng, 0, 100*time.Millisecond), func() { done(o.Outcome) })
	}
	if !m.serves() {
		w.after(drawTime(w.rng, 0, 100*time.Millisecond), func() { r.finish(w, history.Refused) })
		return
	}
	if w.counts[AuthChanges]%4 == 3 {
		// A command replayed from etcd's log takes effect without an identity.
		req.Header = nil
		command.SetExtension(req, command.Extension{Replayed: true})
	} else {
		statemachine.Sign(req, w.asRoot(m))
	}
	r.command = statemachine.Encode(req)
	m.requests.add(m, r, writeTimeout)
}
