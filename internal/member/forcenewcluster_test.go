package member_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/handshake"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/testutil/faultfs"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

func forced(c *member.Config) { c.ForceNewCluster = true }

// TestForceNewCluster loses two of three members. The survivor must continue alone with its data
// and IDs, accept new members, and ignore the flag on a restart. Returning members must stop with a
// remedy.
func TestForceNewCluster(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	l := membertest.NewCluster(t)
	old := l.StartThree(func() vfs.FS { return vfs.NewMem() })
	for _, m := range old {
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
	}
	a, err := l.Restart(old[0], forced)
	if err != nil {
		t.Fatal(err)
	}
	<-a.Ready()
	table := a.Local.MemberTable()
	if a.Local.ID() != old[0].Local.ID() || a.Local.ClusterID() != old[0].Local.ClusterID() ||
		len(table.Rows) != 1 ||
		!table.Removed(old[1].Local.ID()) || !table.Removed(old[2].Local.ID()) {
		t.Errorf("member %s of cluster %x has the table %+v", a.Local.ID(), a.Local.ClusterID(),
			table)
	}
	if got, err := a.Keys.Range(ctx, &pb.RangeRequest{Key: []byte("k")}); err != nil ||
		len(got.Kvs) != 1 {
		t.Errorf("its data: %v, %v", got, err)
	}
	if s, err := a.Monitor.Status(ctx, nil); err != nil ||
		!strings.Contains(fmt.Sprint(s.Errors), "--force-new-cluster") ||
		!a.Monitor.Meter.Measure().Forced {
		t.Errorf("the status does not show --force-new-cluster: %v, %v", s, err)
	}
	a.MustPut(t, "k", "2")

	// Together, the other two could revive the old cluster.
	for _, m := range old[1:] {
		b, err := l.Restart(m, nil)
		if err != nil {
			t.Fatal(err)
		}
		select {
		case <-b.Done():
		case <-ctx.Done():
			t.Fatal("a member that was left behind is still running")
		}
		if err := b.Err(); !errors.Is(err, handshake.ErrLeftBehind) ||
			!strings.Contains(err.Error(), "--join") {
			t.Errorf("a member that was left behind stopped with %v", err)
		}
	}

	listener, url := l.Listen()
	added, err := a.Cluster.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{url}})
	if err != nil {
		t.Fatal(err)
	}
	d := l.Join(a, group.MemberID(added.Member.ID), listener, url)
	if _, err := waitVoter(ctx, a, d.Local.ID()); err != nil {
		t.Fatal(err)
	}
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	if a, err = l.Restart(a, forced); err != nil {
		t.Fatal(err)
	}
	<-a.Ready()
	if table := a.Local.MemberTable(); len(table.Rows) != 2 {
		t.Errorf("after a restart with the flag, the table is %+v", table)
	}
	for _, m := range []*membertest.Member{a, d} {
		if got, err := m.Keys.Range(ctx, &pb.RangeRequest{Key: []byte("k")}); err != nil ||
			len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "2" {
			t.Errorf("at %s: %v, %v", m.Local.ID(), got, err)
		}
	}
}

// TestForceNewClusterIsRefused checks that the flag is rejected, without side effects, if there is
// no data or the cluster has a quorum.
func TestForceNewClusterIsRefused(t *testing.T) {
	l := membertest.NewCluster(t)
	empty := member.Config{DataDir: "data", FS: vfs.NewMem(), ForceNewCluster: true}
	if s, err := membertest.Open(empty); !errors.Is(err, member.ErrNoData) {
		t.Errorf("without data: %v, %v", s, err)
	}
	if _, err := empty.FS.Stat("data"); err == nil {
		t.Error("without data: the directory was created")
	}
	old := l.StartThree(func() vfs.FS { return vfs.NewMem() })
	if err := old[0].Close(); err != nil {
		t.Fatal(err)
	}
	asked := make(chan string, 2)
	_, err := l.Restart(old[0], func(c *member.Config) {
		forced(c)
		c.HasQuorum = func(_ context.Context, urls []string) bool {
			asked <- urls[0]
			return true
		}
	})
	if !errors.Is(err, member.ErrHasQuorum) || len(asked) != 2 {
		t.Errorf("with a quorum: %v, %d members probed", err, len(asked))
	}
	a, err := l.Restart(old[0], nil)
	if err != nil {
		t.Fatal(err)
	}
	<-a.Ready()
	if rows := a.Local.Members(); len(rows) != 3 {
		t.Errorf("after the rejection, the members are %v", rows)
	}
}

