package grpcserver

import (
	"math/bits"
	"sync"

	"github.com/kvorum/kvorum/internal/util/wire"
)

// messagePool reuses the buffers into which messages are encoded. Their size is not known in
// advance, so every buffer grows toward the largest message that uses the pool.
type messagePool struct {
	buffers  sync.Pool
	maxBytes int // larger buffers are not reused
}

// Each kind of message has its own pool. Inline calls need many small buffers at once, and the
// others need a few large ones.
var (
	inlineBuffers   = messagePool{maxBytes: 512 << 10}
	streamBuffers   = messagePool{maxBytes: 512 << 10}
	responseBuffers = messagePool{maxBytes: 16 << 20}
)

// get returns an empty buffer.
func (p *messagePool) get() *[]byte {
	if home, ok := p.buffers.Get().(*[]byte); ok {
		return home
	}
	return new(make([]byte, 0, 256))
}

// put returns b to the pool. home is the result of get from which b has grown.
func (p *messagePool) put(home *[]byte, b []byte) {
	if cap(b) <= p.maxBytes {
		*home = b[:0]
		p.buffers.Put(home)
	}
}

// minSendBytes is the size of the smallest sendBuffer. Each further size class is twice as large.
// Queues are limited to a power of two plus one frame or message, for which this leaves space.
const minSendBytes = 4<<10 + 512

// sendBuffers has a pool for each size class.
var sendBuffers [8]sync.Pool

// sendBuffer owns the memory of unsent data. The zero value owns none, so that idle connections and
// streams hold no memory.
type sendBuffer struct{ pooled *[]byte }

func sizeClass(sizeBytes int) int { return bits.Len(uint(max(sizeBytes-1, 0) / minSendBytes)) }

// grow returns b with space for n more bytes. If that moves b, the previous memory is released.
func (s *sendBuffer) grow(b []byte, n int) []byte {
	if n <= cap(b)-len(b) {
		return b
	}
	old := *s
	defer old.release()
	class := sizeClass(len(b) + n)
	if class >= len(sendBuffers) {
		s.pooled = nil
		return wire.Grow(b, n)
	}
	if s.pooled, _ = sendBuffers[class].Get().(*[]byte); s.pooled == nil {
		s.pooled = new(make([]byte, 0, minSendBytes<<class))
	}
	return append(*s.pooled, b...)
}

// release frees the memory. The results of grow must no longer be used.
func (s *sendBuffer) release() {
	if s.pooled != nil {
		sendBuffers[sizeClass(cap(*s.pooled))].Put(s.pooled)
		s.pooled = nil
	}
}
