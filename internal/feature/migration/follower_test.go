package migration

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/membershippb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/wire"
	"github.com/kvorum/kvorum/replica"
)

func TestWritesSurviveAPowerCut(t *testing.T) {
	all := newCluster(t)
	startAll(all...)
	for round := range int64(3) {
		for i, m := range all {
			got := m.do(put("k", 1)).Response.(*pb.PutResponse).Header.Revision
			if want := 2 + 3*round + int64(i); got != want {
				t.Fatalf("got revision %d, want %d", got, want)
			}
		}
		checkEqual(t, all...)
		for _, m := range all {
			m.cutPower()
		}
		startAll(all...)
	}
}

// TestCheckpointsAndSnapshots checks that the WAL stays bounded, and that members that need deleted
// entries receive a snapshot.
func TestCheckpointsAndSnapshots(t *testing.T) {
	all := newCluster(t)
	for _, m := range all {
		m.configure = func(c *FollowerConfig) { c.CheckpointBytes = 100 << 10 }
	}
	startAll(all[:2]...)
	joiner := newTestMember(t, 4)
	add := changeOf(raftpb.ConfChangeAddLearnerNode, joiner.id, joiner.url)
	all[0].do(put("first", 1)) // a new leader ignores changes until it has applied its log
	mustDo(t, all[0].ProposeChange(t.Context(), add), all[0].do(&pb.InternalRaftRequest{
		DowngradeInfoSet: &membershippb.DowngradeInfoSetRequest{Enabled: true, Ver: "3.5.0"},
	}).Err)
	eventually(t, "old WAL files to be deleted", func() bool {
		all[0].putMany(1000)
		return !slices.ContainsFunc(all[:2], func(m *testMember) bool {
			first, _ := m.wal.FirstIndex()
			return first < 100
		})
	})
	joiner.fs = vfs.NewCrashableMem()
	joiner.join = &Join{Cluster: testCluster, ID: uint64(joiner.id)}
	all = append(all, joiner)
	startAll(all[2:]...)
	checkEqual(t, all...)
	joiner.putMany(10)
	for _, m := range all {
		m.cutPower()
	}
	startAll(all...)
	checkEqual(t, all...)
}

func TestMembershipChanges(t *testing.T) {
	all := newStableCluster(t) // a new leader ignores changes until it has applied its log
	startAll(all...)
	joiner := newTestMember(t, 4)
	promote := func(id string) *raftpb.ConfChange {
		return &raftpb.ConfChange{
			Type: raftpb.ConfChangeAddNode.Enum(), NodeId: new(uint64(id[0] - '0')),
			Context: []byte(`{"id":` + id + `,"isPromote":true}`),
		}
	}
	change := func(c *raftpb.ConfChange, want error) {
		t.Helper()
		for _, m := range all[:3] { // the leader must have applied the previous change
			m.do(put("k", 1))
		}
		if err := all[0].ProposeChange(t.Context(), c); !errors.Is(err, want) {
			t.Fatalf("%v: got %v, want %v", c, err, want)
		}
	}
	const learner, remove = raftpb.ConfChangeAddLearnerNode, raftpb.ConfChangeRemoveNode
	change(changeOf(learner, 4, joiner.url), nil)
	change(changeOf(learner, 4, "http://127.0.0.1:1"), store.ErrMemberExists)
	change(changeOf(learner, 5, joiner.url), store.ErrPeerURLExists)
	change(changeOf(learner, 5, "http://127.0.0.1:1"), store.ErrTooManyLearners)
	change(changeOf(remove, 5, ""), store.ErrMemberNotFound)
	change(promote("2"), store.ErrMemberNotLearner)

	joiner.fs = vfs.NewCrashableMem()
	joiner.join = &Join{Cluster: testCluster, ID: 4}
	joiner.configure = func(c *FollowerConfig) { c.Seeds = all[0].cfg.Store.Members() }
	joiner.start()
	joiner.cutPower()
	joiner.join = nil
	joiner.start()
	eventually(t, "etcd's database to list the new member", func() bool {
		return joiner.wal.LastSnapshot().Index > 0
	})
	change(promote("4"), nil)
	checkEqual(t, append(all, joiner)...)
	if config := joiner.Status().Config; len(config.Voters) != 4 || len(config.Learners) != 0 {
		t.Errorf("got %+v after the promotion", config)
	}

	change(changeOf(remove, 4, ""), nil)
	if <-joiner.Done(); !errors.Is(joiner.Err(), replica.ErrRemoved) {
		t.Errorf("the removed member stopped with %v", joiner.Err())
	}
	change(changeOf(learner, 4, joiner.url), store.ErrMemberRemoved)
}

