package differential

import (
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func put(key, value string) *pb.PutRequest {
	return &pb.PutRequest{Key: []byte(key), Value: []byte(value)}
}

func get(key, end string) *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte(key), RangeEnd: []byte(end)}
}

func del(key, end string) *pb.DeleteRangeRequest {
	return &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)}
}

// everything is the range of all keys.
func everything() *pb.RangeRequest { return get("\x00", "\x00") }

// oddKeys are keys that a server could confuse with one another.
var oddKeys = []string{
	"a", "a\x00", "a\x00b", "aa", "b", "\x00", "\x00\x00", "\xff", "\xff\xff", "key with spaces",
	"line\nbreak", "ключ", "%2F/..//", "\xc3\x28",
}

func TestPut(t *testing.T) {
	compare(t, func(s *script) {
		s.call(put("k", "1"))
		s.call(put("k", "2"))
		s.call(&pb.PutRequest{Key: []byte("k"), Value: []byte("3"), PrevKv: true})
		s.call(&pb.PutRequest{Key: []byte("new"), Value: []byte("3"), PrevKv: true})
		s.call(get("k", ""))
		s.call(&pb.PutRequest{Key: []byte("k"), IgnoreValue: true, PrevKv: true})
		s.call(get("k", ""))
		s.call(&pb.PutRequest{Key: []byte("k"), Value: []byte("x"), IgnoreValue: true})
		s.call(&pb.PutRequest{Key: []byte("absent"), IgnoreValue: true})
		s.call(&pb.PutRequest{Key: []byte("k"), Value: []byte("4"), IgnoreLease: true})
		s.call(&pb.PutRequest{Key: []byte("absent"), Value: []byte("4"), IgnoreLease: true})
		s.call(&pb.PutRequest{Key: []byte("k"), Value: []byte("4"), Lease: 77, IgnoreLease: true})
		s.call(&pb.PutRequest{Key: []byte("k"), Value: []byte("4"), Lease: 77})
		s.call(&pb.PutRequest{})
		s.call(&pb.PutRequest{Value: []byte("no key")})
		s.call(put("empty", ""))
		s.call(get("empty", ""))
		s.call(everything())
	})
}

func TestBytesOfAnyKind(t *testing.T) {
	all := make([]byte, 256)
	for i := range all {
		all[i] = byte(i)
	}
	compare(t, func(s *script) {
		for _, key := range oddKeys {
			s.call(put(key, key+string(all)+"\n"))
		}
		for _, key := range oddKeys {
			s.call(get(key, ""))
			s.call(get(key, "\x00"))
			s.call(get("\x00", key))
		}
		s.call(everything())
		s.call(&pb.CompactionRequest{Revision: s.base + 5, Physical: true})
		s.call(everything())
		for _, key := range oddKeys {
			s.call(del(key, ""))
			s.call(get(key, ""))
		}
	})
}

func TestRangeBounds(t *testing.T) {
	compare(t, func(s *script) {
		for _, key := range []string{"a", "a1", "a2", "b", "b1", "c"} {
			s.call(put(key, "v"+key))
		}
		for _, r := range []*pb.RangeRequest{
			get("a", "b"), get("a", "a"), get("b", "a"), get("a", "a\x00"), get("b", "\x00"),
			get("\x00", "\x00"), get("\x00", "b"),
			get("", ""), get("", "\x00"), get("", "b"), get("zz", ""), get("zz", "\x00"),
			get("a", "\xff\xff"), get("a2", "b1"),
		} {
			s.call(r)
			s.stream(r)
			r.CountOnly = true
			s.call(r)
			s.stream(r)
			r.CountOnly, r.KeysOnly = false, true
			s.call(r)
			s.stream(r)
			r.Limit = 2
			s.call(r)
			s.stream(r)
			r.Serializable = true
			s.call(r)
		}
	})
}

// populate writes keys so that each sort target yields a different order.
func populate(s *script) {
	for _, kv := range []string{
		"k3 c", "k1 e", "k5 a", "k2 d", "k4 b", "k1 e", "k5 a", "k5 z", "k3 c",
	} {
		key, value, _ := strings.Cut(kv, " ")
		s.call(put(key, value))
	}
}

func TestRangeSort(t *testing.T) {
	compare(t, func(s *script) {
		populate(s)
		for target := range pb.RangeRequest_SortTarget(6) {
			for order := range pb.RangeRequest_SortOrder(4) {
				for _, limit := range []int64{0, 1, 3, 5, 6, -1} {
					r := everything()
					r.SortTarget, r.SortOrder, r.Limit = target, order, limit
					s.call(r)
				}
				r := everything()
				r.SortTarget, r.SortOrder, r.KeysOnly = target, order, true
				s.call(r)
				r.CountOnly = true
				s.call(r)
				s.stream(r)
			}
		}
	})
}

