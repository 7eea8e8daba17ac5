package etcdformats

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/feature/migration/etcdpeer"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

const (
	testTimeout = 2 * time.Minute
	leaseTTL    = 3600
)

// TestJoinAndRollBack joins an etcd cluster, and then starts etcd on the directory that Kvorum has
// written: first as it was replicated, and then after a checkpoint of Kvorum's store. The member
// receives either the whole log or a snapshot.
func TestJoinAndRollBack(t *testing.T) {
	kvorum, etcdutl := harness.Program(t, "kvorum"), harness.Program(t, "etcdutl")
	for _, minor := range []string{"3.5", "3.6", "3.7"} {
		etcd, version := harness.Program(t, minor), minor+".0"
		for _, source := range []string{"log", "snapshot"} {
			t.Run(version+"/"+source, func(t *testing.T) {
				t.Parallel()
				c := startTrial(t, etcd, version)
				if source == "snapshot" {
					c.restore(etcdutl)
				}
				second, id := c.joinAndRollBack(source == "snapshot")
				if source == "snapshot" {
					c.runKvorum(kvorum, second)
					c.rollBack(second)
				} else {
					c.remove(second, id)
				}
			})
		}
	}
}

// trial checks etcd's formats against a cluster whose first member always runs etcd.
type trial struct {
	*harness.Cluster
	ctx      context.Context
	version  string
	peers    *etcdpeer.Client
	client   *clientv3.Client // of the first member
	firstID  uint64
	firstURL string
	lease    clientv3.LeaseID
}

var must = harness.Must

func startTrial(t *testing.T, etcd, version string) *trial {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	c := &trial{ctx: ctx, version: version, peers: etcdpeer.NewClient(nil, net.Dialer{})}
	c.Cluster = harness.StartCluster(t, harness.Config{
		Size: 1, Program: []string{etcd}, Flags: []string{
			"--strict-reconfig-check=false", "--heartbeat-interval=50", "--election-timeout=500",
		},
	})
	first := c.Members[0]
	c.client, c.firstURL = first.Etcd(), "http://"+first.Peer
	grant, err := c.client.Grant(ctx, leaseTTL)
	must(t, err)
	c.lease = grant.ID
	c.write()
	return c
}

// write changes and deletes keys, and compacts part of their history.
func (c *trial) write() {
	for i := range 12 {
		c.Until("write", func(ctx context.Context) error {
			resp, err := c.client.Txn(ctx).Then(
				clientv3.OpPut(fmt.Sprint("key", i%5), strings.Repeat("v", 200*i)),
				clientv3.OpDelete(fmt.Sprint("key", (i+2)%5)),
				clientv3.OpPut("leased", "", clientv3.WithLease(c.lease)),
			).Commit()
			if err == nil && i == 6 {
				_, err = c.client.Compact(ctx, resp.Header.Revision, clientv3.WithCompactPhysical())
			}
			return err
		})
	}
}

// restore restores the cluster from its own database. The new log starts with a snapshot, which a
// joining member has to receive. The revision bump adds a record that affects the hash of the keys.
func (c *trial) restore(etcdutl string) {
	m := c.Members[0]
	c.Stop(m)
	must(c.T, os.Rename(m.Dir, m.Dir+".old"))
	_, err := c.Run(append([]string{
		etcdutl, "snapshot", "restore", filepath.Join(m.Dir+".old", "member", "snap", "db"),
		"--skip-hash-check", "--bump-revision=1000", "--mark-compacted",
	}, m.IdentityArgs()...)...)
	must(c.T, err)
	c.StartReady(m)
}

// joinAndRollBack returns the second member, which is stopped, and its ID.
func (c *trial) joinAndRollBack(wantSnapshot bool) (*harness.Member, uint64) {
	t := c.T
	c.Until("decide the cluster version", func(ctx context.Context) error {
		v, err := c.peers.Version(ctx, c.firstURL)
		if err == nil && (v.Cluster != c.version || v.Kvorum != nil ||
			v.Server[:4] != c.version[:4]) {
			err = fmt.Errorf("got %+v", v)
		}
		return err
	})
	gone, err := c.client.MemberAddAsLearner(c.ctx, []string{"unix://removed:1"})
	must(t, err)
	_, err = c.client.MemberRemove(c.ctx, gone.Member.ID)
	must(t, err)
	c.firstID = gone.Header.MemberId
	c.checkLeases()

	second := c.NewJoiner(c.Members...)
	m, id := c.join(second)
	if got := m.LastSnapshot().Index > 0; got != wantSnapshot {
		t.Fatalf("the member's last snapshot is %+v", m.LastSnapshot())
	}
	c.write() // requires the new voter's acknowledgments
	c.propose(m, id)
	m.stop()

	c.rollBack(second)
	c.checkpoint(second, gone.Member.ID)
	c.rollBack(second)
	return second, id
}

