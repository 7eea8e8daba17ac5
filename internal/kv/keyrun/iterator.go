package keyrun

import (
	"bytes"
	"fmt"
	"math"
	"sort"
	"strings"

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

func (p Pages) selects(s span) bool { return s.newest >= p.Since && (s.leased || !p.Leased) }

// Iterator is a position in a run. It holds no resources of Pebble, so it needs no closing. After
// an error, it is not valid, and Err returns the error.
type Iterator struct {
	run      *Run
	from     pebbledb.Reader
	selected Pages
	err      error

	// The current page: its section, its entry in the section, and the weight of all earlier pages.
	section    int
	spans      blockReader
	span       span
	page       uint32
	weightUpTo int64

	buffer   []byte // the page with the number buffered, unless it is empty
	buffered uint32

	// The current change, and the weight of all earlier ones.
	changes      blockReader
	valid        bool
	flags        flags
	main         int64
	weightBefore int64

	change Change // the result of Change
	target []byte // the key of the last search
}

// Reset prepares the iterator for a run. It has no position until the first search.
func (it *Iterator) Reset(r *Run, from pebbledb.Reader, selected Pages) {
	it.run, it.from, it.selected = r, from, selected
	it.err, it.valid, it.buffer = nil, false, it.buffer[:0]
}

// Err returns the first error since Reset.
func (it *Iterator) Err() error { return it.err }

// Valid reports whether the iterator is at a change. The next five methods require that.
func (it *Iterator) Valid() bool { return it.valid }

// Key returns the key of the change, which is valid until the next move.
func (it *Iterator) Key() []byte { return it.changes.key }

// Main returns the revision of the change.
func (it *Iterator) Main() int64 { return it.main }

// Weight returns the effect of the change on the number of existing keys.
func (it *Iterator) Weight() int64 { return it.flags.weight() }

// HasLease reports whether the change is its key's latest in the run, and has a lease.
func (it *Iterator) HasLease() bool { return it.flags&flagLease != 0 }

// Change returns the change, which is valid until the next move. It returns nil after an error.
func (it *Iterator) Change() *Change {
	if !it.change.decode(it.changes.key, it.changes.body) {
		it.malformed()
		return nil
	}
	return &it.change
}

// IsAt reports whether the iterator is at a change of key.
func (it *Iterator) IsAt(key string) bool { return it.valid && string(it.changes.key) == key }

// Find moves to the latest change of key, and reports whether the run has one. If not, the position
// is undefined. hash must be Hash(key).
func (it *Iterator) Find(key string, hash uint64) bool {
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
	it.enterSection(i, content.pages)
	it.seekInPage(it.seekInSection(key, Newest), Newest)
	return it.IsAt(key)
}

// Seek moves to the last change of key at or before a revision. If there is none, it moves to the
// latest change of the next key.
func (it *Iterator) Seek(key string, main int64) { it.seekInPage(it.seekPage(key, main), main) }

// SkipTo is like Seek, but faster if the target is near. It does nothing unless the iterator is at
// a later change of key. With revision 0, it skips all changes of key.
func (it *Iterator) SkipTo(key string, main int64) {
	for steps := 0; it.IsAt(key) && it.main > main; steps++ {
		if steps == maxSteps {
			it.Seek(key, main)
			return
		}
		it.Next()
	}
}

// Next moves to the previous change of the same key, or else to the next key.
func (it *Iterator) Next() {
	it.weightBefore += it.flags.weight()
	if !it.nextInPage() && it.err == nil {
		it.readPage(it.nextPage())
	}
}

// WeightBefore returns the total weight of the keys before key. The iterator must select all pages.
func (it *Iterator) WeightBefore(key string) int64 {
	it.Seek(key, Newest)
	if !it.valid {
		return it.run.Weight
	}
	return it.weightBefore
}

// KeyBefore returns the last key before key, or "" if there is none. The iterator must select all
// pages. Its position is undefined afterward.
func (it *Iterator) KeyBefore(key string) string {
	if len(it.run.sections) == 0 {
		return ""
	}
	page := it.run.sections[len(it.run.sections)-1].lastPage
	if it.seekPage(key, Newest) {
		page = it.page
	}
	last := it.lastKeyInPage(page, key)
	if last == "" && page > 0 {
		last = it.lastKeyInPage(page-1, key)
	}
	return last
}

func (it *Iterator) lastKeyInPage(page uint32, before string) string {
	it.target = it.target[:0]
	for ok := it.load(page) && it.nextInPage(); ok && string(it.Key()) < before; {
		it.target = append(it.target[:0], it.Key()...)
		ok = it.nextInPage()
	}
	return string(it.target)
}

// KeyAhead returns a key that lies the given number of pages after key, or at the end of the run.
// It returns key itself if that is after the end. The position is undefined afterward.
func (it *Iterator) KeyAhead(key string, pages int) string {
	if !it.seekPage(key, 0) {
		return key
	}
	for range pages {
		if !it.nextPage() {
			return it.run.ends.keys[len(it.run.sections)-1]
		}
	}
	return string(it.spans.key)
}

// sectionOf returns the first section that ends after a revision of a key.
func (it *Iterator) sectionOf(key string, main int64) int {
	first := it.run.ends.search(key)
	keys, sections := it.run.ends.keys[first:], it.run.sections[first:]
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
	return it.openSection(it.sectionOf(key, main)) && it.seekInSection(key, main)
}

func (it *Iterator) seekInSection(key string, main int64) bool {
	it.target = append(it.target[:0], key...)
	for it.nextPage() {
		if it.span.endsAfter(bytes.Compare(it.spans.key, it.target), main) {
			return true
		}
	}
	return false
}

// seekInPage completes a search for it.target, if it has found a page.
func (it *Iterator) seekInPage(found bool, main int64) {
	for it.readPage(found); it.valid; it.Next() {
		order := bytes.Compare(it.changes.key, it.target)
		if order > 0 || order == 0 && it.main <= main {
			return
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

func (it *Iterator) enterSection(i int, pages []byte) {
	s := &it.run.sections[i]
	it.section, it.page = i, s.firstPage-1
	it.span, it.weightUpTo = span{}, s.weightBefore
	it.spans.reset(pages)
}

// nextPage makes the next page the current one, without reading it, and reports whether there is
// one. It passes over the sections that have no selected page.
func (it *Iterator) nextPage() bool {
	if it.page == it.run.sections[it.section].lastPage {
		next := it.section + 1
		for next < len(it.run.sections) && !it.selected.selects(it.run.sections[next].span) {
			if until := it.selected.Until; until != "" && it.run.ends.keys[next] > until {
				return false
			}
			next++
		}
		if !it.openSection(next) {
			return false
		}
	}
	if !it.spans.next() {
		it.malformed()
		return false
	}
	d := decoder{rest: it.spans.body}
	it.weightUpTo += it.span.weight
	it.span = d.span()
	it.page++
	if d.malformed {
		it.malformed()
	}
	return !d.malformed
}

// readPage moves to the first change of the first selected page from the current one onward.
// exists is false if there is no current page.
func (it *Iterator) readPage(exists bool) {
	it.valid = false
	for exists && !it.selected.selects(it.span) {
		until := it.selected.Until
		exists = (until == "" || string(it.spans.key) <= until) && it.nextPage()
	}
	if !exists || !it.load(it.page) {
		return
	}
	it.weightBefore = it.weightUpTo
	if !it.nextInPage() {
		it.malformed() // no page is empty
	}
}

// load moves before the first change of a page, and reports whether it could be read.
func (it *Iterator) load(page uint32) bool {
	if it.err != nil {
		return false
	}
	if len(it.buffer) == 0 || it.buffered != page {
		var err error
		it.buffer, err = it.run.read(it.buffer[:0], it.from, page, pageRecord)
		if err != nil {
			it.fail(err)
			return false
		}
		it.buffered = page
	}
	it.changes.reset(it.buffer)
	return true
}

// nextInPage decodes only what a search needs, because most changes are only passed.
func (it *Iterator) nextInPage() bool {
	it.valid = it.changes.next()
	if it.valid {
		d := decoder{rest: it.changes.body}
		it.flags = flags(d.number())
		it.main = int64(d.number())
	}
	if it.changes.malformed || it.valid && it.main <= 0 {
		it.malformed()
	}
	return it.valid
}

func (it *Iterator) malformed() {
	it.fail(fmt.Errorf("%w: run %d, page %d", ErrMalformed, it.run.ID, it.page))
}

func (it *Iterator) fail(err error) {
	it.valid = false
	if it.err == nil {
		it.err = err
	}
}