func TestRangeFilters(t *testing.T) {
	compare(t, func(s *script) {
		populate(s)
		for i := range int64(11) {
			rev := s.base + i
			for _, r := range []*pb.RangeRequest{
				{MinModRevision: rev}, {MaxModRevision: rev}, {MinCreateRevision: rev},
				{MaxCreateRevision: rev},
				{MinModRevision: rev, MaxModRevision: rev + 3}, {MinModRevision: rev, Limit: 2},
				{MaxCreateRevision: rev, CountOnly: true},
				{
					MinModRevision: rev, MaxCreateRevision: s.base + 4,
					SortTarget: pb.RangeRequest_VALUE, SortOrder: pb.RangeRequest_DESCEND,
				},
				{MinModRevision: -1}, {MaxModRevision: -rev},
			} {
				r.Key, r.RangeEnd = []byte("k"), []byte("l")
				s.call(r)
			}
		}
	})
}

func TestRangeAtRevisions(t *testing.T) {
	compare(t, func(s *script) {
		populate(s)
		s.call(del("k2", "k4"))
		s.call(put("k2", "again"))
		last := s.base + 12
		for rev := s.base - 1; rev <= last+1; rev++ {
			for _, limit := range []int64{0, 2} {
				s.call(&pb.RangeRequest{
					Key: []byte("k"), RangeEnd: []byte("l"), Revision: rev, Limit: limit,
				})
			}
			s.call(&pb.RangeRequest{Key: []byte("k2"), Revision: rev})
			s.call(&pb.RangeRequest{
				Key: []byte("k"), RangeEnd: []byte("l"), Revision: rev, CountOnly: true,
			})
			s.call(&pb.RangeRequest{Key: []byte("k2"), Revision: rev, Serializable: true})
			s.stream(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Revision: rev})
		}
		s.call(&pb.RangeRequest{Key: []byte("k"), Revision: -1})
		s.call(&pb.RangeRequest{Key: []byte("k"), Revision: 1})
		s.call(&pb.RangeRequest{Key: []byte("k"), Revision: 1 << 62})
	})
}

func TestDeleteRange(t *testing.T) {
	compare(t, func(s *script) {
		populate(s)
		s.call(del("k1", ""))
		s.call(del("k1", ""))
		s.call(del("absent", ""))
		s.call(del("x", "y"))
		s.call(del("k3", "k2"))
		s.call(&pb.DeleteRangeRequest{Key: []byte("k2"), PrevKv: true})
		s.call(&pb.DeleteRangeRequest{Key: []byte("k3"), RangeEnd: []byte("k5"), PrevKv: true})
		s.call(everything())
		s.call(put("k1", "back"))
		s.call(get("k1", ""))
		s.call(del("", ""))
		s.call(del("", "\x00"))
		s.call(&pb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, PrevKv: true})
		s.call(&pb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, PrevKv: true})
		s.call(everything())
	})
}

func TestCompact(t *testing.T) {
	compare(t, func(s *script) {
		populate(s)
		s.call(del("k4", ""))
		s.call(&pb.CompactionRequest{Revision: s.base + 100})
		s.call(&pb.CompactionRequest{Revision: s.base - 1})
		s.call(&pb.CompactionRequest{Revision: -3})
		s.call(&pb.CompactionRequest{})
		s.call(&pb.CompactionRequest{Revision: s.base + 3})
		s.call(&pb.CompactionRequest{Revision: s.base + 3})
		for rev := s.base; rev < s.base+12; rev++ {
			s.call(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Revision: rev})
			s.call(&pb.RangeRequest{Key: []byte("k5"), Revision: rev})
		}
		s.call(&pb.CompactionRequest{Revision: s.base + 10, Physical: true})
		for rev := s.base + 8; rev < s.base+12; rev++ {
			s.call(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Revision: rev})
		}
		s.call(everything())
		s.call(put("k4", "again"))
		s.call(everything())
	})
}

// TestLargeRequests sends requests around the size limits.
func TestLargeRequests(t *testing.T) {
	compare(t, func(s *script) {
		const limit = 1536 * 1024
		for _, size := range []int{limit - 1024, limit + 1024, limit + 512*1024 + 1024, 3 << 20} {
			s.call(put("big", strings.Repeat("x", size)))
			s.call(&pb.RangeRequest{Key: []byte("big"), KeysOnly: true})
		}
		s.call(put(strings.Repeat("k", 64<<10), "long key"))
		s.call(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
		// A response may be much larger than the request limit.
		for i := range 4 {
			s.call(put(fmt.Sprintf("many%d", i), strings.Repeat("y", limit-1024)))
		}
		s.call(get("many", "mano"))
		s.stream(get("many", "mano"))
	})
}
