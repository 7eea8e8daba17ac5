package differential

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/client/v3/leasing"
	"go.etcd.io/etcd/client/v3/mirror"
	"go.etcd.io/etcd/client/v3/namespace"
	"go.etcd.io/etcd/client/v3/ordering"
)

// TestSoftwareTransactions has several clients increment two keys that must stay equal, at each STM
// isolation level.
func TestSoftwareTransactions(t *testing.T) {
	const workers, each = 4, 8
	compare(t, func(s *script) {
		for _, isolation := range []concurrency.Isolation{
			concurrency.SerializableSnapshot, concurrency.Serializable, concurrency.RepeatableReads,
		} {
			a, b := fmt.Sprint("a", isolation), fmt.Sprint("b", isolation)
			var wg sync.WaitGroup
			errs := make([]error, workers)
			for w := range workers {
				wg.Go(func() {
					for range each {
						_, err := concurrency.NewSTM(s.side.client, func(tx concurrency.STM) error {
							n, _ := strconv.Atoi(tx.Get(a))
							m, _ := strconv.Atoi(tx.Get(b))
							if n != m {
								return fmt.Errorf("saw %d and %d", n, m)
							}
							tx.Put(a, strconv.Itoa(n+1))
							tx.Put(b, strconv.Itoa(m+1))
							return nil
						}, concurrency.WithIsolation(isolation), concurrency.WithPrefetch(a,
							b), concurrency.WithAbortContext(s.ctx))
						errs[w] = errors.Join(errs[w], err)
					}
				})
			}
			wg.Wait()
			s.record(fmt.Sprint("isolation ", isolation), fmt.Sprint(errors.Join(errs...)))
			s.op(s.side.client, "the first", clientv3.OpGet(a))
			s.op(s.side.client, "the other", clientv3.OpGet(b))
		}
	})
}

// guardedWrites writes a key in transactions guarded by mutex ownership until one fails. It returns
// the revision of the last successful write.
func guardedWrites(
	ctx context.Context, c *clientv3.Client, m *concurrency.Mutex, key, value string,
) (last int64, err error) {
	for {
		resp, err := c.Txn(ctx).If(m.IsOwner()).Then(clientv3.OpPut(key, value)).Commit()
		if err != nil || !resp.Succeeded {
			return last, err
		}
		last = resp.Header.Revision
	}
}

// TestStaleLockHolderNeverWrites lets a lock holder's lease expire while it keeps sending fenced
// writes, and another client acquires the lock. None of the first client's writes may succeed after
// its key is deleted, and all must precede the second client's.
func TestStaleLockHolderNeverWrites(t *testing.T) {
	compare(t, func(s *script) {
		ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
		defer cancel()
		c := s.side.client
		stale, err := concurrency.NewSession(c, concurrency.WithTTL(1),
			concurrency.WithContext(ctx))
		s.record("a session", fmt.Sprint(err))
		fresh, err2 := concurrency.NewSession(c, concurrency.WithTTL(60),
			concurrency.WithContext(ctx))
		s.record("another session", fmt.Sprint(err2))
		if err != nil || err2 != nil {
			return
		}
		first, second := concurrency.NewMutex(stale, "lock"), concurrency.NewMutex(fresh, "lock")
		s.record("lock", fmt.Sprint(first.Lock(ctx)))
		fence := clientv3.Compare(clientv3.ModRevision(first.Key()), "=", first.Header().Revision)
		resp, err := c.Txn(ctx).If(fence).Then(clientv3.OpPut("guarded", "fence")).Commit()
		s.record("write with the fencing revision", fmt.Sprint(resp != nil && resp.Succeeded, err))
		stale.Orphan()
		type end struct {
			last int64
			err  error
		}
		ended := make(chan end, 1)
		go func() {
			last, err := guardedWrites(ctx, c, first, "guarded", "first")
			ended <- end{last, err}
		}()
		s.record("lock after the lease has expired", fmt.Sprint(second.Lock(ctx)))
		resp, err = c.Txn(ctx).If(second.IsOwner()).Then(clientv3.OpPut("guarded",
			"second")).Commit()
		s.record("the new holder writes", fmt.Sprint(resp != nil && resp.Succeeded, err))
		e := <-ended
		s.record("the stale holder is rejected", fmt.Sprint(e.err))
		if resp != nil {
			s.record("the stale holder wrote, and only before the new one",
				fmt.Sprint(e.last > 0, e.last < resp.Header.Revision))
		}
		resp, err = c.Txn(ctx).If(fence).Then(clientv3.OpPut("guarded", "stale")).Commit()
		s.record("the stale fencing revision writes",
			fmt.Sprint(resp != nil && resp.Succeeded, err))
		s.record("unlock what is lost", fmt.Sprint(first.Unlock(ctx)))
		get, err := c.Get(ctx, "guarded")
		s.record("guarded",
			fmt.Sprint(get != nil && len(get.Kvs) == 1 &&
				string(get.Kvs[0].Value) == "second", err))
		s.record("end the session", fmt.Sprint(fresh.Close()))
	})
}

