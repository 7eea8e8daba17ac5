package member

import (
	"cmp"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/raft/sizing"
)

// fragmentOverheadBytes plus the maximum request size is the size above which a watch response is
// fragmented, if the watcher allows that. This matches etcd.
const fragmentOverheadBytes = 512 << 10

// historyReadCopies estimates the memory needed to read and encode a revision for a watcher, as a
// multiple of the default maximum request size.
const historyReadCopies = 8

// MemoryLimits returns the limits that follow from the memory budget.
func (c Config) MemoryLimits() sizing.Limits {
	total := c.MemoryBudgetBytes
	if c.MemoryBudget != nil {
		total = c.MemoryBudget()
	}
	return sizing.LimitsFor(total, cmp.Or(c.MaxRequestBytes, DefaultMaxRequestBytes))
}

// resizedLimits implements admission.Config.Resized.
func (c *Config) resizedLimits(totalBytes int64) (l sizing.Limits, changed bool) {
	if c.MemoryBudget == nil || c.MemoryBudget() == totalBytes {
		return l, false
	}
	return c.MemoryLimits(), true
}

// limitStore sets the sizes of the store's buffers and caches, unless they are configured.
func limitStore(opts *store.Options, l sizing.Limits) {
	opts.MemTableBytes = cmp.Or(opts.MemTableBytes, uint64(l.MemTableBytes))
	opts.WriteBufferBytes = cmp.Or(opts.WriteBufferBytes, uint64(l.WriteBufferBytes))
	opts.ValueCacheBytes = cmp.Or(opts.ValueCacheBytes, admission.MinCacheBytes)
	opts.BlockCacheBytes = cmp.Or(opts.BlockCacheBytes, admission.MinCacheBytes)
	opts.MaxBlockCacheBytes = cmp.Or(opts.MaxBlockCacheBytes, l.BlockCacheBytes)
	opts.ResponseBytes = cmp.Or(opts.ResponseBytes, l.ResponseBytes)
	opts.IndexBuildBytes = cmp.Or(opts.IndexBuildBytes, l.UsableBytes/2)
	opts.IndexBytes = cmp.Or(opts.IndexBytes, l.IndexBytes)
}

// watchOptions returns the limits of the watch hub.
func (s *Server) watchOptions() watch.Options {
	l := s.cfg.Controller.Limits()
	return watch.Options{
		FragmentBytes: s.cfg.MaxRequestBytes + fragmentOverheadBytes,
		RingBytes:     admission.MinCacheBytes,
		ResponseBytes: int(min(l.ResponseBytes/256, watch.DefaultResponseBytes)),
		// The events of a response are held as read and as encoded.
		RevisionBytes:   int(l.ResponseBytes / 2),
		HistoryReads:    int(max(l.ResponseBytes/(historyReadCopies*DefaultMaxRequestBytes), 2)),
		NoEarlyProgress: s.cfg.Tuning.NoEarlyProgress,
	}
}
