package mvcc

import (
	"slices"

	"github.com/cespare/xxhash/v2"
)

// KeySet is the set of keys that will be accessed. Has may return false positives.
type KeySet interface {
	Has(key []byte) bool
	Add(key []byte)
}

// tally computes the number and size of the existing keys from a sequence of records without
// indexing them, at 12 to 24 bytes per key. It identifies keys by a 64-bit hash and shards them by
// its top 8 bits.
type tally [256][]tallyItem

// tallyItem holds the hash of a record's key and the record's logical size, which is 0 for a
// tombstone.
type tallyItem struct{ high, low, sizeBytes uint32 }

// add adds a record. Records must be added in revision order.
func (t *tally) add(r record) {
	hash := xxhash.Sum64(r.key)
	one := tallyItem{high: uint32(hash >> 32), low: uint32(hash)}
	if !r.tombstone {
		one.sizeBytes = uint32(r.sizeBytes())
	}
	list := &t[hash>>56]
	if len(*list) == cap(*list) && len(*list) >= minThinning {
		*list = existing(*list)
		*list = slices.Grow(*list, len(*list)/2)
	}
	*list = append(*list, one)
}

// existing reduces a list to the latest item of each key that has not been deleted.
func existing(list []tallyItem) []tallyItem {
	newer := make(map[[2]uint32]bool, len(list))
	for i, r := range slices.Backward(list) {
		hash := [2]uint32{r.high, r.low}
		if newer[hash] {
			list[i].sizeBytes = 0
		}
		newer[hash] = true
	}
	return slices.DeleteFunc(list, func(r tallyItem) bool { return r.sizeBytes == 0 })
}

// totals returns the number of existing keys and the logical size of their latest revisions.
func (t *tally) totals() (keys int, sizeBytes int64) {
	for i := range t {
		t[i] = existing(t[i])
		for _, r := range t[i] {
			keys++
			sizeBytes += int64(r.sizeBytes)
		}
	}
	return keys, sizeBytes
}

// unindexedTotals is the number and logical size of the keys that are not in the index.
type unindexedTotals struct {
	keys      int
	sizeBytes int64
}

// unindexed returns the totals for the collected keys that are not in index.
func (g *Collector) unindexed(index *tree) (u unindexedTotals) {
	u.keys, u.sizeBytes = g.all.totals()
	u.keys -= index.Len()
	u.sizeBytes -= index.sizeBytes()
	return u
}

// sizeBytes returns the logical size of the latest revisions of all keys in the tree.
func (t *tree) sizeBytes() (sum int64) {
	t.ascend(interval{unbounded: true}, func(e *entry) bool {
		sum += e.sizeBytes()
		return true
	})
	return sum
}
