package archive

import (
	"context"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// has reports whether this member's Raft log contains the entry identified by p.
func (r *Recorder) has(p proof) bool {
	if p.Index == 0 {
		return true // no non-empty entry has been archived
	}
	entries, err := r.cfg.Source.Committed(group.Index(p.Index), 1)
	return err == nil && len(entries) > 0 && proofOf(entries[0]) == p
}

// maxProofSearch is the number of entries that findProof searches.
const maxProofSearch = 1000

// findProof returns the proof of the last non-empty entry at or before last.
func (r *Recorder) findProof(last group.Index) (p proof) {
	next := max(1, last-min(last, maxProofSearch))
	for next <= last {
		entries, err := r.cfg.Source.Committed(next, logBytes)
		if err != nil || len(entries) == 0 {
			next++ // compacted
			continue
		}
		for _, e := range upTo(entries, last) {
			if len(e.GetData()) > 0 {
				p = proofOf(e)
			}
		}
		next = group.Index(entries[len(entries)-1].GetIndex()) + 1
	}
	return p
}

const (
	// proofTimeout is how long a run waits for a non-empty entry. An idle group may never have one.
	proofTimeout      = time.Second
	proofPollInterval = proofTimeout / 20
)

// awaitProof waits briefly for the first non-empty entry of a new or restored group. Without one,
// the next leader could not recognize the history as its own, and would leave a gap after it.
func (r *Recorder) awaitProof(ctx context.Context) {
	waiting, cancel := context.WithTimeout(ctx, proofTimeout)
	defer cancel()
	for {
		applied, _ := r.cfg.Source.Applied()
		if r.findProof(applied).Index != 0 || !wait.For(waiting, proofPollInterval) {
			return
		}
	}
}
