package member_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/raft/sizing"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
)

// machine is a controller whose measurement of the memory the test sets. It needs a synctest
// bubble.
type machine struct {
	*admission.Controller
	used atomic.Int64
}

func newMachine(budgetBytes int64) *machine {
	m := new(machine)
	cfg := member.Config{
		Tuning: member.Tuning{MemoryBudgetBytes: budgetBytes},
		Hooks:  member.Hooks{ProcessMemory: m.used.Load},
	}
	m.Controller = cfg.WithDefaults().NewController()
	return m
}

func (m *machine) addMember(t *testing.T) *membertest.Member {
	s, _ := membertest.OpenFake(t, func(c *member.Config) { c.Controller = m.Controller })
	go s.Admission.Run(t.Context())
	synctest.Wait()
	return s
}

// use sets the percentage of the usable memory that is in use, and waits for its effects.
func (m *machine) use(percent int64) {
	m.used.Store(m.Limits().UsableBytes * percent / 100)
	<-time.After(time.Second)
	synctest.Wait()
}

func TestLargestTenantIsLimitedFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(sizing.MinBytes)
		large, small := m.addMember(t), m.addMember(t)
		for i := range 200 {
			large.MustPut(t, fmt.Sprintf("%020000d", i), "v")
		}
		put := &pb.PutRequest{Key: []byte("k")}
		for _, step := range []struct {
			percent int64
			want    [2]error
		}{
			{77, [2]error{}}, {90, [2]error{admission.ErrOutOfMemory, nil}},
			{100, [2]error{admission.ErrOutOfMemory, admission.ErrOutOfMemory}}, {0, [2]error{}},
		} {
			m.use(step.percent)
			for i, s := range []*membertest.Member{large, small} {
				_, err := s.Keys.Put(t.Context(), put)
				_, cleanup := s.Keys.Put(auth.Internal(t.Context()), put)
				found := s.Admission.Observe()
				if !errors.Is(err, step.want[i]) || cleanup != nil ||
					(found == nil) != (err == nil) {
					t.Errorf("tenant %d at %d%%: %v; its own write: %v; %v", i, step.percent, err,
						cleanup, found)
				}
			}
			if free := m.Capacity().FreeMemoryBytes; free > 0 != (step.percent == 0) {
				t.Errorf("%d bytes are free at %d%%", free, step.percent)
			}
		}
		if l, s := large.Admission.Stats(), small.Admission.Stats(); l.DelayedWrites != 1 ||
			l.RejectedWrites != 2 || s.DelayedWrites != 0 {
			t.Errorf("got %+v and %+v", l, s)
		}
	})
}

func TestMemoryPressureRejectsOnlyGrowth(t *testing.T) { synctest.Test(t, testMemoryPressure) }

func testMemoryPressure(t *testing.T) {
	m := newMachine(sizing.MinBytes)
	s := m.addMember(t)
	s.MustPut(t, "a", "1")
	const many = 1001
	for i := range many {
		s.MustPut(t, fmt.Sprintf("k%04d", i), "1")
	}
	m.use(100)
	const kubernetesCompactionKey = "compact_rev_key"
	txn := func(op *pb.RequestOp) *pb.TxnRequest {
		return &pb.TxnRequest{Success: []*pb.RequestOp{op}}
	}
	put := func(key string) *pb.RequestOp {
		return &pb.RequestOp{
			Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key)}},
		}
	}
	del := &pb.DeleteRangeRequest{Key: []byte("a")}
	all := &pb.DeleteRangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}
	for _, c := range []struct {
		req  proto.Message
		want error
	}{
		{&pb.PutRequest{Key: []byte("b")}, admission.ErrOutOfMemory},
		{txn(put("b")), admission.ErrOutOfMemory},
		{&pb.LeaseGrantRequest{TTL: 60}, admission.ErrOutOfMemory},
		{&pb.RangeRequest{Key: []byte("a"), Serializable: true}, nil},
		{del, nil},
		{
			txn(&pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: del}}),
			nil,
		},
		{
			txn(&pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: all}}),
			admission.ErrDeleteTooLarge,
		},
		{all, admission.ErrDeleteTooLarge},
		{&pb.DeleteRangeRequest{Key: []byte("k"), RangeEnd: []byte("k0500")}, nil},
		{all, nil},
		{txn(put(kubernetesCompactionKey)), nil},
		{&pb.CompactionRequest{Revision: 2}, nil},
	} {
		_, err := s.Requests.Wait(t.Context(), s.Requests.Begin(auth.Caller{}, c.req, nil))
		if !errors.Is(err, c.want) {
			t.Errorf("%T %v: got %v, want %v", c.req, c.req, err, c.want)
		}
	}
	if keys := s.Store.Keys(); keys != 1 {
		t.Errorf("the store has %d keys, want only %s", keys, kubernetesCompactionKey)
	}
	m.use(0)
	s.MustPut(t, "b", "1")
}

func TestValueCacheFollowsTheWorkingSet(t *testing.T) { synctest.Test(t, testValueCache) }

func testValueCache(t *testing.T) {
	m := newMachine(1 << 30)
	s := m.addMember(t)
	const keys, valueBytes = 1000, 3900
	for i := range keys {
		s.MustPut(t, fmt.Sprintf("k%04d", i), strings.Repeat("x", valueBytes))
	}
	cachedAfter := func(percent int64) int64 {
		for range 8 { // an occasional list does not grow the cache
			req := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}
			if _, err := s.Store.Range(t.Context(), req); err != nil {
				t.Fatal(err)
			}
		}
		cached := s.Store.MemoryUse().ValueCache
		m.use(percent)
		return cached
	}
	written, read := cachedAfter(0), cachedAfter(65)
	if shrunk := s.Store.MemoryUse().ValueCache; written > admission.MinCacheBytes ||
		read < keys*valueBytes || shrunk > admission.MinCacheBytes {
		t.Errorf("the cache holds %d bytes after writes, %d after misses, and %d under pressure",
			written, read, shrunk)
	}
	if cachedAfter(90); s.Store.MemoryUse().ValueCache != 0 {
		t.Error("the cache is not empty while writes are rejected")
	}
}

// Downloads share the memory for responses, which in a small budget suffices for few of them.
func TestSnapshotDownloadsWaitForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newMachine(sizing.MinBytes).addMember(t)
		s.MustPut(t, "k", "v")
		const downloads = 4
		var begun atomic.Int64
		read, ended := make(chan struct{}), make(chan error)
		for range downloads {
			go func() {
				begin := sync.OnceFunc(func() { begun.Add(1) })
				ended <- s.Snapshots.Snapshot(t.Context(), func(*pb.SnapshotResponse) error {
					begin()
					<-read
					return nil
				})
			}()
		}
		<-time.After(time.Minute) // longer than a request waits for memory
		responses := s.Admission.Budgets.Responses
		if n := begun.Load(); n != 1 || responses.Used() > responses.Limit()/2 {
			t.Errorf("%d downloads hold %d bytes", n, responses.Used())
		}
		close(read)
		for range downloads {
			if err := <-ended; err != nil {
				t.Error(err)
			}
		}
		if responses.Used() != 0 {
			t.Errorf("%d bytes remain", responses.Used())
		}
	})
}
