package main

import (
	"cmp"
	"fmt"
	"io"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/load/rpc"
)

const (
	// The cluster of a scenario has listedKeys objectKeys with values of smallValueSize.
	listedKeys, smallValueSize = 1000, 8
	txnKeys                    = 100
	// otherHost is the first host number that no application has.
	otherHost = 10

	lockMethod                                      = "/v3lockpb.Lock/Lock"
	lockNameField, lockLeaseField, watchCreateField = 1, 2, 1
)

// application is a harmless client. run returns its total time or its median latency.
type application struct {
	name string
	run  func(*scenarioRun, *rpc.Conn) time.Duration
}

func numberedKeys(prefix string, count int) keyFunc {
	return func(n int) []byte { return fmt.Appendf(nil, "%s/%d", prefix, n%count) }
}

// listRequests lists the objectKeys, which sort before all other keys of a scenario.
func listRequests(_ int, buf []byte) request {
	buf = appendBytes(appendBytes(buf, keyField, []byte("/")), rangeEndField, []byte("0"))
	return request{pb.KV_Range_FullMethodName, buf, listedKeys * smallValueSize}
}

func smallRequests(prefix string, keys int, writes bool) (name string, next requests) {
	if writes {
		return "puts", putRequests(numberedKeys(prefix, keys), smallValueSize)
	}
	return "gets", getRequests(objectKeys(listedKeys), smallValueSize, false)
}

func paced(name string, rate int, duration time.Duration, next requests) application {
	return application{
		name: fmt.Sprintf("%d %s/s", rate, name),
		run: func(r *scenarioRun, c *rpc.Conn) time.Duration {
			return r.pace(c, rate, duration, next)
		},
	}
}

func poller(rate int, duration time.Duration, writes bool) application {
	name, next := smallRequests("flag", 1, writes)
	return paced(name, rate, duration, next)
}

func lister(rate int, duration time.Duration) application {
	return paced("lists", rate, duration, listRequests)
}

func burst(count int, writes bool) application {
	name, next := smallRequests("item", count, writes)
	return application{
		name: fmt.Sprintf("%d asynchronous %s", count, name),
		run:  func(r *scenarioRun, c *rpc.Conn) time.Duration { return r.sendAll(c, count, next) },
	}
}

// concurrently returns the time that count concurrent calls of f take.
func concurrently(count int, f func(n int)) time.Duration {
	var running sync.WaitGroup
	began := time.Now()
	for n := range count {
		running.Go(func() { f(n) })
	}
	running.Wait()
	return time.Since(began)
}

// importer has workers that each send their transactions one after the other.
func importer(workers, txns, valueBytes int) application {
	puts := inTxn(putRequests(numberedKeys("import", workers*txnKeys), valueBytes))
	return application{
		name: fmt.Sprintf("an import of %.1f MB by %d workers",
			float64(workers*txns*txnKeys*valueBytes)/1e6, workers),
		run: func(r *scenarioRun, c *rpc.Conn) time.Duration {
			return concurrently(workers, func(worker int) {
				txn := request{method: pb.KV_Txn_FullMethodName}
				for n := range txnKeys { // concatenated messages are merged
					txn.message = append(txn.message, puts(worker*txnKeys+n, nil).message...)
				}
				for range txns {
					r.call(c, txn)
				}
			})
		},
	}
}

// reconnectStorm has agents on a number of hosts that all connect and list at once.
func reconnectStorm(agents, hosts int) application {
	return application{
		name: fmt.Sprintf("%d agents on %d host(s) connect and list", agents, min(hosts, agents)),
		run: func(r *scenarioRun, _ *rpc.Conn) time.Duration {
			return concurrently(agents, func(n int) {
				if c := r.connect(otherHost + n%hosts); c != nil {
					r.call(c, listRequests(0, nil))
				}
			})
		},
	}
}

// watchers opens a stream for each of the keys that a burst writes, and keeps them open.
func watchers(count int) application {
	key := numberedKeys("item", count)
	return application{
		name: fmt.Sprintf("%d watch streams", count),
		run: func(r *scenarioRun, c *rpc.Conn) time.Duration {
			var open sync.WaitGroup
			open.Add(count)
			began := time.Now()
			for n := range count {
				created := sync.OnceFunc(open.Done)
				ended := func(_ int, err error) { r.check(cmp.Or(err, io.EOF)); created() }
				create := appendBytes(nil, watchCreateField, appendBytes(nil, keyField, key(n)))
				err := c.Stream(pb.Watch_Watch_FullMethodName, create, created, ended)
				if err != nil {
					ended(0, err)
				}
			}
			open.Wait()
			return time.Since(began)
		},
	}
}

// lockWaiters has clients wait for one lock while another client lists. Each then gets the lock.
func lockWaiters(count int) application {
	return application{
		name: fmt.Sprintf("lists while %d clients wait for a lock", count),
		run: func(r *scenarioRun, c *rpc.Conn) (took time.Duration) {
			holder := (r.number + 1) << 20 // the waiters have the following leases
			name := fmt.Sprint("lock", r.number)
			lock := func(lease int) request {
				b := appendBytes(nil, lockNameField, []byte(name))
				return request{method: lockMethod, message: appendNumber(b, lockLeaseField, lease)}
			}
			revoke := func(lease int) request {
				b := appendNumber(nil, leaseIDField, lease)
				return request{method: pb.Lease_LeaseRevoke_FullMethodName, message: b}
			}
			r.sendAll(c, count+1, grantRequests(holder))
			r.call(c, lock(holder))
			var waiting sync.WaitGroup
			waiting.Add(count)
			for lease := holder + 1; lease <= holder+count; lease++ {
				r.send(c, lock(lease), func() { r.send(c, revoke(lease), waiting.Done) })
			}
			// Each waiter first joins the queue and reads all of it.
			wait.For(r.ctx, time.Duration(count*(1000+4*count))*time.Microsecond)
			if other := r.connect(otherHost); other != nil {
				took = r.pace(other, 100, pacedTime/4, listRequests)
			}
			r.call(c, revoke(holder))
			waiting.Wait()
			return took
		},
	}
}
