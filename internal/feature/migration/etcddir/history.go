package etcddir

import (
	"sort"

	"go.etcd.io/raft/v3/raftpb"
)

// history summarizes the entries of a WAL while it is read.
type history struct {
	first, last uint64 // range of indexes; 0 if there are no entries
	terms       []termRun
	// cluster holds the entries whose effect etcd 3.5 keeps outside the database: membership
	// changes, member attributes, cluster versions and v2 requests.
	cluster []*raftpb.Entry
}

// termRun records that the entries from index from onward have the given term.
type termRun struct{ from, term uint64 }

// add records an entry, which overwrites any entries at or after its index. After a gap, which a
// snapshot from the leader must have filled, the history starts over.
func (h *history) add(e *raftpb.Entry) {
	index := e.GetIndex()
	if h.first == 0 || index < h.first || index > h.last+1 {
		*h = history{first: index}
	}
	h.last = index
	for n := len(h.terms); n > 0 && h.terms[n-1].from >= index; n = len(h.terms) {
		h.terms = h.terms[:n-1]
	}
	if n := len(h.terms); n == 0 || h.terms[n-1].term != e.GetTerm() {
		h.terms = append(h.terms, termRun{index, e.GetTerm()})
	}
	for n := len(h.cluster); n > 0 && h.cluster[n-1].GetIndex() >= index; n = len(h.cluster) {
		h.cluster = h.cluster[:n-1]
	}
	if e.GetType() != raftpb.EntryNormal || isClusterRequest(e.GetData()) {
		h.cluster = append(h.cluster, e)
	}
}

// matches reports whether a snapshot record is consistent with the history: it refers either to one
// of the entries or to an earlier index.
func (h *history) matches(s Snapshot) bool {
	return h.first == 0 || s.Index < h.first || h.term(s.Index) == s.Term
}

// term returns the term of an entry, or 0 if the entry is not in the history.
func (h *history) term(index uint64) uint64 {
	if h.first == 0 || index < h.first || index > h.last {
		return 0
	}
	after := sort.Search(len(h.terms), func(i int) bool { return h.terms[i].from > index })
	return h.terms[after-1].term
}
