package command

import "github.com/cespare/xxhash/v2"

// KeySet is an approximate set of the keys that commands write or compare. It can have false
// positives, but no false negatives. Single keys take 4 MiB regardless of their number. It is not
// safe for concurrent use.
type KeySet struct {
	reader *Reader
	// filter is a blocked Bloom filter of single keys: all bits for a key are in one CPU cache
	// line.
	filter   []filterLine
	ranges   spans
	unmerged []span // not yet merged into ranges
}

type filterLine [8]uint64

const (
	// filterLines must be a power of two.
	filterLines = 1 << 16
	// filterBits is the number of bits set per key. With two million keys, the false positive rate
	// is about 1%.
	filterBits = 4
	// maxUnmerged is the number of ranges that are collected before they are merged, which is
	// faster than merging each one.
	maxUnmerged = 1 << 14
)

// NewKeySet returns an empty set.
func NewKeySet() *KeySet {
	return &KeySet{reader: NewReader(), filter: make([]filterLine, filterLines)}
}

// AddCommand adds the keys of a command. It cannot add the keys that revoking a lease deletes, and
// it skips the keys that a transaction reads only for its response.
func (t *KeySet) AddCommand(command []byte) {
	c, err := t.reader.Read(command)
	if err != nil {
		return // the command will be rejected
	}
	c.Operation.EachKeys(func(k Keys) {
		if k.Use != Returned && k.Use != Revoked {
			t.addRange(k.Key, k.End)
		}
	})
}

// Add adds a key.
func (t *KeySet) Add(key []byte) {
	line, bits := t.locate(key)
	for i, b := range bits {
		line[i] |= b
	}
}

// locate returns the filter line for a key, and the key's bits in that line.
func (t *KeySet) locate(key []byte) (line *filterLine, bits filterLine) {
	hash := xxhash.Sum64(key)
	line = &t.filter[hash%filterLines]
	hash /= filterLines
	for range filterBits {
		bits[hash%8] |= 1 << (hash / 8 % 64)
		hash /= 8 * 64
	}
	return line, bits
}

func (t *KeySet) addRange(key, end []byte) {
	if len(end) == 0 {
		t.Add(key)
		return
	}
	if t.unmerged = append(t.unmerged, spanOf(key, end)); len(t.unmerged) == maxUnmerged {
		t.merge()
	}
}

// merge merges the collected ranges into t.ranges.
func (t *KeySet) merge() {
	t.ranges, t.unmerged = spansOf(append(t.unmerged, t.ranges...)), nil
}

// Has reports whether the set contains key. It can return false positives.
func (t *KeySet) Has(key []byte) bool {
	if len(t.unmerged) > 0 {
		t.merge()
	}
	if len(t.ranges) > 0 && t.ranges.contain(string(key)) {
		return true
	}
	line, bits := t.locate(key)
	for i, b := range bits {
		if line[i]&b != b {
			return false
		}
	}
	return true
}
