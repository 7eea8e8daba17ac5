package shares

import (
	"hash/maphash"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/kubeobject"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// A write is rejected if it takes a pool beyond the limit of the write, in percent of the capacity.
// Each limit leaves space for the writes with a higher one. A deletion has no limit.
const (
	floodLimit       = 92
	creationLimit    = 96
	enlargementLimit = 97
	updateLimit      = 99
	noLimit          = 1 << 16
)

const (
	// A resource floods a pool if its recent growth is floodPercent of the capacity.
	floodPercent = 1

	// An update that adds at most jitterBytes does not count as an enlargement. The encoding of a
	// timestamp, or a cipher's padding, changes the size of a lease by that much.
	jitterBytes = 16
	// A step of a deletion adds at most stepBytes. An encrypted update may or may not be a step, so
	// it has a lower bound.
	stepBytes          = 4 << 10
	encryptedStepBytes = 512

	// An object is rewritten at a flood's rate once it has had both floodUpdates and
	// floodUpdateBytes in one period. A pod that starts has fewer updates, and a leader's lease has
	// fewer bytes.
	floodUpdates     = 16
	floodUpdateBytes = 256 << 10
	// maxCountedObjects limits the memory for those counts.
	maxCountedObjects = 1 << 15
)

// write describes a put of a Kubernetes object.
type write struct {
	old, new mvcc.Footprint
	// isStep is set for an update that may be a step of a deletion. The API server first adds a
	// deletion timestamp, and controllers then update the object and remove their finalizers.
	isStep bool
	// isRapid is set if the object is being rewritten at a flood's rate.
	isRapid bool
	// isHeartbeat is set for the resources in heartbeatPaths.
	isHeartbeat bool
}

// newWrite describes a put of req, whose key has the footprint old. It sets only isStep.
func newWrite(req proto.Message, put *pb.PutRequest, old mvcc.Footprint) write {
	size, leased := int64(len(put.Value)), put.Lease != 0
	w := write{old: old, new: mvcc.FootprintOf(string(put.Key), size, leased)}
	switch growth := w.growth(); {
	case w.isCreation():
	case kubeobject.IsEncrypted(put.Value):
		w.isStep = growth > 0 && growth <= encryptedStepBytes
	default:
		w.isStep = growth <= stepBytes && kubeobject.IsDeleting(req, put)
	}
	return w
}

func (w write) isCreation() bool { return w.old.Bytes == 0 }

func (w write) growth() int64 { return w.new.Bytes - w.old.Bytes }

// takesMemory reports whether the write attaches a further key to a lease.
func (w write) takesMemory() bool { return w.new.Leased && !w.old.Leased }

// limitOf returns the limit of a write to a resource in a pool.
func (l *ledger) limitOf(a *account, w write, p pool) int64 {
	switch {
	case (w.isCreation() || p == memoryPool) && l.floods(a, p):
		return floodLimit
	case p == memoryPool:
		// Few resources have leases, and each becomes a flood before it takes much.
		return noLimit
	case w.isCreation() && w.isHeartbeat:
		// A restarted API server creates its keys again. Without them, it leaves its Service,
		// and its peers cannot forward requests to it.
		return updateLimit
	case w.isCreation():
		return creationLimit
	}
	// Existing objects may grow even if their resource floods, so that a pod can become ready. An
	// allowance for each resource contains a flood of such updates. Half of it is kept for the
	// steps of deletions, which give the space back.
	limit, allowance := int64(updateLimit), percent(l.Capacity[spacePool], floodPercent)
	if w.growth() > jitterBytes && !w.isStep {
		limit, allowance = enlargementLimit, allowance/2
	}
	switch {
	case w.growth() < 0:
		// This may be the removal of a finalizer, and an object cannot shrink forever.
		return updateLimit
	case w.growth() > 0 && a.Enlarged+w.growth() > allowance:
		return floodLimit
	case l.floodsHistory(a, w):
		return floodLimit
	}
	return limit
}

// floods reports whether a resource has recently taken a significant part of a pool.
func (l *ledger) floods(a *account, p pool) bool {
	return l.Capacity[p] > 0 && a.Growth[p] >= percent(l.Capacity[p], floodPercent)
}

// floodsHistory reports whether an update belongs to a flood of updates.
func (l *ledger) floodsHistory(a *account, w write) bool {
	if w.isRapid {
		return a.historyBytes >= percent(l.Capacity[spacePool], floodPercent)
	}
	// Compactions contain a flood that is spread over many objects. Without them, it must stop.
	return l.keepsHistory && !w.isStep && a.historyBytes > l.Capacity[spacePool]/2
}

func percent(bytes, n int64) int64 { return bytes / 100 * n }

// updateCounts holds the updates that this member has admitted for each object in this period. The
// steps of a deletion are counted apart, so that a flood of other updates does not use them up.
type updateCounts map[countedObject]struct{ updates, bytes int64 }

// countedObject has only the hash of the key, because keys can be large.
type countedObject struct {
	keyHash uint64
	isStep  bool
}

var keySeed = maphash.MakeSeed()

func (c updateCounts) isRapid(key string, w write) bool {
	n := c[countedObject{maphash.String(keySeed, key), w.isStep}]
	return n.updates >= floodUpdates && n.bytes >= floodUpdateBytes
}

func (c updateCounts) add(key string, w write) {
	if len(c) >= maxCountedObjects {
		clear(c) // a rapid object soon reaches its count again
	}
	object := countedObject{maphash.String(keySeed, key), w.isStep}
	n := c[object]
	n.updates++
	n.bytes += w.new.Bytes
	c[object] = n
}
