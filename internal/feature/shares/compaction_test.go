package shares

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/replica"
)

// renewedLeases is the number of leases that renew writes.
const renewedLeases = 8

// renew renews leases until their history alone exceeds the reserve, and returns the first error.
func (f *fixture) renew() error {
	for i := range 800 {
		if err := f.put(fmt.Sprint(lease, i%renewedLeases), kib(1)); err != nil {
			return err
		}
	}
	return nil
}

// compactAsAPIServer records a compaction as an API server does, and then attempts it.
func (f *fixture) compactAsAPIServer(revision int64) {
	f.apply(&pb.PutRequest{Key: []byte(compactRevisionKey), Value: fmt.Append(nil, revision)})
	f.apply(&pb.CompactionRequest{Revision: revision})
	f.refresh(f.t.Context())
}

func TestRetentionIsKeptUnlessItIsOverridden(t *testing.T) {
	for name, c := range map[string]struct {
		prepare  func(*fixture)
		compacts bool
	}{
		"retention alone": {func(*fixture) {}, false},
		"autopilot": {func(f *fixture) {
			f.Autopilot = func() bool { return true }
		}, true},
		"API server compacts": {func(f *fixture) { f.compactAsAPIServer(2) }, true},
		"API server has stopped": {func(f *fixture) {
			f.compactAsAPIServer(2)
			time.Sleep(apiServerSilence)
			f.tick()
		}, false},
		"retention is shorter than the API server's": {func(f *fixture) {
			f.apply(&pb.CompactionRequest{Revision: 2})
			f.compactAsAPIServer(1)
		}, false},
	} {
		withKubernetes(t, name, func(t *testing.T, f *fixture) {
			f.HasRetention = func() bool { return true }
			c.prepare(f)
			before := f.store.CompactRevision()
			f.flood(1000, kib(16), reports)
			err := f.renew()
			compacted := f.store.CompactRevision() > before
			if compacted != c.compacts || errors.Is(err, store.ErrNoSpace) == c.compacts {
				t.Errorf("compacted: %v, last renewal: %v", compacted, err)
			}
		})
	}
}

func TestCompactionDiscardsOnlyWhatIsNeeded(t *testing.T) {
	withKubernetes(t, "updates", func(t *testing.T, f *fixture) {
		f.flood(1, kib(16), reports)
		if err := f.renew(); err != nil {
			t.Fatal(err)
		}
		if f.store.CompactRevision() <= 0 || f.usedPercent() < 95 {
			t.Errorf("compacted at %d, down to %d%%", f.store.CompactRevision(), f.usedPercent())
		}
		if f.put(reports+"0", kib(16)) == nil {
			t.Error("the flood took the space that was freed for the leases")
		}
	})
}

func TestLeasesContinueWithLittleReserve(t *testing.T) {
	withKubernetes(t, "98%", func(t *testing.T, f *fixture) {
		f.mustPut(lease, kib(1))
		f.apply(&pb.PutRequest{Key: []byte(prefix + reports + "0"), Value: []byte(kib(3980))})
		for range 100 {
			f.mustPut(lease, kib(1))
		}
	})
}

func TestRecentRevisionsAreNotCompacted(t *testing.T) {
	withKubernetes(t, "renewals", func(t *testing.T, f *fixture) {
		f.flood(1000, kib(16), reports)
		writtenAt, propose := map[int64]time.Time{}, f.Propose
		f.Propose = func(ctx context.Context, req *pb.InternalRaftRequest) error {
			if age := time.Since(writtenAt[req.Compaction.Revision]); age < space.WatchGrace {
				t.Errorf("revision %d was compacted after %v", req.Compaction.Revision, age)
			}
			return propose(ctx, req)
		}
		for i := range 800 {
			f.mustPut(fmt.Sprint(lease, i%renewedLeases), kib(1))
			writtenAt[f.store.Revision()] = time.Now()
		}
	})
}

func TestHangingCompactionDelaysOnlyTheWritesThatNeedIt(t *testing.T) {
	withKubernetes(t, "deletion", func(t *testing.T, f *fixture) {
		f.mustPut(lease, kib(1))
		f.flood(1000, kib(64), reports)
		resume := make(chan struct{})
		f.Propose = func(context.Context, *pb.InternalRaftRequest) error {
			<-resume
			return replica.ErrUnknown
		}
		failed := make(chan error)
		go func() {
			var err error
			for i := 0; err == nil; i++ {
				err = f.put(fmt.Sprint(reports, i), deleting+kib(64))
			}
			failed <- err
		}()
		time.Sleep(3 * space.WatchGrace)
		synctest.Wait()

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := f.putKey(ctx, prefix+lease, kib(1)); err != nil {
			t.Errorf("a renewal that fits: %v", err)
		}
		err := f.putKey(ctx, prefix+reports+"20", deleting+kib(64))
		if !errors.Is(err, replica.ErrNotSent) || ctx.Err() == nil {
			t.Errorf("a write that waits for the compaction: %v", err)
		}
		close(resume)
		err = <-failed
		if !errors.Is(err, replica.ErrNotSent) || errors.Is(err, replica.ErrUnknown) {
			t.Errorf("the write whose compaction failed: %v", err)
		}
		if n := f.reserved.Load(); n != 0 {
			t.Errorf("%d bytes are still reserved", n)
		}
	})
}
