package takeover

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/lab/harness"
)

// quotaBytes is etcd's quota while it receives requests. One large put exceeds it.
const quotaBytes = 600 << 10

var (
	keys      = []string{"a", "a1", "a2", "b", "b1", "c", "c1", "d"}
	users     = []string{"u1", "u2", "u3"}
	roles     = []string{"r1", "r2", "r3"}
	passwords = []string{password, "other"}
)

// traffic sends random requests to etcd, one at a time. Many of them fail, on purpose.
type traffic struct {
	*migration
	sessions map[*harness.Member]*session
	withAuth bool
	// deterministic excludes the requests that etcd's own members apply differently, depending
	// on which one received the request and on when each was restarted.
	deterministic bool
	revision      int64

	addedVoter   bool
	sent, failed int
}

func newTraffic(m *migration) *traffic {
	tr := &traffic{
		migration: m, sessions: map[*harness.Member]*session{},
		withAuth: m.rng.IntN(3) > 0, deterministic: len(m.Members) > 1, revision: 1,
	}
	for _, member := range m.Members {
		tr.sessions[member] = m.dial(member)
	}
	s := tr.session()
	m.retry(func(ctx context.Context) error {
		status, err := s.Status(ctx, &pb.StatusRequest{})
		m.version = status.GetVersion()
		return err
	})
	if len(m.Members) == 1 && m.rng.IntN(8) == 0 {
		tr.grow()
	}
	s.addRoot()
	for i, user := range users[:2] {
		_, _ = s.UserAdd(m.ctx, &pb.AuthUserAddRequest{Name: user, Password: password})
		_, _ = s.RoleAdd(m.ctx, &pb.AuthRoleAddRequest{Name: roles[i]})
		_, _ = s.UserGrantRole(m.ctx, &pb.AuthUserGrantRoleRequest{User: user, Role: roles[i]})
		for range 3 {
			_ = tr.grantPermission(m.ctx, s, roles[i])
		}
	}
	if tr.withAuth {
		_, _ = s.AuthEnable(m.ctx, &pb.AuthEnableRequest{})
	}
	return tr
}

// grow adds a real learner and promotes it.
func (tr *traffic) grow() {
	s := tr.session()
	member := tr.NewJoiner(tr.Members...)
	added, err := s.MemberAdd(tr.ctx,
		&pb.MemberAddRequest{PeerURLs: []string{"http://" + member.Peer}, IsLearner: true})
	must(tr.T, err)
	tr.StartReady(member)
	tr.retry(func(ctx context.Context) error {
		_, err := s.MemberPromote(ctx, &pb.MemberPromoteRequest{ID: added.Member.ID})
		return unless(err, "can only promote a learner member")
	})
	tr.Members, tr.deterministic = append(tr.Members, member), true
	tr.sessions[member] = tr.dial(member)
}

// session returns the session of a random running member.
func (tr *traffic) session() *session {
	for {
		if member := pick(tr.rng, tr.Members...); member != tr.stopped {
			return tr.sessions[member]
		}
	}
}

func (tr *traffic) chance(in int) bool { return tr.rng.IntN(in) == 0 }

// step sends one request.
func (tr *traffic) step() {
	s := tr.session()
	ctx, cancel := context.WithTimeout(tr.ctx, 3*time.Second)
	defer cancel()
	user := pick(tr.rng, "root", "root", "u1", "u1", "u2", "u2", "u3", "")
	n := tr.rng.IntN(100)
	if n >= 76 && !tr.chance(4) {
		user = "root"
	}
	ctx = s.as(ctx, user)
	var err error
	var resp interface{ GetHeader() *pb.ResponseHeader } = &pb.PutResponse{}
	switch {
	case n < 20:
		resp, err = s.Put(ctx, tr.put())
	case n < 26:
		resp, err = s.DeleteRange(ctx, tr.deleteRange())
	case n < 60:
		resp, err = s.Txn(ctx, tr.wholeTxn())
	case n < 68:
		ttl := pick[int64](tr.rng, 900, 3600, 3600, 1<<40)
		_, err = s.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: tr.lease(), TTL: ttl})
	case n < 72:
		resp, err = s.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: tr.lease()})
	case n < 76:
		_, err = s.Compact(ctx, &pb.CompactionRequest{Revision: tr.recentRevision()})
	case n < 87:
		err = tr.changeAuth(ctx, s)
	case n < 94:
		err = tr.changeAlarms(ctx, s)
	default:
		err = tr.changeMembers(ctx, s)
	}
	tr.revision = max(tr.revision, resp.GetHeader().GetRevision())
	if tr.sent++; err != nil {
		tr.failed++
		s.check(user, err)
	}
}

// finish calls kill. A single member is killed with a write in flight. In a larger cluster
// all entries are committed first: otherwise the next election would decide which survive.
func (tr *traffic) finish(kill func()) {
	s := tr.session()
	if len(tr.Members) == 1 {
		ctx, put := s.as(tr.ctx, "root"), tr.put()
		go func() { _, _ = s.Put(ctx, put) }()
	} else {
		for member, s := range tr.sessions {
			if member != tr.stopped && slices.Contains(tr.Members, member) {
				s.alarms()
			}
		}
	}
	kill()
	for _, s := range tr.sessions {
		_ = s.conn.Close()
	}
}

