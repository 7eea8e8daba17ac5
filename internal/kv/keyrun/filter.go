package keyrun

import "github.com/cespare/xxhash/v2"

// filter is a Bloom filter in which the bits of a key share one cache line. About 0.5% of its
// answers are false positives, and each of those costs a new key the read of a page.
type filter []byte

const (
	filterBitsPerKey = 12
	filterProbes     = 6
	filterLineBytes  = 64
	filterLineBits   = 8 * filterLineBytes
)

// Hash returns the hash of a key for Iterator.Find.
func Hash(key string) uint64 { return xxhash.Sum64String(key) }

func newFilter(hashes []uint64) filter {
	f := make(filter, (len(hashes)*filterBitsPerKey/filterLineBits+1)*filterLineBytes)
	for _, hash := range hashes {
		line, bits := f.locate(hash)
		for range filterProbes {
			line[bits%filterLineBits/8] |= 1 << (bits % 8)
			bits /= filterLineBits
		}
	}
	return f
}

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
	first := (hash >> 32) * uint64(len(f)/filterLineBytes) >> 32 * filterLineBytes
	// The keys of a line have similar high bits, so the low ones are mixed into all digits.
	return f[first : first+filterLineBytes], hash * 0x9e3779b97f4a7c15 >> 10
}
