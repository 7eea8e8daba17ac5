package differential

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/client/v3/mirror"
	"go.etcd.io/etcd/client/v3/namespace"
	"go.etcd.io/etcd/client/v3/ordering"
)

// op sends one operation through etcd's client and records the result, including the client's error
// type.
func (s *script) op(kv clientv3.KV, label string, op clientv3.Op) {
	ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
	defer cancel()
	resp, err := kv.Do(ctx, op)
	s.record(label, renderOp(resp, err))
}

func renderOp(resp clientv3.OpResponse, err error) string {
	switch {
	case err != nil:
		return renderClientError(err)
	case resp.Get() != nil:
		return render((*pb.RangeResponse)(resp.Get()), nil)
	case resp.Put() != nil:
		return render((*pb.PutResponse)(resp.Put()), nil)
	case resp.Del() != nil:
		return render((*pb.DeleteRangeResponse)(resp.Del()), nil)
	default:
		return render((*pb.TxnResponse)(resp.Txn()), nil)
	}
}

// renderClientError formats an error with the type and code that programs check.
func renderClientError(err error) string {
	var known rpctypes.EtcdError
	if errors.As(err, &known) {
		return fmt.Sprintf("%T with code %v: %v", known, known.Code(), err)
	}
	return fmt.Sprintf("%T: %v", err, err)
}

func TestClientOperations(t *testing.T) {
	compare(t, func(s *script) {
		kv := s.side.client
		for i, key := range []string{"a/1", "a/2", "a/3", "b/1"} {
			s.op(kv, "put "+key, clientv3.OpPut(key, fmt.Sprint(i), clientv3.WithPrevKV()))
		}
		s.op(kv, "put again", clientv3.OpPut("a/1", "again", clientv3.WithPrevKV()))
		s.op(kv, "keep the value", clientv3.OpPut("a/1", "", clientv3.WithIgnoreValue()))
		prefix := clientv3.WithPrefix()
		for _, c := range []struct {
			ask  string
			opts []clientv3.OpOption
		}{
			{"prefix", []clientv3.OpOption{prefix}},
			{"from key", []clientv3.OpOption{clientv3.WithFromKey()}},
			{"range", []clientv3.OpOption{clientv3.WithRange("a/3")}},
			{"count", []clientv3.OpOption{prefix, clientv3.WithCountOnly()}},
			{"keys", []clientv3.OpOption{prefix, clientv3.WithKeysOnly()}},
			{"limit", []clientv3.OpOption{prefix, clientv3.WithLimit(2)}},
			{"earlier", []clientv3.OpOption{prefix, clientv3.WithRev(s.base + 2)}},
			{"newest", clientv3.WithLastRev()},
			{"oldest", clientv3.WithFirstRev()},
			{"created last", clientv3.WithLastCreate()},
			{"created first", clientv3.WithFirstCreate()},
			{"first", clientv3.WithFirstKey()},
			{"last", clientv3.WithLastKey()},
		} {
			s.op(kv, "get "+c.ask, clientv3.OpGet("a/", c.opts...))
		}
		s.op(kv, "delete", clientv3.OpDelete("a/1", clientv3.WithPrevKV()))
		s.op(kv, "delete all", clientv3.OpDelete("a/", prefix))
		s.op(kv, "transaction", clientv3.OpTxn(
			[]clientv3.Cmp{
				clientv3.Compare(clientv3.Value("b/1"), "=", "3"),
				clientv3.Compare(clientv3.CreateRevision("none"), "=", 0),
			},
			[]clientv3.Op{
				clientv3.OpPut("b/2", "x"), clientv3.OpGet("b/", prefix),
				clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpDelete("b/1")}, nil),
			},
			[]clientv3.Op{clientv3.OpGet("b/")}))
	})
}

// TestClientErrors checks that etcd's client maps each error to its rpctypes value.
func TestClientErrors(t *testing.T) {
	compare(t, func(s *script) {
		kv := s.side.client
		s.op(kv, "put", clientv3.OpPut("k", "1"))
		s.op(kv, "put", clientv3.OpPut("k", "2"))
		s.op(kv, "compact", clientv3.OpPut("k", "3"))
		_, err := kv.Compact(s.ctx, s.base+2)
		s.record("compact", fmt.Sprint(err))
		for _, c := range []struct {
			ask  string
			op   clientv3.Op
			want error
		}{
			{"empty key", clientv3.OpPut("", "x"), rpctypes.ErrEmptyKey},
			{"compacted", clientv3.OpGet("k", clientv3.WithRev(s.base+1)), rpctypes.ErrCompacted},
			{"future", clientv3.OpGet("k", clientv3.WithRev(s.base+100)), rpctypes.ErrFutureRev},
			{
				"value given", clientv3.OpPut("k", "x", clientv3.WithIgnoreValue()),
				rpctypes.ErrValueProvided,
			},
			{
				"no such key", clientv3.OpPut("absent", "", clientv3.WithIgnoreValue()),
				rpctypes.ErrKeyNotFound,
			},
			{
				"no such lease", clientv3.OpPut("k", "x", clientv3.WithLease(99)),
				rpctypes.ErrLeaseNotFound,
			},
			{
				"too large", clientv3.OpPut("k", strings.Repeat("x", 1600<<10)),
				rpctypes.ErrRequestTooLarge,
			},
			{
				"duplicate",
				clientv3.OpTxn(nil,
					[]clientv3.Op{clientv3.OpPut("d", "1"), clientv3.OpPut("d", "2")},
					nil), rpctypes.ErrDuplicateKey,
			},
			{"too many", clientv3.OpTxn(nil, manyPuts(129), nil), rpctypes.ErrTooManyOps},
		} {
			ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
			_, err := kv.Do(ctx, c.op)
			cancel()
			s.record(c.ask,
				fmt.Sprintf("%s; recognised: %v", renderClientError(err), errors.Is(err, c.want)))
		}
	})
}

func manyPuts(n int) (out []clientv3.Op) {
	for i := range n {
		out = append(out, clientv3.OpPut(fmt.Sprint("many", i), ""))
	}
	return out
}

// TestClientHelpers runs the client packages that use only the KV service.
func TestClientHelpers(t *testing.T) {
	compare(t, func(s *script) {
		prefixed := namespace.NewKV(s.side.client, "tenant/")
		s.op(prefixed, "namespaced put", clientv3.OpPut("k", "v"))
		s.op(prefixed, "namespaced get", clientv3.OpGet("", clientv3.WithPrefix()))
		s.op(s.side.client, "whole key", clientv3.OpGet("tenant/k"))
		ordered := ordering.NewKV(s.side.client,
			func(clientv3.Op, clientv3.OpResponse, int64) error { return nil })
		s.op(ordered, "ordered get", clientv3.OpGet("tenant/", clientv3.WithPrefix()))

		for i := range 3 {
			resp, err := concurrency.NewSTM(s.side.client, func(tx concurrency.STM) error {
				tx.Put("counter", tx.Get("counter")+"+")
				return nil
			})
			s.record(fmt.Sprint("software transaction ", i),
				fmt.Sprint(resp != nil && resp.Succeeded, err))
		}
		s.op(s.side.client, "counter", clientv3.OpGet("counter"))

		syncer := mirror.NewSyncer(s.side.client, "", 0)
		pages, errs := syncer.SyncBase(s.ctx)
		for page := range pages {
			s.record("mirror", render((*pb.RangeResponse)(page), nil))
		}
		s.record("mirror ended", fmt.Sprint(<-errs))
	})
}
