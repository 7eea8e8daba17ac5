package restore

import (
	"context"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/replica/group"
)

// CreateDatabase runs a job without logical clusters for a member that is bootstrapping, in place
// of store.Create. The member commits the result by creating its Raft log.
func (j *Job) CreateDatabase(
	ctx context.Context, opts store.Options, pos group.Position, members []store.Member,
) error {
	j.HasPeers = len(members) > 1
	loaded, err := j.load(ctx, opts)
	if err != nil {
		return err
	}
	return j.prepare(ctx, loaded, pos, members, "", "")
}
