package audit

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strconv"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// ErrUnavailable is returned by Check while requests must be rejected.
var ErrUnavailable = errors.New("the audit log cannot be written, and --audit-log-on-failure is " +
	"reject: free space on the disk of --audit-log, then retry")

const (
	// maxBufferBytes limits the events that have not been written yet. In reject mode, requests are
	// rejected at half of it, which leaves room for those in flight.
	maxBufferBytes = 8 << 20
	// keptBufferBytes is the largest buffer that is reused.
	keptBufferBytes = 256 << 10
	// retryInterval is the delay after a failed write, and syncInterval the longest time for which
	// a written event is not synced.
	retryInterval = 250 * time.Millisecond
	syncInterval  = time.Second
	// stallTime is the time after which a write that has not returned counts as a failure.
	stallTime = 5 * time.Second
	// closeTimeout limits the time that Close waits for the remaining events.
	closeTimeout = time.Second
)

// Config configures a Log.
type Config struct {
	// Path is the log file. It is ignored if Stream is set.
	Path string
	// MaxFileBytes is the size at which the file is rotated; 0 disables rotation. MaxFiles is the
	// number of rotated files to keep.
	MaxFileBytes int64
	MaxFiles     int
	// Stream, if not nil, receives the log instead of a file.
	Stream io.Writer
	// ReadPrefixes lists the key prefixes whose reads are recorded.
	ReadPrefixes []string
	// Reject makes Check fail while the log cannot be written.
	Reject bool
}

// Stats holds the counters of a Log.
type Stats struct {
	// Written and Dropped count records, and Errors the failed writes.
	Written, Dropped, Errors uint64
	BufferedBytes            int
	// Failing is set while the last write failed or the current one has stalled.
	Failing bool
}

// output is the destination of a Log. Only runWriter calls it.
type output interface {
	// write appends whole lines, and returns the number of bytes that must not be written again.
	write(lines []byte) (int, error)
	sync() error
	close() error
}

// Log is an audit log. It is safe for concurrent use.
type Log struct {
	cfg    Config
	member string
	logger *slog.Logger
	out    output
	wake   chan struct{}
	stop   chan struct{} // closed by Close
	done   chan struct{} // closed when runWriter has exited

	mu     sync.Mutex // guards the fields below; never held during I/O
	seq    uint64
	buffer []byte // records that runWriter has not taken yet
	stats  Stats
	// busySince is when the current call of the output began, or zero.
	busySince time.Time
	closed    bool
	// lost counts the events that were dropped since lostSince and have no gap record yet.
	lost      uint64
	lostSince time.Time
}

// Open opens the log of the named member and appends a start record.
func Open(cfg Config, member string, logger *slog.Logger) (*Log, error) {
	if cfg.Stream != nil {
		return open(cfg, member, logger, stream{cfg.Stream}), nil
	}
	f := &file{path: cfg.Path, maxBytes: cfg.MaxFileBytes, maxFiles: cfg.MaxFiles, logger: logger}
	if err := f.open(); err != nil {
		return nil, fmt.Errorf("failed to open the audit log: %w: set --audit-log to a file in a "+
			"writable directory", err)
	}
	return open(cfg, member, logger, f), nil
}

func open(cfg Config, member string, logger *slog.Logger, out output) *Log {
	l := &Log{
		cfg: cfg, member: member, logger: logger, out: out, wake: make(chan struct{}, 1),
		stop: make(chan struct{}), done: make(chan struct{}),
	}
	l.Record(&Event{Type: start})
	go l.runWriter()
	return l
}

// RecordsRead reports whether a read of a key range, given as in a RangeRequest, must be recorded:
// whether the range includes a key with one of the configured prefixes.
func (l *Log) RecordsRead(key, end []byte) bool {
	for _, p := range l.cfg.ReadPrefixes {
		if len(key) >= len(p) && string(key[:len(p)]) == p ||
			string(key) < p && (string(end) == "\x00" || string(end) > p) {
			return true
		}
	}
	return false
}

// Check returns ErrUnavailable if a request that would be recorded must be rejected instead.
func (l *Log) Check() error {
	if !l.cfg.Reject {
		return nil
	}
	if s := l.Stats(); s.Failing || s.BufferedBytes >= maxBufferBytes/2 {
		return ErrUnavailable
	}
	return nil
}

// Record appends an event without blocking. If the buffer is full, it counts the event as dropped.
func (l *Log) Record(e *Event) {
	body := e.appendBody(make([]byte, 0, 512))
	l.mu.Lock()
	first := false
	switch {
	case l.closed:
	case l.lost > 0 || l.stats.BufferedBytes+len(body) > maxBufferBytes:
		if first = l.lost == 0; first {
			l.lostSince = time.Now()
		}
		l.seq++
		l.lost++
		l.stats.Dropped++
	default:
		l.appendLocked(body)
	}
	l.mu.Unlock()
	wait.Signal(l.wake)
	if first {
		l.logger.Error("audit log buffer is full; dropping events until it can be written",
			"path", l.cfg.Path)
	}
}

