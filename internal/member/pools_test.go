package member_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
)

func TestStalledDownloadLosesItsSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := membertest.OpenFake(t)
		ctx, stop := context.WithCancel(t.Context())
		const maxSnapshots = 4
		ended := make(chan error, maxSnapshots)
		for range maxSnapshots {
			ctx, abort := context.WithCancel(ctx)
			go func() {
				ctx := admission.WithAbort(ctx, abort)
				ended <- s.Snapshots.Snapshot(ctx, func(*pb.SnapshotResponse) error {
					<-ctx.Done()
					return ctx.Err()
				})
			}()
		}
		synctest.Wait()
		discard := func(*pb.SnapshotResponse) error { return nil }
		soon, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if err := s.Snapshots.Snapshot(auth.WithCaller(soon, remoteCaller), discard); err != nil {
			t.Errorf("from another host: %v", err)
		}
		if err := s.Snapshots.Snapshot(soon, discard); !errors.Is(err, admission.ErrThrottled) {
			t.Errorf("before the downloads count as stalled: %v", err)
		}
		err := s.Snapshots.Snapshot(ctx, discard)
		if synctest.Wait(); err != nil || len(ended) != 1 {
			t.Errorf("got %v, and %d downloads were aborted", err, len(ended))
		}
		stop()
		synctest.Wait()
	})
}

func TestTenantsHistoryCannotFillTheDatabase(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	setQuota(s, 4<<20)
	propose := func(ext command.Extension) {
		t.Helper()
		req := new(pb.InternalRaftRequest)
		command.SetExtension(req, ext)
		if err := s.Requests.ProposeAsCaller(t.Context(), req); err != nil {
			t.Fatal(err)
		}
	}
	upgrade := command.Upgrade{Level: 1, ConfigIndex: s.Store.Position().ConfigIndex}
	if _, err := s.Local.Engine.Submit(command.EncodeUpgrade(upgrade), nil); err != nil {
		t.Fatal(err)
	}
	for _, prefix := range []string{"/a/", "/b/"} {
		propose(command.Extension{Quota: &command.QuotaChange{Prefix: prefix, MaxBytes: 1 << 20}})
	}
	req := &pb.PutRequest{Key: []byte("/a/k"), Value: []byte(strings.Repeat("x", 20_000))}
	var err error
	for err == nil {
		_, err = s.Keys.Put(t.Context(), req)
	}
	if !errors.Is(err, store.ErrQuotaExceeded) || len(s.Local.ActiveAlarms()) > 0 {
		t.Fatalf("got %v, with alarms %v", err, s.Local.ActiveAlarms())
	}
	s.MustPut(t, "/a/k", `{"metadata":{"deletionTimestamp":"2030-01-01T00:00:00Z"}}`)
	revision := s.MustPut(t, "/b/k", "v").Header.Revision
	if _, err := s.Keys.Compact(t.Context(),
		&pb.CompactionRequest{Revision: revision}); err != nil {
		t.Fatal(err)
	}
	s.MustPut(t, "/a/k", "v")
}

func TestLeakedLeasesLeaveAShare(t *testing.T) {
	s, _ := membertest.OpenFake(t, func(c *member.Config) { c.MaxLeases = 90 })
	// grant requests the leases from first to first+99, and returns how many were granted.
	grant := func(host string, first int64) (granted int) {
		who := auth.Caller{Client: auth.NewClient(auth.GRPC, host+":1", "")}
		for id := first; id < first+100; id++ {
			req := &pb.LeaseGrantRequest{ID: id, TTL: 3600}
			_, err := s.Requests.Wait(t.Context(), s.Requests.Begin(who, req, nil))
			if err == nil {
				granted++
			} else if !errors.Is(err, admission.ErrTooManyLeases) &&
				!errors.Is(err, store.ErrLeaseExists) {
				t.Fatal(err)
			}
		}
		return granted
	}
	if n, stats := grant("10.0.0.1", 1), s.Admission.Stats(); n != 80 || stats.RefusedLeases != 20 {
		t.Errorf("one client got %d of 90 leases, and %d were refused", n, stats.RefusedLeases)
	}
	if n := grant("10.0.0.2", 1); n != 9 { // its requests for existing leases do not count
		t.Errorf("another client got %d of 10 leases", n)
	}
	for id := range int64(89) {
		if _, err := s.Leases.LeaseRevoke(t.Context(),
			&pb.LeaseRevokeRequest{ID: id + 1}); err != nil {
			t.Fatal(err)
		}
	}
	if n := grant("10.0.0.1", 1); n != 80 {
		t.Errorf("after the revocations, got %d leases", n)
	}
}
