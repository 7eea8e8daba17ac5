package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/kvorum/kvorum/examples/raftdemo/demo"
	"github.com/kvorum/kvorum/examples/raftdemo/load"
	"github.com/kvorum/kvorum/hammer"
)

const usage = `loadgen generates load on a kvstore or diskstorage cluster. Each client sets or gets a key, waits
for the response, pauses, and repeats.

  go run ./examples/raftdemo/loadgen -clients 8 -time 60 -config examples/raftdemo/client-config.toml
  go run ./examples/raftdemo/loadgen -clients 1,7,13,19 -time 10 -config examples/raftdemo/client-config.toml

Comma-separated client counts run one after another.

Flags:
`

// valueBytes maps -data to a value size.
var valueBytes = []int{128, 1024, 4096}

type options struct {
	clients, config string
	requests, keys  int
	seconds, data   int
	log, tcp        bool
	seed            uint64
}

func main() {
	var o options
	flag.StringVar(&o.clients, "clients", "1",
		"number of clients, or a comma-separated list to run in sequence")
	flag.IntVar(&o.requests, "req", 0, "number of commands per client")
	flag.IntVar(&o.seconds, "time", 0, "duration in seconds (default 10 unless -req is set)")
	flag.IntVar(&o.keys, "key", 1_000_000, "number of keys")
	flag.IntVar(&o.data, "data", 1, "size of a value: 0 for 128 bytes, 1 for 1 KB, 2 for 4 KB")
	flag.BoolVar(&o.log, "log", true,
		"append 1% of the first client's latencies, in nanoseconds, "+
			"to Nc-latency.out for N clients")
	flag.BoolVar(&o.tcp, "tcp", false,
		"send each command to one member over TCP, instead of to all members with UDP responses")
	flag.Uint64Var(&o.seed, "seed", 1, "random seed for the workload")
	flag.StringVar(&o.config, "config", "client-config.toml", "file with the members' addresses")
	flag.Usage = func() {
		fmt.Fprint(flag.CommandLine.Output(), usage)
		flag.PrintDefaults()
	}
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, o, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "loadgen:", err)
		os.Exit(1)
	}
}

// sweep validates the flags and returns the client counts.
func (o *options) sweep() (clients []int, err error) {
	for text := range strings.SplitSeq(o.clients, ",") {
		n, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil || n < 1 {
			return nil, fmt.Errorf("-clients %s: expected a positive number or a comma-separated "+
				"list of them",
				o.clients)
		}
		clients = append(clients, n)
	}
	switch {
	case o.data < 0 || o.data >= len(valueBytes):
		return nil, fmt.Errorf("-data %d: expected 0, 1 or 2", o.data)
	case o.keys < 1 || o.requests < 0 || o.seconds < 0:
		return nil, errors.New("-key, -req and -time must be positive")
	}
	if o.requests == 0 && o.seconds == 0 {
		o.seconds = 10
	}
	return clients, nil
}

func run(ctx context.Context, o options, out io.Writer) error {
	sweep, err := o.sweep()
	if err != nil {
		return err
	}
	members, err := demo.ReadClientConfig(o.config)
	if err != nil {
		return err
	}
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	defer t.Flush()
	fmt.Fprintln(t, "CLIENTS\tDONE\tOPS/S\tP50\tP90\tP99\tMAX\tREJECTED\tNO RESPONSE")
	for _, clients := range sweep {
		r, err := o.one(ctx, members, clients)
		if err != nil {
			return err
		}
		a := r.All
		fmt.Fprintf(t, "%d\t%d\t%.0f\t%v\t%v\t%v\t%v\t%d\t%d\n", clients, a.Done, a.Throughput,
			short(a.Latency.P50), short(a.Latency.P90), short(a.Latency.P99), short(a.Latency.Max),
			a.Refused, a.Unknown)
		for _, e := range r.Errors {
			fmt.Fprintf(os.Stderr, "%d times: %s\n", e.Count, e.Text)
		}
		if a.Done == 0 {
			return errors.New("no command succeeded: check that the cluster in -config is running")
		}
		if ctx.Err() != nil {
			return errors.New("interrupted")
		}
	}
	return nil
}

// one runs the workload with the given number of clients.
func (o *options) one(
	ctx context.Context, members demo.ClientConfig, clients int,
) (r *hammer.Result, err error) {
	cfg := load.Config{
		Addresses: members.SvrIps, TCP: o.tcp, LocalIP: members.Localip,
		FirstPort: members.Udpport, Keys: o.keys, ValueBytes: valueBytes[o.data], Seed: o.seed,
	}
	if o.log {
		name := fmt.Sprintf("%dc-latency.out", clients)
		file, err := os.OpenFile(name, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
		if err != nil {
			return nil, fmt.Errorf("-log: %w", err)
		}
		defer file.Close()
		cfg.Latencies = file
	}
	return load.Run(ctx, cfg, hammer.Load{
		Clients: clients, Each: int64(o.requests),
		Duration:  time.Duration(o.seconds) * time.Second,
		ThinkMore: time.Duration(members.ThinkingTimeMsec) * time.Millisecond,
	})
}

func short(d time.Duration) time.Duration { return d.Round(10 * time.Microsecond) }
