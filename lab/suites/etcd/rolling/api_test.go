package rolling

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/lab/harness"
)

// mixed is a cluster in which one member has been replaced.
type mixed struct {
	*rollout
	kvorum, etcd *member
	// viaKvorum and viaEtcd are clients of those members.
	viaKvorum, viaEtcd *clientv3.Client
}

// TestFollowerServesTheAPI uses each part of the API through a Kvorum member of an etcd cluster,
// and checks the effect through an etcd member.
func TestFollowerServesTheAPI(t *testing.T) {
	forVersions(t, "3.6", func(t *testing.T, version string) {
		c := startEtcd(t, setup{
			version: version, size: 3, tls: true, auth: true,
			flags: []string{"--election-timeout=5000", "--strict-reconfig-check=false"},
		})
		x := mixed{rollout: c, etcd: c.Leader()}
		x.kvorum = c.Others(x.etcd)[0]
		c.restart(x.kvorum, "kvorum")
		x.viaKvorum, x.viaEtcd = x.kvorum.Etcd(), x.etcd.Etcd()
		x.checkKeys()
		x.checkLeases()
		x.checkLock()
		x.checkTokens()
		x.checkAccounts()
		x.checkAlarms()
		x.checkHash()
		x.checkStatus()
		x.checkSnapshot()
		x.checkRejections()
		x.checkMembership()
		c.AwaitServing(c.Members...)
	})
}

// TestFollowerSharesJSONWebTokens also checks that etcd's log entry for such a login creates no
// simple token on a member that is configured for those.
func TestFollowerSharesJSONWebTokens(t *testing.T) {
	forVersions(t, "3.7", func(t *testing.T, version string) {
		key := filepath.Join(t.TempDir(), "key")
		must(t, os.WriteFile(key, []byte(strings.Repeat("k", 32)), 0o600))
		c := startEtcd(t, setup{version: version, size: 3, auth: true, flags: []string{
			"--election-timeout=5000", "--auth-token=jwt,sign-method=HS256,priv-key=" + key,
		}})
		x := mixed{rollout: c, etcd: c.Leader()}
		x.kvorum = c.Others(x.etcd)[0]
		c.restart(x.kvorum, "kvorum")
		x.checkTokens()

		c.restart(x.kvorum, "kvorum", "--auth-token=simple")
		ok(x.etcd.Etcd().Authenticate(c.Ctx, "reader", password))(t)
		last := ok(x.etcd.Status(c.Ctx))(t).RaftIndex
		x.withToken(x.kvorum, fmt.Sprint(".", last-1), func(ctx context.Context, kv pb.KVClient) {
			_, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte("a")})
			x.wantError("a token without a prefix", err, rpctypes.ErrInvalidAuthToken)
		})
	})
}

// ok returns a function that fails the test on an error, and otherwise returns the response.
func ok[R any](resp R, err error) func(testing.TB) R {
	return func(t testing.TB) R {
		t.Helper()
		must(t, err)
		return resp
	}
}

