package subtree

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Revisions is a set of revisions, as sorted ranges that do not touch. It is a pflag.Value, and is
// written as in 7,10-12.
type Revisions []RevisionRange

// RevisionRange includes both of its ends.
type RevisionRange struct {
	First int64 `json:"first"`
	Last  int64 `json:"last"`
}

// Add adds a range.
func (r *Revisions) Add(first, last int64) {
	all := *r
	// The ranges [i, j) overlap or touch the new one.
	i, _ := slices.BinarySearchFunc(all, first-1, compareLast)
	j := i
	for j < len(all) && all[j].First-1 <= last {
		first, last = min(first, all[j].First), max(last, all[j].Last)
		j++
	}
	*r = slices.Replace(all, i, j, RevisionRange{first, last})
}

// Contains reports whether a revision is in the set.
func (r Revisions) Contains(revision int64) bool { return r.overlaps(revision, revision) }

func (r Revisions) overlaps(first, last int64) bool {
	i, _ := slices.BinarySearchFunc(r, first, compareLast)
	return i < len(r) && r[i].First <= last
}

func compareLast(r RevisionRange, revision int64) int { return cmp.Compare(r.Last, revision) }

// IsSingle reports whether the set has exactly one revision.
func (r Revisions) IsSingle() bool { return len(r) == 1 && r[0].First == r[0].Last }

// Set adds the revisions in text.
func (r *Revisions) Set(text string) error {
	all := slices.Clone(*r)
	for part := range strings.SplitSeq(text, ",") {
		from, to, isRange := strings.Cut(part, "-")
		if !isRange {
			to = from
		}
		first, err1 := strconv.ParseInt(strings.TrimSpace(from), 10, 64)
		last, err2 := strconv.ParseInt(strings.TrimSpace(to), 10, 64)
		if err1 != nil || err2 != nil || first < 1 || last < first {
			return fmt.Errorf("expected revisions such as 120 or 120-127,130, not %q", part)
		}
		all = append(all, RevisionRange{first, last})
	}
	// In any other order, each Add would move all ranges, which takes minutes for a long text.
	slices.SortFunc(all, func(a, b RevisionRange) int { return cmp.Compare(a.First, b.First) })
	*r = nil
	for _, one := range all {
		r.Add(one.First, one.Last)
	}
	return nil
}

// Type implements pflag.Value.
func (Revisions) Type() string { return "revisions" }

func (r Revisions) String() string {
	var parts []string
	for _, one := range r {
		text := strconv.FormatInt(one.First, 10)
		if one.Last > one.First {
			text += "-" + strconv.FormatInt(one.Last, 10)
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, ",")
}
