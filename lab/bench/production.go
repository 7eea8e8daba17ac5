package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/lab/bench/search"
	"github.com/kvorum/kvorum/lab/harness/programs"
)

// productionCommand is the first argument that selects the benchmark under production conditions.
const productionCommand = "production"

// part is an independent part of the production benchmark.
type part struct {
	name, help string
	measure    func(context.Context, *session) error
	// isOptional is set if the part runs only when --only names it.
	isOptional bool
}

// parts lists the parts in the order in which they run.
func parts() (all []part) {
	isOptional := false
	add := func(name, help string, measure func(context.Context, *session) error) {
		all = append(all, part{name, help, measure, isOptional})
	}
	all = sharedParts()
	add(latencyName, "the latency matrix", measureLatency)
	add("objects", "memory: "+objectsFootprint.title, objectsFootprint.measure)
	add(lightName, "memory: "+lightFootprint.title, lightFootprint.measure)
	add("budget", "memory: "+budgetTitle, measureBudget)
	add("failover", "time to recover from a leader kill", measureFailover)
	add(fairnessName, "one user's latency and leases during another's flood", measureFairness)
	for _, r := range saturationRows {
		add(r.name, r.title, r.measure)
	}
	add("mix", "cost of the Kubernetes mix at --mix-rates", measureMix)
	add(compactionsName, "the Kubernetes mix across four compactions", compactions(4))
	add("mixmax", "the Kubernetes mix at saturation", measureSaturatedMix)
	add("clusters", "idle logical clusters against as many etcd clusters", measureClusters)
	add("density", "300 idle logical clusters, and how many keep up with writes", measureDensity)
	add("tenants", "logical clusters during a flood and a kill", measureTenants)
	add("harmless", "generated mixes of applications, also without protections", measureMixes)
	add(listsName, "list --recovery-gb", lists(listSteps))
	add("recovery", "save and recover --recovery-gb", measureRecovery)

	isOptional = true
	add("search", "the worst of all RPCs", measureSearch)
	add("reconnect", "watchers resume", measureReconnect)
	add(interfacesName, "commands, HTTP APIs and Go clients", measureInterfaces)
	add("incident", "--recovery-gb under load: compaction, kill, replacement", measureIncident)
	add("large", "--large-gb in 1 GiB", measureLarge)
	add("scrub", "a scrub of --large-gb", measureScrub)
	return all
}

// kvorumParts require features or commands of Kvorum, so they cannot run with --self.
var kvorumParts = []string{
	"budget", "incident", "clusters", "tenants", "large", "harmless", "scrub", "density",
	interfacesName,
}

func (p part) requiresKvorum() bool { return slices.Contains(kvorumParts, p.name) }

// session is one invocation of the production benchmark.
type session struct {
	productionOptions
	tools    *tools
	subjects []subject
	dir      string // for the servers' data
	progress *progress
	disk     diskMonitor
	repo     string
	part     string // the running part
	// measured holds the new results, and stored the earlier headline results.
	measured, stored results
}

// productionOptions holds the command-line flags.
type productionOptions struct {
	parts                 []part
	systems, kvorumFlags  []string
	pairs, rows           []string
	sizes                 []smallKeys
	rowDuration           time.Duration
	matrix                matrix
	runs, scale           int
	largeGB, recoveryGB   float64
	mixRates              []int
	steady, patience      time.Duration
	quick, write, discard bool
	self, checkClaims     bool
	mixes, firstSeed      int
	parent                string
	// file is where the results are published, or empty.
	file string
}

// matrix selects the cells of the latency matrix.
type matrix struct {
	rtts, syncs []time.Duration
	rates       []int
	ops, places []string
	duration    time.Duration
}

// Limits of the flags.
const (
	maxRuns     = 100
	maxScale    = 50
	maxRate     = 100_000
	maxDelay    = 200 * time.Millisecond
	minDuration = 100 * time.Millisecond
)

// listFlag defines a flag whose value is a comma-separated list.
func listFlag[T any](
	flags *flag.FlagSet, to *[]T, name, initial, help string, parse func(string) (T, error),
) {
	set := func(text string) error {
		*to = nil
		for item := range strings.SplitSeq(text, ",") {
			v, err := parse(item)
			if err != nil {
				return err
			}
			*to = append(*to, v)
		}
		return nil
	}
	if initial != "" {
		help += " (default " + initial + ")"
		if err := set(initial); err != nil {
			panic(err)
		}
	}
	flags.Func(name, help, set)
}

