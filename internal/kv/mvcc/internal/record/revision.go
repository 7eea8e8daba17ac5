package record

import "cmp"

// Revision identifies one change. Main is the revision of the transaction, and Sub is the
// zero-based position of the change within it.
type Revision struct {
	Main int64
	Sub  uint32
}

// Compare orders revisions like cmp.Compare.
func (r Revision) Compare(o Revision) int {
	if r.Main != o.Main {
		return cmp.Compare(r.Main, o.Main)
	}
	return cmp.Compare(r.Sub, o.Sub)
}

// Less reports whether r precedes o.
func (r Revision) Less(o Revision) bool {
	return r.Main < o.Main || (r.Main == o.Main && r.Sub < o.Sub)
}
