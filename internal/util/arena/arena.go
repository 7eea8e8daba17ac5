package arena

import (
	"context"
	"sync"
)

// blockBytes is the size of the blocks that arenas share.
const blockBytes = 256 << 10

type block [blockBytes]byte

var blocks = sync.Pool{New: func() any { return new(block) }}

// Arena hands out memory that is valid until Free. The zero value is empty. A nil Arena allocates
// on the heap. It is not safe for concurrent use.
type Arena struct {
	blocks []*block
	free   []byte // the rest of the last block
}

// Alloc returns n bytes with arbitrary content.
func (a *Arena) Alloc(n int) []byte {
	// A larger size could waste most of a block, which no memory budget counts.
	if a == nil || n > blockBytes/8 {
		return make([]byte, n)
	}
	if n > len(a.free) {
		b := blocks.Get().(*block)
		a.blocks = append(a.blocks, b)
		a.free = b[:]
	}
	b := a.free[:n:n]
	a.free = a.free[n:]
	return b
}

// Clone returns a copy of b.
func (a *Arena) Clone(b []byte) []byte {
	if a == nil {
		return append([]byte(nil), b...) // unlike make, it does not clear the memory first
	}
	return append(a.Alloc(len(b))[:0], b...)
}

// Free makes the memory available to other arenas. If it is never called, the memory is collected
// as garbage.
func (a *Arena) Free() {
	for _, b := range a.blocks {
		blocks.Put(b)
	}
	*a = Arena{}
}

type key struct{}

// With returns a context in which a range may take the memory of its result from a.
func With(ctx context.Context, a *Arena) context.Context { return context.WithValue(ctx, key{}, a) }

// From returns the Arena of ctx, or nil.
func From(ctx context.Context) *Arena {
	a, _ := ctx.Value(key{}).(*Arena)
	return a
}
