package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/replica/group"
)

func setQuota(prefix string, maxKeys, maxBytes int64) *pb.InternalRaftRequest {
	req := new(pb.InternalRaftRequest)
	command.SetExtension(req, command.Extension{
		Quota: &command.QuotaChange{Prefix: prefix, MaxKeys: maxKeys, MaxBytes: maxBytes},
	})
	return req
}

// upgradedStore returns an empty store at feature level 1.
func upgradedStore(t testing.TB) *Store {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	t.Cleanup(func() { mustClose(t, s) })
	mustApply(t, s, upgradeTo(s, 1))
	return s
}

func opDelete(key, end string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{
		RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)},
	}}
}

func txnOf(ops ...*pb.RequestOp) *pb.TxnRequest { return &pb.TxnRequest{Success: ops} }

func showQuotas(s *Store) string {
	var out []string
	for _, q := range s.Quotas() {
		out = append(out, fmt.Sprintf("%q %d/%d %d/%d", q.Prefix, q.Keys, q.MaxKeys, q.Bytes,
			q.MaxBytes))
	}
	return strings.Join(out, ", ")
}

func TestQuotaScenario(t *testing.T) {
	s := upgradedStore(t)
	expiry := new(pb.InternalRaftRequest)
	command.SetExtension(expiry, command.Extension{Term: 1, Expired: []lease.ID{7}})
	for i, step := range []struct {
		req        any
		err, usage string
	}{
		{txnOf(opPut(put("a/1", "x")), opPut(put("a/2", "x")), opPut(put("a/3", "x"))), "", ""},
		{setQuota("a/", 2, 10), "", `"a/" 3/2 12/10`}, // below the current usage
		{put("a/4", ""), `"a/" limits its keys to 2, and this write needs 4`, `"a/" 3/2 12/10`},
		{put("a/1", "xx"), `its bytes to 10, and this write needs 13`, `"a/" 3/2 12/10`},
		{put("a/1", "y"), "", `"a/" 3/2 12/10`},
		{put("a/1", ""), "", `"a/" 3/2 11/10`},
		{put("a0", "outside"), "", `"a/" 3/2 11/10`},
		{txnOf(opPut(put("a/4", "")), opDelete("a/1", "")), "", `"a/" 3/2 11/10`},
		{txnOf(opPut(put("b", "")), opPut(put("a/5", ""))), "needs 4", `"a/" 3/2 11/10`},
		{del("a/2"), "", `"a/" 2/2 7/10`},
		{setQuota("a/b/", 5, 0), "", `"a/" 2/2 7/10, "a/b/" 0/5 0/0`},
		{put("a/b/1", ""), `"a/" limits its keys`, `"a/" 2/2 7/10, "a/b/" 0/5 0/0`},
		{setQuota("a/", 9, 0), "", `"a/" 2/9 7/0, "a/b/" 0/5 0/0`},
		{grant(7, 5), "", `"a/" 2/9 7/0, "a/b/" 0/5 0/0`},
		{leased("a/b/1", 7), "", `"a/" 3/9`},
		{expiry, "", `"a/" 2/9 7/0, "a/b/" 0/5 0/0`},
		{setQuota("a/", 0, 0), "", `"a/b/" 0/5 0/0`},
		{setQuota("a/", 0, 0), "has no quota", `"a/b/" 0/5 0/0`},
	} {
		revision := s.Revision()
		err := apply(t, s, step.req)[0].Err
		if (err == nil) != (step.err == "") || !strings.Contains(fmt.Sprint(err), step.err) ||
			!strings.HasPrefix(showQuotas(s), step.usage) {
			t.Fatalf("step %d: %v; %s; want %s; %s", i, err, showQuotas(s), step.err, step.usage)
		}
		if err != nil && (s.Revision() != revision || errors.Is(err, ErrNoSpace)) {
			t.Fatalf("step %d: %v changed the revision, or is ErrNoSpace", i, err)
		}
	}
}

