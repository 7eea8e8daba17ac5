package main

import (
	"io"
	"sync"
)

// lineBuffer discards its input and closes first on the first write.
type lineBuffer struct {
	io.Writer
	once  sync.Once
	first chan struct{}
}

func newLineBuffer() *lineBuffer {
	return &lineBuffer{Writer: io.Discard, first: make(chan struct{})}
}

func (b *lineBuffer) Write(p []byte) (int, error) {
	b.once.Do(func() { close(b.first) })
	return b.Writer.Write(p)
}
