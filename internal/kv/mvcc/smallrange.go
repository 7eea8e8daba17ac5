package mvcc

import pb "go.etcd.io/etcd/api/v3/etcdserverpb"

// SmallRangeBytes is like RangeBytes for all current keys of a range, but does a bounded amount of
// work. ok is false if the range is larger than maxBytes.
func (s *State) SmallRangeBytes(key, end []byte, maxBytes int64) (size int64, ok bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	size, ok = s.rangeBytesLocked(&pb.RangeRequest{Key: key, RangeEnd: end}, maxBytes, shortScan)
	return size, ok && size <= maxBytes
}