func text(b []byte, field protowire.Number, value string) []byte {
	return protowire.AppendString(protowire.AppendTag(b, field, protowire.BytesType), value)
}

func (m *testMember) submitRaw(data []byte) {
	m.t.Helper()
	m.do(put("before", 1))
	_, err := m.submit(1, raftpb.EntryNormal, data, 0)
	mustDo(m.t, err)
	m.do(put("after", 1))
}

// singleMember starts the only member of a cluster, which holds the cutover.
func singleMember(t *testing.T, configure func(*FollowerConfig), requests ...[]byte) *testMember {
	m := newTestMember(t, 1)
	m.fs, m.configure = etcdDirectory(t, 1, []string{m.url}, requests...), configure
	held := targetOn(m.fs)
	held.Hold = true
	if following, err := held.PrepareFollower(nil); err != nil || !following {
		t.Fatalf("a single member that holds the cutover does not follow: %v", err)
	}
	m.start()
	return m
}

func TestHoldOfASingleMember(t *testing.T) {
	m := singleMember(t, nil)
	mustDo(t, m.do(put("k", 1)).Err)
	m.stop()
	force := targetOn(m.fs)
	force.Hold = true
	if err := force.Prepare(); !errors.Is(err, ErrHeld) || !etcddir.Exists(m.fs, "d") {
		t.Fatalf("a forced cutover ended with %v", err)
	}
	m.configure = func(c *FollowerConfig) { c.Hold = false }
	m.start()
	if <-m.Done(); !errors.Is(m.Err(), ErrCutOver) || m.cfg.Store.Revision() != 2 {
		t.Errorf("without the hold: %v at revision %d", m.Err(), m.cfg.Store.Revision())
	}
}

func TestUnreachableMemberIsNamedAsABlocker(t *testing.T) {
	all := newCluster(t)
	all[0].configure = func(c *FollowerConfig) { c.Hold = false }
	startAll(all[:2]...)
	eventually(t, "a blocker that names only the third member", func() bool {
		got := all[0].Blockers()
		return len(got) == 1 && strings.Contains(got[0], all[0].nameOf(3)+" is not reachable")
	})
	if got := all[1].Blockers(); len(got) > 0 {
		t.Errorf("a member that holds the cutover reports %q", got)
	}
}

// TestV2DataBlocksOnlyTheCutover also checks that no checkpoint drops the data from etcd's files.
func TestV2DataBlocksOnlyTheCutover(t *testing.T) {
	m := singleMember(t, nil, encode(&pb.InternalRaftRequest{
		ClusterVersionSet: &membershippb.ClusterVersionSetRequest{Ver: "3.5.0"},
	}))
	m.submitRaw(text(text(text(nil, 2, "PUT"), 3, "/1/key"), 4, "value"))
	m.configure = func(c *FollowerConfig) { c.Hold = false }
	for _, rebuild := range []uint64{0, 1} {
		m.stop()
		changeIdentity(t, m.fs, func(id *datadir.Identity) { id.Etcd.Database += rebuild })
		m.start()
		mustDo(t, m.do(put("k", 1)).Err)
		eventually(t, "the preparation of the cutover", func() (prepared bool) {
			mustDo(t, m.call(t.Context(), func(c *followerCore) { prepared = c.cutover.prepared }))
			return prepared
		})
		mustDo(t, m.do(put("k", 1)).Err)
		if err := m.Defragment(t.Context()); !errors.Is(err, errV2Data) || len(m.Blockers()) != 1 ||
			!strings.Contains(m.Blockers()[0], `rm --recursive "/key"`) {
			t.Fatalf("got %v and the blockers %q", err, m.Blockers())
		}
	}
	_, err := m.submit(1, raftpb.EntryNormal, text(text(nil, 2, "DELETE"), 3, "/1/key"), 0)
	mustDo(t, err)
	if <-m.Done(); !errors.Is(m.Err(), ErrCutOver) {
		t.Errorf("after the key was deleted: %v", m.Err())
	}
}