func oneOf(choices ...string) func(string) (string, error) {
	return func(text string) (string, error) {
		if !slices.Contains(choices, text) {
			return "", fmt.Errorf("expected %s", strings.Join(choices, " or "))
		}
		return text, nil
	}
}

func parseDelay(text string) (time.Duration, error) {
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 || d > maxDelay {
		return 0, fmt.Errorf("expected durations from 0 to %v, such as 2ms", maxDelay)
	}
	return d, nil
}

func parseRate(text string) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > maxRate {
		return 0, fmt.Errorf("expected 1 to %d requests per second", maxRate)
	}
	return n, nil
}

func partOf(choices []part) func(string) (part, error) {
	return func(name string) (part, error) {
		for _, p := range choices {
			if p.name == name {
				return p, nil
			}
		}
		return part{}, fmt.Errorf("unknown part %q: choose from the list below", name)
	}
}

const productionUsage = `Compare Kvorum with etcd under production conditions.

Usage:
  go run . [production] [flags]
  go run . headline [flags]    measure the figures of the README and the performance page
  go run . raftdemo [flags]    repeat the experiments of examples/raftdemo

Examples:
  go run . production --only mix,failover
  go run . production --only latency --rtt 30ms --sync 0 --rates 1000 --ops put --systems kvorum
  go run . production --only search --seed 1 --pairs keys+users --rows list,put
  go run . production --only interfaces --sizes 1000x100 --rows 'get,gateway-*'

Parts:
`

// The help of the flags that headlineCommand has too.
const (
	patienceHelp = "total time to spend on runs that are repeated because of CPU steal or a " +
		"throttled disk"
	dirHelp = "directory for the servers' data (default: the system's temporary directory)"
)

func printUsage(flags *flag.FlagSet, usage string, parts []part) {
	fmt.Fprint(flags.Output(), usage)
	for _, p := range parts {
		if p.isOptional {
			p.help += " (only with --only)"
		}
		fmt.Fprintf(flags.Output(), "  %-17s%s\n", p.name, p.help)
	}
	fmt.Fprintln(flags.Output(), "\nFlags:")
	flags.PrintDefaults()
}

