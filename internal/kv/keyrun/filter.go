package keyrun

import "github.com/cespare/xxhash/v2"

// filter is a Bloom filter in which the bits of a key share one cache line. About 0.5% of its
// results are false positives, and each of those costs a new key the read of a page.
//
// Filters are stored, so the hash, locate and the constants of a line are part of the format.
// Invariant: the length is a positive multiple of filterLineBytes.
type filter []byte

const (
	filterBitsPerKey = 12 // determines the size of a new filter
	filterProbes     = 6  // bits that each key sets
	filterLineBytes  = 64
	filterLineBits   = 8 * filterLineBytes

	// hashMixer is 2^64 divided by the golden ratio. The high bits of a product with it depend on
	// all bits of the other factor.
	hashMixer = 0x9e3779b97f4a7c15
	// probeBits is the number of bits that a key's probes consume: 9 each, to select one of 512.
	probeBits = filterProbes * 9
)

// Hash returns the hash of a key for Iterator.Find.
func Hash(key string) uint64 { return xxhash.Sum64String(key) }

// newFilter returns a filter for the keys with the given hashes.
func newFilter(hashes []uint64) filter {
	// A section that only continues the changes of one key has no hashes, but still needs a line.
	lines := len(hashes)*filterBitsPerKey/filterLineBits + 1
	f := make(filter, lines*filterLineBytes)
	for _, hash := range hashes {
		line, bits := f.locate(hash)
		for range filterProbes {
			line[bits%filterLineBits/8] |= 1 << (bits % 8)
			bits /= filterLineBits
		}
	}
	return f
}

// mayHave returns false only if no key with that hash was added.
func (f filter) mayHave(hash uint64) bool {
	line, bits := f.locate(hash)
	for range filterProbes {
		if line[bits%filterLineBits/8]&(1<<(bits%8)) == 0 {
			return false
		}
		bits /= filterLineBits
	}
	return true
}

// locate returns the line of a key, and a number whose digits in base filterLineBits are its bits.
func (f filter) locate(hash uint64) (line []byte, bits uint64) {
	// The high half of the hash, as a fraction of 2^32, selects the line without a division.
	lines := uint64(len(f) / filterLineBytes)
	first := (((hash >> 32) * lines) >> 32) * filterLineBytes
	// The keys of a line have similar high bits, so the low ones are mixed into all digits.
	bits = (hash * hashMixer) >> (64 - probeBits)
	return f[first : first+filterLineBytes], bits
}