func (x mixed) wantError(what string, got, want error) {
	x.T.Helper()
	if !errors.Is(rpctypes.Error(got), want) {
		x.T.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func (x mixed) checkKeys() {
	t, ctx := x.T, x.Ctx
	first := ok(x.viaKvorum.Put(ctx, "a", "1"))(t).Header.Revision
	ok(x.viaEtcd.Put(ctx, "a", "2"))(t)
	txn := ok(x.viaKvorum.Txn(ctx).If(clientv3.Compare(clientv3.Value("a"), "=", "2")).Then(
		clientv3.OpPut("a", "3", clientv3.WithPrevKV()), clientv3.OpPut("a2", "x"),
		clientv3.OpGet("a", clientv3.WithPrefix())).Commit())(t)
	if !txn.Succeeded || string(txn.Responses[0].GetResponsePut().PrevKv.Value) != "2" ||
		len(txn.Responses[2].GetResponseRange().Kvs) != 2 {
		t.Errorf("transaction: %v", txn)
	}
	if n := ok(x.viaKvorum.Delete(ctx, "a2"))(t).Deleted; n != 1 {
		t.Errorf("deleted %d keys", n)
	}
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	values := ""
	for resp := range x.viaKvorum.Watch(watching, "a", clientv3.WithRev(first)) {
		for _, e := range resp.Events {
			values += string(e.Kv.Value)
		}
		if len(values) >= 3 {
			break
		}
	}
	if got := ok(x.viaEtcd.Get(ctx, "a"))(t); values != "123" || string(got.Kvs[0].Value) != "3" {
		t.Errorf("watched %q; etcd has %v", values, got.Kvs)
	}
	ok(x.viaKvorum.Compact(ctx, first+1))(t)
	_, err := x.viaEtcd.Get(ctx, "a", clientv3.WithRev(first))
	x.wantError("read before the compaction", err, rpctypes.ErrCompacted)
	_, err = x.viaKvorum.Put(ctx, "a", "4", clientv3.WithLease(1))
	x.wantError("put with a missing lease", err, rpctypes.ErrLeaseNotFound)
}

func (x mixed) checkLeases() {
	t, ctx := x.T, x.Ctx
	id := ok(x.viaKvorum.Grant(ctx, 600))(t).ID
	ok(x.viaKvorum.Put(ctx, "leased", "", clientv3.WithLease(id)))(t)
	if ttl := ok(x.viaKvorum.KeepAliveOnce(ctx, id))(t).TTL; ttl != 600 {
		t.Errorf("renewed for %d s", ttl)
	}
	left := ok(x.viaKvorum.TimeToLive(ctx, id, clientv3.WithAttachedKeys()))(t)
	if left.TTL <= 0 || left.GrantedTTL != 600 || len(left.Keys) != 1 {
		t.Errorf("time to live: %+v", left)
	}
	ok(x.viaKvorum.Revoke(ctx, id))(t)
	if n := ok(x.viaEtcd.Get(ctx, "leased"))(t).Count; n != 0 {
		t.Error("etcd kept the key of a revoked lease")
	}
	_, err := x.viaKvorum.KeepAliveOnce(ctx, id)
	x.wantError("renew a revoked lease", err, rpctypes.ErrLeaseNotFound)
	if ttl := ok(x.viaKvorum.TimeToLive(ctx, id))(t).TTL; ttl != -1 {
		t.Errorf("a revoked lease has %d s left", ttl)
	}
}

func (x mixed) checkLock() {
	t := x.T
	holder := ok(concurrency.NewSession(x.viaKvorum))(t)
	waiter := ok(concurrency.NewSession(x.viaEtcd))(t)
	must(t, concurrency.NewMutex(holder, "lock").Lock(x.Ctx))
	second := concurrency.NewMutex(waiter, "lock")
	x.wantError("take a held lock", second.TryLock(x.Ctx), concurrency.ErrLocked)
	must(t, errors.Join(holder.Close(), second.Lock(x.Ctx), waiter.Close()))
}

// checkTokens checks that each kind of member accepts the tokens of the other.
func (x mixed) checkTokens() {
	t := x.T
	for _, pair := range [][2]*member{{x.kvorum, x.etcd}, {x.etcd, x.kvorum}} {
		token := ok(pair[0].Etcd().Authenticate(x.Ctx, "reader", password))(t).Token
		x.AwaitServing(pair[1]) // etcd does not wait for the entry of a token
		x.withToken(pair[1], token, func(ctx context.Context, kv pb.KVClient) {
			ok(kv.Range(ctx, &pb.RangeRequest{Key: []byte("a")}))(t)
			_, err := kv.Put(ctx, &pb.PutRequest{Key: []byte("a")})
			x.wantError("write as a reader", err, rpctypes.ErrPermissionDenied)
		})
	}
}

// withToken calls f with a client of m that has no password, and sends token unless it is empty.
func (x mixed) withToken(m *member, token string, f func(context.Context, pb.KVClient)) {
	client := harness.Connect(x.T, clientv3.Config{Endpoints: []string{m.Endpoint()}, TLS: x.TLS})
	defer client.Close()
	ctx := x.Ctx
	if token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, token)
	}
	f(ctx, pb.NewKVClient(client.ActiveConnection()))
}

// checkAccounts grants access to the user that the client certificate names.
func (x mixed) checkAccounts() {
	t, ctx, admin := x.T, x.Ctx, x.viaKvorum
	ok(admin.UserAddWithOptions(ctx, "member", "", &clientv3.UserAddOptions{NoPassword: true}))(t)
	ok(admin.RoleAdd(ctx, "writer"))(t)
	ok(admin.RoleGrantPermission(ctx, "writer", "w", "x",
		clientv3.PermissionType(clientv3.PermReadWrite)))(t)
	ok(admin.UserGrantRole(ctx, "member", "writer"))(t)
	ok(admin.UserChangePassword(ctx, "reader", "changed"))(t)
	ok(x.viaEtcd.Authenticate(ctx, "reader", "changed"))(t)
	_, err := admin.RoleAdd(ctx, "writer")
	x.wantError("add a role twice", err, rpctypes.ErrRoleAlreadyExist)
	x.withToken(x.kvorum, "", func(ctx context.Context, kv pb.KVClient) {
		ok(kv.Put(ctx, &pb.PutRequest{Key: []byte("w")}))(t)
	})
	if n := ok(x.viaEtcd.Get(ctx, "w"))(t).Count; n != 1 {
		t.Error("etcd rejected a write that Kvorum acknowledged")
	}
	ours, theirs := ok(admin.AuthStatus(ctx))(t), ok(x.viaEtcd.AuthStatus(ctx))(t)
	if ours.AuthRevision != theirs.AuthRevision {
		t.Errorf("auth revision %d, but etcd has %d", ours.AuthRevision, theirs.AuthRevision)
	}
}

