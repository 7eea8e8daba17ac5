package mvcc

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"runtime"
	"slices"
	"sort"
	"strings"
	"sync"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

const (
	// minRebuildPart is the minimum number of records that justifies a separate goroutine.
	minRebuildPart = 100_000
	// maxRebuildParts limits the number of parts (revision ranges loaded in parallel), because each
	// merge step scans the first record of every part.
	maxRebuildParts = 8
	// rebuildBytes is the approximate memory that a record with a 32-byte key uses while the index
	// is built.
	rebuildBytes = 400
	// maxCollectedRecords is the most that an index without a disk index can have.
	maxCollectedRecords = (maxKeyIndexBytes + maxHistoryIndexBytes) / indexRevisionBytes
)

// loadedRecord is a record that has been read for the index. Its entry becomes the index entry
// unless a later record has the same key. The fields that decide most comparisons are stored
// inline, because visiting a million entries in key order is dominated by cache misses.
type loadedRecord struct {
	head uint64 // eight bytes of the key; see sortHead
	*entry
	plain bool // not a tombstone and not attached to a lease
}

func (l loadedRecord) compareKey(o loadedRecord) int {
	switch { // small enough to be inlined, unlike cmp.Compare
	case l.head < o.head:
		return -1
	case l.head > o.head:
		return 1
	}
	return strings.Compare(l.key, o.key)
}

// part holds the records of one revision range. Open loads and sorts the parts in parallel.
type part struct {
	list []loadedRecord
	err  error
}

// progressEvery is the number of records that a loading goroutine reads between calls to
// Options.OnLoadProgress.
const progressEvery = 1 << 14

// loadProgress tracks the combined progress of all parts.
type loadProgress struct {
	total  int
	report func(records, total int) error // may be nil

	mu   sync.Mutex // guards done and serializes calls to report
	done int

	counted int
}

// count advances the progress by one record. Unlike advance, it is not safe for concurrent use.
func (w *loadProgress) count() error {
	if w.counted++; w.counted%progressEvery != 0 {
		return nil
	}
	return w.advance(progressEvery)
}

