package keycmd

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/internal/util/progname"
)

// A member deletes this many keys, of this total length, at once even without free memory.
const deleteBatchKeys, deleteBatchKeyBytes = 1000, 768 << 10

// batchLength returns the number of keys in the next batch, which leaves out the last of kvs.
func batchLength(kvs []*mvccpb.KeyValue) (n int) {
	for keyBytes := 0; n < len(kvs)-1; n++ {
		keyBytes += len(kvs[n].Key)
		if keyBytes > deleteBatchKeyBytes {
			return max(n, 1)
		}
	}
	return n
}

// deleteAndCompact deletes a range in batches. A deleted key takes more memory than before until it
// is compacted, so the intervals between compactions grow with the memory that has been freed.
func deleteAndCompact(
	ctx context.Context, c subtreeClient, start, end []byte,
) (_ *pb.DeleteRangeResponse, err error) {
	var deleted, compacted int64
	limit := int64(deleteBatchKeys)
	remedy := "repeat the command to continue"
	defer func() {
		if c.progress.End(); err != nil && deleted > 0 {
			err = fmt.Errorf("stopped after %d keys; %s: %w", deleted, remedy, err)
		}
	}()
	for {
		page, err := c.Range(ctx,
			&pb.RangeRequest{Key: start, RangeEnd: end, KeysOnly: true, Limit: limit + 1})
		if err != nil {
			return nil, err
		}
		c.progress.Show("%d of %d keys deleted", deleted, deleted+page.Count)
		// A compaction keeps the deletes of its own revision, so the last batch has only one key.
		batch, last := &pb.DeleteRangeRequest{Key: start, RangeEnd: end}, len(page.Kvs) <= 1
		if !last {
			n := batchLength(page.Kvs)
			limit = min(2*int64(n), deleteBatchKeys) // long keys would be listed many times
			start = page.Kvs[n].Key
			batch.RangeEnd = start
		}
		resp, err := sendSubtreeRequest(ctx, c, c.conn.DeleteRange, batch)
		if err != nil {
			return nil, err
		}
		if last { // a repetition would find no keys, and would not compact
			remedy = progname.Sprintf("run `kvorum compact %d` to finish", resp.Header.Revision)
		}
		if deleted += resp.Deleted; deleted > 0 && (last || deleted >= compacted+compacted/4) {
			compacted, err = deleted, c.compact(ctx, resp.Header.Revision)
		}
		if resp.Deleted = deleted; last || err != nil {
			return resp, err
		}
	}
}

// compact succeeds if another client has already compacted the revision.
func (c subtreeClient) compact(ctx context.Context, revision int64) error {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	_, err := c.conn.Compact(ctx, revision)
	if errors.Is(status.Convert(err).Err(), rpctypes.ErrGRPCCompacted) {
		return nil
	}
	return err
}
