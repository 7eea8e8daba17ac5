package admission

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/raft/sizing"
	"github.com/kvorum/kvorum/internal/testutil/kubetest"
	"github.com/kvorum/kvorum/internal/util/budget"
)

// fakeStore has a million keys in every range.
type fakeStore struct {
	Store
	sizeBytes int64
	quotas    []store.Quota
	history   []string // the key of each byte
}

func (s *fakeStore) SizeBytes() int64      { return s.sizeBytes }
func (s *fakeStore) Quotas() []store.Quota { return s.quotas }

func (s *fakeStore) SampleHistory(int) ([]string, int64, error) {
	return slices.Clone(s.history), 1, nil
}

// Range finds that the key "attached" has the lease manyKeys.
func (*fakeStore) Range(_ context.Context, req *pb.RangeRequest) (*pb.RangeResponse, error) {
	resp := new(pb.RangeResponse)
	if string(req.Key) == "attached" {
		resp.Kvs = []*mvccpb.KeyValue{{Lease: manyKeys}}
	}
	return resp, nil
}

const manyKeys = 1e6

// RevokeCost gives each lease as many keys as its ID.
func (*fakeStore) RevokeCost(id lease.ID) mvcc.DeleteCost { return shortKeys(int64(id)) }

func (*fakeStore) Members() []store.Member { return nil }

func (*fakeStore) DeleteCost([]*pb.DeleteRangeRequest, int64) (mvcc.DeleteCost, error) {
	return shortKeys(manyKeys), nil
}

// cluster returns a cluster with a memory budget, and a storage quota of 1,000 bytes.
func (s *fakeStore) cluster() *Cluster {
	c := newController(Config{Limits: sizing.LimitsFor(128*mib, mib)})
	return c.NewCluster(Root, Member{
		Store: s, Logger: c.cfg.Logger,
		Hub:       new(watch.Hub),
		Audit:     func(proto.Message, bool) error { return nil },
		Authorize: func(context.Context, auth.Caller, proto.Message) error { return nil },
		Quota:     func() int64 { return 1000 }, Compacts: func() bool { return false },
	})
}

// runChecks takes a request through all checks, and ends it.
func runChecks(t *testing.T, c *Cluster, r Request) error {
	ticket, err := admit(c, hostA, r)
	defer ticket.Done(Outcome{At: time.Now()})
	if errors.Is(err, ErrWait) {
		return ticket.Wait(t.Context())
	}
	return err
}

func putInTxn(key string, value []byte) Request {
	op := &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: value}}
	return Request{Message: &pb.TxnRequest{Success: []*pb.RequestOp{{Request: op}}}}
}

func TestFailedAuditLogRejectsTheRequestsThatItMustRecord(t *testing.T) {
	c, full := new(fakeStore).cluster(), errors.New("disk full")
	c.member.Audit = func(_ proto.Message, write bool) error {
		if write {
			return full
		}
		return nil
	}
	for kind, want := range map[Kind]error{Write: full, Read: nil} {
		if err := runChecks(t, c, Request{Kind: kind}); !errors.Is(err, want) {
			t.Errorf("kind %d: %v, want %v", kind, err, want)
		}
	}
}

func TestExhaustedMemoryAdmitsOnlyWritesThatFreeMemory(t *testing.T) {
	c, large := new(fakeStore).cluster(), make([]byte, budget.SmallBytes)
	c.pressure.Store(int32(Rejecting))
	deleteTo := func(end string) Request {
		return Request{Message: &pb.DeleteRangeRequest{RangeEnd: []byte(end)}, Scan: true}
	}
	compactOr := func(failure *pb.RequestOp) Request {
		r := putInTxn("compact_rev_key", nil)
		r.Message.(*pb.TxnRequest).Failure = []*pb.RequestOp{failure}
		return r
	}
	read := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: new(pb.RangeRequest)}}
	write := putInTxn("a", nil).Message.(*pb.TxnRequest).Success[0]
	for name, test := range map[string]struct {
		request Request
		want    error
	}{
		"put":                  {put(1), ErrOutOfMemory},
		"transaction":          {putInTxn("a", nil), ErrOutOfMemory},
		"compaction key":       {compactOr(read), nil},
		"or another key":       {compactOr(write), ErrOutOfMemory},
		"large compaction key": {putInTxn("compact_rev_key", large), ErrOutOfMemory},
		"delete of one key":    {deleteTo(""), nil},
		"delete of many keys":  {deleteTo("z"), ErrDeleteTooLarge},
	} {
		if err := runChecks(t, c, test.request); !errors.Is(err, test.want) {
			t.Errorf("%s: %v, want %v", name, err, test.want)
		}
	}
	c.resize(sizing.LimitsFor(0, mib))
	if runChecks(t, c, deleteTo("z")) != nil {
		t.Error("a large delete was rejected without a budget")
	}
}

