package keyrun

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// Source provides the changes for a run: in key order, and for each key newest first.
type Source interface {
	// Next returns the next change, which is valid until the next call, or nil at the end. It must
	// not be called again after the end or an error.
	Next() (*Change, error)
}

const (
	// pageBytesPerSectionPage makes a section of 4 KiB pages have 64 of them.
	pageBytesPerSectionPage = 64
	// minSectionPages is the number of pages in a section if pages are tiny.
	minSectionPages = 2
	// ChangeBytes is the approximate size of an encoded change without its key and value.
	ChangeBytes = 16
)

// Writer writes one run in steps. After an error, or once Step has returned the run, it must not be
// used. The run is unfinished until the batch of the last step has been committed.
type Writer struct {
	source    Source
	compacted int64 // the compaction revision; no read or watch starts before it
	pageBytes int   // a page ends at the first opportunity after this size

	batch    pebbledb.Batch // of the current step
	err      error          // the first error; nothing is written after it
	run      *Run           // has only its ID and its storedTotals until finished is set
	finished bool

	// held is the last change from the source that was not absorbed. It is written once the next
	// one shows whether it absorbs older changes. Its Main is 0 if there is none. It has its own
	// copies of the key and the value.
	held       Change
	heldLatest bool // held is the latest change of its key

	// The unfinished page.
	page          blockWriter
	pageSpan      span
	lastMain      int64  // of its last change
	finishedPages uint32 // also the number of this page

	// The unfinished section.
	section      blockWriter
	sectionSpan  span     // of its finished pages
	sectionPages uint32   // the number of those pages
	hashes       []uint64 // of the keys that begin in the section

	directory        blockWriter // an entry for each finished section
	finishedSections int         // the number of those entries

	body []byte // scratch space for the body of an entry
}

// NewWriter returns a Writer that omits the changes that a compaction at the given revision drops.
// The database must have no record with that ID.
func NewWriter(id uint64, source Source, compacted int64, pageBytes int) *Writer {
	return &Writer{
		source: source, compacted: compacted, pageBytes: pageBytes,
		run: &Run{ID: id, First: Newest},
	}
}

// ID returns the ID of the run.
func (w *Writer) ID() uint64 { return w.run.ID }

// Step copies about maxBytes of changes to the batch. After the last one, it returns the run, which
// can be read once the batches of all steps have been committed. The caller must commit them in
// order: a surviving directory then implies that a crash has lost no page.
func (w *Writer) Step(b pebbledb.Batch, maxBytes int) (*Run, error) {
	if w.finished {
		return nil, assert.Failed("run %d takes no step after its last one", w.run.ID)
	}
	w.batch = b
	for maxBytes > 0 && w.err == nil {
		c, err := w.source.Next()
		if err != nil {
			w.err = err
			return nil, err
		}
		if c == nil {
			return w.finish()
		}
		w.add(c)
		maxBytes -= ChangeBytes + len(c.Key) + len(c.Value)
	}
	return nil, w.err
}

// add takes the next change from the source. It either absorbs c into the held change, or writes
// the held change and holds c.
func (w *Writer) add(c *Change) {
	order := 1 // the first change starts a new key
	if w.held.Main != 0 {
		order = bytes.Compare(c.Key, w.held.Key)
	}
	sameKey := order == 0
	// Searches would silently miss a change that is out of order.
	inOrder := order > 0 || (sameKey && c.Main <= w.held.Main)
	if !inOrder || c.Main <= 0 {
		w.err = w.orderError(c)
		return
	}
	if sameKey && assert.Enabled() {
		assert.That(w.held.Replaces == !c.Deleted,
			"the change of %q after revision %d has Replaces %t", c.Key, c.Main, !c.Deleted)
	}
	if sameKey && w.heldHides(c) {
		// The held change now stands for both. It replaces whatever c replaced, which gives it the
		// sum of their weights.
		w.held.Replaces = c.Replaces
		return
	}
	w.writeHeld()

	// c is valid only until the next call of the source.
	key := append(w.held.Key[:0], c.Key...)
	value := append(w.held.Value[:0], c.Value...)
	w.held = *c
	w.held.Key = key
	w.held.Value = value
	w.heldLatest = !sameKey
}

// orderError returns the error for a change that cannot follow the held one.
func (w *Writer) orderError(c *Change) error {
	// A merge takes its order from stored pages, so the fault is in the data.
	if _, stored := w.source.(*merger); stored {
		return fmt.Errorf("%w: an input of run %d is out of order at key %q, revision %d",
			ErrMalformed, w.run.ID, c.Key, c.Main)
	}
	return assert.Failed("key %q at revision %d can follow key %q at revision %d in run %d",
		c.Key, c.Main, w.held.Key, w.held.Main, w.run.ID)
}

