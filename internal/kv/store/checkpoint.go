package store

import (
	"slices"
	"sync"

	"github.com/kvorum/kvorum/replica/group"
)

// Checkpoint is the rolling hash of all changes up to one Raft entry. It must be equal on all
// members (invariant R30).
type Checkpoint struct {
	Index group.Index
	Hash  uint64
}

const (
	// checkpointEvery is the interval between checkpoints, in entries. Members divide the entries
	// into different batches, so only fixed indexes give them checkpoints in common.
	checkpointEvery = 64
	// maxCheckpoints is the number of checkpoints retained. They are not persisted, so a member
	// that has just started has only one.
	maxCheckpoints = 256
)

// checkpoints holds the most recent checkpoints and the current hash.
type checkpoints struct {
	mu   sync.Mutex
	list []Checkpoint // sorted by index; at most maxCheckpoints
	now  Checkpoint   // at the applied index
	// revision is the store revision at now.Index.
	revision int64
}

// add records the checkpoints that one batch reached, and the hash and revision after it.
func (c *checkpoints) add(passed []Checkpoint, now Checkpoint, revision int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.list = append(c.list, passed...)
	excess := len(c.list) - maxCheckpoints
	if excess > 0 {
		c.list = slices.Delete(c.list, 0, excess)
	}
	c.now = now
	c.revision = revision
}

// reset discards the retained checkpoints. It is called when the rolling hash is reset.
func (c *checkpoints) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.list = nil
}

// Applied returns the applied index and the revision at that index.
func (r *metadataReader) Applied() (group.Index, int64) {
	g := r.db.acquire()
	defer r.db.release(g)
	g.checkpoints.mu.Lock()
	defer g.checkpoints.mu.Unlock()
	return g.checkpoints.now.Index, g.checkpoints.revision
}

// Checkpoints returns the retained checkpoints, sorted by index. The last one is at the applied
// index. It returns nil while AwaitsHashReset is true.
func (r *metadataReader) Checkpoints() []Checkpoint {
	g := r.db.acquire()
	defer r.db.release(g)
	if g.tables().hashReset.load() {
		return nil
	}
	g.checkpoints.mu.Lock()
	defer g.checkpoints.mu.Unlock()
	out := slices.Clone(g.checkpoints.list)
	endsAtAppliedIndex := len(out) > 0 && out[len(out)-1].Index >= g.checkpoints.now.Index
	if !endsAtAppliedIndex {
		out = append(out, g.checkpoints.now)
	}
	return out
}
