package etcdapply

import (
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
)

// server models the checks of one etcd release after a restart.
type server struct {
	release
	state State
	// noSpace and corrupt are the alarms that the server enforces, and skipsAuth is set while
	// it checks no permissions. In etcd 3.5, they depend on the order of the alarm requests.
	noSpace, corrupt, skipsAuth bool
}

// loadAlarms enforces all active alarms.
func (s *server) loadAlarms() {
	s.noSpace = len(s.state.Alarms(pb.AlarmType_NOSPACE)) > 0
	s.corrupt = len(s.state.Alarms(pb.AlarmType_CORRUPT)) > 0
}

// followAlarm models an alarm request in etcd 3.5. The first alarm of one type replaces the
// enforcement of the other type, and disarming the last alarm of a type ends the enforcement of
// both.
func (s *server) followAlarm(r *pb.AlarmRequest) {
	if r.Alarm != pb.AlarmType_NOSPACE && r.Alarm != pb.AlarmType_CORRUPT {
		return
	}
	switch active := s.state.Alarms(r.Alarm); {
	case r.Action == pb.AlarmRequest_ACTIVATE && len(active) == 0:
		s.noSpace, s.corrupt = r.Alarm == pb.AlarmType_NOSPACE, r.Alarm == pb.AlarmType_CORRUPT
		s.skipsAuth = !s.has(authorizesDuringAlarms)
	case r.Action == pb.AlarmRequest_DEACTIVATE && len(active) == 1 &&
		active[0].MemberID == r.MemberID:
		s.noSpace, s.corrupt, s.skipsAuth = false, false, false
	}
}

// withoutNeedlessReads returns the request that the server checks and applies. Before 3.7,
// etcd removes the top-level reads of a transaction if no client waits for the response, so
// that these reads cannot make the transaction fail.
func (s *server) withoutNeedlessReads(req *pb.InternalRaftRequest) *pb.InternalRaftRequest {
	if req.Txn == nil || s.minor >= 7 {
		return req
	}
	isRead := func(op *pb.RequestOp) bool { return op.GetRequestRange() != nil }
	return &pb.InternalRaftRequest{Header: req.Header, Txn: &pb.TxnRequest{
		Compare: req.Txn.Compare,
		Success: slices.DeleteFunc(slices.Clone(req.Txn.Success), isRead),
		Failure: slices.DeleteFunc(slices.Clone(req.Txn.Failure), isRead),
	}}
}

// accepts reports whether a request changes state and passes the server's permission and
// alarm checks. The quota is not one of them: etcd applies a logged request that exceeds the
// quota, and only then returns an error and proposes the alarm.
func (s *server) accepts(req *pb.InternalRaftRequest) bool {
	if s.minor >= 6 {
		s.loadAlarms()
	}
	c := s.callerOf(req)
	switch {
	case req.Put != nil:
		return !s.corrupt && !s.noSpace && c.mayPut(req.Put)
	case req.DeleteRange != nil:
		return !s.corrupt && c.mayDelete(req.DeleteRange)
	case req.Txn != nil:
		return !s.corrupt && (!s.noSpace || !s.needsSpace(req.Txn)) && c.mayRun(req.Txn)
	case req.Compaction != nil:
		return !s.corrupt
	case req.LeaseGrant != nil:
		return !s.corrupt && !s.noSpace
	case req.LeaseRevoke != nil:
		return !s.corrupt && c.mayUseLease(req.LeaseRevoke.ID)
	case req.Alarm != nil:
		s.followAlarm(req.Alarm)
		return req.Alarm.Action != pb.AlarmRequest_GET
	case req.LeaseCheckpoint != nil, req.ClusterVersionSet != nil,
		req.ClusterMemberAttrSet != nil, req.DowngradeInfoSet != nil:
		return true
	case req.AuthRoleGrantPermission != nil:
		return c.isAdmin() &&
			(!s.has(validatesPermissions) || hasValidRange(req.AuthRoleGrantPermission.Perm))
	case req.AuthEnable != nil, req.AuthDisable != nil, req.AuthUserAdd != nil,
		req.AuthUserDelete != nil, req.AuthUserChangePassword != nil,
		req.AuthUserGrantRole != nil, req.AuthUserRevokeRole != nil, req.AuthRoleAdd != nil,
		req.AuthRoleDelete != nil, req.AuthRoleRevokePermission != nil:
		return c.isAdmin()
	}
	return false // a read, or a login: see Options.Logins
}

