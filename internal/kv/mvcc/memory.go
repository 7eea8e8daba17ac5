package mvcc

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

const (
	// pairBytes is the memory that a key-value pair in a response uses in addition to its key and
	// value.
	pairBytes = 200
	// matchBytes is the size of the match struct, of which a read holds one per selected key.
	matchBytes = 24
	// storedMatchBytes adds an entry that was created from the disk index, without its key.
	storedMatchBytes = matchBytes + indexKeyBytes + maxInlineBytes
)

// ResponseBytes estimates the memory that a response needs for a pair whose key and value total
// sizeBytes. The data is held twice: as read and as encoded.
func ResponseBytes(sizeBytes int) int64 { return pairBytes + 2*int64(sizeBytes) }

// responseBytes returns ResponseBytes for the match. The index knows only the size of the latest
// value, so an older value is charged when it is loaded.
func (f match) responseBytes(withoutValue bool) int64 {
	if withoutValue || f.revision() != f.rev {
		return ResponseBytes(len(f.key))
	}
	return ResponseBytes(len(f.key) + int(f.sized&valueBits))
}

// RangeBytes estimates the memory that Range needs for req, from the index alone. It
// stops counting above maxBytes. A sorted or filtered request counts all keys that may
// be loaded, which can be all of its range.
func (s *State) RangeBytes(req *pb.RangeRequest, maxBytes int64) int64 {
	if len(req.RangeEnd) == 0 && s.UsesDiskIndex() {
		return s.keyResponseBytes(req)
	}
	s.mu.RLock()
	size, complete := s.rangeBytesLocked(req, maxBytes, shortScan)
	s.mu.RUnlock()
	if complete {
		return size
	}
	c, snapshot := s.pin()
	defer snapshot.Close()
	size, _ = c.rangeBytesLocked(req, maxBytes, 0)
	return size
}

// keyResponseBytes is RangeBytes for one key, without the cost of a snapshot.
func (s *State) keyResponseBytes(req *pb.RangeRequest) int64 {
	p, err := s.planKey(req)
	if err != nil || len(p.matches) == 0 {
		return 0 // the read itself reports the error
	}
	return p.matches[0].responseBytes(p.noValues)
}

// SmallRangeBytes is like RangeBytes for all current keys of a range, but does a bounded amount of
// work, and none on disk. ok is false if that does not suffice, or the size exceeds maxBytes.
func (s *State) SmallRangeBytes(key, end []byte, maxBytes int64) (size int64, ok bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	size, ok = s.rangeBytesLocked(&pb.RangeRequest{Key: key, RangeEnd: end}, maxBytes, shortScan)
	return size, ok && size <= maxBytes
}

// rangeBytesLocked implements RangeBytes. Unless maxEntries is 0, it gives up after that many
// entries, or if the index has layers.
func (s *State) rangeBytesLocked(
	req *pb.RangeRequest, maxBytes int64, maxEntries int,
) (size int64, complete bool) {
	if req.CountOnly {
		return 0, true
	}
	if maxEntries > 0 && s.isLayered() {
		return 0, false
	}
	at := s.meta.revision
	if req.Revision > 0 {
		at = min(at, req.Revision)
	}
	limit, withoutValue := fetchLimit(req), needsNoValues(req)
	seen, taken := 0, 0
	// Of a request for the last keys, only those and one more are loaded; see plan.narrow.
	var lastBytes []int64
	if wantsLastKeys(req) && req.Limit < shortScan {
		lastBytes = make([]int64, req.Limit+1)
	}
	visit := func(e *entry) bool {
		if rev, ok := e.at(at); ok {
			if loaded := (match{e, rev}).responseBytes(withoutValue); lastBytes == nil {
				size += loaded
			} else {
				size += s.matchBytes(e)
				lastBytes[taken%len(lastBytes)] = loaded
			}
			taken++
		}
		seen++
		return size <= maxBytes && (limit == 0 || taken < limit) && seen != maxEntries
	}
	// The read itself reports any error.
	iv := intervalOf(req.Key, req.RangeEnd)
	if maxEntries == 0 {
		iv, _, _ = s.tailOf(context.Background(), req, iv, at)
	}
	_ = s.ascendAt(iv, at, false, visit)
	for _, loaded := range lastBytes {
		size += loaded
	}
	return size, maxEntries == 0 || seen < maxEntries
}

// matchBytes returns the memory that a plan needs for a key whose value is not loaded.
func (s *State) matchBytes(e *entry) int64 {
	if s.isLayered() {
		return storedMatchBytes + int64(len(e.key))
	}
	return matchBytes
}

// needsNoValues reports whether a read can be served without loading values.
func needsNoValues(req *pb.RangeRequest) bool {
	return req.KeysOnly && req.SortTarget != pb.RangeRequest_VALUE
}

// charge charges the keys that the read selected to the memory budget, using the sizes in the
// index.
func (p *plan) charge(ctx context.Context) error {
	if p.memory == nil {
		return nil
	}
	var size int64
	for _, f := range p.matches {
		size += f.responseBytes(p.noValues)
	}
	return p.memory.Use(ctx, size)
}

// chargeLoaded charges the value of an older revision, whose size was not known when charge ran.
func (p *plan) chargeLoaded(ctx context.Context, f match, kv *mvccpb.KeyValue) error {
	if f.revision() == f.rev {
		return nil
	}
	if p.noValues { // copy the key, which would otherwise keep the whole record in memory
		kv.Key, kv.Value = []byte(f.key), nil
	}
	return p.memory.Use(ctx, 2*int64(len(kv.Value)))
}

// PreviousBytes estimates the memory of the previous values of the keys in a range.
func (w *Writer) PreviousBytes(key, end []byte) (size int64) {
	w.ascend(key, end, false, func(e *entry) bool {
		size += match{e, e.revision()}.responseBytes(false)
		return true
	})
	return size
}

// Each calls visit for the keys of a range in key order, until visit returns false. Unlike Range,
// it does not hold all values at once, and visit must not retain them. req must not have a sort
// order, filter or limit.
func (s *State) Each(
	ctx context.Context, req *pb.RangeRequest, visit func(*mvccpb.KeyValue) bool,
) error {
	stopped := false
	scan, err := s.openScan(ctx, req, 0)
	if err != nil {
		return err
	}
	defer scan.Close()
	err = scan.Each(ctx, func(kv *mvccpb.KeyValue) error {
		if stopped = !visit(kv); stopped {
			return context.Canceled
		}
		return nil
	})
	if stopped {
		return nil
	}
	return err
}

// Each is like State.Each at the latest revision, and includes the changes of the current
// transaction.
func (w *Writer) Each(req *pb.RangeRequest, visit func(*mvccpb.KeyValue) bool) (err error) {
	w.s.counts.ranges.Add(1)
	w.ascend(req.Key, req.RangeEnd, !req.KeysOnly, func(e *entry) bool {
		if req.KeysOnly {
			return visit(e.keyValue(nil))
		}
		var kv *mvccpb.KeyValue
		kv, err = w.load(e)
		return err == nil && visit(kv)
	})
	return err
}
