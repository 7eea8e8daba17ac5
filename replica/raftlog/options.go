package raftlog

import (
	"cmp"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/eintr"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// DefaultSegmentSizeBytes is the default for Options.SegmentSizeBytes.
	DefaultSegmentSizeBytes = 64 << 20
	// DefaultCacheBytes is the default for Options.CacheBytes.
	DefaultCacheBytes = 32 << 20

	// The smallest segment still holds a header, any checkpoint, a small record and an end record.
	minSegmentSizeBytes = 512
	// Offsets are kept in 32 bits, also in a segment that one large entry has enlarged.
	maxSegmentSizeBytes = 1 << 30
)

// Identity names the cluster and member that own a log. It is stored in every segment header.
type Identity struct {
	Cluster uint64
	Member  group.MemberID
}

// Options configures a log.
type Options struct {
	// FS is the file system that holds the log.
	FS vfs.FS
	// Dir is a directory used only by the log. Create creates it and syncs its parent. The caller
	// is responsible for the durability of higher directories.
	Dir string
	// Identity must be the same at every Open.
	Identity Identity
	// SegmentSizeBytes is the size of new segments: a multiple of 8 between 512 bytes and 1 GiB.
	// Zero means DefaultSegmentSizeBytes. It may change between calls to Open. An entry that does
	// not fit gets a larger segment of its own.
	SegmentSizeBytes int64
	// CacheBytes limits the in-memory cache of recent entries. The cache is empty after Open, and
	// the newest entry may exceed the limit. Zero means DefaultCacheBytes, and a negative value
	// caches only the newest entry.
	CacheBytes int64
	// OpenWriter, if set, opens a second handle to a segment, for example with direct I/O. Records
	// are written through that handle, and the handle from FS is used only for reads and syncs. A
	// write may overwrite the bytes that follow it up to the next multiple of WriteAlign.
	// OpenWriter is used only for segments whose size is a multiple of WriteAlign. If it returns
	// errors.ErrUnsupported, the log writes through FS.
	OpenWriter func(path string) (Writer, error)
	// FirstBoot is the boot number that Create assigns; each Open increments it. Zero means 1. A
	// member that joins a group must use a number higher than any used under its ID with an earlier
	// disk, so that it does not mistake the proposals made with that disk for its own. See
	// JoinBoot.
	FirstBoot uint64
	// RenameSegments, if set, is called by Append. Once it returns true, all segments are named
	// *.seg instead of *.log, which scripts that clean up text logs delete. Releases up to 0.4.0
	// reject such a log with ErrNewerFormat. A failure to rename is logged, and is not retried
	// until the log is opened again.
	RenameSegments func() bool
	// AwaitSpace, if set, is called when the disk has no space for a new segment. It should block
	// for a while. The segment is created again if it returns true; otherwise the log fails.
	AwaitSpace func(cause error) (mustRetry bool)
	// Logger receives warnings, such as repairs made by Open. Nil disables logging.
	Logger *slog.Logger
	// If Now and OnSync are both set, OnSync receives the duration of each sync of the current
	// segment. Both are called on the appending goroutine.
	Now    func() time.Time
	OnSync func(time.Duration)
	// If Now and OnWrite are both set, OnWrite receives the duration of one in WritesMeasured
	// writes.
	OnWrite func(time.Duration)
}

// WritesMeasured is the sampling interval for Options.OnWrite.
const WritesMeasured = 16

// Writer writes records into a segment; see Options.OpenWriter.
type Writer interface {
	io.WriterAt
	io.Closer
}

// WriteAlign is the alignment to which a Writer may round up the end of a write.
const WriteAlign = 4096

// validate returns the options with their defaults filled in, or ErrOptions.
func (o Options) validate() (Options, error) {
	if o.FS == nil || o.Dir == "" {
		return o, fmt.Errorf("%w: FS and Dir must be set", ErrOptions)
	}
	o.Dir = disk.ResolveIn(o.FS, o.Dir)
	o.SegmentSizeBytes = cmp.Or(o.SegmentSizeBytes, DefaultSegmentSizeBytes)
	if o.SegmentSizeBytes < minSegmentSizeBytes || o.SegmentSizeBytes > maxSegmentSizeBytes ||
		o.SegmentSizeBytes%recordAlign != 0 {
		return o, fmt.Errorf("%w: segment size is %d bytes, must be a multiple of %d from %d to %d",
			ErrOptions, o.SegmentSizeBytes, recordAlign, minSegmentSizeBytes, maxSegmentSizeBytes)
	}
	o.CacheBytes = cmp.Or(o.CacheBytes, DefaultCacheBytes)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	o.FS = eintr.FS(o.FS)
	return o, nil
}
