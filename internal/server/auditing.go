package server

import (
	"context"
	"errors"
	"fmt"
	"path"
	"regexp"
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/server/access"
	"github.com/kvorum/kvorum/internal/server/audit"
	"github.com/kvorum/kvorum/internal/server/traffic"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// This file decides what the audit log records. Events are built from named fields of a request,
// never from the whole message, so that a value or a password cannot get into one.

// hidden replaces a text that may be a secret.
const hidden = "***"

var (
	// urlUser matches the user name and the password in a URL. A password that is not escaped can
	// contain slashes.
	urlUser = regexp.MustCompile(`://\S*@`)
	// invalidURL matches an error of url.Parse, whose reason quotes parts of the URL.
	invalidURL = regexp.MustCompile(`parse ".*@.*`)
)

func hideURLUsers(text string) string {
	text = invalidURL.ReplaceAllString(text, "a URL with credentials cannot be parsed")
	return urlUser.ReplaceAllString(text, "://"+hidden+"@")
}

func (s *Server) openAudit() (err error) {
	if s.cfg.Audit != nil {
		s.audit, err = audit.Open(*s.cfg.Audit, s.cfg.Name, s.cfg.Logger)
	}
	return err
}

func (s *Server) closeAudit() {
	if s.audit != nil {
		s.audit.Close()
	}
}

// AuditStats returns the counters of the audit log, which are zero if there is none.
func (s *Server) AuditStats() audit.Stats {
	if s.audit == nil {
		return audit.Stats{}
	}
	return s.audit.Stats()
}

// addAuditStatus reports whether there is an audit log. It reports a failing one as an error if
// requests are rejected because of it, and otherwise returns a warning.
func (s *Server) addAuditStatus(resp *pb.StatusResponse) (warnings []string) {
	memberspb.SetAudited(resp, s.audit != nil)
	if s.audit == nil {
		return nil
	}
	if err := s.audit.Check(); err != nil {
		resp.Errors = append(resp.Errors, err.Error())
	} else if s.audit.Stats().Failing {
		warnings = append(warnings, "the audit log cannot be written, and events may be lost: "+
			"check the disk of --audit-log")
	}
	return warnings
}

// record completes an event with its caller and its outcome, and appends it to the audit log.
func (s *Server) record(e *audit.Event, who auth.Caller, err error) {
	e.Certificate, e.Client, e.API = who.Client.Certificate, who.Client.Address(),
		who.Client.API.String()
	if e.User == "" && e.Type != audit.Login {
		e.User = s.authorizer.UserOf(who)
	}
	e.Outcome = outcomeOf(e.Type, err)
	if err != nil {
		e.Error = hideURLUsers(err.Error())
	}
	for i, d := range e.Details {
		if d.Name != "key" && d.Name != "range_end" && d.Name != "prefix" {
			e.Details[i].Value = hideURLUsers(d.Value)
		}
	}
	if who.HasPassword && e.Type != audit.Login && access.IsLoginFailure(err) {
		e.Type, e.User = audit.Login, s.authorizer.ExistingUser(who.User)
	}
	s.audit.Record(e)
}

func outcomeOf(kind audit.Type, err error) audit.Outcome {
	switch {
	case err == nil, errors.Is(err, ErrResponseOmitted):
		return audit.OK
	case access.IsDenial(err):
		return audit.Denied
	case errors.Is(err, replica.ErrUnknown), errors.Is(err, replica.ErrBroken),
		errors.Is(err, ErrTransferTimeout):
		return audit.Unknown
	case kind == audit.Admin && (errors.Is(err, context.Canceled) || errors.Is(err, ErrTimeout) ||
		errors.Is(err, context.DeadlineExceeded) || errors.Is(err, replica.ErrStopped)):
		return audit.Unknown // it may consist of several steps
	}
	return audit.Failed
}

// isAudited reports whether a request of Begin is recorded even if it is not denied.
func (s *Server) isAudited(req proto.Message, write bool) bool {
	if write {
		return true
	}
	found := false
	walkCompares(req, func(c *pb.Compare) {
		found = found || s.audit.RecordsRead(c.GetKey(), c.GetRangeEnd())
	})
	traffic.Walk(req, nil, func(req, _ any) {
		key, end, ok := traffic.KeysOf(req)
		found = found || ok && s.audit.RecordsRead(key, end)
	})
	return found
}

// walkCompares calls visit for the compares of a transaction and of those nested in it.
func walkCompares(req proto.Message, visit func(*pb.Compare)) {
	txn, _ := req.(*pb.TxnRequest)
	for _, c := range txn.GetCompare() {
		visit(c)
	}
	for _, ops := range [...][]*pb.RequestOp{txn.GetSuccess(), txn.GetFailure()} {
		for _, op := range ops {
			if inner := op.GetRequestTxn(); inner != nil {
				walkCompares(inner, visit)
			}
		}
	}
}

// auditRequest records a request of Begin.
func (s *Server) auditRequest(t *tracked, resp proto.Message, err error) {
	if !s.isAudited(t.req, t.write) && !access.IsDenial(err) {
		return
	}
	e := &audit.Event{Type: audit.Read, Operation: operationOf(t.req), User: t.user}
	if t.write {
		e.Type = audit.Write
	}
	if err != nil {
		resp = nil
	} else if r, ok := resp.(withHeader); ok {
		e.Revision = r.GetHeader().GetRevision()
	}
	traffic.Walk(t.req, resp, func(req, resp any) {
		if key, end, ok := traffic.KeysOf(req); ok {
			deleted, _ := resp.(*pb.DeleteRangeResponse)
			k := audit.Key{
				Operation: operationOf(req.(proto.Message)), Key: key, End: end,
				Deleted: deleted.GetDeleted(),
			}
			if put, _ := req.(*pb.PutRequest); put.GetLease() != 0 {
				k.Lease = hexID(put.Lease)
			}
			e.AddKey(k)
		}
	})
	if w, ok := t.op.(*pendingWrite); ok && w.revoked != nil {
		addDeletedKeys(e, *w.revoked)
	}
	walkCompares(t.req, func(c *pb.Compare) {
		e.AddKey(audit.Key{Operation: "Compare", Key: c.GetKey(), End: c.GetRangeEnd()})
	})
	switch r := t.req.(type) {
	case *pb.CompactionRequest:
		e.Type, e.Operation = audit.Admin, "Compact"
		e.Details = details("revision", r.Revision)
	case *pb.PutRequest:
		if r.Lease != 0 {
			e.Details = details("lease", hexID(r.Lease))
		}
	case *pb.LeaseGrantRequest:
		e.Details = details("lease", hexID(r.ID), "ttl", r.TTL)
	case *pb.LeaseRevokeRequest:
		e.Details = details("lease", hexID(r.ID))
	case *pb.LeaseKeepAliveRequest:
		e.Type, e.Details = audit.Access, details("lease", hexID(r.ID))
	}
	s.record(e, *t.who, err)
}

// auditExpiry records that this member, as the leader, has revoked an expired lease.
func (s *Server) auditExpiry(id lease.ID, keys []string) {
	e := &audit.Event{
		Type: audit.Write, Operation: "LeaseExpire", Outcome: audit.OK, Client: "internal",
		Details: details("lease", hexID(int64(id))),
	}
	addDeletedKeys(e, keys)
	s.audit.Record(e)
}

func addDeletedKeys(e *audit.Event, keys []string) {
	for _, key := range keys {
		e.AddKey(audit.Key{Operation: "DeleteRange", Key: []byte(key), Deleted: 1})
	}
}

// operationOf returns the name of a request's RPC, such as Put.
func operationOf(req proto.Message) string {
	name := string(req.ProtoReflect().Descriptor().Name())
	return strings.TrimSuffix(name, "Request")
}

// allowRead runs the permission check of a read that does not pass through Begin, and records the
// read if it is denied or its keys are audited.
func (s *Server) allowRead(
	ctx context.Context, operation string, key, end []byte, check func() error,
) error {
	err := check()
	if s.audit == nil || !s.audit.RecordsRead(key, end) && !access.IsDenial(err) {
		return err
	}
	if err == nil {
		err = s.audit.Check()
	}
	s.record(&audit.Event{
		Type: audit.Read, Operation: operation,
		Keys: []audit.Key{{Operation: "Range", Key: key, End: end}},
	}, auth.CallerFrom(ctx), err)
	return err
}

// beginAdmin starts an administrative operation, which requires the root role. Unless it returns an
// error, the caller must defer end with the address of its own error. arguments are pairs of a name
// and a value for the audit log.
func (s *Server) beginAdmin(
	ctx context.Context, operation string, arguments ...any,
) (end func(*error), err error) {
	end, err = s.beginAudit(ctx, operation, arguments...)
	if err != nil {
		return nil, err
	}
	_, err = s.authorizer.AllowCaller(ctx, auth.CallerFrom(ctx), (*auth.State).RequireAdmin)
	if err != nil {
		end(&err)
	}
	return end, err
}

// beginAudit is like beginAdmin, for an operation that authorizes its caller itself.
func (s *Server) beginAudit(
	ctx context.Context, operation string, arguments ...any,
) (end func(*error), err error) {
	who := auth.CallerFrom(ctx)
	if s.audit == nil || who.IsInternal() {
		return func(*error) {}, nil
	}
	// Identify the user first, because the operation may invalidate the credentials.
	e := &audit.Event{
		Type: audit.Admin, Operation: operation, User: s.authorizer.UserOf(who),
		Details: details(arguments...),
	}
	accounts := s.store.Auth()
	end = func(err *error) {
		if *err != nil {
			hideUnknownNames(e, accounts)
		}
		s.record(e, who, *err)
	}
	if err = s.audit.Check(); err != nil {
		end(&err)
	}
	return end, err
}

// hideUnknownNames removes the user and role names that do not exist from a failed request, because
// a mistyped name is often a password, or NAME:PASSWORD. A new name is kept up to its first colon.
func hideUnknownNames(e *audit.Event, accounts *auth.State) {
	for i, d := range e.Details {
		exists := func(name string) bool {
			_, err := accounts.RolesOf(name)
			if d.Name == "role" {
				_, err = accounts.PermissionsOf(name)
			}
			return err == nil
		}
		if d.Name != "user" && d.Name != "role" || exists(d.Value) {
			continue
		}
		name, _, hasColon := strings.Cut(d.Value, ":")
		switch {
		case !exists(name) && e.Operation != "UserAdd" && e.Operation != "RoleAdd":
			e.Details[i].Value = hidden
		case hasColon:
			e.Details[i].Value = name + ":" + hidden
		}
	}
}

// AuditShutdown records a client's request to stop this member. The caller has authorized it.
func (s *Server) AuditShutdown(ctx context.Context) {
	if s.audit != nil {
		s.record(&audit.Event{Type: audit.Admin, Operation: "Shutdown"}, auth.CallerFrom(ctx), nil)
	}
}

// command proposes a Raft command that this package built, for the caller in ctx.
func (s *Server) command(
	ctx context.Context, req *pb.InternalRaftRequest,
) (_ proto.Message, err error) {
	who := auth.CallerFrom(ctx)
	if s.audit != nil && !who.IsInternal() {
		operation, arguments := describeCommand(req)
		end, rejected := s.beginAudit(ctx, operation, arguments...)
		if rejected != nil {
			return nil, rejected
		}
		defer end(&err)
	}
	return s.Wait(ctx, s.beginWrite(who, req, nil))
}

// describeCommand returns the name and the arguments of an administrative command.
func describeCommand(req *pb.InternalRaftRequest) (operation string, arguments []any) {
	switch r := req; {
	case r.Alarm != nil:
		return "Alarm", []any{"action", r.Alarm.Action, "alarm", r.Alarm.Alarm,
			"member", group.MemberID(r.Alarm.MemberID)}
	case r.AuthEnable != nil:
		return "AuthEnable", nil
	case r.AuthDisable != nil:
		return "AuthDisable", nil
	case r.AuthUserAdd != nil:
		return "UserAdd", []any{"user", r.AuthUserAdd.Name}
	case r.AuthUserDelete != nil:
		return "UserDelete", []any{"user", r.AuthUserDelete.Name}
	case r.AuthUserChangePassword != nil:
		return "UserChangePassword", []any{"user", r.AuthUserChangePassword.Name}
	case r.AuthUserGrantRole != nil:
		return "UserGrantRole",
			[]any{"user", r.AuthUserGrantRole.User, "role", r.AuthUserGrantRole.Role}
	case r.AuthUserRevokeRole != nil:
		return "UserRevokeRole",
			[]any{"user", r.AuthUserRevokeRole.Name, "role", r.AuthUserRevokeRole.Role}
	case r.AuthRoleAdd != nil:
		return "RoleAdd", []any{"role", r.AuthRoleAdd.Name}
	case r.AuthRoleDelete != nil:
		return "RoleDelete", []any{"role", r.AuthRoleDelete.Role}
	case r.AuthRoleGrantPermission != nil:
		p := r.AuthRoleGrantPermission.Perm
		return "RoleGrantPermission", []any{"role", r.AuthRoleGrantPermission.Name,
			"permission", p.GetPermType(), "key", string(p.GetKey()),
			"range_end", string(p.GetRangeEnd())}
	case r.AuthRoleRevokePermission != nil:
		p := r.AuthRoleRevokePermission
		return "RoleRevokePermission",
			[]any{"role", p.Role, "key", string(p.Key), "range_end", string(p.RangeEnd)}
	}
	ext, _ := command.ExtensionOf(req) // this package has just encoded it
	switch q := ext.Quota; {
	case q == nil:
		return "Command", nil
	case q.Deletes():
		return "QuotaDelete", []any{"prefix", q.Prefix}
	default:
		return "QuotaSet", []any{"prefix", q.Prefix, "max_keys", q.MaxKeys, "max_bytes", q.MaxBytes}
	}
}

// describeChange lists the steps of a membership change.
func describeChange(c membership.Change) (steps []string) {
	for _, m := range c.New {
		steps = append(steps, "add "+m.Name+" at "+strings.Join(m.PeerURLs, " "))
	}
	for _, m := range c.Set {
		steps = append(steps, "update "+m.ID.String()+" at "+strings.Join(m.PeerURLs, " "))
	}
	for _, id := range c.Learn {
		steps = append(steps, "demote "+id.String())
	}
	for _, id := range c.Remove {
		steps = append(steps, "remove "+id.String())
	}
	return steps
}

// auditLogin records the result of a login or a logout.
func (s *Server) auditLogin(ctx context.Context, operation, user string, err error) {
	if s.audit != nil {
		s.record(&audit.Event{Type: audit.Login, Operation: operation, User: user},
			auth.CallerFrom(ctx), err)
	}
}

// auditDenied records a denied request that has no record of its own.
func (s *Server) auditDenied(ctx context.Context, err error) {
	if s.audit == nil {
		return
	}
	operation := auth.RouteFrom(ctx)
	if method, ok := grpc.Method(ctx); ok && operation == "" {
		operation = path.Base(method)
	}
	s.record(&audit.Event{Type: audit.Access, Operation: operation}, auth.CallerFrom(ctx), err)
}

// details converts pairs of a name and a value.
func details(pairs ...any) (out []audit.Detail) {
	for i := 0; i < len(pairs); i += 2 {
		value := fmt.Sprint(pairs[i+1])
		if list, ok := pairs[i+1].([]string); ok {
			value = strings.Join(list, ",")
		}
		out = append(out, audit.Detail{Name: pairs[i].(string), Value: value})
	}
	return out
}

// hexID formats a lease ID as the CLI does.
func hexID(id int64) string { return strconv.FormatUint(uint64(id), 16) }
