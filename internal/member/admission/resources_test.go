package admission

import (
	"context"
	"errors"
	"strings"
	"testing"
	"unsafe"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/sizing"
)

// fakeShares takes each key for a resource. It has no space for the key "full".
type fakeShares struct{ reserved, leased int64 }

func (*fakeShares) ResourceOf(req proto.Message) string { return string(req.(*pb.PutRequest).Key) }
func (*fakeShares) TryReserve(int64) bool               { return false }
func (*fakeShares) Predict(Forecast) (bool, error)      { return false, nil }
func (s *fakeShares) LeasedKeyBytes() int64             { return s.leased }
func (s *fakeShares) Release(costBytes int64)           { s.reserved -= costBytes }

func (s *fakeShares) Reserve(_ context.Context, req proto.Message, costBytes int64) error {
	if s.ResourceOf(req) == "full" {
		return store.ErrNoSpace
	}
	s.reserved += costBytes
	return nil
}

func putOf(resource string, cost float64) Request {
	r := put(cost)
	r.Message = &pb.PutRequest{Key: []byte(resource)}
	return r
}

func TestOnlyTheSaturatingResourceWaits(t *testing.T) {
	inBubble(t, Fairness{}, func(t *testing.T, c *Cluster) {
		c.member.Shares = new(fakeShares)
		flood := send(c, hostA, putOf("reports", minResourceWindow/4), 10)
		others := append(send(c, hostA, putOf("leases", 1), 10), send(c, hostA, put(64), 10)...)
		if flood.queued() != 6 || others.queued() != 0 {
			t.Fatalf("queued %d of the flood and %d others", flood.queued(), others.queued())
		}
		flood[:2].done()
		if flood.queued() != 4 {
			t.Errorf("%d writes are queued after two have ended", flood.queued())
		}
	})
}

func TestReservedSpaceIsReleased(t *testing.T) {
	c, shares := new(fakeStore).cluster(), new(fakeShares)
	c.member.Shares = shares
	for key, want := range map[string]error{"full": store.ErrNoSpace, "pods": nil} {
		if err := runChecks(t, c, putOf(key, 1)); !errors.Is(err, want) || shares.reserved != 0 {
			t.Errorf("%s: %v, with %d bytes still reserved", key, err, shares.reserved)
		}
	}
}

func TestResourceDoesNotKeepTheKeyInMemory(t *testing.T) {
	var r resources
	key := "/registry/pods/" + strings.Repeat("x", 1<<20)
	r.shareOf(key[:len("/registry/pods/")])
	for prefix := range r.byPrefix {
		if unsafe.StringData(prefix) == unsafe.StringData(key) {
			t.Error("the prefix refers to the memory of the key")
		}
	}
}

func TestMembersDivideTheMemoryForLeasedKeys(t *testing.T) {
	c := New(Config{Limits: sizing.Limits{TotalBytes: 1000, UsableBytes: 900}})
	var members []*Cluster
	for id, leased := range []int64{250, 10, 0} {
		m := c.NewCluster(uint64(id), Member{Shares: &fakeShares{leased: leased}})
		c.members[m] = struct{}{}
		members = append(members, m)
	}
	c.sampleLeasedKeysLocked()
	for i, want := range []int64{290, 150, 150} {
		if got := members[i].LeasedKeyMemory(); got != want {
			t.Errorf("member %d may use %d bytes, want %d", i, got, want)
		}
	}
}
