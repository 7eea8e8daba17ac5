package digest

import (
	"hash/crc32"
	"math/bits"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Mix combines a hash with a value. For a given value, different hashes have different results.
func Mix(hash, value uint64) uint64 {
	return bits.RotateLeft64((hash^value)*0x9e3779b97f4a7c15, 29) + 0x632be59bd9b4e019
}

// Bytes returns the length and the CRC-32C of b.
func Bytes(b []byte) uint64 {
	return uint64(len(b))<<32 | uint64(crc32.Checksum(b, castagnoli))
}

// Write returns the hash of one write of a command.
func Write(operation uint64, a, b []byte) uint64 {
	return Mix(Mix(Mix(operation, Bytes(a)), Bytes(b)), 0)
}
