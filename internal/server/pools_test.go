package server

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica"
)

func TestStalledDownloadLosesItsSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newTestServer(t)
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error, maxSnapshots)
		for range maxSnapshots {
			ctx, abort := context.WithCancel(ctx)
			go func() {
				ended <- s.Snapshot(WithAbort(ctx, abort), func(*pb.SnapshotResponse) error {
					<-ctx.Done()
					return ctx.Err()
				})
			}()
		}
		synctest.Wait()
		discard := func(*pb.SnapshotResponse) error { return nil }
		if err := s.Snapshot(ctx, discard); !errors.Is(err, replica.ErrOverloaded) {
			t.Errorf("before the downloads count as stalled: %v", err)
		}
		time.Sleep(snapshotStall)
		err := s.Snapshot(ctx, discard)
		if synctest.Wait(); err != nil || len(ended) != 1 {
			t.Errorf("got %v, and %d downloads were aborted", err, len(ended))
		}
		stop()
		synctest.Wait()
	})
}

func TestTenantsHistoryCannotFillTheDatabase(t *testing.T) {
	s, _ := newTestServer(t)
	s.cfg.Tuning.QuotaBytes = 4 << 20
	propose := func(ext command.Extension) {
		t.Helper()
		req := new(pb.InternalRaftRequest)
		command.SetExtension(req, ext)
		if err := s.propose(t.Context(), req); err != nil {
			t.Fatal(err)
		}
	}
	upgrade := command.Upgrade{Level: 1, ConfigIndex: s.store.Position().ConfigIndex}
	if _, err := s.member.Submit(command.EncodeUpgrade(upgrade)); err != nil {
		t.Fatal(err)
	}
	for _, prefix := range []string{"/a/", "/b/"} {
		propose(command.Extension{Quota: &command.QuotaChange{Prefix: prefix, MaxBytes: 1 << 20}})
	}
	req := &pb.PutRequest{Key: []byte("/a/k"), Value: []byte(strings.Repeat("x", 20_000))}
	var err error
	for err == nil {
		_, err = s.Put(t.Context(), req)
	}
	if !errors.Is(err, store.ErrQuotaExceeded) || len(s.ActiveAlarms()) > 0 {
		t.Fatalf("got %v, with alarms %v", err, s.ActiveAlarms())
	}
	revision := s.mustPut(t, "/b/k", "v").Header.Revision
	if _, err := s.Compact(t.Context(), &pb.CompactionRequest{Revision: revision}); err != nil {
		t.Fatal(err)
	}
	s.mustPut(t, "/a/k", "v")
}
