package drills

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/lab/harness"
)

const fillerPrefix = loadPrefix + "filler/"

// fullDisk follows troubleshooting.md#disk-full after another program has filled one disk.
func fullDisk(d *drill) {
	m := d.Members[d.voters-1]
	harness.MountMemory(d.T, disk(m), "512m")
	d.install()
	d.replicateWrites()
	other := harness.FillDisk(d.T, disk(m), 0)
	value, poll := randomValue(512<<10), harness.Poll{Timeout: *patience, Attempt: 2 * time.Second}
	d.must(poll.Until(d.Ctx, "the member notices the full disk", func(ctx context.Context) error {
		for _, s := range d.stores {
			if strings.Contains(m.Logged(), "the disk is nearly full") {
				return nil
			}
			_, _ = s.client.Put(ctx, fillerPrefix, value) // it can fail in any way
		}
		return errors.New("the member reports nothing")
	}))
	if d.redundant() {
		delete(d.enabled, m)
		for _, s := range d.stores {
			d.put(s, fillerPrefix, "")
		}
	}
	d.must(os.Remove(other))
	d.stop(m)
	d.start(m)
}

// fullQuota follows maintenance.md#clear-a-nospace-alarm for each store. The others keep serving.
func fullQuota(d *drill) {
	const quotaBytes = 1 << 20
	d.tenantQuota = "1MiB"
	for _, m := range d.Members {
		m.Flags = append(m.Flags, fmt.Sprint("--quota-backend-bytes=", quotaBytes))
	}
	d.install()
	for _, s := range d.stores {
		n := 0
		d.await("the quota of "+s.name+" is full", func(ctx context.Context) error {
			n++
			_, err := s.client.Put(ctx, fmt.Sprint(fillerPrefix, n), randomValue(quotaBytes/3))
			if errors.Is(err, rpctypes.ErrNoSpace) {
				return nil
			}
			return fmt.Errorf("write %d returned %v", n, err)
		})
		for _, other := range d.stores {
			if other != s {
				d.put(other, loadPrefix+"unaffected", "")
			}
		}
		d.run(d.at(s, "du")...)
		deleted, err := s.client.Delete(d.Ctx, fillerPrefix, clientv3.WithPrefix())
		d.must(err)
		if s == d.root && d.has(autopilot) {
			d.put(s, fillerPrefix, "")
			continue
		}
		compact := fmt.Sprint("kvorum compact ", deleted.Header.Revision, " ")
		advice := compact + "&& kvorum alarm disarm"
		if !d.has(autopilot) { // autopilot may have cleared the alarm
			advice = d.awaitAdvice(s, compact)
		}
		d.run(d.at(s, d.printed(advice, "kvorum compact")...)...)
		d.await("the alarm of "+s.name+" is cleared", func(ctx context.Context) error {
			d.run(d.at(s, d.printed(advice, "kvorum alarm")...)...)
			_, err := s.client.Put(ctx, fillerPrefix, "")
			return err
		})
	}
}

// fullMemory follows memory.md#memory-pressure after long keys with a lease have filled the
// root's memory. Other keys would move to disk.
func fullMemory(d *drill) {
	d.memoryBudget = "96MiB"
	d.install()
	// One lease may hold only a part of the budget.
	leases := make([]clientv3.LeaseID, 32)
	for i := range leases {
		lease, err := d.root.client.Grant(d.Ctx, 3600)
		d.must(err)
		leases[i] = lease.ID
	}
	batches, padding := 0, strings.Repeat("k", 8<<10)
	prefix := func(batch int) string { return fmt.Sprint(fillerPrefix, batch, "/") }
	poll := harness.Poll{Timeout: *patience, Interval: 20 * time.Millisecond}
	d.must(poll.Until(d.Ctx, "the memory budget is exceeded", func(ctx context.Context) error {
		var puts []clientv3.Op
		lease := leases[batches%len(leases)]
		for i := range 64 {
			key := fmt.Sprint(prefix(batches), i, padding)
			puts = append(puts, clientv3.OpPut(key, "", clientv3.WithLease(lease)))
		}
		batches++
		_, err := d.root.client.Txn(ctx).Then(puts...).Commit()
		if !strings.Contains(fmt.Sprint(err), "memory budget exceeded") {
			return fmt.Errorf("batch %d returned %v", batches, err)
		}
		return nil
	}))
	d.admin("del", "--prefix", fillerPrefix, "--compact")
	d.awaitWritable()
	for _, lease := range leases {
		_, err := d.root.client.Revoke(d.Ctx, lease)
		d.must(err)
	}
}
