package keyrun

import "encoding/binary"

// span describes a page or a section. It is the body of an entry whose key is the span's end key:
//
//	+---------+-----------------+----------------------+
//	| endMain | weight (signed) | newest << 1 | leased |
//	+---------+-----------------+----------------------+
//
// The numbers are varints. The end is exclusive: it is a position that separates the span's last
// change from the first change of the next span.
type span struct {
	// The span ends before the changes of the end key if endMain is 0. Otherwise it ends among
	// them, before the one at that revision.
	endMain int64
	weight  int64 // the sum over all changes
	newest  int64 // the highest revision
	leased  bool  // the latest change of a key has a lease
}

// include adds the totals of a part of the span.
func (s *span) include(part span) {
	s.weight += part.weight
	s.newest = max(s.newest, part.newest)
	s.leased = s.leased || part.leased
}

// appendTo appends the encoding of s.
func (s span) appendTo(b []byte) []byte {
	newest := uint64(s.newest) << 1
	if s.leased {
		newest |= 1
	}
	b = binary.AppendUvarint(b, uint64(s.endMain))
	b = binary.AppendVarint(b, s.weight)
	return binary.AppendUvarint(b, newest)
}

// span is the inverse of span.appendTo.
func (d *decoder) span() (s span) {
	s.endMain = int64(d.number())
	s.weight = d.signed()
	newest := d.number()
	s.newest = int64(newest >> 1)
	s.leased = newest&1 != 0
	return s
}

// endsAfter reports whether the span ends after a revision of a key. order compares the span's end
// key with that key.
func (s span) endsAfter(order int, main int64) bool {
	if order != 0 {
		return order > 0
	}
	// The changes of a key descend, so the span has those above endMain.
	endsWithinKey := s.endMain != 0
	return endsWithinKey && main > s.endMain
}