// needsSpace reports whether a transaction has a put in either branch.
func (s *server) needsSpace(txn *pb.TxnRequest) bool {
	return slices.ContainsFunc(operations(txn), func(op *pb.RequestOp) bool {
		nested := op.GetRequestTxn()
		return op.GetRequestPut() != nil ||
			nested != nil && s.has(countsNestedPuts) && s.needsSpace(nested)
	})
}

// operations returns the operations of both branches.
func operations(txn *pb.TxnRequest) []*pb.RequestOp {
	return slices.Concat(txn.Success, txn.Failure)
}

// hasValidRange reports whether the range of a permission is valid.
func hasValidRange(p *authpb.Permission) bool {
	return len(p.GetKey()) > 0 && !isEmptyRange(p.Key, p.RangeEnd)
}

// caller checks the permissions of the user who sent a request.
type caller struct {
	*server
	table    *auth.State
	identity auth.Identity
}

func (s *server) callerOf(req *pb.InternalRaftRequest) caller {
	c := caller{server: s, table: s.state.Auth(), identity: auth.Identity{
		User: req.Header.GetUsername(), Revision: req.Header.GetAuthRevision(),
	}}
	if s.skipsAuth {
		c.table = auth.Empty()
	}
	return c
}

func (c caller) isAdmin() bool { return c.table.RequireAdmin(c.identity) == nil }

func (c caller) mayRead(key, end []byte) bool {
	if isEmptyRange(key, end) {
		return c.mayRead(key, nil) && c.coversEmptyRange(authpb.Permission_READ, key, end)
	}
	return c.table.ReadKeys(c.identity, key, end) == nil
}

func (c caller) mayWrite(key, end []byte) bool {
	if isEmptyRange(key, end) {
		return c.mayWrite(key, nil) && c.coversEmptyRange(authpb.Permission_WRITE, key, end)
	}
	write := &pb.DeleteRangeRequest{Key: key, RangeEnd: end}
	return c.table.Checker(c.identity, nil).DeleteRange(write) == nil
}

// mayUseLease reports whether the caller may write all keys of a lease. A lease without keys
// is open to everyone, including anonymous callers.
func (c caller) mayUseLease(id int64) bool {
	return id == 0 || c.isAdmin() ||
		!slices.ContainsFunc(c.state.AttachedKeys(id), func(key string) bool {
			return !c.mayWrite([]byte(key), nil)
		})
}

func (c caller) mayPut(r *pb.PutRequest) bool {
	return c.mayWrite(r.Key, nil) && c.mayUseLease(r.Lease) && (!r.PrevKv || c.mayRead(r.Key, nil))
}

func (c caller) mayDelete(r *pb.DeleteRangeRequest) bool {
	return c.mayWrite(r.Key, r.RangeEnd) && (!r.PrevKv || c.mayRead(r.Key, r.RangeEnd))
}

func (c caller) mayRun(txn *pb.TxnRequest) bool {
	for _, compare := range txn.Compare {
		if !c.mayRead(compare.GetKey(), compare.GetRangeEnd()) {
			return false
		}
	}
	for _, op := range operations(txn) {
		allowed := true
		switch r := op.GetRequest().(type) {
		case *pb.RequestOp_RequestRange:
			allowed = c.mayRead(r.RequestRange.Key, r.RequestRange.RangeEnd)
		case *pb.RequestOp_RequestPut:
			allowed = c.mayWrite(r.RequestPut.Key, nil) &&
				(!c.has(authorizesTxnPuts) || c.mayPut(r.RequestPut))
		case *pb.RequestOp_RequestDeleteRange:
			allowed = c.mayDelete(r.RequestDeleteRange)
		case *pb.RequestOp_RequestTxn:
			allowed = !c.has(authorizesNestedTxns) || c.mayRun(r.RequestTxn)
		}
		if !allowed {
			return false
		}
	}
	return true
}
