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
	"go.uber.org/zap"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
)

// mixed is a cluster in which one member has been replaced.
type mixed struct {
	*cluster
	kvorum, etcd *member
	// viaKvorum and viaEtcd are clients of those members.
	viaKvorum, viaEtcd *clientv3.Client
}

// TestFollowerServesTheAPI uses each part of the API through a Kvorum member of an etcd cluster,
// and checks the effect through an etcd member.
func TestFollowerServesTheAPI(t *testing.T) {
	forVersions(t, "3.6", func(t *testing.T, version string) {
		c := startCluster(t, setup{
			version: version, size: 3, tls: true, auth: true,
			flags: []string{"--election-timeout=5000", "--strict-reconfig-check=false"},
		})
		x := mixed{cluster: c, etcd: c.leader()}
		x.kvorum = c.others(x.etcd)[0]
		c.restart(x.kvorum, "kvorum")
		x.viaKvorum, x.viaEtcd = c.clientOf(x.kvorum), c.clientOf(x.etcd)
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
		c.waitHealthy(c.members...)
	})
}

// TestFollowerSharesJSONWebTokens also checks that etcd's log entry for such a login creates no
// simple token on a member that is configured for those.
func TestFollowerSharesJSONWebTokens(t *testing.T) {
	forVersions(t, "3.7", func(t *testing.T, version string) {
		key := filepath.Join(t.TempDir(), "key")
		must(t, os.WriteFile(key, []byte(strings.Repeat("k", 32)), 0o600))
		c := startCluster(t, setup{version: version, size: 3, auth: true, flags: []string{
			"--election-timeout=5000", "--auth-token=jwt,sign-method=HS256,priv-key=" + key,
		}})
		x := mixed{cluster: c, etcd: c.leader()}
		x.kvorum = c.others(x.etcd)[0]
		c.restart(x.kvorum, "kvorum")
		x.checkTokens()

		c.restart(x.kvorum, "kvorum", "--auth-token=simple")
		ok(c.clientOf(x.etcd).Authenticate(c.ctx, "reader", password))(t)
		last := ok(c.status(c.ctx, x.etcd))(t).RaftIndex
		x.withToken(x.kvorum, fmt.Sprint(".", last-1), func(ctx context.Context, kv pb.KVClient) {
			_, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte("a")})
			x.wantError("a token without a prefix", err, rpctypes.ErrInvalidAuthToken)
		})
	})
}

// ok returns a function that fails the test on an error, and otherwise returns the response.
func ok[R any](resp R, err error) func(*testing.T) R {
	return func(t *testing.T) R {
		t.Helper()
		must(t, err)
		return resp
	}
}

func (x mixed) wantError(what string, got, want error) {
	x.t.Helper()
	if !errors.Is(rpctypes.Error(got), want) {
		x.t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func (x mixed) checkKeys() {
	t, ctx := x.t, x.ctx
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
	t, ctx := x.t, x.ctx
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
	t := x.t
	holder := ok(concurrency.NewSession(x.viaKvorum))(t)
	waiter := ok(concurrency.NewSession(x.viaEtcd))(t)
	must(t, concurrency.NewMutex(holder, "lock").Lock(x.ctx))
	second := concurrency.NewMutex(waiter, "lock")
	x.wantError("take a held lock", second.TryLock(x.ctx), concurrency.ErrLocked)
	must(t, errors.Join(holder.Close(), second.Lock(x.ctx), waiter.Close()))
}

// checkTokens checks that each kind of member accepts the tokens of the other.
func (x mixed) checkTokens() {
	t := x.t
	for _, pair := range [][2]*member{{x.kvorum, x.etcd}, {x.etcd, x.kvorum}} {
		token := ok(x.clientOf(pair[0]).Authenticate(x.ctx, "reader", password))(t).Token
		x.waitHealthy(pair[1]) // etcd does not wait for the entry of a token
		x.withToken(pair[1], token, func(ctx context.Context, kv pb.KVClient) {
			ok(kv.Range(ctx, &pb.RangeRequest{Key: []byte("a")}))(t)
			_, err := kv.Put(ctx, &pb.PutRequest{Key: []byte("a")})
			x.wantError("write as a reader", err, rpctypes.ErrPermissionDenied)
		})
	}
}

// withToken calls f with a client of m that has no password, and sends token unless it is empty.
func (x mixed) withToken(m *member, token string, f func(context.Context, pb.KVClient)) {
	client := ok(clientv3.New(clientv3.Config{
		Endpoints: []string{x.scheme + m.Client}, TLS: x.clientTLS(), Logger: zap.NewNop(),
	}))(x.t)
	defer client.Close()
	ctx := x.ctx
	if token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, token)
	}
	f(ctx, pb.NewKVClient(client.ActiveConnection()))
}

