package store

import (
	"sync"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// overlapBytes is the size of the records that one goroutine writes. Two chunks fit into the cache
// of a core, and each takes much longer to write than its goroutine takes to start.
const overlapBytes = 256 << 10

// overlappedWriter writes one chunk of records while its caller produces the next, because encoding
// and compressing tables takes a third of an import. A later call returns the error of a record.
type overlappedWriter struct {
	tables           recordWriter
	filling, writing recordChunk
	running          sync.WaitGroup // owns tables, writing and err until it is done
	err              error
}

// recordChunk holds copies of records.
type recordChunk struct {
	data    []byte // each key, followed by its value
	lengths []recordLengths
}

type recordLengths struct{ key, value int }

func (w *overlappedWriter) set(key, value []byte) error {
	c := &w.filling
	c.data = append(append(c.data, key...), value...)
	c.lengths = append(c.lengths, recordLengths{len(key), len(value)})
	if len(c.data) < overlapBytes {
		return nil
	}
	if err := w.wait(); err != nil {
		return err
	}
	w.filling, w.writing = w.writing, w.filling
	w.running.Go(func() { w.err = w.writing.drain(w.tables) })
	return nil
}

func (w *overlappedWriter) ingest(db pebbledb.DB) error {
	if err := w.wait(); err != nil {
		return err
	}
	if err := w.filling.drain(w.tables); err != nil {
		return err
	}
	return w.tables.ingest(db)
}

func (w *overlappedWriter) abandon() {
	w.running.Wait()
	w.tables.abandon()
}

func (w *overlappedWriter) wait() error {
	w.running.Wait()
	return w.err
}

// drain writes the records, and empties the chunk.
func (c *recordChunk) drain(to recordWriter) error {
	rest := c.data
	for _, n := range c.lengths {
		if err := to.set(rest[:n.key], rest[n.key:n.key+n.value]); err != nil {
			return err
		}
		rest = rest[n.key+n.value:]
	}
	c.data = c.data[:0]
	c.lengths = c.lengths[:0]
	return nil
}