func TestLeaseGrowsOnlyWhileItsRevocationFitsIntoMemory(t *testing.T) {
	c := new(fakeStore).cluster()
	attach := func(key string, id int64) Request {
		return Request{Message: &pb.PutRequest{Key: []byte(key), Lease: id}}
	}
	inTxn := putInTxn("new", nil)
	inTxn.Message.(*pb.TxnRequest).Success[0].GetRequestPut().Lease = manyKeys
	for name, test := range map[string]struct {
		request Request
		want    error
	}{
		"no lease":          {attach("new", 0), nil},
		"a lease that fits": {attach("new", 100_000), nil},
		"a new key":         {attach("new", manyKeys), ErrLeaseTooLarge},
		"in a transaction":  {inTxn, ErrLeaseTooLarge},
		"an update":         {attach("attached", manyKeys), nil},
		"a move":            {attach("attached", manyKeys+1), ErrLeaseTooLarge},
	} {
		if err := runChecks(t, c, test.request); !errors.Is(err, test.want) {
			t.Errorf("%s: %v, want %v", name, err, test.want)
		}
	}
	c.used.Store(c.Limits().UsableBytes)
	if err := runChecks(t, c, attach("new", smallDeleteKeys)); err != nil {
		t.Error("a small lease:", err)
	}
	c.resize(sizing.LimitsFor(0, mib))
	if err := runChecks(t, c, inTxn); err != nil {
		t.Error("without a budget:", err)
	}
}

func TestLastTenthIsClosedToPrefixesWithTooMuchHistory(t *testing.T) {
	// With the keys that have no quota, there are five tenants, whose equal share is 200 bytes.
	s := &fakeStore{quotas: []store.Quota{
		{Prefix: "a/"}, {Prefix: "a/b/"}, {Prefix: "c/", MaxBytes: 250}, {Prefix: "d/"},
	}}
	for key, n := range map[string]int{"a/k": 200, "a/b/k": 201, "c/k": 250, "d/k": 201} {
		s.history = append(s.history, slices.Repeat([]string{key}, n)...)
	}
	const deletion = `{"metadata":{"deletionTimestamp":"2026-01-01T00:00:00Z"}}`
	padding := strings.Repeat(" ", 1000)
	for _, test := range []struct {
		sizeBytes          int64
		key, value         string
		compacts, rejected bool
	}{
		{sizeBytes: 899, key: "d/k"},
		{sizeBytes: 900, key: "d/k", rejected: true},
		{sizeBytes: 900, key: "d/k", compacts: true},
		{sizeBytes: 900, key: "a/b/k", rejected: true},
		{sizeBytes: 900, key: "a/k"},
		{sizeBytes: 900, key: "c/k"},
		{sizeBytes: 949, key: "d/k", value: deletion},
		{sizeBytes: 949, key: "d/k", value: "k8s:enc:"},
		{sizeBytes: 949, key: "d/k", value: kubetest.Compress(deletion + padding)},
		{sizeBytes: 949, key: "d/k", value: kubetest.Compress(padding), rejected: true},
		{sizeBytes: 950, key: "d/k", value: deletion, rejected: true},
	} {
		c := s.cluster()
		s.sizeBytes, c.member.Compacts = test.sizeBytes, func() bool { return test.compacts }
		err := runChecks(t, c, putInTxn(test.key, []byte(test.value)))
		if errors.Is(err, store.ErrQuotaExceeded) != test.rejected {
			t.Errorf("%+v: %v", test, err)
		}
	}
}

func TestFullProposalQueueDelaysOnlyOrdinaryWrites(t *testing.T) {
	c := new(fakeStore).cluster()
	running := send(c, hostA, Request{Size: traffic.Size{Bytes: maxProposedBytes}}, 1)
	all := send(c, hostA, put(1), 1)
	for _, r := range []Request{{Kind: Read}, {Kind: Renewal}, {Exempt: true}} {
		all = append(all, send(c, hostA, r, 1)...)
	}
	before := all.queued()
	if running.done(); before != 1 || all.queued() != 0 {
		t.Errorf("%d requests waited, and %d still do; want 1 and 0", before, all.queued())
	}
}

func TestRenewalsAndHealthChecksDoNotWaitForCPU(t *testing.T) {
	inBubble(t, Fairness{}, func(t *testing.T, c *Cluster) {
		contend(c)
		if send(c, hostA, Request{Kind: Read}, 2*minWindow).queued() == 0 {
			t.Fatal("the window is not full")
		}
		for _, r := range []Request{{Kind: Renewal}, {Kind: Read, Exempt: true}} {
			if _, err := admit(c, hostA, r); err != nil {
				t.Errorf("%+v: %v", r, err)
			}
		}
	})
}

func TestOnlyAStalledDownloadLosesItsSlot(t *testing.T) {
	inBubble(t, Fairness{}, func(t *testing.T, c *Cluster) {
		begin := func(abort func()) *Download {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			d, err := c.BeginDownload(WithAbort(ctx, abort))
			if err != nil {
				t.Fatal(err)
			}
			return d
		}
		for range maxDownloads - 1 {
			d := begin(func() { t.Error("a working download was aborted") })
			_ = d.Send(func() error { return nil })
		}
		aborted, start := false, time.Now()
		_ = begin(func() { aborted = true }).Send(func() error {
			begin(nil)
			return nil
		})
		if waited := time.Since(start); !aborted || waited != downloadStall {
			t.Errorf("aborted: %t, after %v", aborted, waited)
		}
	})
}
