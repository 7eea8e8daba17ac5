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

// Class is the form of a log.
type Class string

// The classes.
const (
	// Serialized are records as command.ReadRecord reads them.
	Serialized Class = "serialized"
	// Recov are lines from which a state can be made again: set-K-V, get-K, delete-K.
	Recov Class = "recov"
	// Verbose are lines for people: id | op | key-"value" | ip.
	Verbose Class = "verbose"
	// Stamped is Verbose with the time at the end.
	Stamped Class = "stamped"
)

// DefaultBatch is how many commands the original writes to the file at a time.
const DefaultBatch = 10

// Config says how to log.
type Config struct {
	Class Class
	// Batch is the number of commands that are written together; 0 writes each by itself.
	// Those that wait are lost when the process is killed.
	Batch int
	// Persist syncs the file after each write.
	Persist bool
	// Now is the clock of Stamped.
	Now func() time.Time
	// Failed is told why the log has ended early.
	Failed func(error)
}

func (c Config) validate() error {
	switch c.Class {
	case Serialized, Recov, Verbose, Stamped:
		return nil
	}
	return fmt.Errorf("there is no log class %q: want serialized, recov, verbose or stamped",
		c.Class)
}

// Log is an open command log.
type Log struct {
	cfg  Config
	file *os.File
	w    *bufio.Writer
	line []byte
	// last is the ID of the newest command in the file, and count how many there have it.
	// Those up to it are not written again when a program that was restarted applies them
	// again.
	last    uint64
	count   uint64
	waiting int // in w
	failed  bool
}

// Open continues the log in a file, which is created. A record that was cut off by a
// crash is removed.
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

// find reads the file for the last ID and the end of the last whole entry.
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
			return 0, fmt.Errorf("%w: it is of another class, or damaged: move it away", err)
		}
		end += int64(size)
	}
}

// note takes notice of a command in the file.
func (l *Log) note(id uint64) {
	if id != l.last {
		l.last, l.count = id, 0
	}
	l.count++
}

// Write logs a command that was applied. Its ID must be set, and is never below that of
// the one before. nth is its place among those of the same ID, from 1. The class without
// IDs has a command twice when it is applied again after a crash, which makes the same
// state.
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
		l.cfg.Failed(fmt.Errorf("the command log has ended before command %d: %w", c.ID, err))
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

// Has tells whether the log has come as far as the nth command of an ID.
func (l *Log) Has(id, nth uint64) bool { return id < l.last || id == l.last && nth <= l.count }

// Last is the ID of the newest command, 0 if there is none.
func (l *Log) Last() uint64 { return l.last }

// Sync writes what waits, and returns when all of it is on disk.
func (l *Log) Sync() error { return errors.Join(l.flush(), l.file.Sync()) }

// Close writes what waits, and ends the log.
func (l *Log) Close() error { return errors.Join(l.flush(), l.file.Close()) }
