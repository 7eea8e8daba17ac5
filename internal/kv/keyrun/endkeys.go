package keyrun

import (
	"encoding/binary"
	"sort"
	"strings"
)

// endKeys is the sorted list of the keys at which the sections of a run end. Every new key is
// searched in every run, and comparing with a key of the list usually misses the CPU's caches. A
// search therefore starts in a compact array with eight bytes of each.
type endKeys struct {
	keys []string
	// prefix is common to all keys. Without removing it, keys such as /registry/pods/... would
	// all have the same head.
	prefix string
	// heads[i] is the result of headOf for the part of keys[i] that follows the prefix.
	heads []uint64
}

// newEndKeys indexes keys, and keeps the slice.
func newEndKeys(keys []string) endKeys {
	e := endKeys{keys: keys, heads: make([]uint64, len(keys))}
	if len(keys) == 0 {
		return e
	}
	e.prefix = keys[0]
	// In a sorted list, the last key would suffice. A malformed directory may be out of order, and
	// must not cause a panic below.
	for _, key := range keys {
		for !strings.HasPrefix(key, e.prefix) {
			e.prefix = e.prefix[:len(e.prefix)-1]
		}
	}
	for i, key := range keys {
		e.heads[i] = headOf(key[len(e.prefix):])
	}
	return e
}

// headOf returns the first eight bytes of s, padded with zeros. A lower string never has a higher
// head.
func headOf(s string) uint64 {
	var head [8]byte
	copy(head[:], s)
	return binary.BigEndian.Uint64(head[:])
}

// search returns the position of the first end key that is not before key, or len(e.keys).
func (e *endKeys) search(key string) int {
	rest, inside := strings.CutPrefix(key, e.prefix)
	// A key without the common prefix sorts before all end keys, or after all of them.
	if !inside {
		if key < e.prefix {
			return 0
		}
		return len(e.keys)
	}
	head := headOf(rest)
	return sort.Search(len(e.heads), func(i int) bool {
		if e.heads[i] != head {
			return e.heads[i] > head
		}
		return e.keys[i] >= key // the heads cannot order the two keys
	})
}
