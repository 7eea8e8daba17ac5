package takeover

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/lab/load"
)

const (
	writers = 8
	// keysEach is the number of keys that each writer updates repeatedly.
	keysEach = 20
)

// startLoad starts writers on all endpoints. Each has its own keys and one write in flight.
func startLoad(
	ctx context.Context, t *testing.T, clients []*clientv3.Client, lease clientv3.LeaseID,
	seed uint64,
) *load.Writes {
	var rngs [writers]*rand.Rand
	for w := range rngs {
		rngs[w] = rand.New(rand.NewPCG(seed, uint64(w)))
	}
	return load.Start(ctx, t, load.Config{
		Writers: writers,
		Write: func(ctx context.Context, w, n int) (load.Write, error) {
			return write(ctx, clients[w%len(clients)], lease, rngs[w], w, n)
		},
	})
}

// write sends a random request. The result has a revision only if the request changed a key.
func write(
	ctx context.Context, c *clientv3.Client, lease clientv3.LeaseID, rng *rand.Rand, w, n int,
) (load.Write, error) {
	a := load.Write{
		Key:   fmt.Sprintf("load/%d/%02d", w, rng.IntN(keysEach)),
		Value: fmt.Sprintf("%d of %d", n, w),
	}
	kind := rng.IntN(12)
	var opts []clientv3.OpOption
	if kind == 0 {
		opts = append(opts, clientv3.WithLease(lease))
	}
	op := clientv3.OpPut(a.Key, a.Value, opts...)
	if kind == 1 {
		a.Deleted, op = true, clientv3.OpDelete(a.Key)
	}
	switch kind {
	case 2: // fails when it is applied
		_, _ = c.Put(ctx, a.Key, "no lease", clientv3.WithLease(12345))
	case 3:
		if r, err := c.Grant(ctx, 1); err == nil {
			_, _ = c.Revoke(ctx, r.ID)
		}
	case 4, 5:
		txn := c.Txn(ctx).If(clientv3.Compare(clientv3.Version(a.Key), ">", -1))
		r, err := txn.Then(op, clientv3.OpPut(a.Key+"/other", a.Value)).Commit()
		if err != nil {
			return a, err
		}
		a.Revision = r.Header.Revision
	default:
		switch r, err := c.Do(ctx, op); {
		case err != nil:
			return a, err
		case r.Del() == nil:
			a.Revision = r.Put().Header.Revision
		case r.Del().Deleted > 0:
			a.Revision = r.Del().Header.Revision
		}
	}
	return a, nil
}
