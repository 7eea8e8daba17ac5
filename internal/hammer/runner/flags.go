package runner

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/hammer/workload"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/ops/updir"
	"github.com/kvorum/kvorum/internal/util/flagcheck"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

const (
	// defaultMix is the default of --mix, and verifiedMix the default with --verify.
	defaultMix  = "put=50,get=50"
	verifiedMix = "put=40,get=30,range=5,delete=5,txn=17,watch=1,lease=1,lock=1"
	// defaultDuration applies if neither --duration nor --total is set.
	defaultDuration = 10 * time.Second
	// maxConnections limits --connections.
	maxConnections = 10_000
)

// Flags holds the flags of "kvorum hammer".
type Flags struct {
	clientflags.Flags
	clients, rates, values, mix string
	load                        hammer.Load
	work                        workload.Config
	faults                      faultFlags
	profile                     profileFlags
	connections, rounds         int
	keep                        bool
	rest                        bool
	report                      string
	output                      string
	cmd                         *cobra.Command
	lab                         Lab // nil in "kvorum hammer"
}

// Add registers the flags for a running cluster, including the connection flags.
func (f *Flags) Add(cmd *cobra.Command) {
	f.Flags.Add(cmd)
	f.addBenchmark(cmd)
	f.faults.add(cmd.Flags(), ProcessFaults, "the kvorum up cluster in --dir")
	cmd.Flags().StringVar(&f.faults.dir, "dir", updir.DefaultDir,
		"directory of the kvorum up cluster that --faults acts on")
	flagcheck.MarkPath(cmd.Flags(), "dir")
	f.addKeep(cmd.Flags())
	f.profile.add(cmd.Flags(), 0)
}

// AddForLab registers the flags for a cluster that Run starts in the lab.
func (f *Flags) AddForLab(cmd *cobra.Command, lab Lab) {
	f.lab = lab
	f.addTimeout(cmd.Flags())
	f.addBenchmark(cmd)
	f.faults.add(cmd.Flags(), lab.Faults(), "the cluster")
	f.profile.add(cmd.Flags(), labCompactEvery)
}

func (f *Flags) addBenchmark(cmd *cobra.Command) {
	f.cmd = cmd
	f.addLoad(cmd.Flags())
	cmd.Flags().IntVar(&f.rounds, "runs", 1,
		"number of runs per workload; with several runs, the median and the range are reported")
}

func (f *Flags) addTimeout(flags *pflag.FlagSet) {
	flags.DurationVar(&f.Timeout, "timeout", clientflags.DefaultTimeout, "timeout for each request")
}

func (f *Flags) addKeep(flags *pflag.FlagSet) {
	flags.BoolVar(&f.keep, "keep", false, "keep the run's keys instead of deleting them at the end")
}

func (f *Flags) addLoad(flags *pflag.FlagSet) {
	flags.StringVar(&f.clients, "clients", "100",
		"number of concurrent clients; a comma-separated list runs a sweep")
	flags.StringVar(&f.rates, "rate", "0",
		"target requests per second (open loop); a comma-separated list runs a sweep (0: closed "+
			"loop, in which each client waits for its response)")
	flags.DurationVar(&f.load.Duration, "duration", 0,
		"duration of the measurement (default 10s, or until --total is reached)")
	flags.Int64Var(&f.load.Requests, "total", 0, "number of requests to measure")
	flags.DurationVar(&f.load.Think, "think", 0, "delay between a client's response and its next request")
	flags.DurationVar(&f.load.WarmUpMax, "warm-up", 10*time.Second,
		"maximum time to wait for steady throughput and latency before measuring (0: no warm-up)")
	flags.StringVar(&f.mix, "mix", "",
		"weighted mix of request types: put, get, range, delete, txn, watch, lease, lock (default "+
			defaultMix+"; with --verify, all types)")
	flags.IntVar(&f.work.Keys, "keys", 10_000, "number of keys")
	flags.StringVar(&f.work.Distribution, "distribution", workload.Uniform,
		"key distribution: uniform, zipf (a few hot keys) or sequential")
	flags.StringVar(&f.values, "value-size", "256",
		"value size in bytes, such as 256, 64KiB or 100-1000; a comma-separated list runs a sweep")
	flags.IntVar(&f.work.RangeKeys, "range-keys", 10, "number of keys that each range request reads")
	flags.BoolVar(&f.work.Stale, "stale", false,
		"use serializable reads, which a member serves locally and which may be stale")
	flags.BoolVar(&f.rest, "rest", false,
		"read and write through Kvorum's REST API (/kv/) instead of the etcd gRPC API")
	flags.IntVar(&f.connections, "connections", 0,
		"number of connections that the clients share, spread over the endpoints (0: automatic)")
	flags.Uint64Var(&f.work.Seed, "seed", 0, "seed that determines each client's requests (0: random)")
	flags.BoolVar(&f.work.Verify, "verify", false,
		"record every response, check the history for consistency violations, and exit with "+
			"status 3 if one is found")
	flags.StringVar(&f.report, "report", "", "write an HTML report to this file")
	flagcheck.MarkPath(flags, "report")
	f.output = "text"
	flags.VarP(format{&f.output}, "output", "o",
		`output format: "text", "json" or "csv"`)
}

// format is the pflag.Value of --output.
type format struct{ to *string }

// String implements pflag.Value.
func (f format) String() string {
	if f.to == nil {
		return ""
	}
	return *f.to
}

// Set implements pflag.Value.
func (f format) Set(text string) error {
	if text != "text" && text != "json" && text != "csv" {
		return errors.New("expected text, json or csv")
	}
	*f.to = text
	return nil
}

// Type returns the name of the value in the help text.
func (f format) Type() string { return "format" }

// secrets lists the flags that are omitted from the reproduction command.
var secrets = map[string]bool{"password": true, "user": true}

// reproCommand returns a command line that repeats this benchmark with the given seed. Positional
// arguments that were flag values are attached to their flags.
func (f *Flags) reproCommand(seed uint64, args ...string) string {
	parts := []string{f.cmd.CommandPath()}
	f.cmd.Flags().Visit(func(flag *pflag.Flag) {
		if flag.Name != "seed" && !secrets[flag.Name] {
			parts = append(parts, "--"+flag.Name+"="+textutil.ShellWord(flag.Value.String()))
		}
	})
	for _, arg := range args {
		parts = append(parts, textutil.ShellWord(arg))
	}
	return strings.Join(append(parts, fmt.Sprintf("--seed=%d", seed)), " ")
}