func (tr *traffic) key() []byte  { return []byte(pick(tr.rng, keys...)) }
func (tr *traffic) lease() int64 { return pick[int64](tr.rng, 1, 2, 3, -4) }

func (tr *traffic) recentRevision() int64 { return max(1, tr.revision+2-tr.rng.Int64N(12)) }

// end returns a range end, which may be below the key.
func (tr *traffic) end() []byte {
	return []byte(pick(tr.rng, "", "", "", "", "\x00", "b", "c", "e"))
}

func (tr *traffic) put() *pb.PutRequest {
	r := &pb.PutRequest{Key: tr.key(), PrevKv: tr.chance(5), IgnoreValue: tr.chance(12)}
	if !r.IgnoreValue {
		r.Value = fmt.Append(nil, tr.rng.IntN(4))
	}
	if tr.chance(3) {
		r.Lease = tr.lease()
	} else {
		r.IgnoreLease = tr.chance(10)
	}
	return r
}

func (tr *traffic) deleteRange() *pb.DeleteRangeRequest {
	return &pb.DeleteRangeRequest{Key: tr.key(), RangeEnd: tr.end(), PrevKv: tr.chance(4)}
}

// wholeTxn returns a transaction. etcd panics on a put that keeps the value or lease of a key
// which the same transaction has deleted, so a transaction never has both.
func (tr *traffic) wholeTxn() *pb.TxnRequest {
	txn := tr.txn(0, tr.chance(2))
	for depth := 0; depth < 20 && tr.rng.IntN(30) < 1+depth*30; depth++ {
		txn = &pb.TxnRequest{Success: []*pb.RequestOp{
			{Request: &pb.RequestOp_RequestTxn{RequestTxn: txn}},
		}}
	}
	return txn
}

func (tr *traffic) txn(depth int, deletes bool) *pb.TxnRequest {
	txn := &pb.TxnRequest{}
	for range pick(tr.rng, 0, 0, 1, 2) {
		txn.Compare = append(txn.Compare, tr.compare())
	}
	for range 1 + tr.rng.IntN(3) {
		txn.Success = append(txn.Success, tr.operation(depth, deletes))
	}
	for range tr.rng.IntN(2) * len(txn.Compare) {
		txn.Failure = append(txn.Failure, tr.operation(depth, deletes))
	}
	return txn
}

func (tr *traffic) compare() *pb.Compare {
	c := &pb.Compare{
		Key: tr.key(), RangeEnd: tr.end(), Result: pb.Compare_CompareResult(tr.rng.IntN(4)),
		Target: pb.Compare_CompareTarget(tr.rng.IntN(5)),
	}
	switch c.Target {
	case pb.Compare_VERSION:
		c.TargetUnion = &pb.Compare_Version{Version: tr.rng.Int64N(3)}
	case pb.Compare_MOD:
		c.TargetUnion = &pb.Compare_ModRevision{ModRevision: tr.recentRevision()}
	case pb.Compare_VALUE:
		c.TargetUnion = &pb.Compare_Value{Value: fmt.Append(nil, tr.rng.IntN(4))}
	case pb.Compare_LEASE:
		c.TargetUnion = &pb.Compare_Lease{Lease: tr.lease()}
	}
	return c
}

func (tr *traffic) operation(depth int, deletes bool) *pb.RequestOp {
	switch n := tr.rng.IntN(10); {
	case n < 2 && depth < 2:
		nested := tr.txn(depth+1, deletes)
		return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: nested}}
	case n < 4 && (depth > 0 || tr.minor >= 7 || !tr.deterministic):
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{
			Key: tr.key(), RangeEnd: tr.end(),
			Revision: pick(tr.rng, 0, 0, 0, 1, -1, -2, tr.recentRevision()),
		}}}
	case n >= 6 && deletes:
		return &pb.RequestOp{
			Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: tr.deleteRange()},
		}
	}
	put := tr.put()
	if deletes {
		put.IgnoreValue, put.IgnoreLease = false, false
	}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}}
}

func (tr *traffic) permission() (key, end []byte) {
	return []byte(pick(tr.rng, "a", "a", "b", "c")), []byte(pick(tr.rng, "", "b", "c", "e", "\x00"))
}

func (tr *traffic) grantPermission(ctx context.Context, s *session, role string) error {
	key, end := tr.permission()
	_, err := s.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{
		Name: role,
		Perm: &authpb.Permission{
			PermType: authpb.Permission_Type(pick(tr.rng, 0, 1, 2, 2)), Key: key, RangeEnd: end,
		},
	})
	return err
}

