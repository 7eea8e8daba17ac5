package shares

import (
	"bytes"
	"hash/maphash"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
)

// An object with a finalizer is deleted in steps: the API server adds a deletion timestamp, and
// controllers update the status and remove their finalizers. These writes must pass while the
// resource is rejected. A flood of updates can look the same, especially if it is encrypted, but
// unlike a deletion it does not end. Each object therefore gets only a few steps.

const (
	// A step may enlarge an object by maxDeletionGrowthBytes. If the timestamp is not visible,
	// maxSmallGrowthBytes applies. Adding the timestamp takes at least minTimestampBytes.
	maxDeletionGrowthBytes = 4 << 10
	maxSmallGrowthBytes    = 512
	minTimestampBytes      = 10

	// The number of steps for an object with a visible timestamp, for an encrypted one that grows
	// enough to have received it, and for another encrypted one. The last is lower, so that such
	// updates leave steps for the timestamp.
	maxVisibleSteps  = 32
	maxGrowingSteps  = 4
	maxSameSizeSteps = 2
	// stepsInterval is the time after which all objects get their steps back.
	stepsInterval = 5 * time.Minute
	// maxCountedObjects limits the memory. Further objects have any number of steps.
	maxCountedObjects = 1 << 18
)

// cleanupLimitOf returns the limit of a put that may be a step in the deletion of an object, or 0
// for any other put. A small update of an essential object counts too, so that a flood of new pods
// or leases does not stop the others.
func (g *Guard) cleanupLimitOf(u *usage, r resource, put *pb.PutRequest) (int64, error) {
	isEncrypted := bytes.HasPrefix(put.Value, []byte("k8s:enc:"))
	hasTimestamp := !isEncrypted && store.MayPrepareDeletion(put.Value)
	if !isEncrypted && !hasTimestamp && !r.isEssential() {
		return 0, nil
	}
	key := string(put.Key)
	found, err := g.Store.Children(mvcc.ListRequest{Prefix: key, Delimiter: "\x00", Limit: 1})
	if err != nil || len(found.Children) == 0 || found.Children[0].Name != key {
		return 0, err
	}
	maxGrowth := int64(maxSmallGrowthBytes)
	if hasTimestamp {
		maxGrowth = maxDeletionGrowthBytes
	}
	var maxSteps uint8
	switch growth, held := int64(len(put.Value))-found.Children[0].SizeBytes, u.shares[r]; {
	case growth < 0:
		// An object cannot shrink forever, so these steps need no count.
		return shrinkingLimit, nil
	case growth > maxGrowth:
		return 0, nil
	case r.isEssential():
		return cleanupLimit, nil
	case hasTimestamp:
		maxSteps = maxVisibleSteps
	case growth >= minTimestampBytes:
		maxSteps = maxGrowingSteps
	case held.liveBytes > held.historyBytes:
		// This may be a status update that precedes the removal of a finalizer, or a timestamp that
		// a cipher's padding hides. Only deletions can free the space, so it must pass.
		maxSteps = maxSameSizeSteps
	default:
		// The resource's updates fill the database. A real step passes after the next compaction.
		return 0, nil
	}
	if g.steps.taken(key) >= maxSteps {
		return 0, nil
	}
	return cleanupLimit, nil
}

// deletionSteps counts the steps that this member has admitted for each object. It is safe for
// concurrent use.
type deletionSteps struct {
	mu     sync.Mutex
	byHash map[uint64]uint8 // keys can be large, so only their hashes are kept
	since  time.Time
}

var keySeed = maphash.MakeSeed()

func (s *deletionSteps) taken(key string) uint8 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byHash[maphash.String(keySeed, key)]
}

func (s *deletionSteps) count(keys []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range keys {
		if s.byHash == nil {
			s.byHash, s.since = map[uint64]uint8{}, time.Now()
		}
		hash := maphash.String(keySeed, key)
		if n := s.byHash[hash]; n > 0 || len(s.byHash) < maxCountedObjects {
			s.byHash[hash] = min(n+1, maxVisibleSteps)
		}
	}
}

// expire resets the counts once they are stepsInterval old.
func (s *deletionSteps) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.since) >= stepsInterval {
		s.byHash = nil
	}
}
