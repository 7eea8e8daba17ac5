package takeover

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/lab/harness"
)

// session is a connection to one member. Unlike etcd's client, it never retries by itself.
type session struct {
	pb.KVClient
	pb.LeaseClient
	pb.AuthClient
	pb.ClusterClient
	pb.MaintenanceClient
	pb.WatchClient
	m      *migration
	conn   *grpc.ClientConn
	tokens map[string]string
}

func (m *migration) dial(member *harness.Member) *session {
	conn := member.NewConn()
	return &session{
		pb.NewKVClient(conn), pb.NewLeaseClient(conn), pb.NewAuthClient(conn),
		pb.NewClusterClient(conn), pb.NewMaintenanceClient(conn), pb.NewWatchClient(conn),
		m, conn, map[string]string{},
	}
}

// as returns ctx with the token of a user. It has no token if the user cannot log in.
func (s *session) as(ctx context.Context, user string) context.Context {
	if user != "" && s.tokens[user] == "" {
		resp, _ := s.Authenticate(ctx, &pb.AuthenticateRequest{Name: user, Password: password})
		s.tokens[user] = resp.GetToken()
	}
	if s.tokens[user] == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "token", s.tokens[user])
}

// check discards the user's token if err rejects it, and returns err.
func (s *session) check(user string, err error) error {
	if unless(err, "invalid auth token") == nil && err != nil {
		delete(s.tokens, user)
	}
	return err
}

// unless returns err, or nil if its message ends with text.
func unless(err error, text string) error {
	if err != nil && strings.HasSuffix(status.Convert(err).Message(), text) {
		return nil
	}
	return err
}

// retry calls try until it succeeds.
func (m *migration) retry(try func(context.Context) error) {
	m.T.Helper()
	poll := harness.Poll{Attempt: 5 * time.Second, Interval: 20 * time.Millisecond}
	must(m.T, poll.Until(m.ctx, "a request succeeds", try))
}

// call sends a request as root until it succeeds.
func call[Q, R any](
	s *session, method func(context.Context, Q, ...grpc.CallOption) (R, error), req Q,
) (resp R) {
	s.m.T.Helper()
	s.m.retry(func(ctx context.Context) (err error) {
		resp, err = method(s.as(ctx, "root"), req)
		return s.check("root", err)
	})
	return resp
}

func (s *session) addRoot() {
	s.m.retry(func(ctx context.Context) error {
		_, err := s.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "root", Password: password})
		return unless(err, "already exists")
	})
	call(s, s.UserGrantRole, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})
}

// alarms goes through the log, so all earlier entries are applied when it returns.
func (s *session) alarms() []*pb.AlarmMember { return call(s, s.Alarm, &pb.AlarmRequest{}).Alarms }

// view is the state of a member as text, by part.
type view map[string]string

func (v view) add(part string, values ...any) { v[part] += fmt.Sprintln(values...) }

// observe returns the view of each member. To read everything, it disarms the alarms and
// enables authentication after it has recorded both.
func (m *migration) observe() []view {
	var views []view
	var sessions []*session
	for _, member := range m.Members {
		s, v := m.dial(member), view{"alarms": "", "leases": "", "history": ""}
		defer s.conn.Close()
		sessions, views = append(sessions, s), append(views, v)
		alarms := s.alarms()
		slices.SortFunc(alarms, func(a, b *pb.AlarmMember) int {
			return cmp.Or(cmp.Compare(a.Alarm, b.Alarm), cmp.Compare(a.MemberID, b.MemberID))
		})
		for _, a := range alarms {
			v.add("alarms", a.Alarm, a.MemberID)
		}
		auth := call(s, s.AuthStatus, &pb.AuthStatusRequest{})
		v.add("authentication", auth.Enabled, auth.AuthRevision)
	}
	s := sessions[0]
	for _, a := range s.alarms() {
		call(s, s.Alarm, &pb.AlarmRequest{
			Action: pb.AlarmRequest_DEACTIVATE, Alarm: a.Alarm, MemberID: a.MemberID,
		})
	}
	call(s, s.AuthEnable, &pb.AuthEnableRequest{})
	// The marker gives the history an end, also at the compacted revision. A retry adds none.
	marker := []byte("marker")
	call(s, s.Txn, &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: marker, Target: pb.Compare_VERSION}},
		Success: []*pb.RequestOp{
			{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: marker}}},
		},
	})
	for i, s := range sessions {
		s.alarms()
		s.observeKeys(views[i])
		s.observeLeases(views[i])
		s.observeUsers(views[i])
		members := call(s, s.MemberList, &pb.MemberListRequest{Linearizable: true}).Members
		slices.SortFunc(members, func(a, b *pb.Member) int { return cmp.Compare(a.ID, b.ID) })
		for _, m := range members {
			views[i].add("members", m.ID, m.Name, m.PeerURLs, m.ClientURLs, m.IsLearner)
		}
	}
	return views
}