// TestNamesThatAreNotUTF8 follows such names through the store, a checkpoint and a rebuild.
func TestNamesThatAreNotUTF8(t *testing.T) {
	const name = "jos\xe9"
	m := singleMember(t, nil)
	for _, req := range []*pb.InternalRaftRequest{
		{AuthUserGet: &pb.AuthUserGetRequest{Name: name}},
		{AuthUserAdd: &pb.AuthUserAddRequest{
			Name: name, Password: strings.Repeat("x", 100),
			Options: &authpb.UserAddOptions{NoPassword: true},
		}},
		{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: name}},
		{AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: name, Role: name}},
	} {
		data, err := wire.MarshalLax(req)
		mustDo(t, err)
		m.submitRaw(data)
	}
	mustDo(t, m.Defragment(t.Context()))
	for _, rebuild := range []uint64{0, 1} {
		m.stop()
		changeIdentity(t, m.fs, func(id *datadir.Identity) { id.Etcd.Database += rebuild })
		m.start()
		if roles, err := m.cfg.Store.Auth().RolesOf(name); !slices.Equal(roles, []string{name}) {
			t.Fatalf("got the roles %q, %v", roles, err)
		}
	}
}

// TestMaintenanceShrinksEtcdsDatabase checks the file that counts toward etcd's quota after a
// rollback.
func TestMaintenanceShrinksEtcdsDatabase(t *testing.T) {
	const valueBytes = 256 << 10
	for name, c := range map[string]struct {
		quotaBytes int64
		finish     func(*testMember)
	}{
		"defragmentation":           {0, func(m *testMember) { mustDo(t, m.Defragment(t.Context())) }},
		"compaction near the quota": {valueBytes, func(*testMember) {}},
		"write that nears the quota": {2 * valueBytes, func(m *testMember) {
			m.do(put("later", valueBytes/4))
		}},
		"disarmed alarm": {0, func(m *testMember) {
			m.do(alarm(pb.AlarmRequest_DEACTIVATE, pb.AlarmType_NOSPACE))
		}},
	} {
		m := singleMember(t, func(cfg *FollowerConfig) { cfg.QuotaBytes = c.quotaBytes })
		isLarge := func() bool {
			info, err := m.fs.Stat(datadir.DatabasePath(m.fs, "d"))
			mustDo(t, err)
			return info.Size() > valueBytes
		}
		m.do(put("k", valueBytes))
		if mustDo(t, m.Defragment(t.Context()), m.Defragment(t.Context())); !isLarge() {
			t.Fatalf("%s: the database lacks the value", name)
		}
		m.do(put("k", 1))
		mustDo(t, m.do(&pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{Revision: 3}}).Err)
		c.finish(m)
		eventually(t, "a smaller database after a "+name, func() bool { return !isLarge() })
	}
}

func TestUnsupportedEntryStopsTheMember(t *testing.T) {
	for name, data := range map[string][]byte{"unknown type": text(nil, 1999, "x")} {
		all := newCluster(t)
		startAll(all...)
		all[0].do(put("k", 1))
		_, err := all[0].submit(1, raftpb.EntryNormal, data, 0)
		mustDo(t, err)
		// The leader stops too, so other members may never find out that the entry is committed.
		var m *testMember
		select {
		case <-all[0].Done():
			m = all[0]
		case <-all[1].Done():
			m = all[1]
		case <-all[2].Done():
			m = all[2]
		}
		if !errors.Is(m.Err(), etcddir.ErrUnsupported) || !strings.Contains(m.Err().Error(), name) {
			t.Errorf("%s: the member stopped with %v", name, m.Err())
		}
		m.stop()
		from, err := etcddir.Open(m.fs, "d", "")
		mustDo(t, err)
		tail, err := from.Tail()
		mustDo(t, err, from.Close())
		if !slices.ContainsFunc(tail, func(e *raftpb.Entry) bool {
			return slices.Equal(e.GetData(), data)
		}) {
			t.Errorf("%s: the entry is not in etcd's WAL", name)
		}
	}
}