// heldHides reports whether the held change hides c, an older change of the same key, from every
// readable revision. A change at the compaction revision is never hidden, because a watch can start
// there.
func (w *Writer) heldHides(c *Change) bool {
	return w.held.Main <= w.compacted && c.Main < w.compacted
}

// writeHeld adds the held change to the page, unless the compaction drops it.
func (w *Writer) writeHeld() {
	c := &w.held
	if c.Main == 0 {
		return
	}
	// A compacted tombstone has absorbed all older changes of its key in the source. If it still
	// replaces a put, that put is in an older run, and would reappear without the tombstone.
	obsolete := c.Deleted && c.Main < w.compacted && !c.Replaces
	if obsolete {
		return
	}
	f := c.flagsAs(w.heldLatest)
	// Readers would reject the change as malformed, long after this bug.
	if f&flagValue != 0 && len(c.Value) != int(c.ValueBytes) {
		w.err = assert.Failed("the value of %q at revision %d has %d bytes, not %d",
			c.Key, c.Main, c.ValueBytes, len(c.Value))
		return
	}
	if len(w.page.data) >= w.pageBytes {
		w.endPageBefore(c)
	}
	w.body = c.appendBody(w.body[:0], f)
	w.page.add(c.Key, w.body)
	w.pageSpan.include(span{weight: f.weight(), newest: c.Main, leased: f&flagLease != 0})
	w.lastMain = c.Main
	w.run.First = min(w.run.First, c.Main)
	w.run.Changes++
	// Find searches for the latest change, so only that change's section needs the key.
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
		// The shortest key that separates the two keeps sections small. c.Key is the greater key,
		// so it has a byte after the common prefix.
		endKey = c.Key[:sharedBytes(w.page.lastKey, c.Key)+1]
	case c.Main < w.lastMain:
		endKey = c.Key
		endMain = c.Main
	default:
		// One transaction has changed the key twice, and a span's end has no room for Sub.
		return
	}
	w.endPage(endKey, endMain)
	if int(w.sectionPages) >= max(w.pageBytes/pageBytesPerSectionPage, minSectionPages) {
		w.endSection(endKey, endMain)
	}
}

// endPage writes the page, and adds its span to the section.
func (w *Writer) endPage(endKey []byte, endMain int64) {
	w.set(w.finishedPages, pageRecord, w.page.data)
	w.run.SizeBytes += int64(len(w.page.data))
	w.pageSpan.endMain = endMain
	w.body = w.pageSpan.appendTo(w.body[:0])
	w.section.add(endKey, w.body)
	w.sectionSpan.include(w.pageSpan)
	w.page.reset()
	w.pageSpan = span{}
	w.finishedPages++
	w.sectionPages++
}

// endSection writes the section, whose last page has just ended at the same position, and adds it
// to the directory.
func (w *Writer) endSection(endKey []byte, endMain int64) {
	f := newFilter(w.hashes)
	record := binary.AppendUvarint(nil, uint64(len(f)))
	record = append(record, f...)
	record = append(record, w.section.data...)
	w.set(w.finishedPages-1, sectionRecord, record)
	w.sectionSpan.endMain = endMain
	w.body = w.sectionSpan.appendTo(w.body[:0])
	w.body = binary.AppendUvarint(w.body, uint64(w.sectionPages))
	w.body = binary.AppendUvarint(w.body, uint64(len(record)))
	w.directory.add(endKey, w.body)
	w.section.reset()
	w.sectionSpan = span{}
	w.sectionPages = 0
	w.hashes = w.hashes[:0]
	w.finishedSections++
}

// finish writes the last page and section, and then the directory, which makes the run complete.
func (w *Writer) finish() (*Run, error) {
	w.finished = true
	w.writeHeld()
	// A page ends only when a change follows it, so the page is empty only in an empty run.
	if len(w.page.data) > 0 {
		endKey := append(bytes.Clone(w.page.lastKey), 0) // the lowest key after the last one
		w.endPage(endKey, 0)
		w.endSection(endKey, 0)
	}
	r := w.run
	var directory []byte
	for _, n := range r.storedTotals() {
		directory = binary.AppendUvarint(directory, uint64(*n))
	}
	directory = binary.AppendUvarint(directory, uint64(w.finishedSections))
	directory = append(directory, w.directory.data...)
	w.set(directoryPage, directoryRecord, directory)
	if w.err != nil {
		return nil, w.err
	}
	// Decoding the directory gives exactly the Run that Open returns after a restart.
	if err := r.decodeDirectory(directory); err != nil {
		return nil, err
	}
	return r, nil
}

// set adds a record to the batch. It does nothing after an error, so that a run with a missing
// record never gets a directory.
func (w *Writer) set(page uint32, kind recordKind, value []byte) {
	if w.err != nil {
		return
	}
	var key [recordKeyBytes]byte
	w.err = w.batch.Set(appendRecordKey(key[:0], w.run.ID, page, kind), value)
}