func (x mixed) checkAlarms() {
	t, ctx := x.T, x.Ctx
	remote := pb.NewMaintenanceClient(x.viaKvorum.ActiveConnection())
	alarm := &pb.AlarmRequest{
		Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: x.ids[x.kvorum],
	}
	ok(remote.Alarm(ctx, alarm))(t)
	for _, client := range []*clientv3.Client{x.viaKvorum, x.viaEtcd} {
		_, err := client.Put(ctx, "a", "full")
		x.wantError("put during an alarm", err, rpctypes.ErrNoSpace)
	}
	alarm.Action = pb.AlarmRequest_DEACTIVATE
	ok(remote.Alarm(ctx, alarm))(t)
	ok(x.viaEtcd.Put(ctx, "a", "5"))(t)
	alarm.Action = 9 // would crash every etcd member
	if _, err := remote.Alarm(ctx, alarm); err == nil {
		t.Error("accepted an unknown alarm action")
	}
}

// checkHash compares HashKV at every revision, with and without keys left at the last one.
func (x mixed) checkHash() {
	t, ctx := x.T, x.Ctx
	from := ok(x.viaKvorum.Put(ctx, "h", "1"))(t).Header.Revision
	ok(x.viaEtcd.Compact(ctx, from, clientv3.WithCompactPhysical()))(t)
	ok(x.viaKvorum.Put(ctx, "h", "2"))(t)
	ok(x.viaKvorum.Delete(ctx, "", clientv3.WithFromKey()))(t)
	to := ok(x.viaKvorum.Put(ctx, "h", "3"))(t).Header.Revision
	x.AwaitServing(x.etcd)
	for rev := from + 1; rev <= to; rev++ {
		ours := ok(x.kvorum.Maintenance().HashKV(ctx, "", rev))(t)
		theirs := ok(x.etcd.Maintenance().HashKV(ctx, "", rev))(t)
		if ours.Hash != theirs.Hash || ours.CompactRevision != theirs.CompactRevision {
			t.Errorf("HashKV at %d: got %v, but etcd returns %v", rev, ours, theirs)
		}
	}
}

func (x mixed) checkStatus() {
	t := x.T
	x.Until("the status lists the etcd members", func(ctx context.Context) error {
		ours, theirs := ok(x.kvorum.Status(ctx))(t), ok(x.etcd.Status(ctx))(t)
		m, _ := memberspb.MigrationOf((*pb.StatusResponse)(ours))
		etcd := slices.DeleteFunc(m.Members, func(m memberspb.MigrationMember) bool {
			return m.Runs != memberspb.RunsEtcd || m.Version != theirs.Version
		})
		if m.Phase != memberspb.PhaseFollowing || len(etcd) != 2 || ours.Leader != theirs.Leader ||
			ours.RaftTerm != theirs.RaftTerm || ours.RaftIndex != theirs.RaftIndex {
			return fmt.Errorf("got %v, but etcd returns %v", ours, theirs)
		}
		return nil
	})
	for path, want := range map[string]string{
		"/health": `"true"`, "/livez": "ok", "/readyz": "ok", "/migration": `"following"`,
		"/metrics": `kvorum_migration_phase{phase="following"} 1`,
	} {
		anonymous := ok(http.NewRequest(http.MethodGet, x.kvorum.Endpoint()+path, nil))(t)
		if body := ok(x.kvorum.Do(anonymous))(t); !strings.Contains(body, want) {
			t.Errorf("%s lacks %q", path, want)
		}
	}
}

// checkSnapshot checks that a snapshot has a version that the cluster's etcd accepts.
func (x mixed) checkSnapshot() {
	t := x.T
	stream := ok(x.viaKvorum.Snapshot(x.Ctx))(t)
	data := ok(io.ReadAll(stream))(t)
	must(t, stream.Close())
	file := ok(etcdsnap.NewReader("snapshot", bytes.NewReader(data), int64(len(data)), false))(t)
	if got := ok(file.ClusterVersion())(t); got != x.version+".0" {
		t.Errorf("the snapshot has cluster version %s", got)
	}
}

