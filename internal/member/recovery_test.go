package member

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
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/verify/sim/simdisk"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// soleMember returns a member on a simulated disk that has acknowledged one put.
func soleMember(t *testing.T) *liveMember {
	m := (&live{t: t}).bootstrap(func(cfg *Config) { cfg.FS = simdisk.New(simdisk.Options{}) })[0]
	waitFor(t, "the feature level, whose rise is flushed", func() bool {
		return m.Local.FeatureLevel() == level.Max
	})
	mustSucceed(t)(m.Keys.Put(t.Context(), &pb.PutRequest{Key: []byte("key")}))
	return m
}

// The commit index is not synced, so a crash can leave it below an acknowledged write.
func TestRecoveryReplaysBeyondTheCommitIndex(t *testing.T) {
	t.Parallel()
	m := soleMember(t)
	fs := m.cfg.FS.(*simdisk.FS).Crash(rand.New(rand.NewPCG(1, 2)), simdisk.KeepAll)
	log, err := raftlog.Open(raftlog.Options{
		FS: fs, Dir: m.dir.LogPath(),
		Identity: raftlog.Identity{Cluster: m.Local.ClusterID(), Member: m.Local.ID()},
	})
	mustSucceed(t)(nil, err)
	hard := log.HardState()
	hard.Commit = new(uint64(1))
	mustSucceed(t)(nil, errors.Join(log.Append(raftlog.Batch{HardState: hard}), log.Close()))
	job := &restore.Job{Plan: restore.NewPlan(), Source: restore.Directory{Path: m.cfg.DataDir}}
	mustSucceed(t)(nil, job.DryRun(t.Context(), store.Options{FS: fs, Dir: "recovered"}))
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
	for _, m := range []*liveMember{source, soleMember(t)} {
		err := source.Integrity.SendDatabase(repairStream{history: m.Local.Replica().History()})
		if (err == nil) != (m == source) {
			t.Errorf("same history: %t, error: %v", m == source, err)
		}
	}
}

func TestReadErrorsOnAllMembersPass(t *testing.T) {
	t.Parallel()
	c := startTrial(t, 1, func(cfg *Config) { cfg.ElectionTicks = 5 })
	for i, m := range c.members { // empties the caches
		mustSucceed(t)(nil, m.Close())
		c.members[i] = c.reopen(m)
	}
	c.awaitHealth()
	for _, m := range c.members {
		m.failReads(".sst")
	}
	waitFor(t, "failed databases", func() bool {
		// A member that has failed proposes nothing that could make the others read their tables.
		for _, m := range c.members {
			if m.store.Damage().Err == nil {
				_ = c.write(m, 2*c.rng.IntN(trialKeys/2))
			}
		}
		return !slices.ContainsFunc(c.members, func(m *liveMember) bool {
			return m.store.Flush() != nil || m.store.Damage().Err == nil
		})
	})
	for _, m := range c.members {
		m.cfg.FS.(*simdisk.FS).SetHook(nil)
	}
	for _, m := range c.members {
		waitFor(t, "a write", func() bool { return c.write(m, 2) == nil && c.read(m, 0) == nil })
	}
}
