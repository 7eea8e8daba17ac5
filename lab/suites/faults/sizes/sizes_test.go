package sizes

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/load"
)

var (
	keyCount = flag.Int("keys", 2000, "number of keys, a multiple of 1,000")
	samples  = flag.Int("samples", 1, "samples of each case, an odd number")
	rounds   = flag.Int("rounds", 1, "runs of du in each sample")
	bounds   = flag.Bool("bounds", false, "fail if a limit is exceeded, instead of only logging")
)

const (
	keysPerTxn, loaders = 125, 8
	putInterval         = 2 * time.Millisecond
	maxDuration         = 2 * time.Second
	maxSlowdown         = 2
)

// row is a part of the output of du.
type row struct {
	Name string
	Keys int
}

func TestPutsDuringDu(t *testing.T) {
	c := harness.StartCluster(t, harness.Config{Size: 1})
	client := c.Members[0].Etcd()
	for _, history := range []string{"no history", "each key overwritten"} {
		fill(t, client)
		// The first command has 1,000 prefixes to choose from. For the second, each key is a row.
		for _, args := range []string{"du", "du /keys/ --separator :"} {
			t.Logf("%d keys, %s, %q", *keyCount, history, args)
			compare(t, c, client, strings.Fields(args))
		}
	}
}

// compare judges the median of several samples. One stall of the disk delays more than 1% of the
// puts of a sample, and then decides its p99, whether or not du is running.
func compare(t *testing.T, c *harness.Cluster, client *clientv3.Client, args []string) {
	var durations []time.Duration
	var ratios []float64
	for range *samples {
		took, idle, busy := measure(t, c, client, args)
		durations = append(durations, took...)
		without, with := quantile(idle, 0.99), quantile(busy, 0.99)
		ratios = append(ratios, float64(with)/float64(without))
		t.Logf("  p99 of %d puts: %v without it, %v with it", len(busy), without, with)
	}
	slices.Sort(ratios)
	ratio, slowest := ratios[len(ratios)/2], slices.Max(durations)
	t.Logf("  median ratio %.2f; du takes %v, at most %v", ratio, quantile(durations, 0.5), slowest)
	if *bounds && (slowest >= maxDuration || ratio >= maxSlowdown) {
		t.Errorf("du must take less than %v, and not double the p99", maxDuration)
	}
}

// fill writes every key once.
func fill(t *testing.T, client *clientv3.Client) {
	value := strings.Repeat("v", 100)
	errs := make([]error, loaders)
	var running sync.WaitGroup
	for i := range loaders {
		running.Go(func() {
			for n := i * keysPerTxn; n < *keyCount && errs[i] == nil; n += loaders * keysPerTxn {
				var puts []clientv3.Op
				for k := n; k < n+keysPerTxn; k++ {
					// The odd multiplier scatters the keys, and keeps them distinct.
					key := fmt.Sprintf("/keys/%03d/%016x", k%1000, uint64(k)*0xd1342543de82ef95)
					puts = append(puts, clientv3.OpPut(key, value))
				}
				_, errs[i] = client.Txn(t.Context()).Then(puts...).Commit()
			}
		})
	}
	running.Wait()
	harness.Must(t, errors.Join(errs...))
}

// measure alternates between a run of du and an equally long pause, so that the member's background
// work affects both alike. It returns the durations of du, and of the puts in both periods.
func measure(
	t *testing.T, c *harness.Cluster, client *clientv3.Client, args []string,
) (took, idle, busy []time.Duration) {
	var mu sync.Mutex
	var period atomic.Pointer[[]time.Duration]
	period.Store(&idle)
	load := load.Start(c.Ctx, t, load.Config{
		Writers: 1, Interval: putInterval, Overlap: true, Drain: true, Timeout: time.Minute,
		Write: func(ctx context.Context, _, n int) (load.Write, error) {
			latencies, began := period.Load(), time.Now()
			_, err := client.Put(ctx, fmt.Sprint("/puts/", n%100), "v")
			latency := time.Since(began)
			mu.Lock()
			defer mu.Unlock()
			*latencies = append(*latencies, latency)
			return load.Write{}, err
		},
	})
	for range *rounds {
		period.Store(&busy)
		began := time.Now()
		out, err := c.Kvorum(append(args, "-o", "json")...)
		took = append(took, time.Since(began).Round(time.Millisecond))
		period.Store(&idle)
		harness.Must(t, err)
		var sizes struct{ Rows []row }
		harness.Must(t, json.Unmarshal([]byte(out.Stdout), &sizes))
		if !slices.Contains(sizes.Rows, row{Name: "/keys/", Keys: *keyCount}) {
			t.Fatalf("du did not count %d keys: %s", *keyCount, out.Stdout)
		}
		// The idle sample covers as much real time as the busy one; no condition is awaited.
		time.Sleep(time.Since(began))
	}
	load.Stop()
	harness.Must(t, load.Err())
	return took, idle, busy
}

func quantile(all []time.Duration, q float64) time.Duration {
	if len(all) == 0 {
		return 0
	}
	slices.Sort(all)
	return all[int(q*float64(len(all)))].Round(time.Microsecond)
}
