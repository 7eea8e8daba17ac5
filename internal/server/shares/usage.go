package shares

import (
	"context"
	"time"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

const (
	// maxResources limits the prefixes and the resources that are distinguished. Further ones count
	// as keys that are not Kubernetes'.
	maxResources = 1 << 16
	// historySamples is the number of old revisions from which each share of history is estimated.
	historySamples = 1024
	// pageKeys is the number of keys that are listed at once.
	pageKeys = 4096
	// recordBytes is what the quota counts for a revision besides its key and value.
	recordBytes = 64
)

// share is the space that a resource holds.
type share struct{ objects, liveBytes, historyBytes int64 }

func (s share) bytes() int64 { return s.liveBytes + s.historyBytes }

// usage is an immutable measurement of the database. It is approximate if writes were applied
// meanwhile.
type usage struct {
	at                   time.Time
	keys                 int
	sizeBytes, compacted int64
	prefixes             prefixes
	shares               map[resource]share
	apiServer            apiServerCompaction
	// otherBytes is the space of the keys that are not Kubernetes', and of all tombstones.
	otherBytes int64
	// largestBytes is the highest of all shares and otherBytes. largestOrdinaryBytes is the highest
	// share of a resource that is not essential.
	largestBytes, largestOrdinaryBytes int64
}

// measure visits every key in the index. It reads no value, and does not block writes.
func measure(ctx context.Context, s Store) (*usage, error) {
	u := &usage{
		at: time.Now(), sizeBytes: s.SizeBytes(), compacted: s.CompactRevision(),
		shares: map[resource]share{},
	}
	err := eachKey(ctx, s, "/", func(c mvcc.Child) {
		u.keys++
		u.prefixes = u.prefixes.discover(c.Name)
	})
	if err != nil || len(u.prefixes) == 0 {
		return u, err
	}
	for _, prefix := range u.prefixes {
		err := eachKey(ctx, s, prefix, func(c mvcc.Child) {
			size := int64(len(c.Name)) + c.SizeBytes + recordBytes
			u.add(c.Name, share{objects: 1, liveBytes: size})
		})
		if err != nil {
			return nil, err
		}
	}
	keys, bytesEach, err := s.SampleHistory(historySamples)
	if err != nil {
		return nil, err
	}
	for _, key := range keys {
		u.add(key, share{historyBytes: bytesEach})
	}
	u.rank()
	return u, nil
}

// eachKey visits the keys with a prefix. The name of an object cannot contain the delimiter, so
// each object is a child of its own.
func eachKey(ctx context.Context, s Store, prefix string, visit func(mvcc.Child)) error {
	req := mvcc.ListRequest{Prefix: prefix, Delimiter: "\x00", Limit: pageKeys}
	for ctx.Err() == nil {
		page, err := s.Children(req)
		if err != nil {
			return err
		}
		for _, c := range page.Children {
			visit(c)
		}
		if !page.More {
			return nil
		}
		req.From = page.Next
	}
	return context.Cause(ctx)
}

func (u *usage) add(key string, more share) {
	r, ok := u.prefixes.resourceOf(key)
	s, known := u.shares[r]
	if !ok || (!known && len(u.shares) >= maxResources) {
		return
	}
	u.shares[r] = share{
		s.objects + more.objects, s.liveBytes + more.liveBytes, s.historyBytes + more.historyBytes,
	}
}

// rank derives the remaining fields from the shares.
func (u *usage) rank() {
	u.otherBytes = u.sizeBytes
	for r, s := range u.shares {
		u.otherBytes -= s.bytes()
		u.largestBytes = max(u.largestBytes, s.bytes())
		if !r.isEssential() {
			u.largestOrdinaryBytes = max(u.largestOrdinaryBytes, s.bytes())
		}
	}
	u.largestBytes = max(u.largestBytes, u.otherBytes)
}

// isMostlyKubernetes reports whether Kubernetes holds more than the other keys.
func (u *usage) isMostlyKubernetes() bool {
	return len(u.prefixes) > 0 && u.otherBytes < u.sizeBytes/2
}
