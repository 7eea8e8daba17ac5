package workload

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/hammer/checker"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// Limits of a workload.
const (
	// MaxKeys limits Config.Keys.
	MaxKeys = 100_000_000
	// MaxValueBytes limits the value size. Members accept requests of 1.5 MiB by default, and
	// cannot be configured for more than this.
	MaxValueBytes = 64 << 20
	// MaxRangeKeys limits Config.RangeKeys.
	MaxRangeKeys = 100_000
	// minVerifiedBytes is the space that a value needs to identify its write.
	minVerifiedBytes = 16
)

// The request types of a mix.
const (
	Put    = "put"    // write a key
	Get    = "get"    // read a key
	Range  = "range"  // read Config.RangeKeys keys
	Delete = "delete" // delete a key
	Txn    = "txn"    // write two keys if the first is unchanged, otherwise read them
	Watch  = "watch"  // write a key and wait for a new watch to deliver the event
	Lease  = "lease"  // grant, renew and revoke a lease, one step per request
	Lock   = "lock"   // acquire a lock, write a key, and release the lock
)

var kinds = []string{Put, Get, Range, Delete, Txn, Watch, Lease, Lock}

// Key distributions.
const (
	Uniform    = "uniform"    // all keys are equally likely
	Zipf       = "zipf"       // a few keys are hot
	Sequential = "sequential" // keys are used in order
)

var distributions = []string{Uniform, Zipf, Sequential}

// Top is the key prefix shared by all runs.
const Top = "hammer/"

// Keys returns the range of the keys with the prefix Top.
func Keys() (from, to []byte) { return prefixRange(Top) }

// prefixRange returns the range of the keys with the given prefix, which must end with a slash.
func prefixRange(prefix string) (from, to []byte) {
	return []byte(prefix), []byte(strings.TrimSuffix(prefix, "/") + string(rune('/'+1)))
}

// Config describes a workload.
type Config struct {
	// Mix holds the weight of each request type.
	Mix map[string]int
	// Keys is the number of keys, and Distribution selects how they are chosen.
	Keys         int
	Distribution string
	// ValueMin and ValueMax are the bounds of the value size in bytes. Sizes are uniformly
	// distributed.
	ValueMin, ValueMax int
	// RangeKeys is the number of keys that a Range reads.
	RangeKeys int
	// Stale makes Get and Range use serializable reads.
	Stale bool
	// Seed determines each client's requests.
	Seed uint64
	// Prefix is the prefix of all keys of the run.
	Prefix string
	// Verify records all responses for the checker.
	Verify bool
	// Timeout limits each request that Fill, Finish and the observers send. Zero selects
	// hammer.DefaultTimeout.
	Timeout time.Duration
	// REST, if set, serves single-key requests instead of the etcd API.
	REST *REST
}

// ParseMix parses a mix such as "put=50,get=50". The default weight is 1.
func ParseMix(text string) (map[string]int, error) {
	mix := map[string]int{}
	for part := range strings.SplitSeq(text, ",") {
		kind, weight, given := strings.Cut(strings.ToLower(part), "=")
		kind, weight = strings.TrimSpace(kind), strings.TrimSpace(weight)
		n := 1
		if given {
			var err error
			n, err = strconv.Atoi(weight)
			if err != nil || n < 0 || n > 1_000_000 {
				return nil, usage.Errorf("mix %q: invalid weight %q for %s: expected a number "+
					"from 0 to 1000000", text, weight, kind)
			}
		}
		if !slices.Contains(kinds, kind) {
			return nil, usage.Errorf("mix %q: unknown request type %q: expected any of %s, for "+
				"example put=50,get=50", text, kind, strings.Join(kinds, ", "))
		}
		mix[kind] += n
	}
	for _, n := range mix {
		if n > 0 {
			return mix, nil
		}
	}
	return nil, usage.Errorf("mix %q: all weights are 0", text)
}

// MixText is the inverse of ParseMix.
func MixText(mix map[string]int) string {
	var parts []string
	for _, kind := range slices.Sorted(maps.Keys(mix)) {
		parts = append(parts, fmt.Sprintf("%s=%d", kind, mix[kind]))
	}
	return strings.Join(parts, ",")
}

