package member_test

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
)

func withDefaults(*member.Config) {}

func TestDeletingKeysEndsTheRejectionOfWrites(t *testing.T) {
	t.Parallel()
	c := membertest.NewSmallCluster(membertest.NewCluster(t), withDefaults, 12<<20)
	m := c.Members[0]
	c.AwaitRejection(m)
	if !m.HasFinding("disk_rejects_writes") {
		t.Error("the rejection is not reported")
	}
	_, err := m.Keys.DeleteRange(t.Context(),
		&pb.DeleteRangeRequest{Key: []byte("filler"), RangeEnd: []byte("fillers")})
	if err != nil {
		t.Fatal(err)
	}
	c.Compact(m)
	c.AwaitPut(m, "key", 1<<20)
}

// The client's own member has plenty of space, and only learns from the others that they have none.
func TestQuorumWithoutSpaceRejectsOnlyWritesThatAddData(t *testing.T) {
	t.Parallel()
	c := membertest.NewSmallCluster(membertest.NewCluster(t), withDefaults, 1<<30, 12<<20, 12<<20)
	m, ctx := c.Members[0], t.Context()
	lease, err := m.Leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 600})
	if err != nil {
		t.Fatal(err)
	}
	c.Disks[1].Fill(t, 1<<20)
	c.Disks[2].Fill(t, 1<<20)
	// Only a write makes the others measure their disks. Until they have announced the result,
	// large writes could take the rest of the space, and their Raft logs would then have to wait.
	membertest.WaitFor(t, "the announcements", func() bool {
		_ = c.Put(m, "small", 1) // it is rejected in the end
		return m.Disk.IsQuorumShort()
	})
	c.AwaitRejection(m)
	redirects := func(m *membertest.Member) bool { return m.Disk.IsFullAlone() }
	if slices.ContainsFunc(c.Members, redirects) {
		t.Error("a member sends its clients away, although no quorum has space")
	}
	_, deleteErr := m.Keys.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("filler1")})
	_, compactErr := m.Keys.Compact(ctx, &pb.CompactionRequest{Revision: m.Local.Revision()})
	_, renewErr := m.Requests.Wait(ctx,
		m.Requests.Begin(auth.CallerFrom(ctx), &pb.LeaseKeepAliveRequest{ID: lease.ID}, nil))
	_, addErr := m.Cluster.MemberAdd(ctx,
		&pb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.1:1"}, IsLearner: true})
	if err := errors.Join(deleteErr, compactErr, renewErr, addErr); err != nil {
		t.Fatal(err)
	}
	c.Disks[1].Free()
	c.AwaitPut(m, "key", 1000)
}

func TestOneSmallDiskLimitsNoOtherMember(t *testing.T) {
	t.Parallel()
	const diskBytes, valueBytes = 64 << 20, 128 << 10
	c := membertest.NewSmallCluster(membertest.NewCluster(t), withDefaults, diskBytes, diskBytes,
		diskBytes)
	small := c.Leader()
	other := c.Members[(small+1)%len(c.Members)]
	c.Disks[small].Fill(t, 2<<20)
	c.AwaitPut(other, "first", 1)
	membertest.WaitFor(t, "a leadership transfer", func() bool { return c.Leader() != small })
	c.AwaitPut(other, "second", 1)
	for i := range 8 << 20 / valueBytes {
		if err := c.Put(other, fmt.Sprint("key", i), valueBytes); err != nil {
			t.Fatal(err)
		}
	}
	c.CheckRunning()
	if !c.Members[small].Disk.IsFullAlone() || other.Disk.IsFullAlone() {
		t.Error("only the full member must send its clients to another one")
	}
	c.Disks[small].Free()
	c.CheckWrites()
}

func TestFailedWritesWaitForSpace(t *testing.T) {
	for name, suffix := range map[string]string{"flush": ".sst", "Raft log": ".tmp"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := membertest.NewSmallCluster(membertest.NewCluster(t), withDefaults, 64<<20)
			var failures atomic.Int64
			c.Disks[0].SetHook(func(op simdisk.Op) error {
				// The names of tables and segments start with a digit.
				isAffected := strings.HasSuffix(op.Path, suffix) && path.Base(op.Path)[0] == '0'
				if op.Kind == simdisk.OpWrite && isAffected && failures.Add(1) <= 2 {
					return syscall.ENOSPC
				}
				return nil
			})
			c.AwaitPut(c.Members[0], "larger than a segment and a memtable", 512<<10)
			membertest.WaitFor(t, "the retries", func() bool { return failures.Load() > 2 })
			c.CheckWrites()
		})
	}
}
