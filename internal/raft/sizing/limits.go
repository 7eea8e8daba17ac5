package sizing

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"runtime/debug"

	"github.com/kvorum/kvorum/internal/util/budget"
)

// MinBytes is the smallest memory budget with which a member can work.
const MinBytes = 64 << 20

// Limits divides a member's memory. The limits are ceilings that are rarely reached together, so
// their sum may exceed the budget; the user of the limits must watch the total.
type Limits struct {
	// TotalBytes is the memory budget, or 0 if there is none.
	TotalBytes int64
	// UsableBytes is the part of TotalBytes that the member may allocate. The rest is for the pages
	// of the executable, and for allocations between two garbage collections.
	UsableBytes int64

	// RequestBytes limits the memory of gRPC requests, from their first byte until their response.
	RequestBytes int64
	// BodyBytes limits the memory of HTTP request bodies and WebSocket messages.
	BodyBytes int64
	// ResponseBytes limits the memory of responses that are being built or waiting to be sent.
	ResponseBytes int64
	// Streams is how many streams and HTTP/2 requests may have a handler at once.
	Streams int64
	// Connections and Watchers limit the open client connections and the watchers of all clients.
	// They are 0, which means unlimited, if there is no budget.
	Connections, Watchers int64

	// ValueCacheBytes, BlockCacheBytes and WatchCacheBytes are the sizes to which the caches may
	// grow.
	ValueCacheBytes, BlockCacheBytes, WatchCacheBytes int64
	// IndexBytes limits the key indexes of all clusters together. It is 0 if there is no budget.
	IndexBytes int64
	// MemTableBytes is the size of a memtable. WriteBufferBytes limits all memtables together,
	// including those that are waiting to be flushed.
	MemTableBytes, WriteBufferBytes int64
	// QueueBytes limits each queue of Raft entries. It is 0 if the replica's defaults apply.
	QueueBytes int64
	// SnapshotSends limits the concurrent snapshot transfers to other members. It is 0 if the
	// transport's default applies.
	SnapshotSends int
}

const (
	// assumedMemoryBytes is used on systems that do not report their memory.
	assumedMemoryBytes = 8 << 30
	// executableBytes is the resident size of the executable of a busy member.
	executableBytes = 32 << 20
	// streamBytes, connectionBytes and watcherBytes are the memory that is budgeted for each. They
	// are about four times the actual use, because the same memory serves other purposes too.
	streamBytes     = 96 << 10
	connectionBytes = 128 << 10
	watcherBytes    = 1 << 10
	// snapshotSendBytes is the memory that is budgeted for each outgoing snapshot, which buffers
	// 8 MiB.
	snapshotSendBytes = 128 << 20
	// minRequests is the minimum size of a request or response budget, as a multiple of the maximum
	// request size. Copies of a request count toward it.
	minRequests = 8
	// minUnbudgetedBytes is the minimum size of a request or response budget if the member has no
	// memory budget. It fits the largest valid transaction in decoded form.
	minUnbudgetedBytes = 48 << 20
)

// LimitsFor returns the limits of a member that has a budget of totalBytes, or none if that is 0,
// and accepts writes of up to maxRequestBytes.
func LimitsFor(totalBytes int64, maxRequestBytes int) Limits {
	l := Limits{
		ValueCacheBytes: 32 << 20, WatchCacheBytes: 16 << 20,
		MemTableBytes: 4 << 20, WriteBufferBytes: 64 << 20,
	}
	least := minRequests * int64(maxRequestBytes)
	if totalBytes == 0 {
		memory := availableMemory()
		least = max(2*least, minUnbudgetedBytes)
		l.RequestBytes, l.BodyBytes = max(memory/8, least), max(memory/8, least)
		l.ResponseBytes, l.Streams = max(memory/3, least), max(memory/streamBytes, 4096)
		l.BlockCacheBytes = memory / 8
		return l
	}
	usable := totalBytes - min(totalBytes/4, executableBytes+totalBytes/32)
	l.TotalBytes, l.UsableBytes = totalBytes, usable
	l.RequestBytes, l.BodyBytes = max(usable/8, least), max(usable/8, least)
	l.ResponseBytes = max(usable/4, least)
	l.Streams, l.Connections = totalBytes/streamBytes, totalBytes/connectionBytes
	l.Watchers = totalBytes / watcherBytes
	l.ValueCacheBytes = min(l.ValueCacheBytes, usable/8)
	l.WatchCacheBytes = min(l.WatchCacheBytes, usable/16)
	l.BlockCacheBytes = usable/4 - l.ValueCacheBytes - l.WatchCacheBytes
	l.IndexBytes = usable / 4
	l.MemTableBytes = min(l.MemTableBytes, usable/24)
	l.WriteBufferBytes = min(l.WriteBufferBytes, usable/8)
	l.QueueBytes = max(usable/12, least/2)
	l.SnapshotSends = int(min(max(totalBytes/snapshotSendBytes, 1), 4))
	return l
}

// Check returns an error if a member that accepts writes of up to maxRequestBytes cannot work
// within totalBytes. A budget of 0, which means none, is valid.
func Check(totalBytes int64, maxRequestBytes int) error {
	least := 4 * minRequests * int64(maxRequestBytes)
	switch {
	case totalBytes == 0:
		return nil
	case totalBytes < MinBytes:
		return fmt.Errorf("a memory budget of %s is too small: set it to at least %s",
			budget.FormatSize(totalBytes), budget.FormatSize(max(MinBytes, least)))
	case totalBytes < least:
		return fmt.Errorf("a memory budget of %s is too small for requests of %s: set it to at "+
			"least %s, or lower the maximum request size", budget.FormatSize(totalBytes),
			budget.FormatSize(int64(maxRequestBytes)), budget.FormatSize(least))
	}
	return nil
}

// availableMemory returns the Go runtime's memory limit or, without one, the machine's memory.
func availableMemory() int64 {
	if limit := debug.SetMemoryLimit(-1); limit != math.MaxInt64 {
		return limit
	}
	return cmp.Or(budget.MachineMemory(os.DirFS("/")), assumedMemoryBytes)
}