// checkAccounts grants access to the user that the client certificate names.
func (x mixed) checkAccounts() {
	t, ctx, admin := x.t, x.ctx, x.viaKvorum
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
	t, ctx := x.t, x.ctx
	remote := pb.NewMaintenanceClient(x.viaKvorum.ActiveConnection())
	alarm := &pb.AlarmRequest{
		Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: x.kvorum.id,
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
	t, ctx := x.t, x.ctx
	from := ok(x.viaKvorum.Put(ctx, "h", "1"))(t).Header.Revision
	ok(x.viaEtcd.Compact(ctx, from, clientv3.WithCompactPhysical()))(t)
	ok(x.viaKvorum.Put(ctx, "h", "2"))(t)
	ok(x.viaKvorum.Delete(ctx, "", clientv3.WithFromKey()))(t)
	to := ok(x.viaKvorum.Put(ctx, "h", "3"))(t).Header.Revision
	x.waitHealthy(x.etcd)
	for rev := from + 1; rev <= to; rev++ {
		ours := ok(x.maintenance(x.kvorum).HashKV(ctx, "", rev))(t)
		theirs := ok(x.maintenance(x.etcd).HashKV(ctx, "", rev))(t)
		if ours.Hash != theirs.Hash || ours.CompactRevision != theirs.CompactRevision {
			t.Errorf("HashKV at %d: got %v, but etcd returns %v", rev, ours, theirs)
		}
	}
}

func (x mixed) checkStatus() {
	t := x.t
	x.until("the status lists the etcd members", func(ctx context.Context) error {
		ours, theirs := ok(x.status(ctx, x.kvorum))(t), ok(x.status(ctx, x.etcd))(t)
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
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: x.clientTLS()}}
	defer client.CloseIdleConnections()
	for path, want := range map[string]string{
		"/health": `"true"`, "/livez": "ok", "/readyz": "ok", "/migration": `"following"`,
		"/metrics": `kvorum_migration_phase{phase="following"} 1`,
	} {
		resp := ok(client.Get(x.scheme + x.kvorum.Client + path))(t)
		body := string(ok(io.ReadAll(resp.Body))(t))
		if must(t, resp.Body.Close()); resp.StatusCode != 200 || !strings.Contains(body, want) {
			t.Errorf("%s: %s, without %q", path, resp.Status, want)
		}
	}
}

// checkSnapshot checks that a snapshot has a version that the cluster's etcd accepts.
func (x mixed) checkSnapshot() {
	t := x.t
	stream := ok(x.viaKvorum.Snapshot(x.ctx))(t)
	data := ok(io.ReadAll(stream))(t)
	must(t, stream.Close())
	file := ok(etcdsnap.NewReader("snapshot", bytes.NewReader(data), int64(len(data)), false))(t)
	if got := ok(file.ClusterVersion())(t); got != x.version+".0" {
		t.Errorf("the snapshot has cluster version %s", got)
	}
}

func (x mixed) checkRejections() {
	conn := x.viaKvorum.ActiveConnection()
	_, quota := keyspb.NewQuotasClient(conn).Set(x.ctx, &keyspb.QuotaSetRequest{
		Prefix: []byte("a"), MaxKeys: 1,
	})
	_, downgrade := pb.NewMaintenanceClient(conn).Downgrade(x.ctx, &pb.DowngradeRequest{
		Action: pb.DowngradeRequest_ENABLE, Version: "3.6",
	})
	_, witness := memberspb.NewWitnessesClient(conn).Change(x.ctx, &memberspb.WitnessChangeRequest{
		Action: memberspb.WitnessChangeRequest_ADD, Location: filepath.Join(x.dir, "witness"),
	})
	_, replace := memberspb.NewMembersClient(conn).Replace(x.ctx, &memberspb.ReplaceRequest{
		Old: x.etcd.id, PeerUrls: []string{x.scheme + "127.0.0.1:1"},
	})
	for _, err := range []error{quota, downgrade, witness, replace} {
		if err == nil || !strings.Contains(err.Error(), "after the cutover") {
			x.t.Errorf("a feature that etcd lacks: %v", err)
		}
	}
}

// checkMembership adds a Kvorum learner with an empty directory, promotes it and removes it.
func (x mixed) checkMembership() {
	t, ctx, admin := x.t, x.ctx, x.viaKvorum
	// etcd's leader silently drops a change while its Raft node does not know the previous one to
	// be applied. A follower can respond earlier than that, but a later write at the leader cannot.
	settle := func() { ok(x.viaEtcd.Put(ctx, "settle", ""))(t) }
	m := x.newMember("")
	m.id = ok(admin.MemberAddAsLearner(ctx, []string{x.scheme + "127.0.0.1:1"}))(t).Member.ID
	settle()
	ok(admin.MemberUpdate(ctx, m.id, []string{m.peerURL}))(t)
	settle()
	_, err := admin.MemberAddAsLearner(ctx, []string{m.peerURL})
	x.wantError("add a peer URL twice", err, rpctypes.ErrPeerURLExist)
	x.start(m, "kvorum", initialCluster(append(slices.Clone(x.members), m)),
		"--initial-cluster-state=existing", "--quota-backend-bytes=1")
	x.waitHealthy(m)
	_, err = x.clientOf(m).Put(ctx, "a", "over the learner's quota")
	x.wantError("put over the learner's quota", err, rpctypes.ErrNoSpace)
	if alarms := ok(x.viaEtcd.AlarmList(ctx))(t).Alarms; len(alarms) > 0 {
		t.Errorf("the learner raised %v", alarms)
	}
	if x.version == "3.5" {
		admin = x.viaEtcd // with authentication, this release rejects forwarded promotions
	}
	x.until("the learner is promoted", func(ctx context.Context) error {
		_, err := admin.MemberPromote(ctx, m.id)
		return err
	})
	settle()
	if !slices.ContainsFunc(ok(x.viaEtcd.MemberList(ctx))(t).Members, func(o *pb.Member) bool {
		return o.ID == m.id && o.Name == m.Name && !o.IsLearner && len(o.ClientURLs) == 1
	}) {
		t.Error("etcd does not list the new voter")
	}
	m.removed.Store(true)
	ok(x.viaKvorum.MemberRemove(ctx, m.id))(t)
	x.until("the removed member exits", func(context.Context) error {
		if m.Running() {
			return errors.New("it is running")
		}
		return nil
	})
}

// TestKvorumLeaderServesLeases checks leases while a Kvorum member leads in etcd's protocol.
func TestKvorumLeaderServesLeases(t *testing.T) {
	forVersions(t, "3.5", func(t *testing.T, version string) {
		c := startCluster(t, setup{version: version, size: 3})
		for _, m := range c.members[:2] {
			c.restart(m, "kvorum", "--hold-upgrade")
		}
		c.stop(c.members[2])
		c.waitHealthy(c.members[:2]...)
		var long, short *clientv3.LeaseGrantResponse
		for _, m := range c.members[:2] {
			client := c.clientOf(m)
			c.until("a lease is renewed", func(ctx context.Context) (err error) {
				if long, err = client.Grant(ctx, 600); err == nil {
					_, err = client.KeepAliveOnce(ctx, long.ID)
				}
				return err
			})
			if ttl := ok(client.TimeToLive(c.ctx, long.ID))(t).TTL; ttl <= 0 {
				t.Errorf("%s reports %d s left", m.Name, ttl)
			}
			short = ok(client.Grant(c.ctx, 1))(t)
		}
		c.until("the short lease expires", func(ctx context.Context) error {
			list, err := c.clientOf(c.members[0]).Leases(ctx)
			if err == nil && slices.Contains(list.Leases, clientv3.LeaseStatus{ID: short.ID}) {
				err = errors.New("it exists")
			}
			return err
		})
		c.start(c.members[2], version)
		c.waitHealthy(c.members[2])
		etcd := c.clientOf(c.members[2])
		c.until("etcd renews the long lease", func(ctx context.Context) error {
			_, err := etcd.KeepAliveOnce(ctx, long.ID)
			return err
		})
		if ttl := ok(etcd.TimeToLive(c.ctx, short.ID))(t).TTL; ttl != -1 {
			t.Errorf("etcd has the expired lease, with %d s left", ttl)
		}
	})
}