func describe(kv *mvccpb.KeyValue) string {
	return fmt.Sprintf("%q=%.20q (%d bytes) created %d modified %d version %d lease %d", kv.Key,
		kv.Value, len(kv.Value), kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease)
}

// observeKeys records the keys at the oldest and the newest revision, and all events between.
func (s *session) observeKeys(v view) {
	all := []byte{0}
	now := call(s, s.Range, &pb.RangeRequest{Key: all, RangeEnd: all})
	v.add("keys", "revision", now.Header.Revision)
	for _, kv := range now.Kvs {
		v.add("keys", describe(kv))
	}
	ctx, cancel := context.WithCancel(s.as(s.m.ctx, "root"))
	defer cancel()
	stream, err := s.Watch(ctx)
	must(s.m.T, err)
	watch := func(from int64) {
		must(s.m.T, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
			CreateRequest: &pb.WatchCreateRequest{Key: all, RangeEnd: all, StartRevision: from},
		}}))
	}
	watch(1)
	for seen := int64(0); seen < now.Header.Revision; {
		resp, err := stream.Recv()
		must(s.m.T, err)
		if oldest := resp.CompactRevision; oldest > 0 {
			v.add("history", "compacted at", oldest)
			then := call(s, s.Range, &pb.RangeRequest{Key: all, RangeEnd: all, Revision: oldest})
			for _, kv := range then.Kvs {
				v.add("history", describe(kv))
			}
			watch(oldest + 1)
		}
		for _, e := range resp.Events {
			v.add("history", e.Type, describe(e.Kv))
			seen = e.Kv.ModRevision
		}
	}
}

func (s *session) observeLeases(v view) {
	leases := call(s, s.LeaseLeases, &pb.LeaseLeasesRequest{}).Leases
	slices.SortFunc(leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.ID, b.ID) })
	for _, l := range leases {
		resp := call(s, s.LeaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: l.ID, Keys: true})
		slices.SortFunc(resp.Keys, slices.Compare)
		v.add("leases", l.ID, resp.GrantedTTL, fmt.Sprintf("%q", resp.Keys))
	}
}

func (s *session) observeUsers(v view) {
	for _, name := range call(s, s.UserList, &pb.AuthUserListRequest{}).Users {
		v.add("users", name, call(s, s.UserGet, &pb.AuthUserGetRequest{Name: name}).Roles)
		for _, p := range passwords {
			s.m.retry(func(ctx context.Context) error {
				_, err := s.Authenticate(ctx, &pb.AuthenticateRequest{Name: name, Password: p})
				if err != nil && !strings.Contains(err.Error(), "authentication failed") {
					return err
				}
				v.add("users", "password", p, err == nil)
				return nil
			})
		}
	}
	for _, name := range call(s, s.RoleList, &pb.AuthRoleListRequest{}).Roles {
		v.add("users", "role", name)
		for _, p := range call(s, s.RoleGet, &pb.AuthRoleGetRequest{Role: name}).Perm {
			v.add("users", fmt.Sprintf("%v %q %q", p.PermType, p.Key, p.RangeEnd))
		}
	}
}
