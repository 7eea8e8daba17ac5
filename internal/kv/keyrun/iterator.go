package keyrun

import (
	"bytes"
	"fmt"
	"math"
	"sort"
	"strings"

	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// Newest is later than every revision. A search for it finds the latest change of a key.
const Newest = math.MaxInt64

// maxSteps is the number of changes that SkipTo steps over before it searches.
const maxSteps = 4

// Pages selects the pages that an Iterator reads. It passes over the others, so the changes in them
// do not appear. The zero value selects all.
type Pages struct {
	// Since selects the pages with a change at or after a revision.
	Since int64
	// Leased selects the pages with a key that has a lease.
	Leased bool
	// Until, unless it is empty, is a key at which the iterator may end instead of passing over
	// further pages.
	Until string
}

// selects reports whether a page is selected, or a section has a page that may be.
func (p Pages) selects(s span) bool { return s.newest >= p.Since && (s.leased || !p.Leased) }

func (p Pages) selectsAll() bool { return p.Since <= 0 && !p.Leased }

func (p Pages) isBounded() bool { return p.Until != "" }

// Iterator is a position in a run. It holds no resources of Pebble, so it needs no closing. After
// an error, it is not valid, and Err returns the error.
//
// A search narrows the position in three steps: sectionOf uses the directory, seekInSection the
// section's spans, and seekInPage the changes. Only the last step reads a page.
type Iterator struct {
	run      *Run
	from     pebbledb.Reader
	selected Pages
	err      error // the first error since Reset
	// tables, if not nil, is tried before from. pageKey is the buffer for its searches.
	tables  *pebbledb.Scanner
	pageKey []byte

	// The current page. It need not have been read.
	section       int         // an index of run.sections
	sectionReader blockReader // at the page's entry, whose key is the page's end key
	span          span        // the body of that entry
	page          uint32      // the page's number
	weightUpTo    int64       // of all earlier pages

	// The last page that was read. Consecutive searches often end in the same page, even with a
	// Reset between them. A run never changes, so the copy stays right.
	buffer   []byte // empty if there is none
	buffered pageID

	// The current change. The fields after valid are meaningful only if it is set.
	pageReader   blockReader // in buffer
	valid        bool        // Invariant: err is nil if valid is set
	flags        flags
	main         int64
	weightBefore int64 // of all earlier changes in the run

	change Change // the result of Change
	target []byte // the key of the last search, or scratch space for lastKeyInPage
}

// pageID identifies a page. The ID of its run would not, because it may be used again.
type pageID struct {
	run  *Run
	page uint32
}

// Reset prepares the iterator for a run. It has no position until the first search.
func (it *Iterator) Reset(r *Run, from pebbledb.Reader, selected Pages) {
	it.run = r
	it.from = from
	it.selected = selected
	it.tables = nil
	it.err = nil
	it.valid = false
}

// Resume is like Reset for all pages, but Find can continue from the last position in the same run.
func (it *Iterator) Resume(r *Run, from pebbledb.Reader) {
	keepsPosition := it.valid && it.run == r
	it.Reset(r, from, Pages{})
	it.valid = keepsPosition
}

// Bypass makes the iterator read its pages from tables, unless that is nil, instead of through the
// block cache. It suits one pass over many pages. The caller must close the result after that.
func (it *Iterator) Bypass(tables *pebbledb.TableList) *pebbledb.Scanner {
	it.tables = tables.Scan(Bounds(it.run.ID))
	return it.tables
}

// Err returns the first error since Reset.
func (it *Iterator) Err() error { return it.err }

// Valid reports whether the iterator is at a change. Key, Main, Weight, HasLease and Change require
// that.
func (it *Iterator) Valid() bool { return it.valid }

// Key returns the key of the change, which is valid until the next move.
func (it *Iterator) Key() []byte { return it.pageReader.key }

// Main returns the revision of the change.
func (it *Iterator) Main() int64 { return it.main }

// Weight returns the effect of the change on the number of existing keys.
func (it *Iterator) Weight() int64 { return it.flags.weight() }

// HasLease reports whether the change is its key's latest in the run, and has a lease.
func (it *Iterator) HasLease() bool { return it.flags&flagLease != 0 }

// Change decodes the change, which is valid until the next move. If the change is malformed, the
// iterator fails and the result is nil.
func (it *Iterator) Change() *Change {
	wellFormed := it.change.decode(it.pageReader.key, it.pageReader.body)
	if !wellFormed {
		it.failMalformed()
		return nil
	}
	return &it.change
}

// IsAt reports whether the iterator is at a change of key.
func (it *Iterator) IsAt(key string) bool { return it.valid && string(it.pageReader.key) == key }

// Find moves to the latest change of key, and reports whether the run has one. If not, the position
// is undefined, and the caller must check Err. hash must be Hash(key).
func (it *Iterator) Find(key string, hash uint64) bool {
	if assert.Enabled() {
		// With another hash, the filter would report an existing key as absent.
		assert.That(hash == Hash(key), "%#x is the hash of %q", hash, key)
	}
	i := it.sectionOf(key, Newest)
	if i == len(it.run.sections) {
		return false
	}
	content, err := it.run.readSection(it.from, i)
	if err != nil {
		it.fail(err)
		return false
	}
	if !content.filter.mayHave(hash) {
		return false
	}
	// The keys of a transaction often ascend, and each then needs only a few steps.
	isAhead := it.valid && it.section == i && it.buffered == pageID{it.run, it.page} &&
		string(it.Key()) < key
	if isAhead && key < string(it.sectionReader.key) {
		it.target = append(it.target[:0], key...)
		it.stepToTarget(Newest)
		return it.IsAt(key)
	}
	it.enterSection(i, content.pages)
	found := it.seekInSection(key, Newest)
	it.seekInPage(found, Newest)
	return it.IsAt(key)
}

// Seek moves to the newest change of key at or before a revision. If there is none, it moves to
// the latest change of the next key.
func (it *Iterator) Seek(key string, main int64) {
	found := it.seekPage(key, main)
	it.seekInPage(found, main)
}

// SkipTo is like Seek, but faster if the target is near. It does nothing unless the iterator is at
// a later change of key. With revision 0, it skips all changes of key.
func (it *Iterator) SkipTo(key string, main int64) {
	for steps := 0; it.IsAt(key) && it.main > main; steps++ {
		// A frequently written key can have many pages of changes.
		if steps == maxSteps {
			it.Seek(key, main)
			return
		}
		it.Next()
	}
}

// SkipKey is like SkipTo with revision 0. key must not be the result of Key.
func (it *Iterator) SkipKey(key []byte) {
	for steps := 0; it.valid && bytes.Equal(it.Key(), key); steps++ {
		if steps == maxSteps {
			it.Seek(string(key), 0)
			return
		}
		it.Next()
	}
}

// Next moves to the previous change of the same key, or else to the next key. It does nothing
// unless the iterator is valid.
func (it *Iterator) Next() {
	if !it.valid {
		return
	}
	it.weightBefore += it.flags.weight()
	it.nextInPage()
	pageEnded := !it.valid && it.err == nil
	if pageEnded {
		exists := it.nextPage()
		it.readPage(exists)
	}
}

// WeightBefore seeks key, and returns the total weight of the keys before it. The iterator must
// select all pages. The caller must check Err.
func (it *Iterator) WeightBefore(key string) int64 {
	if !it.selected.selectsAll() { // the search could end beyond key
		it.fail(assert.Failed("a count reads all pages, not only %+v", it.selected))
		return 0
	}
	it.Seek(key, Newest)
	if !it.valid { // all keys precede key, or Err reports a failure
		return it.run.Weight
	}
	return it.weightBefore
}

// KeyBefore returns the last key before key, or "" if there is none. The iterator must select all
// pages. Its position is undefined afterward. The caller must check Err.
func (it *Iterator) KeyBefore(key string) string {
	if !it.selected.selectsAll() { // the search could end beyond key
		it.fail(assert.Failed("a backward search reads all pages, not only %+v", it.selected))
		return ""
	}
	if len(it.run.sections) == 0 {
		return ""
	}
	// If no page ends after key, the result is the last key of the run.
	page := it.run.sections[len(it.run.sections)-1].lastPage
	found := it.seekPage(key, Newest)
	if found {
		page = it.page
	}
	last := it.lastKeyInPage(page, key)
	// The page may start at or after key. The previous page then has only lower keys.
	if last == "" && page > 0 {
		last = it.lastKeyInPage(page-1, key)
	}
	return last
}

// lastKeyInPage returns the last key of a page that is lower than before, or "". Keys are
// prefix-compressed, so the page can only be read forward.
func (it *Iterator) lastKeyInPage(page uint32, before string) string {
	loaded := it.load(page)
	if !loaded {
		return ""
	}
	it.target = it.target[:0]
	for it.nextInPage(); it.valid && string(it.Key()) < before; it.nextInPage() {
		it.target = append(it.target[:0], it.Key()...)
	}
	return string(it.target)
}

// KeyAhead returns a key that lies the given number of pages after key, or at the end of the run.
// It returns key itself if that is after the end. The position is undefined afterward. The
// caller must check Err.
func (it *Iterator) KeyAhead(key string, pages int) string {
	found := it.seekPage(key, 0)
	if !found {
		return key
	}
	for range pages {
		exists := it.nextPage()
		if !exists {
			return it.run.ends.keys[len(it.run.sections)-1]
		}
	}
	return string(it.sectionReader.key)
}

// sectionOf returns the first section that ends after a revision of a key, or the number of
// sections if there is none.
func (it *Iterator) sectionOf(key string, main int64) int {
	first := it.run.ends.search(key)
	keys := it.run.ends.keys[first:]
	sections := it.run.sections[first:]
	// The changes of one key can fill many sections, but that is rare.
	if len(keys) == 0 || keys[0] != key {
		return first
	}
	return first + sort.Search(len(keys), func(i int) bool {
		return sections[i].endsAfter(strings.Compare(keys[i], key), main)
	})
}

// seekPage makes the first page that ends after a revision of a key the current one, without
// reading it. It reports whether there is one.
func (it *Iterator) seekPage(key string, main int64) bool {
	exists := it.openSection(it.sectionOf(key, main))
	if !exists {
		return false
	}
	return it.seekInSection(key, main)
}

// seekInSection is like seekPage, for an iterator that is before the first page of the right
// section. It sets it.target.
func (it *Iterator) seekInSection(key string, main int64) bool {
	it.target = append(it.target[:0], key...)
	for it.nextPage() {
		if it.span.endsAfter(bytes.Compare(it.sectionReader.key, it.target), main) {
			return true
		}
	}
	return false
}

// seekInPage completes a search for it.target, if it has found a page. The result can be the first
// change of the next page, because a page's end key may lie beyond its last change.
func (it *Iterator) seekInPage(found bool, main int64) {
	it.readPage(found)
	it.stepToTarget(main)
}

// stepToTarget moves forward to the newest change of it.target at or before a revision, or else to
// the next key.
func (it *Iterator) stepToTarget(main int64) {
	for ; it.valid; it.Next() {
		order := bytes.Compare(it.pageReader.key, it.target)
		reached := order > 0 || (order == 0 && it.main <= main)
		if reached {
			return
		}
		if order < 0 {
			// Keys that also have the byte in which this one differs precede the target too.
			equalBytes := sharedBytes(it.pageReader.key, it.target)
			it.weightBefore += it.pageReader.skipSharing(equalBytes + 1)
		}
	}
}

// openSection moves before the first page of a section, and reports whether that exists.
func (it *Iterator) openSection(i int) bool {
	if i == len(it.run.sections) || it.err != nil {
		return false
	}
	content, err := it.run.readSection(it.from, i)
	if err != nil {
		it.fail(err)
		return false
	}
	it.enterSection(i, content.pages)
	return true
}

// enterSection moves before the first page of section i, whose block of spans is given.
func (it *Iterator) enterSection(i int, pages []byte) {
	s := &it.run.sections[i]
	it.section = i
	it.page = s.firstPage - 1 // wraps around in the first section, and nextPage wraps it back
	it.span = span{}
	it.weightUpTo = s.weightBefore
	it.sectionReader.reset(pages)
}

// nextPage makes the next page the current one, without reading it, and reports whether there is
// one. It passes over the sections that have no selected page.
func (it *Iterator) nextPage() bool {
	if it.page == it.run.sections[it.section].lastPage {
		next := it.section + 1
		for next < len(it.run.sections) && !it.selected.selects(it.run.sections[next].span) {
			if it.selected.isBounded() && it.run.ends.keys[next] > it.selected.Until {
				return false // all later sections lie beyond the caller's range
			}
			next++
		}
		exists := it.openSection(next)
		if !exists {
			return false
		}
	}
	hasSpan := it.sectionReader.next()
	if !hasSpan { // the section has fewer pages than the directory states
		it.failMalformed()
		return false
	}
	d := decoder{rest: it.sectionReader.body}
	it.weightUpTo += it.span.weight
	it.span = d.span()
	it.page++
	if d.malformed {
		it.failMalformed()
	}
	return !d.malformed
}

// readPage moves to the first change of the first selected page from the current one onward.
// exists is false if there is no current page.
func (it *Iterator) readPage(exists bool) {
	it.valid = false
	for exists && !it.selected.selects(it.span) {
		if it.selected.isBounded() && string(it.sectionReader.key) > it.selected.Until {
			return // all later pages lie beyond the caller's range
		}
		exists = it.nextPage()
	}
	if !exists {
		return
	}
	loaded := it.load(it.page)
	if !loaded {
		return
	}
	it.weightBefore = it.weightUpTo
	it.nextInPage()
	if !it.valid {
		it.failMalformed() // no page is empty
	}
}

// load moves before the first change of a page, and reports whether it could be read.
func (it *Iterator) load(page uint32) bool {
	if it.err != nil {
		return false
	}
	if id := (pageID{it.run, page}); len(it.buffer) == 0 || it.buffered != id {
		if err := it.fillBuffer(page); err != nil {
			it.buffer = it.buffer[:0] // it may no longer have the page in it.buffered
			it.fail(err)
			return false
		}
		it.buffered = id
	}
	it.pageReader.reset(it.buffer)
	return true
}

func (it *Iterator) fillBuffer(page uint32) (err error) {
	if it.tables != nil {
		it.pageKey = appendRecordKey(it.pageKey[:0], it.run.ID, page, pageRecord)
		key, value := it.tables.SeekGE(it.pageKey)
		if bytes.Equal(key, it.pageKey) {
			it.buffer = append(it.buffer[:0], value...)
			return nil
		}
	}
	it.buffer, err = it.run.read(it.buffer[:0], it.from, page, pageRecord)
	return err
}

// nextInPage moves to the next change of the loaded page. The iterator is not valid at the end of
// the page. It decodes only what a search needs, because most changes are only passed.
func (it *Iterator) nextInPage() {
	it.valid = it.pageReader.next()
	if !it.valid {
		if it.pageReader.malformed {
			it.failMalformed()
		}
		return
	}
	d := decoder{rest: it.pageReader.body}
	it.flags = flags(d.number())
	it.main = int64(d.number())
	if it.main <= 0 { // includes a truncated body, for which the decoder returns 0
		it.failMalformed()
	}
}

// failMalformed invalidates the iterator with an ErrMalformed for the current page.
func (it *Iterator) failMalformed() {
	it.fail(fmt.Errorf("%w: run %d, page %d", ErrMalformed, it.run.ID, it.page))
}

// fail invalidates the iterator. It keeps the first error, because later ones only follow from it.
func (it *Iterator) fail(err error) {
	it.valid = false
	if it.err == nil {
		it.err = err
	}
}
