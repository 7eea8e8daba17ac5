package checkcmd

import (
	"context"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/cli/kvtext"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// cleanUpTimeout limits the deletion of the test keys.
const cleanUpTimeout = 30 * time.Second

// Keys describes the keys that a Load writes.
type Keys struct {
	// Prefix is the prefix of all test keys.
	Prefix string
	// Compact and Defrag enable compaction and defragmentation after the cleanup.
	Compact, Defrag bool
	// Timeout limits the request made by Empty.
	Timeout time.Duration
}

// Empty returns an error if any key has the prefix.
func (k Keys) Empty(ctx context.Context, conn *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, k.Timeout)
	defer cancel()
	resp, err := conn.Range(ctx, &pb.RangeRequest{
		Key: []byte(k.Prefix), RangeEnd: kvtext.PrefixEnd([]byte(k.Prefix)), Limit: 1,
		KeysOnly: true,
	})
	switch {
	case err != nil:
		return fmt.Errorf("check perf: %w", err)
	case len(resp.Kvs) > 0:
		return usage.Errorf("keys with prefix %q already exist: delete them with \"kvorum del "+
			"--prefix %s\", or specify another --prefix", k.Prefix, k.Prefix)
	}
	return nil
}

// CleanUp deletes the test keys, even if the command was interrupted.
func (k Keys) CleanUp(conn *client.Client) error {
	ctx, cancel := context.WithTimeout(context.Background(), cleanUpTimeout)
	defer cancel()
	prefix := []byte(k.Prefix)
	revision, err := subtree.DeleteRange(ctx, conn, prefix, kvtext.PrefixEnd(prefix))
	if err == nil && k.Compact {
		_, err = conn.Compact(ctx, revision)
	}
	if err == nil && k.Defrag {
		_, err = conn.Defragment(ctx)
	}
	if err != nil {
		return fmt.Errorf("check perf: cleanup failed: %w: delete the test keys with \"kvorum "+
			"del --prefix %s\"",
			err, k.Prefix)
	}
	return nil
}
