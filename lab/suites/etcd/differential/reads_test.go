package differential

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// TestReadAfterWriteElsewhere repeatedly writes to one member and immediately reads from another.
// Each read must return that write.
func TestReadAfterWriteElsewhere(t *testing.T) {
	total := 10_000
	if testing.Short() {
		total = 2_000
	}
	const workers = 8
	shared.pair.align(t)
	var wg sync.WaitGroup
	for w := range workers {
		wg.Go(func() {
			for i := range total / workers {
				if err := writeThenRead(t.Context(), shared.pair.subject, w, i); err != nil {
					t.Errorf("worker %d, write %d: %v", w, i, err)
					return
				}
			}
		})
	}
	wg.Wait()
}

// writeThenRead writes to member i and reads from a different member.
func writeThenRead(ctx context.Context, s *side, worker, i int) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	key, value := fmt.Appendf(nil, "worker/%d", worker), fmt.Appendf(nil, "%d/%d", worker, i)
	written, err := s.kv(i).Put(ctx, &pb.PutRequest{Key: key, Value: value})
	if err != nil {
		return err
	}
	reader := i + 1 + i/len(s.conns)%(len(s.conns)-1)
	read, err := s.kv(reader).Range(ctx, &pb.RangeRequest{Key: key})
	if err != nil {
		return err
	}
	if len(read.Kvs) != 1 || !bytes.Equal(read.Kvs[0].Value, value) ||
		read.Kvs[0].ModRevision != written.Header.Revision {
		return fmt.Errorf("wrote %q at revision %d, then read %v at revision %d", value,
			written.Header.Revision, read.Kvs, read.Header.Revision)
	}
	return nil
}
