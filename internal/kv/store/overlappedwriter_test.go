package store

import (
	"bytes"
	"errors"
	"slices"
	"strconv"
	"testing"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

var errRecordRejected = errors.New("rejected")

// listWriter is a recordWriter that rejects one key.
type listWriter struct {
	rejected string
	records  []string
	ingested bool
}

func (w *listWriter) set(key, value []byte) error {
	if string(key) == w.rejected {
		return errRecordRejected
	}
	w.records = append(w.records, string(key)+"="+string(value))
	return nil
}

func (w *listWriter) ingest(pebbledb.DB) error {
	w.ingested = true
	return nil
}

func (w *listWriter) abandon() {}

func TestOverlappedWriterLosesNoRecordAndNoError(t *testing.T) {
	const records = 23
	for rejected := range records + 1 {
		tables := &listWriter{rejected: strconv.Itoa(rejected)}
		w := &overlappedWriter{tables: tables}
		var want []string
		var err error
		for i := 0; i < records && err == nil; i++ {
			key, value := strconv.Itoa(i), bytes.Repeat([]byte{byte(i)}, i%3*overlapBytes/4)
			want = append(want, key+"="+string(value))
			err = w.set([]byte(key), value)
			clear(value)
		}
		if err == nil {
			err = w.ingest(pebbledb.DB{})
		}
		w.abandon()
		isComplete := rejected == records
		if !slices.Equal(tables.records, want[:rejected]) || tables.ingested != isComplete ||
			errors.Is(err, errRecordRejected) == isComplete {
			t.Errorf("rejecting %d: %d records, ingested %t, %v", rejected, len(tables.records),
				tables.ingested, err)
		}
	}
}
