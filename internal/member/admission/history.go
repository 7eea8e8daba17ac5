package admission

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/kubeobject"
	"github.com/kvorum/kvorum/internal/kv/store"
)

// A prefix quota limits only the current keys. The history of a tenant that rewrites its keys could
// still fill the database, which stops the writes of all tenants. The last tenth of the storage
// quota is therefore closed to prefixes that have more than their share of history. Like the
// storage quota, this is checked before a write is proposed.

const (
	// historySamples is the number of revisions from which the history of a prefix is estimated,
	// and historyInterval how long the estimate is used.
	historySamples  = 4096
	historyInterval = 100 * time.Millisecond
)

// ErrHistoryShare is returned for a write under a prefix that exceeds its share. It matches
// store.ErrQuotaExceeded, although the prefix may be far below the limits of its own quota.
var ErrHistoryShare error = historyShareError{}

type historyShareError struct{}

func (historyShareError) Error() string {
	return "the database is at 90% of its storage quota or more, largely with old revisions of " +
		"keys under this prefix"
}

func (historyShareError) Unwrap() error { return store.ErrQuotaExceeded }

// history caches the prefixes that exceed their share.
type history struct {
	mu        sync.Mutex
	exceeded  []string
	estimated time.Time
	warning   warning
}

func (c *Cluster) admitHistory(t *Ticket) error {
	if t.Kind != Write {
		return nil
	}
	if c.limitsHistory(t.Message, c.member.Store.SizeBytes()) {
		return ErrWait
	}
	return nil
}

// limitsHistory reports whether the shares of history apply to a write to a database of sizeBytes.
func (c *Cluster) limitsHistory(req proto.Message, sizeBytes int64) bool {
	quota := c.member.Quota()
	return quota > 0 && sizeBytes >= quota/10*9 && command.Cost(req) > 0 &&
		!c.member.Compacts() && len(c.member.Store.Quotas()) > 0
}

// checkHistory rejects a write that puts a key under a prefix that exceeds its share. The steps of
// a deletion in Kubernetes, which any client can forge, may use half of the last tenth.
func (c *Cluster) checkHistory(ctx context.Context, t *Ticket) error {
	if err := c.member.Authorize(ctx, *t.Caller, t.Message); err != nil {
		return err
	}
	return c.checkHistoryShare(t.Message, c.member.Store.SizeBytes())
}

func (c *Cluster) checkHistoryShare(req proto.Message, sizeBytes int64) (err error) {
	exceeded := c.prefixesOverShare()
	allowsDeletion := sizeBytes < c.member.Quota()/20*19
	traffic.Walk(req, nil, func(op, _ any) {
		put, ok := op.(*pb.PutRequest)
		covers := func(prefix string) bool { return strings.HasPrefix(string(put.Key), prefix) }
		if !ok || !slices.ContainsFunc(exceeded, covers) {
			return
		}
		isStep := allowsDeletion &&
			(kubeobject.IsEncrypted(put.Value) || kubeobject.IsDeleting(req, put))
		if !isStep {
			err = ErrHistoryShare
		}
	})
	return err
}

// prefixesOverShare returns the prefixes whose history exceeds both their own limit and an equal
// share of the storage quota. The keys without a quota count as one more tenant. The history under
// nested quotas belongs to the innermost one.
func (c *Cluster) prefixesOverShare() []string {
	h := &c.history
	h.mu.Lock()
	defer h.mu.Unlock()
	if time.Since(h.estimated) < historyInterval {
		return h.exceeded
	}
	quotas := c.member.Store.Quotas()
	keys, bytesEach, err := c.member.Store.SampleHistory(historySamples)
	if h.estimated = time.Now(); err != nil {
		c.member.Logger.Warn("failed to sample the history; using the previous estimate",
			"error", err)
		return h.exceeded
	}
	h.exceeded = nil
	slices.Sort(keys)
	for _, q := range slices.Backward(quotas) { // a nested prefix sorts after its parent
		from, _ := slices.BinarySearch(keys, q.Prefix)
		to := from
		for to < len(keys) && strings.HasPrefix(keys[to], q.Prefix) {
			to++
		}
		keys = slices.Delete(keys, from, to)
		if int64(to-from)*bytesEach > max(q.MaxBytes, c.member.Quota()/int64(len(quotas)+1)) {
			h.exceeded = append(h.exceeded, q.Prefix)
		}
	}
	// A dry run gets here while the database still has space.
	isNearlyFull := c.member.Store.SizeBytes() >= c.member.Quota()/10*9
	if len(h.exceeded) > 0 && isNearlyFull && h.warning.isDue() {
		c.member.Logger.Warn("database is nearly full; rejecting writes under the prefixes with "+
			"the most history", "prefixes", h.exceeded,
			"advice", "raise the quota, or compact the history ("+health.CompactionRisk+")")
	}
	return h.exceeded
}
