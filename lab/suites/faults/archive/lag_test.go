package archive

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/load"
)

var (
	rate   = flag.Int("rate", 2000, "puts per second in TestLag")
	phase  = flag.Duration("phase", 10*time.Second, "duration of each phase of TestLag")
	rounds = flag.Int("rounds", 2, "number of TestLag rounds, each with and without an archive")
	bounds = flag.Bool("bounds", false, "fail if a measurement exceeds its limit")
)

const (
	// lagMax is the limit for the 99th percentile of the archive lag, memoryMax for a member's
	// extra memory with an archive, and lossMax for the relative throughput drop with 1,000
	// clients.
	lagMax    = 2 * time.Second
	memoryMax = 64 << 20
	lossMax   = 0.05
	valueSize = 256
)

// measured holds the measurements of one cluster.
type measured struct {
	throughput  float64 // puts per second with 1,000 clients
	lag         []time.Duration
	memoryBytes int64 // peak of the largest member at the fixed rate
}

func (m *measured) add(o measured) {
	m.throughput += o.throughput / float64(*rounds)
	m.lag = append(m.lag, o.lag...)
	m.memoryBytes = max(m.memoryBytes, o.memoryBytes)
}

// TestLag measures the archive lag at a fixed put rate. It also measures the archive's cost in
// memory and in throughput with 1,000 clients, compared with a cluster that has no archive.
func TestLag(t *testing.T) {
	var without, with measured
	for i := range *rounds {
		kinds := []func(){
			func() { without.add(measure(t, "")) },
			func() {
				with.add(measure(t, "--archive="+filepath.Join(t.TempDir(), "archive")))
			},
		}
		kinds[i%2]() // alternate the order, which affects the results
		kinds[1-i%2]()
	}
	slices.Sort(with.lag)
	p99 := with.lag[len(with.lag)*99/100]
	loss := 1 - with.throughput/without.throughput
	more := with.memoryBytes - without.memoryBytes
	t.Logf("%d puts/s: p99 archive lag %v, largest member %d MiB (%d without archive); 1,000 "+
		"clients: %.0f puts/s (%.0f without archive, %.1f %% lower)",
		*rate, p99.Round(time.Millisecond), with.memoryBytes>>20, without.memoryBytes>>20,
		with.throughput, without.throughput, 100*loss)
	if *bounds && (p99 > lagMax || more > memoryMax || loss > lossMax) {
		t.Errorf("want at most %v of lag, %d MiB of extra memory and a throughput drop of %v",
			lagMax, memoryMax>>20, lossMax)
	}
}

func measure(t *testing.T, flag string) (m measured) {
	t.Helper()
	cfg := harness.Config{Size: size}
	if flag != "" {
		cfg.Flags = []string{flag, "--archive-try-interval=0s"}
	}
	c := harness.StartCluster(t, cfg)
	defer c.Kill(c.Members...)
	clients := c.Clients()
	ctx, stop := context.WithCancel(t.Context())
	var looking sync.WaitGroup
	if flag != "" {
		looking.Go(func() { m.lag = lags(ctx, clients) })
	}
	put(t, clients, 50, *rate)
	for _, member := range c.Members {
		use, err := member.Usage()
		must(t, err)
		m.memoryBytes = max(m.memoryBytes, use.PeakBytes)
	}
	stop()
	looking.Wait()
	put(t, clients, 1000, 0) // warm-up
	m.throughput = put(t, clients, 1000, 0)
	t.Logf("%.0f puts/s %s", m.throughput, flag)
	return m
}

// lags samples the lag that the archiving member reports until ctx is done.
func lags(ctx context.Context, clients []*clientv3.Client) (out []time.Duration) {
	every := time.NewTicker(50 * time.Millisecond)
	defer every.Stop()
	for {
		select {
		case <-every.C:
		case <-ctx.Done():
			return out
		}
		for _, c := range clients {
			s, err := c.Status(ctx, c.Endpoints()[0])
			if err != nil {
				continue
			}
			a, ok := memberspb.ArchiveOf((*pb.StatusResponse)(s))
			if ok && a.Writes {
				out = append(out, time.Duration(a.LagSeconds*float64(time.Second)))
			}
		}
	}
}

// put runs concurrent writers for one phase and returns the puts per second. A rate of 0 is
// unlimited.
func put(t *testing.T, clients []*clientv3.Client, writers, rate int) float64 {
	t.Helper()
	ctx, stop := context.WithTimeout(t.Context(), *phase)
	defer stop()
	began, value := time.Now(), string(make([]byte, valueSize))
	load := load.Start(ctx, t, load.Config{
		Writers: writers, Write: func(ctx context.Context, w, n int) (load.Write, error) {
			if rate > 0 {
				due := time.Duration(n*writers+w) * time.Second / time.Duration(rate)
				wait.For(ctx, due-time.Since(began))
			}
			_, err := clients[w%len(clients)].Put(ctx, fmt.Sprint("put/", w, "/", n%100), value)
			return load.Write{}, err
		},
	})
	<-ctx.Done()
	load.Stop()
	done := 0
	for _, n := range load.Succeeded() {
		done += n
	}
	return float64(done) / phase.Seconds()
}
