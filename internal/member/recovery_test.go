package member_test

import (
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// soleMember returns a member on a simulated disk that has acknowledged one put.
func soleMember(t *testing.T) *membertest.Member {
	onDisk := func(cfg *member.Config) { cfg.FS = simdisk.New(simdisk.Options{}) }
	m := membertest.NewCluster(t).Bootstrap(onDisk)[0]
	membertest.WaitFor(t, "the feature level, whose rise is flushed", func() bool {
		return m.Local.FeatureLevel() == level.Max
	})
	membertest.MustSucceed(t)(m.Keys.Put(t.Context(), &pb.PutRequest{Key: []byte("key")}))
	return m
}

// The commit index is not synced, so a crash can leave it below an acknowledged write.
func TestRecoveryReplaysBeyondTheCommitIndex(t *testing.T) {
	t.Parallel()
	m := soleMember(t)
	fs := m.Config.FS.(*simdisk.FS).Crash(rand.New(rand.NewPCG(1, 2)), simdisk.KeepAll)
	log, err := raftlog.Open(raftlog.Options{
		FS: fs, Dir: m.Dir.LogPath(),
		Identity: raftlog.Identity{Cluster: m.Local.ClusterID(), Member: m.Local.ID()},
	})
	membertest.MustSucceed(t)(nil, err)
	hard := log.HardState()
	hard.Commit = new(uint64(1))
	membertest.MustSucceed(t)(nil,
		errors.Join(log.Append(raftlog.Batch{HardState: hard}), log.Close()))
	job := &restore.Job{Plan: restoreplan.New(), Source: restore.Directory{Path: m.Config.DataDir}}
	membertest.MustSucceed(t)(nil, job.DryRun(t.Context(), store.Options{FS: fs, Dir: "recovered"}))
	if got := job.Plan.Stores[0].Contents; got.Keys != 1 {
		t.Errorf("recovered %v", got)
	}
}

// repairStream requests a database for a history, and discards the response.
type repairStream struct {
	grpc.ServerStream
	history []byte
}

func (repairStream) Context() context.Context { return context.Background() }
func (repairStream) SendMsg(any) error        { return nil }

func (s repairStream) RecvMsg(m any) (err error) {
	m.(*wrapperspb.BytesValue).Value, err = json.Marshal(map[string]any{"history": s.history})
	return err
}

func TestRepairRequiresTheSameHistory(t *testing.T) {
	t.Parallel()
	source := soleMember(t)
	for _, m := range []*membertest.Member{source, soleMember(t)} {
		err := source.Integrity.SendDatabase(repairStream{history: m.Local.Replica().History()})
		if (err == nil) != (m == source) {
			t.Errorf("same history: %t, error: %v", m == source, err)
		}
	}
}

func TestReadErrorsOnAllMembersPass(t *testing.T) {
	t.Parallel()
	c := membertest.StartTrial(t, 1, func(cfg *member.Config) { cfg.ElectionTicks = 5 })
	for i, m := range c.Members { // empties the caches
		membertest.MustSucceed(t)(nil, m.Close())
		c.Members[i] = c.Reopen(m)
	}
	c.AwaitHealth()
	for _, m := range c.Members {
		m.FailReads(".sst")
	}
	membertest.WaitFor(t, "failed databases", func() bool {
		// A member that has failed proposes nothing that could make the others read their tables.
		for _, m := range c.Members {
			if m.Store.Damage().Err == nil {
				_ = c.Write(m, 2*c.Rand.IntN(membertest.TrialKeys/2))
			}
		}
		return !slices.ContainsFunc(c.Members, func(m *membertest.Member) bool {
			return m.Store.Flush() != nil || m.Store.Damage().Err == nil
		})
	})
	for _, m := range c.Members {
		m.Config.FS.(*simdisk.FS).SetHook(nil)
	}
	for _, m := range c.Members {
		membertest.WaitFor(t, "a write", func() bool {
			return c.Write(m, 2) == nil && c.Read(m, 0) == nil
		})
	}
}