// runKvorum runs Kvorum in place of a member until it has written a checkpoint, and kills it.
func (c *trial) runKvorum(kvorum string, m *harness.Member) {
	t := c.T
	etcd := m.Program
	defer func() { m.Program = etcd }()
	m.Program = []string{kvorum, "etcd"}
	c.StartReady(m)
	c.write()
	c.Until("revoke a lease and add a user", func(ctx context.Context) error {
		grant, err := c.client.Grant(ctx, leaseTTL)
		if err != nil {
			return err
		}
		name := fmt.Sprint(grant.ID)
		var puts []clientv3.Op
		for _, key := range []string{"z", "b", "m", "a"} { // deleted in order of their keys
			puts = append(puts, clientv3.OpPut(key, "", clientv3.WithLease(grant.ID)))
		}
		_, err1 := c.client.Txn(ctx).Then(puts...).Commit()
		_, err2 := c.client.Revoke(ctx, grant.ID)
		_, err3 := c.client.RoleAdd(ctx, name)
		_, err4 := c.client.UserAddWithOptions(ctx, name, "",
			&clientv3.UserAddOptions{NoPassword: true})
		return errors.Join(err1, err2, err3, err4)
	})
	c.compare(m) // Kvorum reports etcd's hash until the cutover
	snapFiles := func() []string {
		names, err := filepath.Glob(filepath.Join(m.Dir, "member", "snap", "*.snap"))
		must(t, err)
		return names
	}
	before := snapFiles()
	// The branch is not taken, so the WAL grows and the database does not.
	large := clientv3.OpPut("unused", strings.Repeat("x", 1<<20))
	for range migration.DefaultCheckpointBytes>>20 + 1 {
		c.Until("fill the WAL", func(ctx context.Context) error {
			_, err := c.client.Txn(ctx).Else(large).Commit()
			return err
		})
	}
	c.UntilTrue("write a checkpoint", func() bool { // which deletes the older files when it is done
		now := snapFiles()
		return len(now) == 1 && !slices.Contains(before, now[0])
	})
	c.write()
	must(t, m.Kill())
}

func (c *trial) remove(at *harness.Member, id uint64) {
	m := c.startMember(at)
	c.write()
	c.Until("remove the member", func(ctx context.Context) error {
		_, err := c.client.MemberRemove(ctx, id)
		if m.removed.Load() {
			return nil
		}
		return err
	})
	c.UntilTrue("notice the removal", func() bool {
		return m.removed.Load() && m.disconnected.Load()
	})
}

func (c *trial) checkLeases() {
	t := c.T
	if ttl, err := c.peers.RenewLease(c.ctx, c.firstURL, int64(c.lease)); ttl != leaseTTL {
		t.Errorf("renewal returned TTL %d: %v", ttl, err)
	}
	req := &pb.LeaseTimeToLiveRequest{ID: int64(c.lease), Keys: true}
	resp, err := c.peers.LeaseTimeToLive(c.ctx, c.firstURL, req)
	if err != nil || resp.GrantedTTL != leaseTTL || len(resp.Keys) != 1 {
		t.Errorf("time to live: %v, %v", resp, err)
	}
	_, err1 := c.peers.RenewLease(c.ctx, c.firstURL, 7)
	_, err2 := c.peers.LeaseTimeToLive(c.ctx, c.firstURL, &pb.LeaseTimeToLiveRequest{ID: 7})
	if !errors.Is(err1, etcdpeer.ErrLeaseNotFound) || !errors.Is(err2, etcdpeer.ErrLeaseNotFound) {
		t.Errorf("unknown lease: %v, %v", err1, err2)
	}
}

// join adds a learner and promotes it.
func (c *trial) join(at *harness.Member) (*member, uint64) {
	t := c.T
	added, err := c.client.MemberAddAsLearner(c.ctx, []string{"http://" + at.Peer})
	must(t, err)
	id := added.Member.ID
	clusterID, members, err := c.peers.Members(c.ctx, c.firstURL)
	if err != nil || clusterID != added.Header.ClusterId || len(members) != 2 {
		t.Fatalf("cluster %x has members %v: %v", clusterID, members, err)
	}
	for id, want := range map[uint64]error{
		id: etcdpeer.ErrLearnerNotReady, 7: etcdpeer.ErrMemberNotFound,
		c.firstID: etcdpeer.ErrNotLearner,
	} {
		if _, err := c.peers.PromoteMember(c.ctx, c.firstURL, id, ""); !errors.Is(err, want) {
			t.Errorf("promotion of %x: got %v, want %v", id, err, want)
		}
	}
	must(t, etcddir.Create(vfs.Default, at.Dir, "", clusterID, id))
	m := c.startMember(at)
	c.Until("promote the learner", func(ctx context.Context) error {
		_, err := c.peers.PromoteMember(ctx, c.firstURL, id, "")
		if errors.Is(err, etcdpeer.ErrNotLearner) { // an earlier attempt timed out
			return nil
		}
		return err
	})
	c.UntilTrue("open a stream", func() bool {
		return !m.transport.ActiveSince(c.firstID).IsZero()
	})
	return m, id
}