func (tr *traffic) changeAuth(ctx context.Context, s *session) (err error) {
	user, role := pick(tr.rng, users...), pick(tr.rng, roles...)
	switch tr.rng.IntN(14) {
	case 0:
		_, err = s.UserAdd(ctx, &pb.AuthUserAddRequest{
			Name: user, Password: password,
			Options: &authpb.UserAddOptions{NoPassword: tr.chance(4)},
		})
	case 1:
		_, err = s.UserDelete(ctx, &pb.AuthUserDeleteRequest{Name: user})
	case 2:
		_, err = s.UserChangePassword(ctx,
			&pb.AuthUserChangePasswordRequest{Name: user, Password: pick(tr.rng, passwords...)})
	case 3, 4:
		_, err = s.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: user, Role: role})
	case 5:
		_, err = s.UserRevokeRole(ctx, &pb.AuthUserRevokeRoleRequest{Name: user, Role: role})
	case 6:
		_, err = s.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: role})
	case 7:
		_, err = s.RoleDelete(ctx, &pb.AuthRoleDeleteRequest{Role: role})
	case 8:
		key, end := tr.permission()
		_, err = s.RoleRevokePermission(ctx,
			&pb.AuthRoleRevokePermissionRequest{Role: role, Key: key, RangeEnd: end})
	case 9:
		if tr.withAuth && !tr.chance(3) {
			_, err = s.AuthEnable(ctx, &pb.AuthEnableRequest{})
		} else {
			_, err = s.AuthDisable(ctx, &pb.AuthDisableRequest{})
		}
	default:
		err = tr.grantPermission(ctx, s, role)
	}
	return err
}

func (tr *traffic) changeAlarms(ctx context.Context, s *session) (err error) {
	kinds := []pb.AlarmType{pb.AlarmType_NOSPACE, pb.AlarmType_NOSPACE, pb.AlarmType_CORRUPT}
	if tr.deterministic && tr.minor == 5 {
		if tr.withAuth {
			return nil
		}
		kinds = kinds[:1]
	}
	switch tr.rng.IntN(8) {
	case 0:
		large := bytes.Repeat([]byte("x"), quotaBytes)
		_, err = s.Put(ctx, &pb.PutRequest{Key: tr.key(), Value: large})
	case 1:
		_, err = s.Alarm(ctx, &pb.AlarmRequest{
			Action: pb.AlarmRequest_ACTIVATE, Alarm: pick(tr.rng, kinds...),
			MemberID: 1 + tr.rng.Uint64N(2),
		})
	default:
		var active *pb.AlarmResponse
		active, err = s.Alarm(ctx, &pb.AlarmRequest{})
		for _, a := range active.GetAlarms() {
			_, err = s.Alarm(ctx, &pb.AlarmRequest{
				Action: pb.AlarmRequest_DEACTIVATE, Alarm: a.Alarm, MemberID: a.MemberID,
			})
		}
	}
	return err
}

// changeMembers makes a random membership change that preserves quorum: of three members, at most
// one voter is added, stopped or removed.
func (tr *traffic) changeMembers(ctx context.Context, s *session) error {
	list, err := s.MemberList(ctx, &pb.MemberListRequest{})
	if err != nil {
		return err
	}
	free := harness.Ports(tr.T, 1)
	fresh, taken := []string{"http://" + free[0]}, []string{"http://" + tr.Members[0].Peer}
	other := pick(tr.rng, list.Members...)
	running := slices.IndexFunc(tr.Members, func(m *harness.Member) bool {
		return slices.Contains(other.PeerURLs, "http://"+m.Peer)
	})
	hasSpare := len(tr.Members) == 3 && tr.stopped == nil && !tr.addedVoter
	switch n := tr.rng.IntN(10); {
	case n < 2:
		_, err = s.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: taken, IsLearner: n == 0})
	case n < 4:
		_, err = s.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: fresh, IsLearner: true})
	case n < 6 && running < 0:
		_, err = s.MemberRemove(ctx, &pb.MemberRemoveRequest{ID: other.ID})
	case n < 7 && !other.IsLearner: // older releases list an updated learner as a voter
		urls := fresh
		if running >= 0 {
			urls = append(urls, "http://"+tr.Members[running].Peer)
		}
		// After a restart, etcd 3.7 lists a rejected update that its database does not have.
		if tr.chance(2) && tr.minor < 7 {
			urls = taken
		}
		_, err = s.MemberUpdate(ctx, &pb.MemberUpdateRequest{ID: other.ID, PeerURLs: urls})
	case !hasSpare || running < 0:
		_, err = s.MemberRemove(ctx, &pb.MemberRemoveRequest{ID: 1 + tr.rng.Uint64N(9)})
	case tr.chance(4):
		tr.addedVoter = true
		_, err = s.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: fresh})
	case tr.chance(4):
		gone := tr.Members[running]
		tr.Members = slices.Delete(tr.Members, running, running+1)
		must(tr.T, gone.Kill())
		s := tr.session()
		tr.retry(func(ctx context.Context) error {
			_, err := s.MemberRemove(s.as(ctx, "root"), &pb.MemberRemoveRequest{ID: other.ID})
			return unless(s.check("root", err), "member not found")
		})
	default:
		tr.stopped = tr.Members[running]
		must(tr.T, tr.stopped.Kill())
	}
	return err
}
