package fault

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/load"
)

var roundsFlag = flag.Int("rolling-rounds", 2,
	"number of times TestRollingRestart restarts each member")

const (
	// rollingClients is the number of clients. Each has one request in flight.
	rollingClients = 24
	// rollingRequestMax is the deadline for one request.
	rollingRequestMax = 10 * time.Second
	// rollingAcks is how many requests of each client must succeed between two restarts.
	rollingAcks = 13
	// endMax is the time limit from SIGTERM to a member's exit. rowEnd is the table row for those
	// times.
	endMax = 1500 * time.Millisecond
	rowEnd = "ended"
)

// TestRollingRestart restarts the members one at a time with SIGTERM, as in an upgrade, while
// etcd's Go clients read and write. No request may fail: the client retries requests that were
// definitely not applied, and a graceful shutdown leaves no request with an unknown outcome.
func TestRollingRestart(t *testing.T) {
	b := startTrial(t, harness.Config{})
	var registers []*register
	for i := range rollingClients {
		registers = append(registers, &register{
			client: b.newClient(), key: fmt.Sprint("rolling/", i),
			random: rand.New(rand.NewPCG(*seedFlag, uint64(i))),
		})
	}
	load := load.Start(b.Ctx, t, load.Config{
		Writers: rollingClients, Timeout: rollingRequestMax, Drain: true,
		Write: func(ctx context.Context, i, n int) (load.Write, error) {
			return load.Write{}, registers[i].request(ctx, fmt.Sprint(n))
		},
	})
	ends := newTable("time from SIGTERM to member exit, under load")
	for round := range *roundsFlag {
		for _, m := range b.Members {
			must(t, load.AwaitEach(b.Ctx, phaseMax, rollingAcks))
			leader, began := b.Leader() == m, time.Now()
			b.Stop(m)
			took := time.Since(began)
			b.StartReady(m)
			ends.add(rowEnd, took)
			t.Logf("round %d, %s (leader: %v): exited %d ms after SIGTERM, %d requests failed",
				round+1, m.Name, leader, took.Milliseconds(), load.Failed())
		}
	}
	must(t, load.AwaitEach(b.Ctx, phaseMax, rollingAcks))
	load.Stop()
	ends.bound(t, rowEnd, 100, endMax)
	must(t, load.Err())
	ctx, cancel := context.WithTimeout(b.Ctx, phaseMax)
	defer cancel()
	for _, r := range registers {
		must(t, r.read(ctx))
	}
}

// register is a key that only one client writes.
type register struct {
	client    *clientv3.Client
	random    *rand.Rand
	key, last string // last is the last acknowledged value
}

// request reads the key or writes a value. A third of the requests are reads, and a tenth of the
// writes are transactions.
func (r *register) request(ctx context.Context, value string) (err error) {
	put := clientv3.OpPut(r.key, value)
	switch kind := r.random.IntN(30); {
	case kind < 10:
		return r.read(ctx)
	case kind < 12:
		_, err = r.client.Txn(ctx).Then(put, clientv3.OpGet(r.key)).Commit()
	default:
		_, err = r.client.Do(ctx, put)
	}
	if err == nil {
		r.last = value
	}
	return err
}

// read compares the key with the last write.
func (r *register) read(ctx context.Context) error {
	resp, err := r.client.Get(ctx, r.key)
	if err != nil {
		return fmt.Errorf("read %s: %w", r.key, err)
	}
	if r.last != "" && (len(resp.Kvs) == 0 || string(resp.Kvs[0].Value) != r.last) {
		return fmt.Errorf("read %v, but the last write to %s was %s", resp.Kvs, r.key, r.last)
	}
	return nil
}