func (x mixed) checkRejections() {
	conn := x.viaKvorum.ActiveConnection()
	_, quota := keyspb.NewQuotasClient(conn).Set(x.Ctx, &keyspb.QuotaSetRequest{
		Prefix: []byte("a"), MaxKeys: 1,
	})
	_, downgrade := pb.NewMaintenanceClient(conn).Downgrade(x.Ctx, &pb.DowngradeRequest{
		Action: pb.DowngradeRequest_ENABLE, Version: "3.6",
	})
	_, witness := memberspb.NewWitnessesClient(conn).Change(x.Ctx, &memberspb.WitnessChangeRequest{
		Action: memberspb.WitnessChangeRequest_ADD, Location: filepath.Join(x.Dir, "witness"),
	})
	_, replace := memberspb.NewMembersClient(conn).Replace(x.Ctx, &memberspb.ReplaceRequest{
		Old: x.ids[x.etcd], PeerUrls: []string{x.URL("127.0.0.1:1")},
	})
	for _, err := range []error{quota, downgrade, witness, replace} {
		if err == nil || !strings.Contains(err.Error(), "after the cutover") {
			x.T.Errorf("a feature that etcd lacks: %v", err)
		}
	}
}

// checkMembership adds a Kvorum learner with an empty directory, promotes it and removes it.
func (x mixed) checkMembership() {
	t, ctx, admin := x.T, x.Ctx, x.viaKvorum
	// etcd's leader silently drops a change while its Raft node does not know the previous one to
	// be applied. A follower can respond earlier than that, but a later write at the leader cannot.
	settle := func() { ok(x.viaEtcd.Put(ctx, "settle", ""))(t) }
	m := x.NewJoiner(x.Members...)
	id := ok(admin.MemberAddAsLearner(ctx, []string{x.URL("127.0.0.1:1")}))(t).Member.ID
	settle()
	ok(admin.MemberUpdate(ctx, id, []string{m.PeerURL()}))(t)
	settle()
	_, err := admin.MemberAddAsLearner(ctx, []string{m.PeerURL()})
	x.wantError("add a peer URL twice", err, rpctypes.ErrPeerURLExist)
	x.start(m, "kvorum", "--quota-backend-bytes=20481") // one byte more than an empty database
	x.AwaitServing(m)
	_, err = m.Etcd().Put(ctx, "a", "over the learner's quota")
	x.wantError("put over the learner's quota", err, rpctypes.ErrNoSpace)
	if alarms := ok(x.viaEtcd.AlarmList(ctx))(t).Alarms; len(alarms) > 0 {
		t.Errorf("the learner raised %v", alarms)
	}
	if x.version == "3.5" {
		admin = x.viaEtcd // with authentication, this release rejects forwarded promotions
	}
	x.Until("the learner is promoted", func(ctx context.Context) error {
		_, err := admin.MemberPromote(ctx, id)
		return err
	})
	settle()
	if !slices.ContainsFunc(ok(x.viaEtcd.MemberList(ctx))(t).Members, func(o *pb.Member) bool {
		return o.ID == id && o.Name == m.Name && !o.IsLearner && len(o.ClientURLs) == 1
	}) {
		t.Error("etcd does not list the new voter")
	}
	m.MayExit.Store(true)
	ok(x.viaKvorum.MemberRemove(ctx, id))(t)
	m.AwaitExit()
}

// TestKvorumLeaderServesLeases checks leases while a Kvorum member leads in etcd's protocol.
func TestKvorumLeaderServesLeases(t *testing.T) {
	forVersions(t, "3.5", func(t *testing.T, version string) {
		c := startEtcd(t, setup{version: version, size: 3})
		for _, m := range c.Members[:2] {
			c.restart(m, "kvorum", "--hold-upgrade")
		}
		c.stop(c.Members[2])
		c.AwaitServing(c.Members[:2]...)
		var long, short *clientv3.LeaseGrantResponse
		for _, m := range c.Members[:2] {
			client := m.Etcd()
			c.Until("a lease is renewed", func(ctx context.Context) (err error) {
				if long, err = client.Grant(ctx, 600); err == nil {
					_, err = client.KeepAliveOnce(ctx, long.ID)
				}
				return err
			})
			if ttl := ok(client.TimeToLive(c.Ctx, long.ID))(t).TTL; ttl <= 0 {
				t.Errorf("%s reports %d s left", m.Name, ttl)
			}
			short = ok(client.Grant(c.Ctx, 1))(t)
		}
		c.Until("the short lease expires", func(ctx context.Context) error {
			list, err := c.Members[0].Etcd().Leases(ctx)
			if err == nil && slices.Contains(list.Leases, clientv3.LeaseStatus{ID: short.ID}) {
				err = errors.New("it exists")
			}
			return err
		})
		c.start(c.Members[2], version)
		c.AwaitServing(c.Members[2])
		etcd := c.Members[2].Etcd()
		c.Until("etcd renews the long lease", func(ctx context.Context) error {
			_, err := etcd.KeepAliveOnce(ctx, long.ID)
			return err
		})
		if ttl := ok(etcd.TimeToLive(c.Ctx, short.ID))(t).TTL; ttl != -1 {
			t.Errorf("etcd has the expired lease, with %d s left", ttl)
		}
	})
}