func (w *loadProgress) advance(records int) error {
	if w.report == nil {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.done += records
	return w.report(w.done, max(w.done, w.total))
}

// Collector gathers the index data of a database while the caller writes its records, so that Open
// does not have to read them again. Until then, it uses as much memory as a second index. It is not
// safe for concurrent use.
type Collector struct {
	// MaxBytes, if positive, limits the memory for building the index. Beyond it, the records are
	// only counted, and Open reads them again.
	MaxBytes int64

	records, keyBytes, valueBytes int64
	list                          []loadedRecord
}

// Add adds a Pebble record. Records must be added in key order. Add rejects the malformed records
// of this package, except for its metadata, and ignores all other keys.
func (g *Collector) Add(key, value []byte) (err error) {
	switch {
	case len(key) == 0 || key[0] == recordPrefix:
		err = g.addRevision(key, value)
	case key[0] == summaryPrefix:
		err = eachSummarized(key, value, func(Revision, record, []byte) error { return nil })
	}
	return err
}

func (g *Collector) addRevision(key, value []byte) error {
	rev, err := decodeRecordKey(key)
	if err != nil {
		return err
	}
	r, err := decodeRecord(value, rev.Main)
	if err != nil {
		return err
	}
	g.addRecord(rev, r)
	if g.overflowed() {
		g.list = nil
	}
	return nil
}

func (g *Collector) addRecord(rev Revision, r record) {
	g.records++
	g.keyBytes += int64(len(r.key))
	g.list = appendLoaded(g.list, rev, r)
}

// keepValue gives the entry of the last record its value, if the disk index repeats that.
func (g *Collector) keepValue(r record) {
	if e := g.list[len(g.list)-1].entry; e.hasInlineValue() && r.omittedBytes == 0 {
		e.value.Store(new(bytes.Clone(r.value)))
		g.valueBytes += int64(len(r.value))
	}
}

func (g *Collector) dropValues() {
	for _, r := range g.list {
		r.value.Store(nil)
	}
}

// buildBytes estimates the memory for building an index of the records.
func (g *Collector) buildBytes() int64 {
	return g.records*rebuildBytes + g.keyBytes + g.valueBytes
}

// overflowed reports whether Open has to read the database.
func (g *Collector) overflowed() bool {
	return g.MaxBytes > 0 && g.buildBytes() > g.MaxBytes || g.records > maxCollectedRecords
}

// partsFor returns the number of parts (revision ranges loaded in parallel) for the given number of
// records.
func partsFor(records, minPart int) int {
	return max(1, min(records/minPart, runtime.GOMAXPROCS(0), maxRebuildParts))
}

// parts splits the collected records by revision.
func (g *Collector) parts(minPart int) []part {
	parts := make([]part, partsFor(len(g.list), minPart))
	for i := range parts {
		parts[i].list = g.list[len(g.list)*i/len(parts) : len(g.list)*(i+1)/len(parts)]
	}
	return parts
}

// readParts reads the records after the horizon, with one goroutine per part. The parts have about
// the same number of records. Equal ranges of revisions would not do, because compaction thins out
// the older ones.
func (s *State) readParts(tables []table, minPart int, progress *loadProgress) ([]part, error) {
	records := recordsIn(tables)
	parts := make([]part, partsFor(records, minPart))
	// Part i has the main revisions in [bounds[i], bounds[i+1]). A transaction must not be split,
	// because appendLoaded could then not set followedBit.
	bounds, sizes := make([]int64, len(parts)+1), make([]int, len(parts))
	bounds[0] = s.disk.horizon + 1
	assigned := 0
	for i := range parts {
		for len(tables) > 0 && assigned < records*(i+1)/len(parts) {
			sizes[i], assigned = sizes[i]+tables[0].records, assigned+tables[0].records
			tables = tables[1:]
		}
		bounds[i+1] = math.MaxInt64
		if len(tables) > 0 && i < len(parts)-1 {
			var first [recordKeyBytes]byte // the key may be shorter
			copy(first[:], tables[0].first)
			bounds[i+1] = max(int64(binary.BigEndian.Uint64(first[1:])), bounds[i])
		}
	}
	parallel(len(parts), func(i int) {
		parts[i].read(s, bounds[i], bounds[i+1], sizes[i], progress)
	})
	for _, p := range parts {
		if p.err != nil {
			return nil, p.err
		}
	}
	return parts, nil
}

// builtLayer is the result of buildLayer.
type builtLayer struct {
	layer
	superseded, tombstones []garbageItem // input for garbage.addAll
	// firstChanges holds the first change of each key, in key order, if those were requested.
	firstChanges []*entry
}

// buildLayer builds a layer from parts that are in revision order. It sorts the records by key and
// bulk-loads the trees, which is faster than inserting each one.
func buildLayer(parts []part, withFirstChanges bool) builtLayer {
	prefix := dominantPrefix(parts)
	parallel(len(parts), func(i int) { parts[i].sort(prefix) })
	records := 0
	for _, p := range parts {
		records += len(p.list)
	}
	merged := make([]merger, len(parts))
	// Each merger fills its own section of buf. The sections are then moved together at the front.
	buf := make([]loadedRecord, records)
	rest := buf
	for i, lists := range byKey(parts) {
		size := 0
		for _, list := range lists {
			size += len(list)
		}
		merged[i] = merger{lists: lists, live: rest[:0:size], withFirstChanges: withFirstChanges}
		rest = rest[size:]
	}
	parallel(len(merged), func(i int) { merged[i].run() })
	built := builtLayer{layer: newLayer()}
	live, dead := buf[:0], []loadedRecord(nil)
	for _, m := range merged {
		live, dead = append(live, m.live...), append(dead, m.dead...)
		built.superseded = append(built.superseded, m.superseded...)
		built.tombstones = append(built.tombstones, m.tombstones...)
		built.firstChanges = append(built.firstChanges, m.firstChanges...)
		built.keyBytes += m.keyBytes
		built.currentBytes += m.currentBytes
	}
	built.live.load(live, prefix)
	built.dead.load(dead, prefix)
	return built
}

// parallel calls f(0) through f(n-1) concurrently and waits for them.
func parallel(n int, f func(i int)) {
	var running sync.WaitGroup
	for i := range n {
		running.Go(func() { f(i) })
	}
	running.Wait()
}

// sampleKeys is the number of keys per part that dominantPrefix samples.
const sampleKeys = 256

// dominantPrefix returns a prefix that most keys share. It tolerates a few outliers: a Kubernetes
// API server, for example, has one key outside "/registry/".
func dominantPrefix(parts []part) string {
	var sample []string
	for _, p := range parts {
		for i := 0; i < len(p.list); i += len(p.list)/sampleKeys + 1 {
			sample = append(sample, p.list[i].key)
		}
	}
	if len(sample) == 0 {
		return ""
	}
	slices.Sort(sample)
	low, high := sample[len(sample)/8], sample[len(sample)*7/8]
	return low[:commonPrefixLen(low, high)]
}

// sortHead returns the first eight bytes of key after the prefix. A key without the prefix sorts
// before or after all keys that have it, and gets the minimum or maximum head accordingly.
func sortHead(key, prefix string) uint64 {
	switch {
	case strings.HasPrefix(key, prefix):
		return longHeadOf(key, int32(len(prefix)))
	case key < prefix:
		return 0
	}
	return math.MaxUint64
}

// read reads the records of a part in revision order. sizeHint is their approximate number.
func (p *part) read(s *State, from, to int64, sizeHint int, progress *loadProgress) {
	p.list = make([]loadedRecord, 0, sizeHint)
	p.err = eachHead(s.db.Reader, from, to, func(rev Revision, r record) error {
		p.list = appendLoaded(p.list, rev, r)
		if len(p.list)%progressEvery == 0 {
			return progress.advance(progressEvery)
		}
		return nil
	})
}

// appendLoaded appends a record to a list of records with earlier revisions.
func appendLoaded(list []loadedRecord, rev Revision, r record) []loadedRecord {
	if n := len(list); n > 0 && list[n-1].main == rev.Main {
		list[n-1].sized |= followedBit
	}
	return append(list, loadedOf(rev, r))
}

func loadedOf(rev Revision, r record) loadedRecord {
	e := &entry{
		key: string(r.key), main: rev.Main, sub: rev.Sub, create: r.create, version: r.version,
		sized: uint32(r.valueBytes()),
	}
	if r.tombstone {
		e.sized |= deadBit
	}
	if r.lease != 0 {
		e.more = &history{lease: r.lease}
	}
	return loadedRecord{entry: e, plain: !r.tombstone && r.lease == 0}
}

// sort orders a part by key and revision.
func (p *part) sort(prefix string) {
	for i := range p.list {
		p.list[i].head = sortHead(p.list[i].key, prefix)
	}
	slices.SortFunc(p.list, func(a, b loadedRecord) int {
		if c := a.compareKey(b); c != 0 {
			return c
		}
		return cmp.Or(cmp.Compare(a.main, b.main), cmp.Compare(a.sub, b.sub))
	})
}

// byKey splits the sorted lists of all parts at common boundary keys, into as many key ranges as
// there are parts. out[i] holds the records of each part that fall into range i.
func byKey(parts []part) (out [][][]loadedRecord) {
	longest := slices.MaxFunc(parts, func(a, b part) int {
		return cmp.Compare(len(a.list), len(b.list))
	}).list
	for i := range parts {
		var lists [][]loadedRecord
		for j := range parts {
			list := parts[j].list
			if i < len(parts)-1 && len(longest) > 0 {
				end := longest[len(longest)*(i+1)/len(parts)]
				n := sort.Search(len(list),
					func(n int) bool { return list[n].compareKey(end) >= 0 })
				list, parts[j].list = list[:n], list[n:]
			}
			lists = append(lists, list)
		}
		out = append(out, lists)
	}
	return out
}

// merger merges sorted lists of records into index entries. Later lists hold later revisions.
type merger struct {
	lists                  [][]loadedRecord
	live, dead             []loadedRecord
	superseded, tombstones []garbageItem // input for garbage.addAll
	revs                   []loadedRecord
	keyBytes, currentBytes int64 // as in layer
	withFirstChanges       bool
	firstChanges           []*entry
}

// count adds a key with its first and its latest change to the totals.
func (m *merger) count(first, latest *entry) {
	m.keyBytes += int64(len(latest.key))
	if !latest.dead() {
		m.currentBytes += latest.sizeBytes()
	}
	if m.withFirstChanges {
		m.firstChanges = append(m.firstChanges, first)
	}
}

func (m *merger) run() {
	for {
		first, unique := m.first()
		if first < 0 {
			return
		}
		list := m.lists[first]
		// Fast path for the common case: a key with a single revision, no lease and no tombstone.
		if next := list[0]; unique && next.plain && (len(list) == 1 ||
			list[1].compareKey(next) != 0) {
			m.live, m.lists[first] = append(m.live, next), list[1:]
			m.count(next.entry, next.entry)
			continue
		}
		key := list[0]
		m.revs = m.revs[:0]
		for i, list := range m.lists {
			n := 0
			for n < len(list) && list[n].compareKey(key) == 0 {
				n++
			}
			m.revs, m.lists[i] = append(m.revs, list[:n]...), list[n:]
		}
		m.join(m.revs[len(m.revs)-1])
	}
}

// first returns the list that has the lowest remaining key, or -1 if all lists are empty, and
// whether no other list has that key.
func (m *merger) first() (first int, unique bool) {
	first = -1
	for i, list := range m.lists {
		if len(list) == 0 {
			continue
		}
		order := -1
		if first >= 0 {
			order = list[0].compareKey(m.lists[first][0])
		}
		switch {
		case order < 0:
			first, unique = i, true
		case order == 0:
			unique = false
		}
	}
	return first, unique
}

// join builds the index entry for the revisions in m.revs, of which newest is the last.
func (m *merger) join(newest loadedRecord) {
	e := newest.entry
	m.count(m.revs[0].entry, e)
	// Reallocate the entry. The original is surrounded by entries that become garbage, and would
	// keep their memory from being reused.
	if len(m.revs) > 1 {
		newest.entry = &entry{
			key: e.key, main: e.main, sub: e.sub, create: e.create, version: e.version,
			sized: e.sized, more: e.more,
		}
		newest.value.Store(e.value.Load())
	}
	var list []olderRevision
	for i, r := range m.revs {
		if r.dead() {
			m.tombstones = append(m.tombstones, r.garbageAt(r.main+1))
		} else if i < len(m.revs)-1 {
			m.superseded = append(m.superseded, r.garbageAt(m.revs[i+1].main))
		}
		if i < len(m.revs)-1 {
			list = append(list, olderRevision{r.main, r.sub, r.dead()})
		}
	}
	if list != nil {
		newest.more = &history{lease: e.lease(), older: list}
	}
	if newest.dead() {
		m.dead = append(m.dead, newest)
	} else {
		m.live = append(m.live, newest)
	}
}

// table describes an SSTable of revisions.
type table struct {
	first     []byte // its lowest key
	records   int    // including those that a tombstone in another table deletes
	sizeBytes int64  // of the values, before Pebble's compression
	keyBytes  int64  // likewise, of the Pebble keys
}

// revisionTables returns the SSTables of db that hold revisions from first onward, ordered by their
// first key.
func revisionTables(db pebbledb.DB, first int64) (tables []table, err error) {
	all, err := db.Tables(pebbledb.Bounds{
		Lower: appendRecordKey(nil, Revision{Main: first}), Upper: []byte{recordPrefix + 1},
	})
	if err != nil {
		return nil, err
	}
	for _, t := range all {
		lowest := max(string(t.First), string(recordPrefix))
		tables = append(tables, table{[]byte(lowest), t.Records, t.ValueBytes, t.KeyBytes})
	}
	slices.SortFunc(tables, func(a, b table) int { return bytes.Compare(a.first, b.first) })
	return tables, nil
}

func recordsIn(tables []table) (records int) {
	for _, t := range tables {
		records += t.records
	}
	return records
}

// maxAverageKeyBytes is the longest average key that keyBytesIn allows for.
const maxAverageKeyBytes = 2 << 10

// keyBytesIn returns an upper estimate of the total size of the records' keys.
func keyBytesIn(tables []table) (sizeBytes int64) {
	for _, t := range tables {
		sizeBytes += min(t.sizeBytes, int64(t.records)*maxAverageKeyBytes)
	}
	return sizeBytes
}
