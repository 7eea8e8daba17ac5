package shares

import (
	"bytes"
	"context"
	"hash/maphash"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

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
	key := string(put.Key)
	found, err := g.Store.Children(mvcc.ListRequest{Prefix: key, Delimiter: "\x00", Limit: 1})
	if err != nil || len(found.Children) == 0 || found.Children[0].Name != key {
		return 0, err
	}
	growth := int64(len(put.Value)) - found.Children[0].SizeBytes
	if !isEncrypted && !hasTimestamp && !r.isEssential() {
		if growth >= 0 {
			return 0, nil
		}
		return g.finalizerLimitOf(put)
	}
	maxGrowth := int64(maxSmallGrowthBytes)
	if hasTimestamp {
		maxGrowth = maxDeletionGrowthBytes
	}
	var maxSteps uint8
	switch held := u.shares[r]; {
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

// finalizerLimitOf is cleanupLimitOf for a put that shrinks an object without a timestamp. An
// operator may remove a finalizer first. An API server also sends such a put if its cache does not
// have the timestamp yet, and repeats it only after the comparison has failed.
func (g *Guard) finalizerLimitOf(put *pb.PutRequest) (int64, error) {
	// The request's own context would charge the value to its response.
	old, err := g.Store.Range(context.Background(), &pb.RangeRequest{Key: put.Key})
	if err != nil || len(old.Kvs) == 0 {
		return 0, err
	}
	if finalizerBytes(put.Value) < finalizerBytes(old.Kvs[0].Value) {
		return shrinkingLimit, nil
	}
	return 0, nil
}

// finalizerBytes returns the size of the finalizers of an object in JSON or protobuf.
func finalizerBytes(object []byte) int {
	envelope, isProtobuf := bytes.CutPrefix(object, []byte("k8s\x00"))
	if !isProtobuf {
		_, rest, _ := bytes.Cut(object, []byte(`"finalizers":[`))
		return max(bytes.IndexByte(rest, ']'), 0)
	}
	const raw, metadata, finalizers = 2, 1, 14
	return fieldBytes(envelope, raw, metadata, finalizers)
}

// fieldBytes returns the total size of the values at a path of length-delimited protobuf fields.
func fieldBytes(message []byte, path ...protowire.Number) (total int) {
	if len(path) == 0 {
		return len(message)
	}
	for {
		number, kind, n := protowire.ConsumeTag(message)
		if n < 0 || kind == protowire.StartGroupType {
			return total
		}
		message = message[n:]
		if number == path[0] && kind == protowire.BytesType {
			value, _ := protowire.ConsumeBytes(message)
			total += fieldBytes(value, path[1:]...)
		}
		n = protowire.ConsumeFieldValue(number, kind, message)
		if n < 0 {
			return total
		}
		message = message[n:]
	}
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