func (l *Log) appendLocked(body []byte) {
	before := len(l.buffer)
	l.seq++
	l.buffer = append(appendHead(l.buffer, time.Now(), l.seq, l.member), body...)
	l.stats.BufferedBytes += len(l.buffer) - before
}

// endGapLocked appends a gap record if events have been dropped.
func (l *Log) endGapLocked() {
	if l.lost == 0 {
		return
	}
	e := Event{Type: gap, Details: []Detail{
		{"dropped", strconv.FormatUint(l.lost, 10)},
		{"since", string(appendTime(nil, l.lostSince))},
	}}
	l.lost = 0
	l.appendLocked(e.appendBody(nil))
}

// Stats returns the current counters.
func (l *Log) Stats() Stats {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.stats
	s.Failing = s.Failing || !l.busySince.IsZero() && time.Since(l.busySince) >= stallTime
	return s
}

// Close appends a stop record and waits up to closeTimeout for the buffer to be written. It must be
// called only once.
func (l *Log) Close() {
	l.mu.Lock()
	l.endGapLocked()
	l.appendLocked((&Event{Type: stop}).appendBody(nil))
	l.closed = true
	l.mu.Unlock()
	close(l.stop)
	wait.Within(closeTimeout, l.done)
	l.mu.Lock()
	unwritten := l.seq - l.stats.Written - l.stats.Dropped
	l.mu.Unlock()
	if unwritten > 0 {
		l.logger.Error("failed to write the end of the audit log before shutdown",
			"path", l.cfg.Path, "lost-records", unwritten)
	}
}

// runWriter writes the buffer to the output until Close.
func (l *Log) runWriter() {
	defer close(l.done)
	var batch, spare []byte
	var syncDue <-chan time.Time // nil if everything is synced
	for stopping := false; ; {
		if len(batch) == 0 {
			batch = l.take(spare)
			spare = batch
		}
		var err error
		wake, retry := l.wake, (<-chan time.Time)(nil)
		if len(batch) > 0 {
			if batch, err = l.write(batch); err == nil {
				if syncDue == nil {
					syncDue = time.After(syncInterval)
				}
				wake = ready
			} else {
				wake, retry = nil, time.After(retryInterval)
			}
		}
		if stopping {
			if wake == ready {
				continue
			}
			l.finish()
			return
		}
		select {
		case <-wake:
		case <-retry:
		case <-syncDue:
			syncDue = nil
			l.sync()
		case <-l.stop:
			stopping = true
		}
	}
}

// ready is a channel that never blocks.
var ready = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// take returns the buffered records, and makes spare the new buffer.
func (l *Log) take(spare []byte) []byte {
	if cap(spare) > keptBufferBytes {
		spare = nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.endGapLocked()
	batch := l.buffer
	l.buffer = spare[:0]
	return batch
}

// write writes a batch and returns the part that must be retried.
func (l *Log) write(batch []byte) (rest []byte, err error) {
	l.setBusy(time.Now())
	n, err := l.out.write(batch)
	l.mu.Lock()
	wasFailing := l.stats.Failing
	l.busySince, l.stats.Failing = time.Time{}, err != nil
	l.stats.BufferedBytes -= n
	l.stats.Written += uint64(bytes.Count(batch[:n], []byte("\n")))
	if err != nil {
		l.stats.Errors++
	}
	l.mu.Unlock()
	switch {
	case err != nil && !wasFailing:
		l.logger.Error("failed to write the audit log; buffering events and retrying",
			"path", l.cfg.Path, "error", err)
	case err == nil && wasFailing:
		l.logger.Info("audit log is writable again", "path", l.cfg.Path)
	}
	return batch[n:], err
}

func (l *Log) setBusy(since time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.busySince = since
}

// sync makes the written records durable. After a failure they may be lost, and cannot be written
// again, so a gap record without a count marks the place.
func (l *Log) sync() {
	l.setBusy(time.Now())
	err := l.out.sync()
	l.setBusy(time.Time{})
	if err == nil {
		return
	}
	l.logger.Error("failed to sync the audit log; recent events may be lost", "path", l.cfg.Path,
		"error", err)
	l.mu.Lock()
	l.stats.Errors++
	l.mu.Unlock()
	l.Record(&Event{Type: gap, Error: err.Error()})
}

func (l *Log) finish() {
	if err := cmp.Or(l.out.sync(), l.out.close()); err != nil {
		l.logger.Error("failed to close the audit log", "path", l.cfg.Path, "error", err)
	}
}
