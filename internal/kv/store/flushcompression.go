package store

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
)

const (
	// uncompressedFlushes is the number of flushes that skip compression before it is tried again.
	// It limits the disk space that is lost when the values become compressible.
	uncompressedFlushes = 7
	// minSampleBytes is the size of the smallest flush that predicts the next ones.
	minSampleBytes = 512 << 10
	// maxUsefulTenths is the largest size of a flush's output, in tenths of its input, at which
	// compression is worth its time.
	maxUsefulTenths = 9
)

// flushCompression turns off block compression for flushes while it saves little. Large values are
// stored compressed, and compressing them again takes half of a flush's time. It still pays when
// neighboring values are similar, so the decision follows the result rather than the kind of value.
type flushCompression struct {
	skips atomic.Int32 // the remaining flushes without compression
}

// setCompression applies c to L0. A compaction that rewrites a table into a lower level compresses
// it. A table that is only moved down stays as its flush has written it.
func setCompression(opts *pebble.Options, c *flushCompression) {
	opts.Levels[0].Compression = func() *sstable.CompressionProfile {
		if c.skips.Load() > 0 {
			return sstable.NoCompression
		}
		return sstable.SnappyCompression
	}
	// The other levels inherit this.
	opts.Levels[1].Compression = func() *sstable.CompressionProfile {
		return sstable.SnappyCompression
	}
}

// recordFlush records a successful flush. Pebble runs one at a time.
func recordFlush(c *flushCompression, flush pebble.FlushInfo) {
	var written uint64
	for _, file := range flush.Output {
		written += file.Size
	}
	tenthOfInput := flush.InputBytes / 10
	savedLittle := written > maxUsefulTenths*tenthOfInput
	switch {
	case flush.Ingest:
		// Ingested tables are not written again, so they show nothing about compression.
	case c.skips.Load() > 0:
		c.skips.Add(-1)
	case flush.InputBytes >= minSampleBytes && savedLittle:
		c.skips.Store(uncompressedFlushes)
	default:
		// Compression has paid off, or the flush is too small to judge by, so it stays on.
	}
}
