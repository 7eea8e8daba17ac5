package keyrun

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"

	"github.com/cespare/xxhash/v2"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// Source provides the changes for a run: in key order, and for each key newest first.
type Source interface {
	// Next returns the next change, which is valid until the next call, or nil at the end.
	Next() (*Change, error)
}

const (
	// pageBytesPerSectionPage makes a section of 4 KiB pages have 64 of them.
	pageBytesPerSectionPage = 64
	// changeBytes is the approximate size of an encoded change without its key and value.
	changeBytes = 16
)

// Writer writes one run in steps. After an error, it must not be used.
type Writer struct {
	source    Source
	compacted int64
	pageBytes int

	batch pebbledb.Batch // of the current step
	err   error
	run   *Run

	// held is the last change from the source. It is written once the next one shows whether it
	// absorbs older changes. Its Main is 0 if there is none.
	held       Change
	heldLatest bool
	lastMain   int64 // of the last change in page

	page, section, directory blockWriter
	pageSpan, sectionSpan    span
	pages, sectionPages      uint32
	sections                 int
	hashes                   []uint64 // of the keys that begin in the section
	body                     []byte
}

// NewWriter returns a Writer that omits the changes that a compaction at the given revision drops.
func NewWriter(id uint64, source Source, compacted int64, pageBytes int) *Writer {
	return &Writer{
		source: source, compacted: compacted, pageBytes: pageBytes,
		run: &Run{ID: id, First: Newest},
	}
}

// Step copies about maxBytes of changes to the batch. After the last one, it returns the run, which
// can be read once the batches of all steps have been committed.
func (w *Writer) Step(b pebbledb.Batch, maxBytes int) (*Run, error) {
	w.batch = b
	for maxBytes > 0 && w.err == nil {
		c, err := w.source.Next()
		if err != nil {
			return nil, err
		}
		if c == nil {
			return w.finish()
		}
		w.add(c)
		maxBytes -= changeBytes + len(c.Key) + len(c.Value)
	}
	return nil, w.err
}

func (w *Writer) add(c *Change) {
	sameKey := w.held.Main != 0 && bytes.Equal(c.Key, w.held.Key)
	// The held change hides c from every readable revision. A change at the compaction revision
	// stays nevertheless, because a watch can start there.
	if sameKey && w.held.Main <= w.compacted && c.Main < w.compacted {
		w.held.Replaces = c.Replaces // the weights of the two add up
		return
	}
	w.writeHeld()
	key, value := append(w.held.Key[:0], c.Key...), append(w.held.Value[:0], c.Value...)
	w.held, w.heldLatest = *c, !sameKey
	w.held.Key, w.held.Value = key, value
}

func (w *Writer) writeHeld() {
	c := &w.held
	// A compacted tombstone is needed only while it hides a put in an older run.
	if c.Main == 0 || c.Deleted && c.Main < w.compacted && !c.Replaces {
		return
	}
	if len(w.page.data) >= w.pageBytes {
		w.endPageBefore(c)
	}
	f := c.flagsAs(w.heldLatest)
	w.body = c.appendBody(w.body[:0], f)
	w.page.add(c.Key, w.body)
	w.pageSpan.include(span{weight: f.weight(), newest: c.Main, leased: f&flagLease != 0})
	w.lastMain = c.Main
	w.run.First = min(w.run.First, c.Main)
	w.run.Changes++
	if w.heldLatest {
		w.hashes = append(w.hashes, xxhash.Sum64(c.Key))
		w.run.KeyBytes += int64(len(c.Key))
	}
}

// endPageBefore ends the page, unless a search could not tell c from the previous change.
func (w *Writer) endPageBefore(c *Change) {
	var endKey []byte
	var endMain int64
	switch {
	case w.heldLatest:
		endKey = c.Key[:sharedBytes(w.page.lastKey, c.Key)+1] // the shortest that separates them
	case c.Main < w.lastMain:
		endKey, endMain = c.Key, c.Main
	default:
		return
	}
	w.endPage(endKey, endMain)
	if int(w.sectionPages) >= max(w.pageBytes/pageBytesPerSectionPage, 2) {
		w.endSection(endKey, endMain)
	}
}

func (w *Writer) endPage(endKey []byte, endMain int64) {
	w.set(w.pages, pageRecord, w.page.data)
	w.run.SizeBytes += int64(len(w.page.data))
	w.pageSpan.endMain = endMain
	w.body = w.pageSpan.appendTo(w.body[:0])
	w.section.add(endKey, w.body)
	w.sectionSpan.include(w.pageSpan)
	w.page.reset()
	w.pageSpan = span{}
	w.pages++
	w.sectionPages++
}

func (w *Writer) endSection(endKey []byte, endMain int64) {
	f := newFilter(w.hashes)
	record := binary.AppendUvarint(nil, uint64(len(f)))
	record = append(append(record, f...), w.section.data...)
	w.set(w.pages-1, sectionRecord, record)
	w.sectionSpan.endMain = endMain
	w.body = w.sectionSpan.appendTo(w.body[:0])
	w.body = binary.AppendUvarint(w.body, uint64(w.sectionPages))
	w.body = binary.AppendUvarint(w.body, uint64(len(record)))
	w.directory.add(endKey, w.body)
	w.section.reset()
	w.sectionSpan, w.sectionPages, w.hashes = span{}, 0, w.hashes[:0]
	w.sections++
}

func (w *Writer) finish() (*Run, error) {
	w.writeHeld()
	if len(w.page.data) > 0 {
		endKey := append(bytes.Clone(w.page.lastKey), 0)
		w.endPage(endKey, 0)
		w.endSection(endKey, 0)
	}
	r := w.run
	var directory []byte
	for _, n := range []int64{r.First, r.Changes, r.KeyBytes, r.SizeBytes, int64(w.sections)} {
		directory = binary.AppendUvarint(directory, uint64(n))
	}
	directory = append(directory, w.directory.data...)
	w.set(math.MaxUint32, directoryRecord, directory)
	if err := cmp.Or(w.err, r.decodeDirectory(directory)); err != nil {
		return nil, err
	}
	return r, nil
}

func (w *Writer) set(page uint32, kind recordKind, value []byte) {
	var key [recordKeyBytes]byte
	w.err = cmp.Or(w.err, w.batch.Set(appendRecordKey(key[:0], w.run.ID, page, kind), value))
}