// TestNamespaces runs two tenants under separate prefixes, with keys, watches, leases and
// transactions.
func TestNamespaces(t *testing.T) {
	compare(t, func(s *script) {
		ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
		defer cancel()
		c := s.side.client
		kv, watcher, lessor := namespace.NewKV(c, "one/"), namespace.NewWatcher(c, "one/"),
			namespace.NewLease(c, "one/")
		other := namespace.NewKV(c, "two/")
		events := watcher.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(s.base+1),
			clientv3.WithPrevKV())
		s.op(kv, "put", clientv3.OpPut("k", "1"))
		s.op(other, "put elsewhere", clientv3.OpPut("k", "x"))
		lease, err := lessor.Grant(ctx, 600)
		if err != nil {
			s.record("grant", err.Error())
			return
		}
		s.op(kv, "put with a lease", clientv3.OpPut("leased", "1", clientv3.WithLease(lease.ID)))
		s.record("a transaction", func() string {
			resp, err := kv.Txn(ctx).If(clientv3.Compare(clientv3.Value("k"), "=",
				"1")).Then(clientv3.OpPut("k", "2"),
				clientv3.OpGet("", clientv3.WithPrefix(), clientv3.WithKeysOnly())).Commit()
			if err != nil {
				return err.Error()
			}
			text := fmt.Sprint(resp.Succeeded)
			for _, k := range resp.Responses[1].GetResponseRange().Kvs {
				text += " " + string(k.Key)
			}
			return text
		}())
		left, err := lessor.TimeToLive(ctx, lease.ID, clientv3.WithAttachedKeys())
		if err == nil {
			s.record("attached keys", fmt.Sprintf("%q", left.Keys))
		}
		_, err = lessor.Revoke(ctx, lease.ID)
		s.record("revoke", fmt.Sprint(err))
		s.op(kv, "delete all", clientv3.OpDelete("", clientv3.WithPrefix()))
		s.record("events", describeEvents(events, 5))
		s.op(c, "what is left", clientv3.OpGet("", clientv3.WithPrefix()))
	})
}

// describeEvents reads and formats count events from a watch.
func describeEvents(events clientv3.WatchChan, count int) (text string) {
	for n := 0; n < count; {
		resp, ok := <-events
		if err := resp.Err(); !ok || err != nil {
			return text + fmt.Sprintf("the watch ended: %v", err)
		}
		for _, e := range resp.Events {
			n++
			text += fmt.Sprintf("%v %s=%s (created %d, modified %d, was %s)\n", e.Type, e.Kv.Key,
				e.Kv.Value, e.Kv.CreateRevision, e.Kv.ModRevision, e.PrevKv.GetValue())
		}
	}
	return text
}

// TestLeasingCache runs etcd's leasing cache, which serves a client's own keys locally until
// another client writes them.
func TestLeasingCache(t *testing.T) {
	compare(t, func(s *script) {
		ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
		defer cancel()
		one, closeOne, err := leasing.NewKV(s.side.client, "leasing/")
		if err != nil {
			s.record("make a cache", err.Error())
			return
		}
		defer closeOne()
		two, closeTwo, err := leasing.NewKV(s.side.client, "leasing/")
		if err != nil {
			s.record("make a cache", err.Error())
			return
		}
		defer closeTwo()
		value := func(kv clientv3.KV) string {
			resp, err := kv.Get(ctx, "k")
			if err != nil || len(resp.Kvs) == 0 {
				return fmt.Sprint(resp != nil, err)
			}
			return fmt.Sprintf("%s, version %d", resp.Kvs[0].Value, resp.Kvs[0].Version)
		}
		_, err = one.Put(ctx, "k", "1")
		s.record("put", fmt.Sprint(err))
		s.record("get, which takes the key", value(one))
		s.record("get from the cache", value(one))
		_, err = one.Put(ctx, "k", "2")
		s.record("put by the owner", fmt.Sprint(err))
		s.record("get by the owner", value(one))
		_, err = two.Put(ctx, "k", "3")
		s.record("put by the other, which takes it away", fmt.Sprint(err))
		s.record("get by the former owner", value(one))
		s.record("get by the other", value(two))
		txn, err := two.Txn(ctx).If(clientv3.Compare(clientv3.Version("k"), "=",
			3)).Then(clientv3.OpPut("k", "4")).Else(clientv3.OpGet("k")).Commit()
		s.record("transaction", fmt.Sprint(txn != nil && txn.Succeeded, err))
		_, err = one.Delete(ctx, "k")
		s.record("delete", fmt.Sprint(err))
		s.record("get what is deleted", value(two))
	})
}

// TestOrdering checks that a client is never served a revision older than one it has seen.
func TestOrdering(t *testing.T) {
	compare(t, func(s *script) {
		violations := 0
		kv := ordering.NewKV(s.side.client, func(clientv3.Op, clientv3.OpResponse, int64) error {
			violations++
			return nil
		})
		for i := range 12 {
			s.op(kv, "put", clientv3.OpPut("k", strconv.Itoa(i)))
			s.op(kv, "get", clientv3.OpGet("k"))
		}
		s.record("violations", strconv.Itoa(violations))
	})
}