// propose forwards a write to the leader.
func (c *trial) propose(m *member, id uint64) {
	data, err := proto.Marshal(&pb.InternalRaftRequest{
		Header: &pb.RequestHeader{ID: 1}, Put: &pb.PutRequest{Key: []byte("forwarded")},
	})
	must(c.T, err)
	c.Until("forward a write", func(ctx context.Context) error {
		m.transport.Send([]*raftpb.Message{{
			Type: raftpb.MsgProp.Enum(), From: &id, To: &c.firstID,
			Entries: []*raftpb.Entry{{Data: data}},
		}})
		resp, err := c.client.Get(ctx, "forwarded")
		if err == nil && resp.Count == 0 {
			err = errors.New("the key does not exist")
		}
		return err
	})
}

// rollBack runs etcd on a directory, and compares it with the first member.
func (c *trial) rollBack(m *harness.Member) {
	t := c.T
	c.StartReady(m)
	if _, err := openWriter(m); !errors.Is(err, etcddir.ErrInUse) {
		t.Fatalf("opening the directory of a running etcd returned %v", err)
	}
	c.write()
	c.compare(m)
	v, err := c.peers.Version(c.ctx, "http://"+m.Peer)
	if err != nil || v.Cluster != c.version {
		t.Errorf("versions %+v: %v", v, err)
	}
	c.Stop(m)
}

// compare checks that a member has the state of the first member.
func (c *trial) compare(m *harness.Member) {
	client := m.Etcd()
	c.Until("compare the members", func(ctx context.Context) error {
		want, err1 := describe(ctx, c.client)
		got, err2 := describe(ctx, client)
		if err := errors.Join(err1, err2); err != nil || got == want {
			return err
		}
		// A write that timed out may have been applied in between, so this is not final.
		return fmt.Errorf("%s has\n%s\nand the first member has\n%s", m.Program[0], got, want)
	})
}

// describe returns the state of a member, including the hash that etcd's corruption checks compare.
func describe(ctx context.Context, client *clientv3.Client) (string, error) {
	keys, err1 := client.Get(ctx, "", clientv3.WithPrefix())
	hash, err2 := client.HashKV(ctx, client.Endpoints()[0], 0)
	members, err3 := client.MemberList(ctx)
	leases, err4 := client.Leases(ctx)
	users, err5 := client.UserList(ctx)
	auth, err6 := client.AuthStatus(ctx)
	if err := errors.Join(err1, err2, err3, err4, err5, err6); err != nil {
		return "", err
	}
	return fmt.Sprint(keys.Count, keys.Header.Revision, hash.Hash, hash.CompactRevision,
		members.Members, len(leases.Leases), users.Users, auth.AuthRevision), nil
}

// checkpoint replaces the database with one that was written from Kvorum's store, and deletes the
// older WAL files.
func (c *trial) checkpoint(m *harness.Member, removed uint64) {
	t := c.T
	w, err := openWriter(m)
	must(t, err)
	defer w.Close()
	from, err := w.Directory()
	must(t, err)
	defer from.Close()
	fs, logger := vfs.NewMem(), slog.New(slog.DiscardHandler)
	cluster, id := w.Identity()
	opts := migration.Options{
		Store: store.Options{FS: fs, Dir: "store", Logger: logger},
		Log: raftlog.Options{
			FS: fs, Dir: "log", Logger: logger, SegmentSizeBytes: 1 << 20,
			Identity: raftlog.Identity{Cluster: cluster, Member: group.MemberID(id)},
		},
	}
	_, err = migration.Migrate(from, opts)
	must(t, err)
	s, err := store.Open(opts.Store)
	must(t, err)
	defer s.Close()
	view, err := s.Export()
	must(t, err)
	defer view.Close()
	state := restore.SnapshotState(c.ctx, view, c.version, "")
	state.Removed = from.Removed
	must(t, w.WriteCheckpoint(state))
	must(t, w.Purge(from.Index))

	after, err := w.Directory()
	must(t, err)
	defer after.Close()
	if after.Log.Newest().Index != from.Index || after.Log.First == from.Log.First ||
		after.Database.TxID() > 1 || !slices.Contains(after.Removed, removed) {
		t.Fatalf("after the checkpoint at entry %d: %+v, WAL %+v", from.Index, after, after.Log)
	}
}
