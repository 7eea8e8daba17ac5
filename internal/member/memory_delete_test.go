package member_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/raft/sizing"
)

func longKey(i int) string { return fmt.Sprintf("k%03d", i) + strings.Repeat("x", 100_000) }

func TestDeleteOfLongKeysMustFitIntoMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(sizing.MinBytes)
		s := m.addMember(t)
		const keys = 60
		for i := range keys {
			s.MustPut(t, longKey(i), "v")
		}
		upTo := func(i int, prevKV bool) *pb.DeleteRangeRequest {
			end := fmt.Appendf(nil, "k%03d", i)
			return &pb.DeleteRangeRequest{Key: []byte("k"), RangeEnd: end, PrevKv: prevKV}
		}
		for i, step := range []struct {
			freeBytes int64
			del       *pb.DeleteRangeRequest
			want      error
		}{
			{0, upTo(10, false), nil},
			{10 << 20, upTo(keys, false), admission.ErrDeleteTooLarge},
			{35 << 20, upTo(keys, true), admission.ErrDeleteTooLarge},
			{35 << 20, upTo(keys, false), nil},
		} {
			m.use(100 - 100*step.freeBytes/m.Limits().UsableBytes)
			op := &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: step.del}
			txn := &pb.TxnRequest{Success: []*pb.RequestOp{{Request: op}}}
			if _, err := s.Keys.Txn(t.Context(), txn); !errors.Is(err, step.want) {
				t.Errorf("step %d: got %v, want %v", i, err, step.want)
			}
		}
	})
}

func TestLeaseTakesOnlyTheLongKeysThatItCanDelete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(sizing.MinBytes)
		s := m.addMember(t)
		grant, err := s.Leases.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 600})
		if err != nil {
			t.Fatal(err)
		}
		m.use(50)
		put := func(i int, lease int64) error {
			_, err := s.Keys.Put(t.Context(), &pb.PutRequest{Key: []byte(longKey(i)), Lease: lease})
			return err
		}
		attached := 0
		for attached < 100 && put(attached, grant.ID) == nil {
			attached++
		}
		if err := put(attached, grant.ID); attached < 20 ||
			!errors.Is(err, admission.ErrLeaseTooLarge) {
			t.Fatalf("after %d keys: %v", attached, err)
		}
		if err := errors.Join(put(0, 0), put(attached, grant.ID)); err != nil {
			t.Error("after a key was detached:", err)
		}
	})
}
