package mvcc

import (
	"cmp"
	"iter"
	"maps"
	"math/bits"
	"slices"
)

const (
	// tileRevisions is the number of consecutive main revisions in a tile.
	tileRevisions = 64
	// tileBytes is the approximate memory of a tile in a revisionSet.
	tileBytes = 40
)

// revisionSet is a set of revisions. Where they are dense, each takes about five bits.
type revisionSet map[tile]uint64

// tile identifies the changes with the same Sub in tileRevisions transactions, starting at first.
type tile struct {
	first int64
	sub   uint32
}

func tileOf(rev Revision) (t tile, bit uint64) {
	return tile{rev.Main &^ (tileRevisions - 1), rev.Sub}, 1 << (rev.Main % tileRevisions)
}

func (s revisionSet) add(rev Revision) {
	t, bit := tileOf(rev)
	s[t] |= bit
}

func (s revisionSet) has(rev Revision) bool {
	t, bit := tileOf(rev)
	return s[t]&bit != 0
}

// deleteFrom deletes the revisions from main onward, which must be a multiple of tileRevisions.
func (s revisionSet) deleteFrom(main int64) {
	maps.DeleteFunc(s, func(t tile, _ uint64) bool { return t.first >= main })
}

// sorted returns the revisions in ascending order.
func (s revisionSet) sorted() iter.Seq[Revision] {
	tiles := slices.SortedFunc(maps.Keys(s), func(a, b tile) int {
		return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(a.sub, b.sub))
	})
	return func(yield func(Revision) bool) {
		var words []uint64
		for ; len(tiles) > 0; tiles = tiles[len(words):] {
			words = words[:0]
			used := uint64(0) // the transactions that have any change in the set
			for len(words) < len(tiles) && tiles[len(words)].first == tiles[0].first {
				word := s[tiles[len(words)]]
				words, used = append(words, word), used|word
			}
			for ; used != 0; used &= used - 1 {
				offset := bits.TrailingZeros64(used)
				for i, word := range words {
					rev := Revision{tiles[i].first + int64(offset), tiles[i].sub}
					if word>>offset&1 != 0 && !yield(rev) {
						return
					}
				}
			}
		}
	}
}
