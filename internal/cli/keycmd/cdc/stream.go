package cdc

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"syscall"
	"time"

	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// The bounds of the backoff with which a pipe is polled until it is empty.
const drainPollMin, drainPollMax = 50 * time.Microsecond, 50 * time.Millisecond

const (
	// stopGrace is how long a write may still take once the command is to stop.
	stopGrace = 3 * time.Second
	// atomicPipeBytes is Linux's PIPE_BUF. A pipe takes a write of up to that size whole, or not at
	// all.
	atomicPipeBytes = 4096
)

var (
	errReaderExited = errors.New("the reader closed the pipe: restart the pipeline, with " +
		"--name to resume at the last confirmed change")
	errOutputRemoved = errors.New("the file on standard output was deleted: use --to FILE, " +
		"which follows log rotation")
)

// stream is a target that cannot be read back: standard output, a FIFO or a device.
//
// A successful write to a pipe does not prove delivery, because the reader may exit with the data
// still in the pipe or in its own buffer. In lockstep mode, deliver waits until the pipe is empty,
// so no read spans two batches. A sequential reader that has read a batch has therefore finished
// processing the previous batch, and only the previous batch counts as delivered.
type stream struct {
	out io.Writer
	// stopping is closed when the command is to stop.
	stopping <-chan struct{}
	// clear removes the progress line, which may be on the same terminal.
	clear    func()
	file     *os.File // out, if it is a file
	mode     fs.FileMode
	linked   bool // file had a name at the start
	owned    bool // Close closes file
	lockstep bool
}

func (d *delivery) newStream(out io.Writer) *stream {
	s := &stream{out: out, stopping: d.stopping, clear: d.clear}
	if f, ok := out.(*os.File); ok {
		if info, err := f.Stat(); err == nil {
			s.file, s.mode, s.linked = f, info.Mode(), !isUnlinked(info)
		}
	}
	return s
}

// openStream opens a FIFO or a device, and waits until a FIFO has a reader. It opens for
// writing only: a process that also reads never notices that the real reader is gone.
func (d *delivery) openStream(ctx context.Context) (*stream, error) {
	for waiting := false; ; waiting = true {
		f, err := os.OpenFile(d.To, os.O_WRONLY|syscall.O_NONBLOCK, 0)
		if err == nil {
			s := d.newStream(f)
			s.owned = true
			return s, nil
		}
		info, statErr := os.Stat(d.To)
		if !errors.Is(err, syscall.ENXIO) || statErr != nil || info.Mode()&fs.ModeNamedPipe == 0 {
			return nil, usage.Errorf("--to: %w", err)
		}
		if !waiting {
			d.note("waiting for a reader to open %s", d.To)
		}
		if !wait.For(ctx, drainPollMax) {
			return nil, context.Cause(ctx)
		}
	}
}

func (s *stream) isPipe() bool { return s.mode&fs.ModeNamedPipe != 0 }

func (s *stream) deliver(ctx context.Context, lines []byte) error {
	s.clear()
	err := s.writeUnlessStopped(lines)
	switch {
	case errors.Is(err, syscall.EPIPE):
		return errReaderExited
	case err != nil || s.file == nil:
		return err
	case s.lockstep:
		return s.awaitDrained(ctx)
	case s.mode.IsRegular():
		return errors.Join(s.file.Sync(), s.check())
	}
	return nil
}

// writeUnlessStopped abandons a write that still blocks stopGrace after the signal to stop.
// Standard output is shared with other processes, so it cannot be made nonblocking. The end of a
// session does not abandon a write, because the next session continues the same output.
func (s *stream) writeUnlessStopped(lines []byte) error {
	written := make(chan error, 1)
	go func() { written <- s.write(lines) }()
	select {
	case err := <-written:
		return err
	case <-s.stopping:
	}
	select {
	case err := <-written:
		return err
	case <-time.After(stopGrace):
		return context.Canceled // the lines are not acknowledged, so a restart sends them again
	}
}

// write divides the lines for a pipe, so that an abandoned write leaves no part of a short line.
func (s *stream) write(lines []byte) error {
	for len(lines) > 0 {
		n := len(lines)
		if s.isPipe() {
			n = wholeLines(lines, atomicPipeBytes)
		}
		if _, err := s.out.Write(lines[:n]); err != nil {
			return err
		}
		lines = lines[n:]
	}
	return nil
}

// wholeLines returns the length of the leading lines that fit into maxBytes, or else that of the
// first line.
func wholeLines(lines []byte, maxBytes int) int {
	if end := bytes.LastIndexByte(lines[:min(len(lines), maxBytes)], '\n'); end >= 0 {
		return end + 1
	}
	if end := bytes.IndexByte(lines, '\n'); end >= 0 {
		return end + 1
	}
	return len(lines)
}

func (s *stream) awaitDrained(ctx context.Context) error {
	backoff := wait.Backoff{Min: drainPollMin, Max: drainPollMax}
	for {
		unread, closed, err := pipeState(s.file)
		switch {
		case err != nil || unread == 0:
			return err
		case closed:
			return errReaderExited
		case !backoff.Wait(ctx):
			return ctx.Err()
		}
	}
}

func (s *stream) check() error {
	if s.isPipe() {
		_, closed, err := pipeState(s.file)
		if closed {
			return errReaderExited
		}
		return err
	}
	if s.file == nil || !s.mode.IsRegular() {
		return nil
	}
	// A file that was unlinked from the start is a temporary file of the parent process.
	info, err := s.file.Stat()
	if err == nil && isUnlinked(info) && s.linked {
		return errOutputRemoved
	}
	return err
}

func (s *stream) Close() error {
	if !s.owned {
		return nil
	}
	return s.file.Close()
}
