package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/cli/devcluster/procs"
)

// valueSize is the default value size in bytes.
const valueSize = 256

// load is a closed-loop workload.
type load struct {
	clients, conns int
	total          int
	drive          driver
	// args are the subcommand and flags for the same workload in etcd's benchmark tool, if any.
	args []string
}

// puts is a workload of puts that cycle through a key space.
func puts(clients, conns, total, keySize, keySpace, valueSize int) load {
	return load{
		clients: clients, conns: conns, total: total, args: []string{"put", "--sequential-keys",
			"--key-size=" + strconv.Itoa(keySize),
			"--key-space-size=" + strconv.Itoa(keySpace),
			"--val-size=" + strconv.Itoa(valueSize)},
		drive: generate(putRequests(binaryKeys(keySize, keySpace), valueSize)),
	}
}

// largeValueKeys is the number of keys that get large values.
const largeValueKeys = 1000

// rangeKey is the key that the range benchmarks read. It is written before they start.
const rangeKey = "bench"

// ranges is a workload of linearizable reads of rangeKey.
func ranges(total int) load {
	key := func(int) []byte { return []byte(rangeKey) }
	return load{
		clients: manyClients, conns: manyConns, total: total, args: []string{"range", rangeKey},
		drive: generate(getRequests(key, valueSize, false)),
	}
}

// commandLine returns the load tool's arguments.
func (l load) commandLine(endpoints []string) []string {
	return append([]string{
		"--endpoints=" + strings.Join(endpoints, ","),
		"--conns=" + strconv.Itoa(l.conns),
		"--clients=" + strconv.Itoa(l.clients),
		"--precise",
	}, append(l.args, "--total="+strconv.Itoa(l.total))...)
}

// sample is the result of one run.
type sample struct {
	// Throughput is in requests per second.
	Throughput float64
	// P50 and P99 are latencies seen by the load tool.
	P50 time.Duration
	P99 time.Duration
	// CPU is the total for all members per cpuUnit requests.
	CPU time.Duration
	// Peak is the sum of the members' peak resident memory since they started.
	Peak int64
}

// cpuUnit is the number of requests for which CPU time is reported.
const cpuUnit = 100_000

// errFailedRequests is returned when the load tool reports failed requests.
var errFailedRequests = errors.New("requests failed")

// run measures the workload on one cluster, with connections assigned round-robin to the endpoints.
// If tool is set, it is the path of etcd's benchmark tool, which then runs the workloads it can.
func (l load) run(
	ctx context.Context, tool string, c *procs.Cluster, endpoints []string,
) (sample, error) {
	ctx, cancel := context.WithTimeout(ctx, runTimeout+time.Duration(l.total)*timeoutPerRequest)
	defer cancel()
	var before procs.Usage
	begin := func() (err error) {
		before, err = c.Usage()
		return err
	}
	if err := begin(); err != nil {
		return sample{}, err
	}
	drive := l.drive
	if tool != "" && l.args != nil {
		drive = l.tool(tool)
	}
	s, done, err := drive(ctx, endpoints, l, begin)
	if err != nil {
		return sample{}, err
	}
	after, err := c.Usage()
	if err != nil {
		return sample{}, err
	}
	s.CPU = (after.CPU - before.CPU) * cpuUnit / time.Duration(done)
	s.Peak = after.PeakBytes
	return s, nil
}

// generate returns a driver that sends requests with the built-in generator.
func generate(next requests) driver {
	return func(
		ctx context.Context, endpoints []string, l load, begin func() error,
	) (sample, int, error) {
		g, err := newGenerator(ctx, endpoints, l.conns, nil)
		if err != nil {
			return sample{}, 0, err
		}
		defer g.close()
		if err := begin(); err != nil {
			return sample{}, 0, err
		}
		s, err := g.closedLoop(ctx, l.clients, l.total, next)
		return s, l.total, err
	}
}

// tool returns a driver that runs the load tool.
func (l load) tool(path string) driver {
	return func(
		ctx context.Context, endpoints []string, l load, _ func() error,
	) (s sample, done int, err error) {
		cmd := exec.CommandContext(ctx, path, l.commandLine(endpoints)...)
		cmd.SysProcAttr = dieWithParent()
		out, err := cmd.Output()
		if err != nil {
			return s, 0, fmt.Errorf("load tool %s: %w", strings.Join(l.args, " "),
				errors.Join(err, ctx.Err()))
		}
		return parseReport(string(out))
	}
}

var (
	reportRate    = regexp.MustCompile(`Requests/sec:\s+([0-9.e+]+)`)
	reportTotal   = regexp.MustCompile(`Total:\s+([0-9.e+-]+) secs`)
	reportLatency = regexp.MustCompile(`(?m)^\s*(50|99)% in ([0-9.e+-]+) secs`)
)

// parseReport parses the load tool's output and returns the number of completed requests.
func parseReport(text string) (s sample, done int, err error) {
	if _, failures, found := strings.Cut(text, "Error distribution:"); found {
		return s, 0, fmt.Errorf("%w: %s", errFailedRequests, strings.TrimSpace(failures))
	}
	rate, total := reportRate.FindStringSubmatch(text), reportTotal.FindStringSubmatch(text)
	if rate == nil || total == nil {
		return s, 0, fmt.Errorf("unexpected output of the load tool: %q", text)
	}
	s.Throughput, err = strconv.ParseFloat(rate[1], 64)
	if err != nil {
		return s, 0, fmt.Errorf("failed to parse the output of the load tool: %w", err)
	}
	seconds, err := strconv.ParseFloat(total[1], 64)
	if err != nil {
		return s, 0, fmt.Errorf("failed to parse the output of the load tool: %w", err)
	}
	for _, m := range reportLatency.FindAllStringSubmatch(text, -1) {
		f, err := strconv.ParseFloat(m[2], 64)
		if err != nil {
			return s, 0, fmt.Errorf("failed to parse the output of the load tool: %w", err)
		}
		if m[1] == "50" {
			s.P50 = time.Duration(f * float64(time.Second))
		} else {
			s.P99 = time.Duration(f * float64(time.Second))
		}
	}
	return s, max(1, int(s.Throughput*seconds+0.5)), nil
}
