package textutil

import (
	"strings"
)

// Nearest returns the element of names with the smallest edit distance from name, and that
// distance. If one is a prefix of the other, as data is of data-dir, the distance is at most 1. It
// returns "" if names is empty.
func Nearest(name string, names []string) (nearest string, distance int) {
	for _, candidate := range names {
		d := Distance(name, candidate)
		if hasLongPrefix(candidate, name) || hasLongPrefix(name, candidate) {
			d = min(d, 1)
		}
		if nearest == "" || d < distance {
			nearest, distance = candidate, d
		}
	}
	return nearest, distance
}

// hasLongPrefix reports whether text starts with a prefix that is long enough to be an
// abbreviation.
func hasLongPrefix(text, with string) bool {
	return len(with) >= 3 &&
		strings.HasPrefix(text, with)
}

// Distance returns the optimal string alignment distance between a and b: the number of byte
// insertions, deletions, substitutions and adjacent transpositions that turn a into b.
func Distance(a, b string) int {
	// row[j] is the distance between b[:j] and the prefix of a processed so far. last and before
	// are the two preceding rows.
	row, last, before := make([]int, len(b)+1), make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		before, last, row = last, row, before
		row[0] = i + 1
		for j := range len(b) {
			replace := last[j]
			if a[i] != b[j] {
				replace++
			}
			row[j+1] = min(replace, row[j]+1, last[j+1]+1)
			if i > 0 && j > 0 && a[i] == b[j-1] && a[i-1] == b[j] {
				row[j+1] = min(row[j+1], before[j-1]+1)
			}
		}
	}
	return row[len(b)]
}
