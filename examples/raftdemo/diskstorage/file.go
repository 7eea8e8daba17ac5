package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/kvorum/kvorum/examples/raftdemo/records"
	"github.com/kvorum/kvorum/host"
)

// lookAgain is how often the file is compared with a state that nobody has changed here:
// it may have come from another member.
const lookAgain = time.Second

// copies keeps a file with a copy of each record, filled up with zeros.
type copies struct {
	disk *host.Disk
	size int
	file *os.File

	mu sync.Mutex // guards what follows
	// waiting are the records to copy, each with the command that changed it.
	waiting map[uint64]uint64
	// last is the newest command that was heard of. A state with a newer one is another
	// than the file is a copy of.
	last uint64
	wake chan struct{}
}

func newCopies(disk *host.Disk, size int) *copies {
	return &copies{
		disk: disk, size: size, waiting: make(map[uint64]uint64), wake: make(chan struct{}, 1),
	}
}

// changed is told of a command that is about to change a record.
func (c *copies) changed(key, command uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if command == c.last+1 {
		c.last = command
	}
	c.waiting[key] = command
	c.look()
}

// look makes run look what there is to copy.
func (c *copies) look() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// run copies until ctx ends. When the file cannot be written it says so and stops: the
// records themselves are elsewhere.
func (c *copies) run(ctx context.Context, path string) {
	err := os.MkdirAll(filepath.Dir(path), 0o700)
	if err == nil {
		c.file, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	}
	if err == nil {
		defer c.file.Close()
	}
	for err == nil {
		select {
		case <-ctx.Done():
			return
		case <-c.wake:
		case <-time.After(lookAgain):
		}
		var left bool
		if left, err = c.copy(); left {
			time.AfterFunc(time.Millisecond, c.look)
		}
	}
	slog.Error("records are copied no longer", "file", path, "error", err)
}

// copy copies what has changed, and tells whether there is more that the state does not
// have yet. While the member has no state there is nothing to do.
func (c *copies) copy() (left bool, err error) {
	_ = c.disk.View(func(r *host.Reader) error {
		count := records.Count(r)
		c.mu.Lock()
		isOther := count > c.last
		c.last = max(c.last, count)
		var keys []uint64
		for key, command := range c.waiting {
			if command <= count {
				keys = append(keys, key)
				delete(c.waiting, key)
			}
		}
		left = len(c.waiting) > 0
		c.mu.Unlock()
		if isOther {
			err = c.copyAll(r)
		}
		for _, key := range keys {
			if err == nil {
				err = c.write(key, records.Get(r, key))
			}
		}
		return nil
	})
	return left, err
}

func (c *copies) copyAll(r *host.Reader) error {
	if err := c.file.Truncate(0); err != nil {
		return err
	}
	for key, value := range records.All(r) {
		if err := c.write(key, value); err != nil {
			return err
		}
	}
	return nil
}

func (c *copies) write(key uint64, value []byte) error {
	record := make([]byte, c.size)
	copy(record, value)
	if _, err := c.file.WriteAt(record, int64(key)*int64(c.size)); err != nil {
		return fmt.Errorf("record %d: %w", key, err)
	}
	return nil
}
