package cdc

import (
	"cmp"
	"context"
	"sync"

	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// maxBacklogBytes limits the size of the lines buffered for a consumer. A larger chunk is
	// accepted only when the backlog is empty.
	maxBacklogBytes = 64 << 20
	// maxDeliveryBytes and maxDeliveryChunks limit the total size and the number of the chunks that
	// are delivered as one batch. A single chunk may exceed maxDeliveryBytes; the size of an HTTP
	// request is limited separately (see splitter).
	maxDeliveryBytes  = 1 << 20
	maxDeliveryChunks = 1000
)

// chunk is a group of lines that is delivered as a unit: the changes of one revision, a progress
// line, or one page of a full state (a dump of all keys).
type chunk struct {
	lines []byte
	// done is the revision up to which delivery is complete once this chunk is delivered. It is 0
	// in the middle of a full state (a dump of all keys).
	done int64
	// changes is true if the chunk contains more than progress lines.
	changes bool
	// resync is the reason for the full state that the chunk contains a part of, or "". It is
	// also "" for an archive's base snapshot, which a restarted feed sends again in any case.
	resync string
}

// backlog is a bounded queue of chunks between the source and the delivering goroutine.
type backlog struct {
	maxBytes int

	mu     sync.Mutex
	chunks []chunk
	bytes  int
	// nonEmpty and notFull signal that a chunk, or space for one, may be available.
	nonEmpty, notFull chan struct{}
}

func newBacklog(maxBytes int) *backlog {
	return &backlog{
		maxBytes: maxBytes, nonEmpty: make(chan struct{}, 1), notFull: make(chan struct{}, 1),
	}
}

// put appends a chunk. It blocks while the backlog is full.
func (b *backlog) put(ctx context.Context, p chunk) error {
	for {
		b.mu.Lock()
		fits := b.bytes == 0 || b.bytes+len(p.lines) <= b.maxBytes
		if fits {
			b.chunks = append(b.chunks, p)
			b.bytes += len(p.lines)
		}
		b.mu.Unlock()
		if fits {
			wait.Signal(b.nonEmpty)
			return nil
		}
		if !wait.On(ctx, b.notFull) {
			return ctx.Err()
		}
	}
}

// take removes up to limit chunks and returns them joined into one batch. It returns false if the
// backlog is empty.
func (b *backlog) take(limit int) (chunk, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.chunks) == 0 {
		return chunk{}, false
	}
	all, n := b.chunks[0], 1
	for ; n < min(len(b.chunks), limit); n++ {
		next := b.chunks[n]
		if len(all.lines)+len(next.lines) > maxDeliveryBytes {
			break
		}
		all.lines = append(all.lines, next.lines...)
		all.done, all.changes = next.done, all.changes || next.changes
		all.resync = cmp.Or(all.resync, next.resync)
	}
	clear(b.chunks[:n])
	b.chunks = b.chunks[n:]
	b.bytes -= len(all.lines)
	wait.Signal(b.notFull)
	return all, true
}