// TestQuotaWithPutThenDelete covers the only overlap that a valid transaction can have: a nested
// transaction deletes a key that an earlier nested transaction has put.
func TestQuotaWithPutThenDelete(t *testing.T) {
	s := upgradedStore(t)
	mustApply(t, s, setQuota("a/", 2, 10), put("a/1", "1234567"))
	putThenDelete := func(key, value string) *pb.TxnRequest {
		return txnOf(opTxn(txnOf(opPut(put(key, value)))), opTxn(txnOf(opDelete(key, ""))))
	}
	if err := apply(t, s, putThenDelete("a/2", "x"))[0].Err; err != nil {
		t.Errorf("a transaction without a net effect: %v", err)
	}
	grow := putThenDelete("a/1", "")
	grow.Success = append(grow.Success, opPut(put("a/2", "12345678")))
	if err := apply(t, s, grow)[0].Err; !errors.Is(err, ErrQuotaExceeded) {
		t.Errorf("the old value was credited twice: %v; %s", err, showQuotas(s))
	}
}

func TestQuotaLimits(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	if err := apply(t, s, setQuota("a", 1, 0))[0].Err; !errors.Is(err, ErrFeatureLevel) {
		t.Errorf("at level 0: %v", err)
	}
	reqs := []any{upgradeTo(s, 1)}
	for i := range MaxQuotas {
		reqs = append(reqs, setQuota(fmt.Sprint(i), 1, 0))
	}
	mustApply(t, s, append(reqs, setQuota("0", 2, 0))...)
	for want, req := range map[error]*pb.InternalRaftRequest{
		ErrTooManyQuotas:  setQuota("a", 1, 0),
		ErrInvalidRequest: setQuota(strings.Repeat("a", keyspace.MaxQuotaPrefixBytes+1), 1, 0),
	} {
		if err := apply(t, s, req)[0].Err; !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

// randomTenantRequest returns a request on a small set of keys with nested prefixes.
func randomTenantRequest(rng *rand.Rand) any {
	word := func(length int) string {
		b := make([]byte, length)
		for i := range b {
			b[i] = "\x00a\xff"[rng.IntN(3)]
		}
		return string(b)
	}
	key := func() string { return word(1 + rng.IntN(3)) }
	switch rng.IntN(8) {
	case 0:
		return setQuota(word(rng.IntN(3)), rng.Int64N(2)*rng.Int64N(8),
			rng.Int64N(2)*rng.Int64N(30))
	case 1:
		return del(key())
	case 2, 3, 4:
		return put(key(), word(rng.IntN(5)))
	}
	txn := txnOf()
	for range 1 + rng.IntN(5) {
		op := opPut(put(key(), word(rng.IntN(5))))
		if rng.IntN(3) == 0 {
			op = opDelete(key(), word(rng.IntN(3)))
		}
		if rng.IntN(4) == 0 {
			op = opTxn(txnOf(op))
		}
		txn.Success = append(txn.Success, op)
	}
	return txn
}

func allKeys(t *testing.T, s *Store) []*mvccpb.KeyValue {
	resp, err := s.Range(t.Context(), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	if err != nil {
		t.Fatal(err)
	}
	return resp.Kvs
}

func countUsage(kvs []*mvccpb.KeyValue, prefix string) (u mvcc.Usage) {
	for _, kv := range kvs {
		if strings.HasPrefix(string(kv.Key), prefix) {
			u = u.Add(mvcc.Usage{Keys: 1, Bytes: int64(len(kv.Key) + len(kv.Value))})
		}
	}
	return u
}

// TestQuotasAgainstNaiveCount executes each request on a store without quotas, counts the keys
// before and after, and derives from the counts whether the request must be rejected.
func TestQuotasAgainstNaiveCount(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	s, free := upgradedStore(t), upgradedStore(t)
	rejected := 0
	for step := range scale(3000) {
		req, before := randomTenantRequest(rng), allKeys(t, s)
		want := false
		if _, isQuota := req.(*pb.InternalRaftRequest); !isQuota {
			reset := []any{&pb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}}
			for _, kv := range before {
				reset = append(reset, &pb.PutRequest{Key: kv.Key, Value: kv.Value})
			}
			apply(t, free, append(reset, req, compact(free.Revision()))...)
			after := allKeys(t, free)
			for _, q := range s.Quotas() {
				was, is := countUsage(before, q.Prefix), countUsage(after, q.Prefix)
				want = want || (q.MaxKeys > 0 && is.Keys > max(was.Keys, q.MaxKeys)) ||
					(q.MaxBytes > 0 && is.Bytes > max(was.Bytes, q.MaxBytes))
			}
		}
		if err := apply(t, s, req)[0].Err; errors.Is(err, ErrQuotaExceeded) != want {
			t.Fatalf("step %d: %v: %v, want a rejection: %t; %s", step, req, err, want,
				showQuotas(s))
		}
		if want {
			rejected++
		}
		after := allKeys(t, s)
		for _, q := range s.Quotas() {
			if counted := countUsage(after, q.Prefix); q.Usage != counted {
				t.Fatalf("step %d: usage of %q is %v, want %v", step, q.Prefix, q.Usage, counted)
			}
		}
	}
	if rejected < int(scale(300)) {
		t.Errorf("only %d requests were rejected", rejected)
	}
}

// TestQuotasAgreeAcrossMembers applies the same log entry by entry, on the quick path, in one call,
// and after a snapshot whose keys are indexed on disk.
func TestQuotasAgreeAcrossMembers(t *testing.T) {
	for seed := range scale(12) {
		rng := rand.New(rand.NewPCG(seed, 3))
		single, quick, batched := upgradedStore(t), upgradedStore(t), upgradedStore(t)
		opts := testOptions(vfs.NewMem())
		opts.IndexBytes, opts.IndexBuildBytes = 1, 1
		restored := mustCreate(t, opts)
		var log []group.Entry
		const entries, snapshotAt = 60, 54
		for i := range entries {
			e := group.Entry{Index: single.Position().Index + group.Index(i+1), Term: 1}
			e.Commands = commands(t, randomTenantRequest(rng))
			log = append(log, e)
		}
		for i, e := range log {
			if i == snapshotAt {
				transfer(t, single, restored)
			}
			applyEntry(t, single, e)
			if ok, err := quick.ApplyQuick(log[i:i+1], single.Position()); err != nil {
				t.Fatal(err)
			} else if !ok {
				applyEntry(t, quick, e)
			}
		}
		if err := errors.Join(batched.Apply(log, single.Position()),
			restored.Apply(log[snapshotAt:], single.Position())); err != nil {
			t.Fatal(err)
		}
		for i, s := range []*Store{quick, batched, restored} {
			if s.Hash() != single.Hash() || showQuotas(s) != showQuotas(single) ||
				s.FeatureLevel() != 1 {
				t.Errorf("seed %d, store %d: %s, want %s", seed, i, showQuotas(s),
					showQuotas(single))
			}
		}
		mustClose(t, restored)
	}
}

func TestQuotaAuthorization(t *testing.T) {
	s := upgradedStore(t)
	mustApply(t, s, authUser("ada"), authUser("root"))
	for _, role := range []string{"root", "tenant"} {
		mustApply(t, s, &pb.InternalRaftRequest{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: role}})
	}
	mustApply(t, s, authGrant("root", "root"), authGrant("ada", "tenant"),
		authPermission("tenant", "a/b/", "a/b0"), setQuota("a/", 0, 20), setQuota("a/b/", 1, 0),
		put("a/b/1", ""), &pb.InternalRaftRequest{AuthEnable: &pb.AuthEnableRequest{}})
	asAda := func(req *pb.InternalRaftRequest) error {
		req.Header = &pb.RequestHeader{Username: "ada", AuthRevision: s.Auth().Revision()}
		return apply(t, s, req)[0].Err
	}
	before := s.Quotas()
	if err := asAda(setQuota("a/b/", 9, 0)); err == nil || !slices.Equal(before, s.Quotas()) {
		t.Errorf("a user without the root role changed a quota: %v", err)
	}
	err := asAda(&pb.InternalRaftRequest{Put: put("a/b/2", "")})
	if e, ok := errors.AsType[*QuotaError](err); !ok || e.Prefix != "a/b/" {
		t.Errorf("quota of a readable prefix: %v", err)
	}
	err = asAda(&pb.InternalRaftRequest{Put: put("a/b/1", strings.Repeat("v", 20))})
	if _, named := errors.AsType[*QuotaError](err); named || !errors.Is(err, ErrQuotaExceeded) {
		t.Errorf("quota of a prefix that the user may not read: %v", err)
	}
}

func FuzzDecodeQuota(f *testing.F) {
	f.Add((&Quota{ID: 1, MaxKeys: 5, Usage: mvcc.Usage{Keys: 2, Bytes: 300}}).encode())
	f.Add([]byte{1, 2})
	f.Fuzz(func(t *testing.T, value []byte) {
		q, err := decodeQuota([]byte(metaQuota+"a"), value)
		if err != nil {
			return
		}
		if again, err := decodeQuota(q.key(), q.encode()); err != nil || again != q {
			t.Errorf("%+v became %+v, %v", q, again, err)
		}
	})
}