// Validate returns a usage error if the configuration is invalid.
func (c *Config) Validate() error {
	switch {
	case c.Keys < 2 || c.Keys > MaxKeys:
		return usage.Errorf("invalid number of keys %d: expected 2 to %d", c.Keys, MaxKeys)
	case !slices.Contains(distributions, c.Distribution):
		return usage.Errorf("unknown key distribution %q: expected one of %s", c.Distribution,
			strings.Join(distributions, ", "))
	case c.ValueMin < 0 || c.ValueMax < c.ValueMin || c.ValueMax > MaxValueBytes:
		return usage.Errorf("invalid value size of %d to %d bytes: expected 0 to %d, with the "+
			"smaller size first", c.ValueMin,
			c.ValueMax, MaxValueBytes)
	case c.Verify && c.ValueMin < minVerifiedBytes:
		return usage.Errorf("values of %d bytes are too small for --verify, which needs %d bytes "+
			"to identify each write", c.ValueMin, minVerifiedBytes)
	case c.RangeKeys < 1 || c.RangeKeys > min(MaxRangeKeys, c.Keys):
		return usage.Errorf("invalid range size of %d keys: expected 1 to %d", c.RangeKeys,
			min(MaxRangeKeys, c.Keys))
	}
	return nil
}

// CheckREST returns an error if the mix contains a request type that the REST API does not support.
func (c *Config) CheckREST() error {
	allowed := []string{Put, Get, Delete}
	if c.Verify {
		allowed = allowed[:2] // a REST delete does not return the deleted value
	}
	for kind, weight := range c.Mix {
		if weight > 0 && !slices.Contains(allowed, kind) {
			return usage.Errorf("--rest supports only %s: remove %s from --mix",
				strings.Join(allowed, ", "), kind)
		}
	}
	return nil
}

// reads reports whether the mix needs existing keys.
func (c *Config) reads() bool {
	return c.Mix[Get]+c.Mix[Range]+c.Mix[Delete]+c.Mix[Txn] > 0
}

// revisionBytes is the approximate storage overhead of a revision, excluding its key and value.
const revisionBytes = 64

// Writes estimates the bytes written by the given number of requests, including Fill.
func (c *Config) Writes(requests int64) int64 {
	all := 0
	for _, weight := range c.Mix {
		all += weight
	}
	writing := c.Mix[Put] + c.Mix[Txn] + c.Mix[Watch] + c.Mix[Lock]
	writes := float64(requests) * float64(writing) / float64(max(all, 1))
	if c.reads() || c.Verify {
		writes += float64(c.Keys)
	}
	size := (c.ValueMin+c.ValueMax)/2 + len(c.Prefix) + keyDigits + revisionBytes
	return int64(min(writes*float64(size), 1<<60))
}

// keyDigits is the number of digits in a key's name.
const keyDigits = 9

// KeyName returns the name of key n.
func (c *Config) KeyName(n uint32) string { return string(c.appendKey(nil, n)) }

func (c *Config) appendKey(to []byte, n uint32) []byte {
	to = append(to, c.Prefix...)
	for digit := uint32(100_000_000); digit > 0; digit /= 10 {
		to = append(to, byte('0'+n/digit%10))
	}
	return to
}

// keyNumber is the inverse of appendKey.
func (c *Config) keyNumber(key []byte) (n uint32, ok bool) {
	if len(key) != len(c.Prefix)+keyDigits {
		return 0, false
	}
	for _, b := range key[len(c.Prefix):] {
		if b < '0' || b > '9' {
			return 0, false
		}
		n = 10*n + uint32(b-'0')
	}
	return n, true
}

// A value consists of 16 hexadecimal digits that identify the write, followed by filler.
const hexDigits = "0123456789abcdef"

// putValue writes the write's identifier at the start of to, if to is long enough.
func putValue(to []byte, value uint64) {
	if len(to) < minVerifiedBytes {
		return
	}
	for i := range minVerifiedBytes {
		to[i] = hexDigits[value>>(60-4*i)&15]
	}
}

// sizeOf derives a value's length from its identifier, so that a reader can detect truncation.
// Lengths are uniformly distributed.
func (c *Config) sizeOf(value uint64) int {
	// Knuth's multiplicative hash, which scatters adjacent numbers
	const spread = 0x9e3779b97f4a7c15
	return c.ValueMin + int(value*spread>>32%uint64(c.ValueMax-c.ValueMin+1))
}

// newFiller returns the filler that follows the identifier in every value.
func newFiller(size int) []byte {
	filler := make([]byte, size)
	for i := range filler {
		filler[i] = byte('a' + i*i%23)
	}
	return filler
}

// valueOf is the inverse of putValue. It returns checker.Foreign for any other value. filler must
// be at least as long as the longest value.
func valueOf(b, filler []byte) uint64 {
	if len(b) < minVerifiedBytes || len(b) > len(filler) ||
		string(b[minVerifiedBytes:]) != string(filler[minVerifiedBytes:len(b)]) {
		return checker.Foreign
	}
	value := uint64(0)
	for _, digit := range b[:minVerifiedBytes] {
		n := strings.IndexByte(hexDigits, digit)
		if n < 0 {
			return checker.Foreign
		}
		value = value<<4 | uint64(n)
	}
	return value
}
