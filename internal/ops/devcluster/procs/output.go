package procs

import (
	"bytes"
	"io"
	"sync"
)

// tailMax bounds the output kept in memory for error messages, in bytes.
const tailMax = 8 << 10

// output receives a member's output. It writes everything to the member's log, keeps the last
// tailMax bytes in memory, and signals the first byte and the readiness marker on channels. Output
// is always written to the log before it is signaled.
//
// Write is called by the single goroutine that os/exec starts. Tail may be called by any goroutine.
type output struct {
	file   io.WriteCloser
	marker []byte
	first  chan struct{} // closed at the first byte
	ready  chan struct{} // closed at the marker

	mu      sync.Mutex
	tail    []byte
	line    []byte // the unfinished last line, at most tailMax bytes
	isReady bool
}

func newOutput(file io.WriteCloser, marker string) *output {
	return &output{
		file: file, marker: []byte(marker), first: make(chan struct{}), ready: make(chan struct{}),
	}
}

// Write implements io.Writer. It never fails, because a write error, such as a full disk, would
// break the member's output pipe and terminate the member.
func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	_, _ = o.file.Write(p)
	if len(o.tail) == 0 && len(p) > 0 {
		close(o.first)
	}
	o.tail = last(append(o.tail, p...), tailMax)
	if !o.isReady {
		o.scanLocked(p)
	}
	return len(p), nil
}

func (o *output) scanLocked(p []byte) {
	o.line = append(o.line, p...)
	if bytes.Contains(o.line, o.marker) {
		o.isReady, o.line = true, nil
		close(o.ready)
		return
	}
	if i := bytes.LastIndexByte(o.line, '\n'); i >= 0 {
		o.line = o.line[i+1:]
	}
	o.line = last(o.line, tailMax)
}

// Tail returns the end of the output so far.
func (o *output) Tail() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return string(o.tail)
}

func last(b []byte, n int) []byte {
	if len(b) <= n {
		return b
	}
	return append(b[:0], b[len(b)-n:]...)
}
