package journey

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/kvorum/kvorum/examples/raftdemo/command"
)

// Class is a log format.
type Class string

// Log formats.
const (
	// Serialized is the binary record format that command.ReadRecord reads.
	Serialized Class = "serialized"
	// Recov is a replayable text format: set-K-V, get-K or delete-K.
	Recov Class = "recov"
	// Verbose is a human-readable format: id | op | key-"value" | ip.
	Verbose Class = "verbose"
	// Stamped is Verbose followed by a timestamp.
	Stamped Class = "stamped"
)

// DefaultBatch is raft-demo's number of commands per write.
const DefaultBatch = 10

// Config configures a Log.
type Config struct {
	Class Class
	// Batch is the number of commands per write; 0 writes each command immediately. Buffered
	// commands are lost if the process is killed.
	Batch int
	// Persist syncs the file after each write.
	Persist bool
	// Now returns the time for the Stamped format.
	Now func() time.Time
	// Failed is called with the error that disabled the log.
	Failed func(error)
}

func (c Config) validate() error {
	switch c.Class {
	case Serialized, Recov, Verbose, Stamped:
		return nil
	}
	return fmt.Errorf("unknown log class %q: expected serialized, recov, verbose or stamped",
		c.Class)
}

// Log is an open command log.
type Log struct {
	cfg  Config
	file *os.File
	w    *bufio.Writer
	line []byte
	// last is the ID of the newest command in the file, and count is the number of commands with
	// that ID. They prevent duplicates when commands are reapplied after a restart.
	last    uint64
	count   uint64
	waiting int // commands buffered in w
	failed  bool
}

// Open opens a log file for appending, creating it if necessary. It removes a final record that a
// crash left incomplete.
func Open(path string, cfg Config) (*Log, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("command log: %w", err)
	}
	l := &Log{cfg: cfg, file: f, w: bufio.NewWriter(f)}
	end, err := l.find()
	if err == nil {
		_, err = f.Seek(end, io.SeekStart)
	}
	if err == nil {
		err = f.Truncate(end)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("command log %s: %w", path, err), f.Close())
	}
	return l, nil
}

// find scans the file for the last ID and returns the end offset of the last complete record.
func (l *Log) find() (end int64, err error) {
	r := bufio.NewReader(l.file)
	for {
		var size int
		if l.cfg.Class == Serialized {
			var c command.Command
			c, err = command.ReadRecord(r)
			if err == nil {
				l.note(c.ID)
			}
			size = len(c.AppendRecord(nil))
		} else {
			var line string
			line, err = r.ReadString('\n')
			var id uint64
			if _, e := fmt.Sscanf(line, "%d |", &id); e == nil && err == nil {
				l.note(id)
			}
			size = len(line)
		}
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return end, nil
		case err != nil:
			return 0, fmt.Errorf(
				"%w: the file is corrupt or has another log class: move it elsewhere", err)
		}
		end += int64(size)
	}
}

// note records that the file contains a command with the given ID.
func (l *Log) note(id uint64) {
	if id != l.last {
		l.last, l.count = id, 0
	}
	l.count++
}

// Write logs an applied command. IDs must be set and must not decrease. nth is the command's
// 1-based position among those with the same ID. The Recov format has no IDs, so a command that is
// reapplied after a crash is logged twice; replaying the log still yields the same state.
func (l *Log) Write(c command.Command, nth uint64) {
	if l.failed || l.Has(c.ID, nth) {
		return
	}
	if l.cfg.Class != Recov {
		l.note(c.ID)
	}
	l.line = l.append(l.line[:0], c)
	_, err := l.w.Write(l.line)
	if l.waiting++; err == nil && l.waiting >= l.cfg.Batch {
		err = l.flush()
	}
	if err != nil {
		l.failed = true
		l.cfg.Failed(fmt.Errorf("command log disabled at command %d: %w", c.ID, err))
	}
}

func (l *Log) append(b []byte, c command.Command) []byte {
	switch l.cfg.Class {
	case Serialized:
		return c.AppendRecord(b)
	case Recov:
		b = fmt.Appendf(b, "%s-%s", c.Op, oneLine(c.Key))
		if c.Op == command.Set {
			b = fmt.Appendf(b, "-%s", oneLine(c.Value))
		}
		return append(b, '\n')
	}
	b = fmt.Appendf(b, "%d | %s | %s-%q | %s", c.ID, c.Op, oneLine(c.Key), c.Value, c.Port)
	if l.cfg.Class == Stamped {
		b = fmt.Appendf(b, " | %s", l.cfg.Now().Format(time.RFC3339Nano))
	}
	return append(b, '\n')
}

var newlines = strings.NewReplacer("\n", `\n`, "\r", `\r`)

func oneLine(text string) string { return newlines.Replace(text) }

func (l *Log) flush() error {
	l.waiting = 0
	if err := l.w.Flush(); err != nil || !l.cfg.Persist {
		return err
	}
	return l.file.Sync()
}

// Has reports whether the log has reached the nth command with the given ID.
func (l *Log) Has(id, nth uint64) bool { return id < l.last || id == l.last && nth <= l.count }

// Last returns the ID of the newest command, or 0 if the log is empty.
func (l *Log) Last() uint64 { return l.last }

// Sync flushes buffered commands and syncs the file.
func (l *Log) Sync() error { return errors.Join(l.flush(), l.file.Sync()) }

// Close flushes buffered commands and closes the file.
func (l *Log) Close() error { return errors.Join(l.flush(), l.file.Close()) }