// addTail appends uncommitted entries to the Raft log of a stopped member: a put, the removal of
// this member, and another put. It returns the last index.
func addTail(t *testing.T, m *membertest.Member, leader group.MemberID) (last uint64) {
	t.Helper()
	log, err := raftlog.Open(raftlog.Options{
		FS: m.Config.FS, Dir: datadir.LogPath(m.Config.FS, m.Config.DataDir),
		SegmentSizeBytes: 64 << 10,
		Identity:         raftlog.Identity{Cluster: m.Local.ClusterID(), Member: m.Local.ID()},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	var err1 error
	last, err1 = log.LastIndex()
	term, err2 := log.Term(last)
	removal, err3 := group.ProposedChange{
		Origin: group.Origin{Member: leader, Boot: 99, Seq: 1},
		Reconfiguration: group.Reconfiguration{
			If: m.Local.MemberTable().ConfigIndex, Remove: []group.MemberID{m.Local.ID()},
		},
	}.Encode()
	var entries []*raftpb.Entry
	add := func(kind raftpb.EntryType, data []byte) {
		last++
		entries = append(entries, &raftpb.Entry{
			Index: new(last), Term: new(term), Type: kind.Enum(), Data: data,
		})
	}
	put := func(seq uint64, key string) {
		data, err := command.Encode(&pb.InternalRaftRequest{
			Put: &pb.PutRequest{Key: []byte(key), Value: []byte("1")},
		})
		if err != nil {
			t.Fatal(err)
		}
		add(raftpb.EntryNormal,
			group.Batch{
				Origin:   group.Origin{Member: leader, Boot: 99, Seq: seq},
				Commands: [][]byte{data},
			}.Encode())
	}
	put(1, "tail1")
	add(raftpb.EntryConfChangeV2, removal)
	put(2, "tail2")
	if err := errors.Join(err1, err2, err3, log.Append(raftlog.Batch{
		Entries: entries, Sync: true,
	})); err != nil {
		t.Fatal(err)
	}
	return last
}

// TestForceNewClusterCrash simulates a power loss before each file operation of
// --force-new-cluster, and restarts the member without the flag. It must be either in the old
// cluster with no uncommitted entry applied, or in the new one with its whole log applied.
func TestForceNewClusterCrash(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	l := membertest.NewCluster(t)
	c := &membertest.Crashes{Mem: vfs.NewCrashableMem()}
	first := vfs.FS(c.Mem)
	old := l.StartThree(func() vfs.FS {
		fs := first
		first = vfs.NewMem()
		return fs
	})
	for _, m := range old {
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
	}
	last := addTail(t, old[0], old[1].Local.ID())
	a, err := l.Restart(old[0], func(cfg *member.Config) {
		forced(cfg)
		cfg.FS = errorfs.Wrap(c.Mem, c)
	})
	if err != nil {
		t.Fatal(err)
	}
	c.Stop()
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	outcomes := make(map[int]int)
	for i, fs := range append(c.Images, c.Mem) {
		before := "the end"
		if i < len(c.Before) {
			before = c.Before[i]
		}
		m, err := l.Restart(old[0], func(cfg *member.Config) { cfg.FS = fs })
		if err != nil {
			t.Fatalf("crash %d, before %s: %v", i, before, err)
		}
		members, keys := len(m.Local.MemberTable().Rows), 1
		if members == 1 {
			keys = 3
			select {
			case <-m.Ready():
			case <-ctx.Done():
				t.Fatalf("crash %d, before %s: the only member is not ready", i, before)
			}
		}
		got, err := m.Keys.Range(ctx, &pb.RangeRequest{
			Key: []byte{0}, RangeEnd: []byte{0}, Serializable: true,
		})
		if err != nil || len(got.Kvs) != keys ||
			len(m.Local.MemberTable().Config.Voters) != members {
			t.Errorf("crash %d, before %s: %d members, %+v, keys %v, %v", i, before, members,
				m.Local.MemberTable().Config, got.GetKvs(), err)
		}
		if now := m.Local.Engine.LogStatus().Last; members == 3 && uint64(now) != last {
			t.Errorf("crash %d, before %s: the old cluster's log ends at %d, want %d", i,
				before, now, last)
		}
		outcomes[members]++
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	}
	if outcomes[1] < 2 || outcomes[3] < 2 || len(outcomes) != 2 {
		t.Errorf("number of crashes by resulting member count: %v", outcomes)
	}
	t.Log(outcomes)
}

// TestJoinerIsLeftBehind covers a member without data, of which the survivor has no record.
func TestJoinerIsLeftBehind(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	l := membertest.NewCluster(t)
	old := l.StartThree(func() vfs.FS { return vfs.NewMem() })
	listener, url := l.Listen()
	err1 := old[0].Close()
	old[1].MustPut(t, "k", "2")
	added, err2 := old[1].Cluster.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{url}})
	if err := errors.Join(err1, err2, old[1].Close(), old[2].Close()); err != nil {
		t.Fatal(err)
	}
	joiner := l.Join(old[1], group.MemberID(added.Member.ID), listener, url)
	if _, err := l.Restart(old[0], forced); err != nil {
		t.Fatal(err)
	}
	select {
	case <-joiner.Done():
	case <-ctx.Done():
	}
	if err := joiner.Err(); !errors.Is(err, handshake.ErrLeftBehind) ||
		!strings.Contains(err.Error(), "kvorum set-aside") {
		t.Errorf("the joiner stopped with %v", err)
	}
}

func TestReadErrorForcesNoEmptyCluster(t *testing.T) {
	for fault := range faultfs.EachReadFault() {
		fs := vfs.NewMem()
		cfg := member.Config{DataDir: "data", FS: fault.On(fs), ForceNewCluster: true}
		s, err := membertest.Open(cfg)
		if err == nil {
			t.Fatalf("%v: the member has started; Close: %v", fault.Err(), s.Close())
		}
		if _, err := datadir.ReadIdentity(fs, "data"); err == nil {
			t.Errorf("%v: the directory was claimed", fault.Err())
		}
	}
}