// TestMirrorUpdates copies a prefix as it changes.
func TestMirrorUpdates(t *testing.T) {
	compare(t, func(s *script) {
		ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
		defer cancel()
		c := s.side.client
		for i := range 3 {
			s.op(c, "put", clientv3.OpPut(fmt.Sprint("src/", i), "x"))
		}
		syncer := mirror.NewSyncer(c, "src/", 0)
		pages, errs := syncer.SyncBase(ctx)
		copied := map[string]string{}
		for page := range pages {
			for _, kv := range page.Kvs {
				copied[string(kv.Key)] = string(kv.Value)
			}
		}
		s.record("base", fmt.Sprint(copied, <-errs))
		updates := syncer.SyncUpdates(ctx)
		s.op(c, "put", clientv3.OpPut("src/1", "y"))
		s.op(c, "delete", clientv3.OpDelete("src/2"))
		s.op(c, "txn",
			clientv3.OpTxn(nil,
				[]clientv3.Op{clientv3.OpPut("src/3", "z"), clientv3.OpPut("src/4", "z")}, nil))
		for n := 0; n < 4; {
			resp, ok := <-updates
			if !ok || resp.Err() != nil {
				s.record("updates", fmt.Sprint("the watch ended: ", resp.Err()))
				return
			}
			for _, e := range resp.Events {
				n++
				if e.Type == mvccpb.DELETE {
					delete(copied, string(e.Kv.Key))
				} else {
					copied[string(e.Kv.Key)] = string(e.Kv.Value)
				}
			}
		}
		s.record("the copy", fmt.Sprint(copied))
	})
}

// TestClientOutlivesItsMember kills the member that a client is connected to. The client's watch
// must resume on another member without gaps or duplicates, its session and lock must survive, and
// its requests must succeed.
func TestClientOutlivesItsMember(t *testing.T) {
	t.Parallel()
	compareOn(t, ownPair(t, 3), func(s *script) {
		ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
		defer cancel()
		endpoints := s.side.cluster.Addresses()
		c, err := clientv3.New(clientv3.Config{
			Endpoints: endpoints[:1], DialTimeout: stepTimeout, DialKeepAliveTime: time.Second,
			DialKeepAliveTimeout: time.Second,
		})
		if err != nil {
			s.record("connect", err.Error())
			return
		}
		defer c.Close()
		session, err := concurrency.NewSession(c, concurrency.WithTTL(30),
			concurrency.WithContext(ctx))
		if err != nil {
			s.record("session", err.Error())
			return
		}
		lock := concurrency.NewMutex(session, "lock")
		s.record("lock", fmt.Sprint(lock.Lock(ctx)))
		events := c.Watch(clientv3.WithRequireLeader(ctx), "w/", clientv3.WithPrefix(),
			clientv3.WithCreatedNotify())
		created := <-events
		s.record("watch", fmt.Sprint(created.Created, created.Err()))
		c.SetEndpoints(endpoints...)
		const before, after = 5, 20
		for i := range before {
			s.record("put", writeUntilDone(ctx, c, i))
		}
		if err := s.side.cluster.Members[0].Kill(); err != nil {
			s.record("kill", err.Error())
		}
		for i := before; i < after; i++ {
			s.record("put", writeUntilDone(ctx, c, i))
		}
		seen := map[string]int64{}
		last, ordered := int64(0), true
		for len(seen) < after {
			resp, ok := <-events
			if !ok || resp.Err() != nil {
				s.record("the watch ended", fmt.Sprint(resp.Err()))
				return
			}
			for _, e := range resp.Events {
				ordered = ordered && e.Kv.ModRevision > last
				last = e.Kv.ModRevision
				seen[string(e.Kv.Key)]++
			}
		}
		s.record("every key once, in order", fmt.Sprint(len(seen), ordered))
		resp, err := c.Txn(ctx).If(lock.IsOwner()).Then(clientv3.OpPut("guarded", "1")).Commit()
		s.record("still the owner", fmt.Sprint(resp != nil && resp.Succeeded, err))
		s.record("unlock", fmt.Sprint(lock.Unlock(ctx)))
	})
}

// writeUntilDone creates key i with an idempotent transaction, retrying because a response may be
// lost.
func writeUntilDone(ctx context.Context, c *clientv3.Client, i int) string {
	key := fmt.Sprintf("w/%02d", i)
	for {
		one, cancel := context.WithTimeout(ctx, 2*time.Second)
		resp, err := c.Txn(one).If(clientv3.Compare(clientv3.CreateRevision(key), "=",
			0)).Then(clientv3.OpPut(key, "v")).Commit()
		cancel()
		if resp != nil && err == nil {
			return "there"
		}
		if ctx.Err() != nil {
			return err.Error()
		}
	}
}
