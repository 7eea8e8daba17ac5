package audit

import (
	"context"
	"fmt"
	"path"
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/member/access"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// This file decides what the audit log records. Events are built from named fields of a request,
// never from the whole message, so that a value or a password cannot get into one.

// hidden replaces a text that may be a secret.
const hidden = "***"

var (
	// urlUser matches the user name and the password in a URL. A password that is not escaped can
	// contain slashes.
	urlUser = textutil.Regexp(`://\S*@`)
	// invalidURL matches an error of url.Parse, whose reason quotes parts of the URL.
	invalidURL = textutil.Regexp(`parse ".*@.*`)
)

func hideURLUsers(text string) string {
	text = invalidURL().ReplaceAllString(text, "a URL with credentials cannot be parsed")
	return urlUser().ReplaceAllString(text, "://"+hidden+"@")
}

// Member is the member whose requests an Auditor records.
type Member interface {
	// UserOf returns the caller's user name, or "" if it is not known.
	UserOf(auth.Caller) string
	// ExistingUser returns name if that user exists, and otherwise "".
	ExistingUser(name string) string
	// Auth returns the current users and roles.
	Auth() *auth.State
	// Outcome classifies the result of a request.
	Outcome(Type, error) Outcome
}

// Auditor records a member's requests in a Log. Its methods are safe for concurrent use. A nil
// Auditor records nothing and rejects nothing.
type Auditor struct {
	log    *Log
	member Member
}

// NewAuditor returns an Auditor that takes ownership of log.
func NewAuditor(log *Log, member Member) *Auditor { return &Auditor{log, member} }

// Start is the Auditor's supervisor.Component. The log is closed last, so that it records the
// requests that fail because of the shutdown.
func (a *Auditor) Start(tasks *supervisor.Supervisor) { tasks.AfterStop(a.Close) }

// Close closes the log. Call it only if the Auditor is not started.
func (a *Auditor) Close() {
	if a != nil {
		a.log.Close()
	}
}

// Stats returns the counters of the log.
func (a *Auditor) Stats() Stats {
	if a == nil {
		return Stats{}
	}
	return a.log.Stats()
}

// Check returns ErrUnavailable while audited requests are rejected.
func (a *Auditor) Check() error {
	if a == nil {
		return nil
	}
	return a.log.Check()
}

// Observe reports an audit log that cannot be written.
func (a *Auditor) Observe() []health.Observation {
	if err := a.Check(); err != nil {
		return []health.Observation{{Code: health.AuditRejecting, Detail: err.Error()}}
	} else if a.Stats().Failing {
		return []health.Observation{{Code: health.AuditFailing}}
	}
	return nil
}

// record completes an event with its caller and its outcome, and appends it to the audit log.
func (a *Auditor) record(e *Event, who auth.Caller, err error) {
	e.Certificate, e.Client, e.API = who.Client.Certificate, who.Client.Address(),
		who.Client.API.String()
	if e.User == "" && e.Type != Login {
		e.User = a.member.UserOf(who)
	}
	e.Outcome = a.member.Outcome(e.Type, err)
	if err != nil {
		e.Error = hideURLUsers(err.Error())
	}
	for i, d := range e.Details {
		if d.Name != "key" && d.Name != "range_end" && d.Name != "prefix" {
			e.Details[i].Value = hideURLUsers(d.Value)
		}
	}
	if who.HasPassword && e.Type != Login && access.IsLoginFailure(err) {
		e.Type, e.User = Login, a.member.ExistingUser(who.User)
	}
	a.log.Record(e)
}

// Request is a key-value or lease request of a client.
type Request struct {
	Caller auth.Caller
	// User is "" if the caller has not been authenticated.
	User    string
	Message proto.Message
	Write   bool
	// Revoked lists the keys that a lease revocation has deleted.
	Revoked []string
}

// Admit returns ErrUnavailable if a request must be rejected because it cannot be recorded.
func (a *Auditor) Admit(req proto.Message, write bool) error {
	if a == nil || !a.isAudited(req, write) {
		return nil
	}
	return a.log.Check()
}

// isAudited reports whether a Request is recorded even if it is not denied.
func (a *Auditor) isAudited(req proto.Message, write bool) bool {
	if write {
		return true
	}
	found := false
	walkCompares(req, func(c *pb.Compare) {
		found = found || a.log.RecordsRead(c.GetKey(), c.GetRangeEnd())
	})
	traffic.Walk(req, nil, func(req, _ any) {
		key, end, ok := traffic.KeysOf(req)
		found = found || ok && a.log.RecordsRead(key, end)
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

// RecordRequest records a finished request, if it is audited or was denied.
func (a *Auditor) RecordRequest(call Request, resp proto.Message, err error) {
	if a == nil || !a.isAudited(call.Message, call.Write) && !access.IsDenial(err) {
		return
	}
	e := &Event{Type: Read, Operation: operationOf(call.Message), User: call.User}
	if call.Write {
		e.Type = Write
	}
	if err != nil {
		resp = nil
	} else if r, ok := resp.(interface{ GetHeader() *pb.ResponseHeader }); ok {
		e.Revision = r.GetHeader().GetRevision()
	}
	traffic.Walk(call.Message, resp, func(req, resp any) {
		if key, end, ok := traffic.KeysOf(req); ok {
			deleted, _ := resp.(*pb.DeleteRangeResponse)
			k := Key{
				Operation: operationOf(req.(proto.Message)), Key: key, End: end,
				Deleted: deleted.GetDeleted(),
			}
			if put, _ := req.(*pb.PutRequest); put.GetLease() != 0 {
				k.Lease = hexID(put.Lease)
			}
			e.AddKey(k)
		}
	})
	addDeletedKeys(e, call.Revoked)
	walkCompares(call.Message, func(c *pb.Compare) {
		e.AddKey(Key{Operation: "Compare", Key: c.GetKey(), End: c.GetRangeEnd()})
	})
	// A keep-alive is the only request that is not in the table of operations.
	if r, ok := call.Message.(*pb.LeaseKeepAliveRequest); ok {
		e.Type, e.Details = Access, details("lease", hexID(r.ID))
	} else {
		name, arguments := command.OperationOf(call.Message).Audit()
		e.Operation, e.Details = name, details(arguments...)
	}
	if _, ok := call.Message.(*pb.CompactionRequest); ok {
		e.Type = Admin
	}
	a.record(e, call.Caller, err)
}

// RecordExpiry records that this member, as the leader, has revoked an expired lease.
func (a *Auditor) RecordExpiry(id lease.ID, keys []string) {
	if a == nil {
		return
	}
	e := &Event{
		Type: Write, Operation: "LeaseExpire", Outcome: OK, Client: "internal",
		Details: details("lease", hexID(int64(id))),
	}
	addDeletedKeys(e, keys)
	a.log.Record(e)
}

func addDeletedKeys(e *Event, keys []string) {
	for _, key := range keys {
		e.AddKey(Key{Operation: "DeleteRange", Key: []byte(key), Deleted: 1})
	}
}

// operationOf returns the name of a request's RPC, such as Put.
func operationOf(req proto.Message) string {
	name := string(req.ProtoReflect().Descriptor().Name())
	return strings.TrimSuffix(name, "Request")
}

// AllowRead runs the permission check of a read that is not a Request, and records the read if it
// is denied or its keys are audited.
func (a *Auditor) AllowRead(
	ctx context.Context, operation string, key, end []byte, check func() error,
) error {
	err := check()
	if a == nil || !a.log.RecordsRead(key, end) && !access.IsDenial(err) {
		return err
	}
	if err == nil {
		err = a.log.Check()
	}
	a.record(&Event{
		Type: Read, Operation: operation,
		Keys: []Key{{Operation: "Range", Key: key, End: end}},
	}, auth.CallerFrom(ctx), err)
	return err
}

// Begin starts the record of an administrative operation. Unless it returns an error, the caller
// must defer end with the address of its own error. arguments are pairs of a name and a value.
func (a *Auditor) Begin(
	ctx context.Context, operation string, arguments ...any,
) (end func(*error), err error) {
	who := auth.CallerFrom(ctx)
	if a == nil || who.IsInternal() {
		return func(*error) {}, nil
	}
	// Identify the user first, because the operation may invalidate the credentials.
	e := &Event{
		Type: Admin, Operation: operation, User: a.member.UserOf(who),
		Details: details(arguments...),
	}
	accounts := a.member.Auth()
	end = func(err *error) {
		if *err != nil {
			hideUnknownNames(e, accounts)
		}
		a.record(e, who, *err)
	}
	if err = a.log.Check(); err != nil {
		end(&err)
	}
	return end, err
}

// hideUnknownNames removes the user and role names that do not exist from a failed request, because
// a mistyped name is often a password, or NAME:PASSWORD. A new name is kept up to its first colon.
func hideUnknownNames(e *Event, accounts *auth.State) {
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

// RecordShutdown records a client's request to stop this member. The caller has authorized it.
func (a *Auditor) RecordShutdown(ctx context.Context) {
	if a != nil {
		a.record(&Event{Type: Admin, Operation: "Shutdown"}, auth.CallerFrom(ctx), nil)
	}
}

// BeginCommand is like Begin, for an administrative Raft command.
func (a *Auditor) BeginCommand(
	ctx context.Context, req *pb.InternalRaftRequest,
) (end func(*error), err error) {
	if a == nil || auth.CallerFrom(ctx).IsInternal() {
		return func(*error) {}, nil
	}
	operation, arguments := command.OperationOf(req).Audit()
	return a.Begin(ctx, operation, arguments...)
}

// RecordLogin records the result of a login or a logout.
func (a *Auditor) RecordLogin(ctx context.Context, operation, user string, err error) {
	if a != nil {
		a.record(&Event{Type: Login, Operation: operation, User: user},
			auth.CallerFrom(ctx), err)
	}
}

// RecordDenial records a denied request that has no record of its own.
func (a *Auditor) RecordDenial(ctx context.Context, err error) {
	if a == nil {
		return
	}
	operation := auth.RouteFrom(ctx)
	if method, ok := grpc.Method(ctx); ok && operation == "" {
		operation = path.Base(method)
	}
	a.record(&Event{Type: Access, Operation: operation}, auth.CallerFrom(ctx), err)
}

// details converts pairs of a name and a value.
func details(pairs ...any) (out []Detail) {
	for i := 0; i < len(pairs); i += 2 {
		value := fmt.Sprint(pairs[i+1])
		if list, ok := pairs[i+1].([]string); ok {
			value = strings.Join(list, ",")
		}
		out = append(out, Detail{Name: pairs[i].(string), Value: value})
	}
	return out
}

// hexID formats a lease ID as the CLI does.
func hexID(id int64) string { return strconv.FormatUint(uint64(id), 16) }