func TestProposeAsLeader(t *testing.T) {
	all := newStableCluster(t)
	startAll(all...)
	mustDo(t, all[0].TransferLeadership(t.Context(), 1))
	all[0].do(put("k", 1))
	old := all[0].Leadership().Term
	mustDo(t, all[0].TransferLeadership(t.Context(), 0))
	p, err := all[0].Submit(put("k", 1), old)
	mustDo(t, err)
	<-p.Done()
	if _, err := p.Result(); !errors.Is(err, store.ErrLeaderChanged) {
		t.Errorf("a deposed leader got %v", err)
	}
}

func TestRequestLimits(t *testing.T) {
	m := newCluster(t)[0]
	m.start() // without a quorum
	var first engine.Proposal
	for i := range maxProposals + 1 {
		p, err := m.Submit(put("k", 1), 0)
		if errors.Is(err, replica.ErrOverloaded) != (i == maxProposals) {
			t.Fatalf("proposal %d: %v", i, err)
		}
		if i == 0 {
			first = p
		}
	}
	for i := range maxReads + 1 {
		if _, err := m.BeginRead(); errors.Is(err, replica.ErrOverloaded) != (i == maxReads) {
			t.Fatalf("read %d: %v", i, err)
		}
	}
	if _, err := first.GiveUp(context.Canceled); !errors.Is(err, replica.ErrNoLeader) {
		t.Errorf("a proposal without a leader ended with %v", err)
	}
	m.stop()
	m.start()
	_, err := m.submit(1, raftpb.EntryNormal, make([]byte, maxProposalBytes), 0)
	mustDo(t, err)
	if _, err := m.Submit(put("k", 1), 0); !errors.Is(err, replica.ErrOverloaded) {
		t.Errorf("a proposal above the size limit: %v", err)
	}
}

// TestCutoverUnderLoad checks that every write is either applied or reported as not applied.
func TestCutoverUnderLoad(t *testing.T) {
	all := newStableCluster(t)
	all[0].configure = func(c *FollowerConfig) { c.Hold = false }
	all[1].configure = all[0].configure
	startAll(all...)
	applied := make(chan int64)
	for _, m := range all[:2] {
		m.do(put("k", 1))
		go func() {
			n, err := int64(1), error(nil)
			for err == nil {
				var p engine.Proposal
				if p, err = m.Submit(put("k", 1), 0); err != nil {
					break
				}
				<-p.Done()
				if _, err = p.Result(); err == nil {
					n++
				}
			}
			// A member that misses the notice, as on an overloaded machine, reports ErrUnknown.
			if !errors.Is(err, ErrCutOver) && !errors.Is(err, replica.ErrUnknown) {
				t.Errorf("member %d: %v", m.id, err)
			}
			if errors.Is(err, replica.ErrUnknown) {
				n = -1 << 32
			}
			applied <- n
		}()
	}
	all[2].configure = all[0].configure
	all[2].stop()
	all[2].start()
	want, got := 1+<-applied+<-applied, int64(0)
	for _, m := range all {
		if <-m.Done(); !errors.Is(m.Err(), ErrCutOver) {
			t.Fatalf("member %d stopped with %v", m.id, m.Err())
		}
		got = max(got, m.cfg.Store.Revision())
		if etcddir.Exists(m.fs, "d") {
			t.Errorf("etcd can start on member %d", m.id)
		}
	}
	if want > 0 && got != want {
		t.Errorf("got revision %d, want %d", got, want)
	}
}
