package main

import (
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"io"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/internal/hammer/runner"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

const remoteCommand = "remote"

const remoteUsage = `Send the Kubernetes mix to an empty cluster of Kvorum or etcd.

Usage:
  go run . remote --endpoints HOST:PORT,... [flags]

Example:
  go run . remote --endpoints 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379 --rates 1000,max

Flags:
`

// remote is a cluster that the benchmark did not start.
type remote struct {
	endpoints []string
	rates     []int // 0 is as fast as possible
	pods      int
	duration  time.Duration
	tls       *tls.Config
	clients   etcdClients
}

func parseRemote(args []string, stderr io.Writer) (*remote, error) {
	r := new(remote)
	var files tlsconfig.Options
	flags := flag.NewFlagSet(remoteCommand, flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.Usage = func() {
		fmt.Fprint(stderr, remoteUsage)
		flags.PrintDefaults()
	}
	listFlag(flags, &r.endpoints, "endpoints", "", "client `addresses` of all members",
		func(text string) (string, error) { return text, nil })
	listFlag(flags, &r.rates, "rates", "1000,max", "`requests` per second, or max",
		func(text string) (int, error) {
			if text == "max" {
				return 0, nil
			}
			return parseRate(text)
		})
	flags.IntVar(&r.pods, "pods", mixPods, "number of pods of 12 KB")
	flags.DurationVar(&r.duration, "duration", time.Minute, "length of the run at each rate")
	flags.StringVar(&files.TrustedCAFile, "cacert", "", "CA `file` that verifies the members")
	flags.StringVar(&files.CertFile, "cert", "", "client certificate `file`")
	flags.StringVar(&files.KeyFile, "key", "", "client key `file`")
	if flags.Parse(args) != nil {
		return nil, errUsage
	}
	switch {
	case flags.NArg() > 0:
		return nil, fmt.Errorf("unexpected argument %q", flags.Arg(0))
	case len(r.endpoints) == 0:
		return nil, errors.New("--endpoints is required: list the client address of each member")
	case r.pods < mixWorkers:
		return nil, fmt.Errorf("--pods must be at least %d", mixWorkers)
	case r.duration < 3*runner.Every:
		return nil, fmt.Errorf("--duration must be at least %v", 3*runner.Every)
	case files.TrustedCAFile == "" && !files.HasCertificate():
		return r, nil
	}
	config, err := files.Client()
	if err != nil {
		return nil, err
	}
	r.tls = config()
	return r, nil
}

// runRemote prints one table row for each rate.
func runRemote(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	r, err := parseRemote(args, stderr)
	if err != nil {
		return err
	}
	defer func() { r.clients.close() }()
	for _, endpoint := range r.endpoints {
		c, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, TLS: r.tls})
		if err != nil {
			return err
		}
		r.clients = append(r.clients, c)
		if err := requireEmpty(ctx, c); err != nil {
			return fmt.Errorf("%s: %w", endpoint, err)
		}
	}
	fmt.Fprint(stdout, "| Requests/s | p50, ms | p99, ms | Server CPU, µs per request "+
		"| Cores of the busiest member | Cores of the client |\n|--:|--:|--:|--:|--:|--:|\n")
	for _, rate := range r.rates {
		fmt.Fprintf(stderr, "writing %d pods, then measuring for %v\n", r.pods, r.duration)
		if err := errors.Join(r.measure(ctx, rate, stdout), r.clear(ctx)); err != nil {
			return err
		}
	}
	return nil
}

func requireEmpty(ctx context.Context, c *clientv3.Client) error {
	ctx, cancel := context.WithTimeout(ctx, driverTimeout)
	defer cancel()
	resp, err := c.Get(ctx, "\x00", clientv3.WithFromKey(), clientv3.WithCountOnly())
	if err == nil && resp.Count > 0 {
		err = fmt.Errorf("the cluster has %d keys, but the benchmark overwrites keys and compacts "+
			"the history: use a new cluster", resp.Count)
	}
	return err
}

// clear deletes the keys of the mix, even after an interrupt.
func (r *remote) clear(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), runTimeout)
	defer cancel()
	resp, err := r.clients[0].Delete(ctx, mixPrefix, clientv3.WithPrefix())
	if err == nil && resp.Deleted > 0 {
		_, err = r.clients[0].Compact(ctx, resp.Header.Revision, clientv3.WithCompactPhysical())
	}
	if err != nil {
		return fmt.Errorf("failed to delete the benchmark's keys: %w", err)
	}
	return nil
}

func (r *remote) measure(ctx context.Context, rate int, stdout io.Writer) error {
	m := &mix{pods: r.pods, clients: r.clients, compactEvery: mixCompactEvery}
	if err := m.fill(ctx); err != nil {
		return err
	}
	gauge := runner.StartGauge(r.endpoints, nil, r.tls, nil, func(runner.Store) {})
	began := time.Now()
	figures, err := m.run(ctx, rate, r.duration)
	ended := time.Now()
	processes := gauge.Stop()
	if err != nil {
		return err
	}
	var servers, busiest, client float64
	for i, p := range processes {
		mean, ok := p.Mean(began, ended)
		if !ok {
			return fmt.Errorf("failed to read the CPU time of %s: %s", p.Name, p.Error)
		}
		if i == len(r.endpoints) {
			client = mean.CPU
			continue
		}
		servers, busiest = servers+mean.CPU, max(busiest, mean.CPU)
	}
	_, err = fmt.Fprintf(stdout, "| %.0f | %.2f | %.2f | %.0f | %.2f | %.2f |\n",
		figures.Throughput,
		millis(figures.Latency.P50), millis(figures.Latency.P99), servers*1e6/figures.Throughput,
		busiest, client)
	return err
}