func productionFlags(o *productionOptions, stderr io.Writer) *flag.FlagSet {
	flags := flag.NewFlagSet(productionCommand, flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.Usage = func() { printUsage(flags, productionUsage, parts()) }
	m := &o.matrix
	listFlag(flags, &o.parts, "only", "", "comma-separated `parts` to run", partOf(parts()))
	listFlag(flags, &o.systems, "systems", "kvorum,etcd", "`systems` to measure, except in search",
		oneOf(kvorumName, etcdName))
	listFlag(flags, &m.rtts, "rtt", "0,30ms", "latency: round-trip `times` between members",
		parseDelay)
	listFlag(flags, &m.syncs, "sync", "0,2ms", "latency: `times` added to each sync", parseDelay)
	listFlag(flags, &m.rates, "rates", "100,1000,5000", "latency: `requests` per second", parseRate)
	listFlag(flags, &m.ops, "ops", "put,get", "latency: `operations`", oneOf(opPut, opGet))
	listFlag(flags, &m.places, "at", "leader,all", "latency: `members` that receive the requests",
		oneOf(placeLeader, placeEach))
	flags.DurationVar(&m.duration, "duration", 2*time.Second, fmt.Sprintf(
		"latency: length of a run; %d times as long below %d requests/s", lowRateFactor, lowRate))
	flags.DurationVar(&o.steady, "memory-duration", 10*time.Second,
		"length of a steady workload: for memory, apiserver, mix, mixmax, incident and tenants")
	listFlag(flags, &o.mixRates, "mix-rates", "100,1000", "mix: `requests` per second", parseRate)
	flags.Float64Var(&o.recoveryGB, "recovery-gb", defaultRecoveryGB,
		"lists, recovery and incident: gigabytes of pods on each member")
	flags.Float64Var(&o.largeGB, "large-gb", defaultLargeGB,
		"large, scrub: gigabytes of pods; about half as much disk space is required")
	flags.IntVar(&o.runs, "runs", 3, "runs of each system for each result; long parts run once")
	flags.BoolVar(&o.quick, "quick", false,
		"send a tenth of the requests in the saturation rows; run each row of interfaces once")
	flags.BoolVar(&o.self, "self", false, "compare etcd with itself to show the measurement noise")
	flags.IntVar(&o.mixes, "mixes", 60, "harmless: number of mixes")
	flags.IntVar(&o.firstSeed, "seed", 0, "seed of the search, and of the first mix of harmless")
	listFlag(flags, &o.pairs, "pairs", "", "search: `pairs` such as keys+users (default all)",
		oneOf(search.Pairs()...))
	listFlag(flags, &o.rows, "rows", "",
		"report these `rows` of search/operations.txt, or of interfaces.txt such as gateway-*",
		parseRow)
	listFlag(flags, &o.sizes, "sizes", defaultSizes,
		"interfaces: `sizes` of the store, as KEYSxBYTES of a value", parseSize)
	flags.IntVar(&o.scale, "scale", 1,
		"`factor` for the sizes of a pair in search, and for the writes in reconnect")
	flags.DurationVar(&o.rowDuration, "row-duration", 20*time.Millisecond,
		"search: time for which a row is repeated in each run")
	flags.Func("kvorum-flag", "additional `flag` for kvorum serve; can be repeated",
		func(text string) error { o.kvorumFlags = append(o.kvorumFlags, text); return nil })
	flags.BoolVar(&o.write, "write", false, "interfaces: replace the results in RESULTS.md")
	flags.DurationVar(&o.patience, "patience", time.Minute, patienceHelp)
	flags.StringVar(&o.parent, "dir", "", dirHelp)
	return flags
}

func parseProduction(args []string, stderr io.Writer) (o productionOptions, err error) {
	flags := productionFlags(&o, stderr)
	if err := flags.Parse(args); err != nil {
		return o, errUsage
	}
	if o.parts == nil {
		o.parts = slices.DeleteFunc(parts(), func(p part) bool {
			return p.isOptional || o.self && p.requiresKvorum()
		})
	}
	slices.Sort(o.matrix.rates)
	switch {
	case flags.NArg() > 0:
		err = fmt.Errorf("unexpected argument %q", flags.Arg(0))
	case o.runs < 1 || o.runs > maxRuns:
		err = fmt.Errorf("--runs %d: must be between 1 and %d", o.runs, maxRuns)
	case min(o.matrix.duration, o.steady) < minDuration:
		err = fmt.Errorf("--duration and --memory-duration must be at least %v", minDuration)
	case !(o.largeGB > 0 && o.largeGB <= maxLargeGB):
		err = fmt.Errorf("--large-gb %g: must be positive and at most %d", o.largeGB, maxLargeGB)
	case !(o.recoveryGB > 0 && o.recoveryGB <= maxLargeGB):
		err = fmt.Errorf("--recovery-gb %g: must be positive and at most %d", o.recoveryGB,
			maxLargeGB)
	case o.scale < 1 || o.scale > maxScale:
		err = fmt.Errorf("--scale %d: must be between 1 and %d", o.scale, maxScale)
	case o.mixes < 1 || o.firstSeed < 0:
		err = errors.New("--mixes must be positive, and --seed must not be negative")
	case o.self && (len(o.kvorumFlags) > 0 || slices.ContainsFunc(o.parts, part.requiresKvorum)):
		err = fmt.Errorf("--self runs only etcd: omit --kvorum-flag and the parts %s",
			strings.Join(kvorumParts, ", "))
	case o.write && (len(o.parts) != 1 || o.parts[0].name != interfacesName):
		err = errors.New("--write requires --only interfaces; the other parts print their results")
	case o.write && (o.rows != nil || isSet(flags, "sizes")):
		err = errors.New("--write publishes all rows and sizes: omit --rows and --sizes")
	case o.write && (o.quick || len(o.kvorumFlags) > 0 || !slices.Contains(o.systems, etcdName) ||
		!slices.Contains(o.systems, kvorumName)):
		err = errors.New("--write publishes a full comparison with default flags: omit --quick, " +
			"--systems and --kvorum-flag")
	}
	if err != nil {
		fmt.Fprintln(stderr, "bench:", err)
		return o, errUsage
	}
	if o.write {
		o.file = interfacesFile
	}
	return o, nil
}

func isSet(flags *flag.FlagSet, name string) (set bool) {
	flags.Visit(func(f *flag.Flag) { set = set || f.Name == name })
	return set
}

func runProduction(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	options, err := parseProduction(args, stderr)
	if err != nil {
		return err
	}
	return runSession(ctx, options, stdout, stderr)
}

// runSession runs the selected parts and prints their results. A part that fails does not stop the
// others.
func runSession(ctx context.Context, o productionOptions, stdout, stderr io.Writer) (err error) {
	hasDelays := slices.ContainsFunc(o.parts, func(p part) bool { return p.name == latencyName }) &&
		slices.Max(o.matrix.rtts)+slices.Max(o.matrix.syncs) > 0
	if hasDelays && os.Geteuid() != 0 {
		return runAsRoot(ctx, stdout, stderr)
	}
	s := &session{productionOptions: o}
	s.progress = &progress{out: stderr, start: time.Now(), patience: s.patience}
	if s.dir, err = os.MkdirTemp(s.parent, "kvorum-bench-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(s.dir)) }()
	if err := s.prepare(ctx); err != nil {
		return err
	}
	s.measured.unfinished = map[string]bool{}
	for _, p := range s.parts {
		if p.requiresKvorum() && !slices.Contains(s.systems, kvorumName) {
			s.progress.step("%s skipped: it requires %s in --systems", p.name, kvorumName)
			continue
		}
		s.part, s.measured.unfinished[p.name] = p.name, true
		if failure := p.measure(ctx, s); failure == nil {
			delete(s.measured.unfinished, p.name)
			s.progress.step("%s completed", p.name)
		} else {
			s.progress.step("%s failed: %v", p.name, failure)
			err = errors.Join(err, fmt.Errorf("%s: %w", p.name, failure))
		}
		err = errors.Join(err, os.RemoveAll(s.partDir()))
		if ctx.Err() != nil {
			break
		}
	}
	if s.self {
		fmt.Fprintln(stdout, "- **With --self, \"Kvorum\" is a second etcd. Ignore the targets.**")
	}
	_, printErr := io.WriteString(stdout, s.measured.full())
	if s.checkClaims {
		err = errors.Join(err, s.measured.checkClaims())
	}
	return errors.Join(err, printErr, s.save())
}

func (s *session) prepare(ctx context.Context) (err error) {
	if s.repo, err = programs.FindRepo(); err != nil {
		return err
	}
	if s.tools, err = prepare(ctx, s.self, s.progress); err != nil {
		return err
	}
	s.disk.probe = func() (diskSpeed, error) { return probeDisk(s.dir) }
	if s.disk.best, err = s.disk.probe(); err != nil { // before a load can use up the burst
		return fmt.Errorf("failed to probe the disk: %w", err)
	}
	s.tools.subject.system.Flags = s.kvorumFlags
	s.subjects = slices.DeleteFunc(s.tools.subjects(), func(sub subject) bool {
		return !slices.Contains(s.systems, sub.name)
	})
	if s.measured.Facts, err = gather(ctx, s.tools, s.dir, time.Now()); err != nil {
		return err
	}
	s.measured.file = s.file
	if s.file != headlineFile || s.discard {
		return nil
	}
	if s.stored, err = readResults(s.repo, s.measured.file); err != nil {
		return err
	}
	return s.stored.checkOrigin(s.measured.Facts)
}

// partDir returns a directory that is removed after the running part.
func (s *session) partDir() string { return filepath.Join(s.dir, s.part) }

// record adds lines to the results of the running part.
func (s *session) record(lines ...line) error {
	for _, l := range lines {
		l.Part, l.Commit = s.part, s.measured.Facts.Commit
		s.measured.Lines = append(s.measured.Lines, l)
	}
	return s.save()
}

// recordAlone records a result of Kvorum that has no counterpart in etcd. atMost is its target, or
// 0 for none.
func (s *session) recordAlone(condition, metric string, value, atMost float64) error {
	s.progress.step("%s: %s: %.1f", s.part, metric, value)
	return s.record(lineAlone(condition, metric, atMost, value))
}

func lineAlone(condition, metric string, atMost float64, values ...float64) line {
	return line{
		Condition: condition, Metric: metric, Format: "%.1f",
		Values: map[string][]float64{kvorumName: values}, AtMost: atMost, Absolute: true,
	}
}

// save publishes the results so far, if the session has a file for them.
func (s *session) save() error {
	switch {
	case s.file == "" || s.measured.empty():
		return nil
	case s.file == headlineFile:
		return s.measured.over(s.stored).publish(s.repo)
	}
	return s.measured.publish(s.repo)
}
