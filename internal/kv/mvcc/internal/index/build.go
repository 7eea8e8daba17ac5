package index

import (
	"cmp"
	"math"
	"slices"
	"sort"
	"strings"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/util/assert"
)

// Build fills the active layer, which must be empty, from parts that are in revision order. It
// returns the garbage of their changes, as input for Garbage.AddAll. No layer may be frozen. Up to
// readers goroutines search the disk index. Build consumes the parts, and needs at least one.
func (v *View) Build(parts []Part, readers int) (superseded, tombstones []GarbageItem, err error) {
	if v.Frozen != nil {
		return nil, nil, assert.Failed("the layers are empty before one is built: one is frozen")
	}
	if keys := v.Active.Keys(); keys > 0 {
		return nil, nil, assert.Failed("the layers are empty before one is built: %d keys", keys)
	}
	withFirstChanges := len(v.Disk.Runs) > 0 // without runs, they cannot replace anything
	built := buildLayer(parts, withFirstChanges)
	v.Active = built.Layer
	replaced, err := v.findReplaced(built.firstChanges, readers)
	if err != nil {
		return nil, nil, err
	}
	// A key's first change in the layer supersedes its last put on disk.
	for i, old := range replaced {
		if old == nil {
			continue
		}
		first := built.firstChanges[i]
		v.Active.MarkReplaced(first)
		v.Active.CurrentBytes -= old.SizeBytes()
		built.superseded = append(built.superseded, old.GarbageAt(first.Main))
	}
	if assert.Enabled() {
		err = v.Active.Check()
	}
	return built.superseded, built.tombstones, err
}

// findReplaced returns the entry that each of the keys had at the horizon, or nil if it did not
// exist. It does not rely on their versions, which in data from etcd may be wrong.
func (v *View) findReplaced(keys []*Entry, readers int) ([]*Entry, error) {
	found := make([]*Entry, len(keys))
	workers := max(readers, 1) // 0 means 1, as in MatchList
	errs := make([]error, workers)
	parallel(workers, func(worker int) {
		start, end := partition(len(keys), workers, worker)
		var f finder
		for i := start; i < end; i++ {
			old, err := f.find(v.From, v.Disk.Runs, keys[i].Key, keyrun.Newest)
			if err != nil {
				errs[worker] = err
				return
			}
			if old != nil && !old.Dead() {
				old.value.Store(nil) // only its size is needed
				found[i] = old
			}
		}
	})
	return found, cmp.Or(errs...)
}

// builtLayer is the result of buildLayer.
type builtLayer struct {
	Layer
	superseded, tombstones []GarbageItem // input for Garbage.AddAll
	// firstChanges holds the first change of each key, in key order, if those were requested.
	firstChanges []*Entry
}

// buildLayer builds a layer from parts that are in revision order. It sorts the records by key and
// bulk-loads the trees, which is faster than inserting each one.
//
//	parts     | revisions 1-99 | 100-199 | 200-299 |    each is sorted by key, in parallel
//	mergers   | keys a-h       | i-p     | q-z     |    each joins its keys from all parts
func buildLayer(parts []Part, withFirstChanges bool) builtLayer {
	prefix := dominantPrefix(parts)
	parallel(len(parts), func(i int) { parts[i].sort(prefix) })
	records := 0
	for _, p := range parts {
		records += len(p.list)
	}
	mergers := make([]merger, len(parts))
	// Each merger fills its own section of buf. The sections are then moved together at the front.
	buf := make([]loadedRecord, records)
	rest := buf
	for i, lists := range splitByKey(parts) {
		size := 0
		for _, list := range lists {
			size += len(list)
		}
		mergers[i] = merger{lists: lists, live: rest[:0:size], withFirstChanges: withFirstChanges}
		rest = rest[size:]
	}
	parallel(len(mergers), func(i int) { mergers[i].run() })
	built := builtLayer{Layer: NewLayer()}
	live := buf[:0]
	var dead []loadedRecord
	for _, m := range mergers {
		live = append(live, m.live...)
		dead = append(dead, m.dead...)
		built.superseded = append(built.superseded, m.superseded...)
		built.tombstones = append(built.tombstones, m.tombstones...)
		built.firstChanges = append(built.firstChanges, m.firstChanges...)
		built.KeyBytes += m.keyBytes
		built.CurrentBytes += m.currentBytes
	}
	built.live.load(live, prefix)
	built.dead.load(dead, prefix)
	return built
}

const (
	// sampleKeys is the maximum number of keys per part that dominantPrefix samples.
	sampleKeys = 256
	// At each end of the sorted sample, 1/outlierDivisor of the keys may lack the dominant prefix.
	outlierDivisor = 8
)

// dominantPrefix returns a prefix that most keys share. It tolerates a few outliers: a Kubernetes
// API server, for example, has one key outside "/registry/".
func dominantPrefix(parts []Part) string {
	var sample []string
	for _, p := range parts {
		stride := len(p.list)/sampleKeys + 1
		for i := 0; i < len(p.list); i += stride {
			sample = append(sample, p.list[i].Key)
		}
	}
	if len(sample) == 0 {
		return ""
	}
	slices.Sort(sample)
	outliers := len(sample) / outlierDivisor
	low := sample[outliers]
	high := sample[len(sample)-1-outliers]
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

// splitByKey splits the sorted lists of all parts at common boundary keys, into as many key ranges
// as there are parts. out[i] holds the records of each part that fall into range i. It consumes the
// parts.
func splitByKey(parts []Part) (out [][][]loadedRecord) {
	// The boundaries divide the longest part evenly. All records of a key fall on the same side.
	longest := slices.MaxFunc(parts, func(a, b Part) int {
		return cmp.Compare(len(a.list), len(b.list))
	}).list
	for i := range parts {
		takesRest := i == len(parts)-1 || len(longest) == 0
		_, boundary := partition(len(longest), len(parts), i)
		var lists [][]loadedRecord
		for j := range parts {
			list := parts[j].list
			end := len(list)
			if !takesRest {
				end = countBefore(list, longest[boundary])
			}
			lists = append(lists, list[:end])
			parts[j].list = list[end:]
		}
		out = append(out, lists)
	}
	return out
}

// countBefore returns the number of records in a sorted list whose key precedes that of boundary.
func countBefore(list []loadedRecord, boundary loadedRecord) int {
	return sort.Search(len(list), func(i int) bool { return list[i].compareKey(boundary) >= 0 })
}
