package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/kvorum/kvorum/lab/bench/search"
)

// headlineCommand is the first argument that measures the figures of the README and the
// performance page.
const headlineCommand = "headline"

// Names of the headline parts, besides latencyName.
const (
	apiServerName   = "apiserver"
	verbsName       = "verbs"
	controllersName = "controllers"
	noFsyncName     = "nofsync"
	toolPutName     = "put"
	compactionsName = "compactions"
	listsName       = "lists"
	uncachedName    = "uncached"
	lightName       = "light"
	manyKeysName    = "manykeys"
	manyCoresName   = "manycores"
	undoName        = "undo"
)

// sharedParts returns the first parts of both headlineCommand and productionCommand.
func sharedParts() []part {
	return []part{
		{apiServerName, "requests, failover and startup of an API server", measureAPIServer, false},
		{verbsName, "each verb of the Kubernetes API", measureAPIVerbs, false},
		{controllersName, "a rollout and a namespace's deletion", measureControllers, false},
		{noFsyncName, "puts with --unsafe-no-fsync, as in tests", measureNoFsync, false},
	}
}

const (
	uncachedTitle  = "one member, 20,000 keys, cold caches"
	uncachedMetric = "page of 500 keys at an old revision, ms"
)

// headlineParts lists the parts of headlineCommand. Each takes less than ten minutes on two cores.
func headlineParts() (all []part) {
	add := func(name, help string, measure func(context.Context, *session) error) {
		all = append(all, part{name: name, help: help, measure: measure})
	}
	all = sharedParts()
	add(toolPutName, "etcd's benchmark tool with 1000 clients", measureToolPut)
	add(latencyName, "puts with a round trip of 30 ms", measureLatency)
	add(compactionsName, "the Kubernetes mix across three compactions", compactions(3))
	add(listsName, "list 1.2 GB of pods with RangeStream", lists(listSteps[:1]))
	add(uncachedName, "a page of uncached keys at an old revision", measureUncached)
	add(lightName, "memory: "+lightFootprint.title, lightFootprint.measure)
	add(manyKeysName, "one member with a million small keys", measureManyKeys)
	add(manyCoresName, "the estimate for machines with many cores", measureManyCores)
	add(undoName, "undo 1000 keys among a million, from the store and the archive", measureUndo)
	return all
}

const headlineUsage = `Measure the figures of the README and the performance page.

Each part is merged into lab/bench/results/headline.json, and the pages are regenerated.

Usage:
  go run . headline [flags]

Parts:
`

// parseHeadline has no flags for sizes or durations, so that all published figures have one method.
func parseHeadline(args []string, stderr io.Writer) (o productionOptions, err error) {
	productionFlags(&o, io.Discard) // sets the defaults
	o.matrix = matrix{
		rtts: []time.Duration{wideRTT}, syncs: []time.Duration{0}, rates: []int{1000},
		ops: []string{opPut}, places: []string{placeEach}, duration: 5 * time.Second,
	}
	flags := flag.NewFlagSet(headlineCommand, flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.Usage = func() { printUsage(flags, headlineUsage, headlineParts()) }
	listFlag(flags, &o.parts, "only", "", "comma-separated `parts` to run", partOf(headlineParts()))
	flags.BoolVar(&o.quick, "quick", false, "check the parts with small sizes, and write nothing")
	flags.BoolVar(&o.checkClaims, "check", false,
		"run the parts of the README's claims, write nothing, and fail if a claim does not hold")
	flags.BoolVar(&o.discard, "new-table", false, "discard the stored results")
	flags.DurationVar(&o.patience, "patience", o.patience, patienceHelp)
	flags.StringVar(&o.parent, "dir", "", dirHelp)
	if err := flags.Parse(args); err != nil {
		return o, errUsage
	}
	if flags.NArg() > 0 {
		fmt.Fprintf(stderr, "bench: unexpected argument %q\n", flags.Arg(0))
		return o, errUsage
	}
	if o.checkClaims && (o.parts != nil || o.quick || o.discard) {
		fmt.Fprintln(stderr, "bench: --check selects its own parts: omit --only, --quick and "+
			"--new-table")
		return o, errUsage
	}
	if o.checkClaims {
		o.parts = slices.DeleteFunc(headlineParts(), func(p part) bool {
			return !slices.ContainsFunc(claims, func(c claim) bool { return c.part == p.name })
		})
		return o, nil
	}
	if o.parts == nil {
		o.parts = headlineParts()
	}
	o.file = headlineFile
	if o.quick {
		o.file = ""
		o.runs = 1
		o.patience = 0
		o.steady = 2 * time.Second
		o.matrix.duration = time.Second
		o.recoveryGB = 0.02
	}
	return o, nil
}

func runHeadline(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	options, err := parseHeadline(args, stderr)
	if err != nil {
		return err
	}
	return runSession(ctx, options, stdout, stderr)
}

// measureUncached repeats one of the worst rows of the search.
func measureUncached(ctx context.Context, s *session) error {
	const pair, row = "keys+revisions", "page-old"
	shape := search.NewShape(pair, search.Large, s.firstSeed)
	runs := make([]search.Results, s.runs)
	for n := range runs {
		s.progress.step("%s: run %d of %d", s.part, n+1, s.runs)
		var err error
		if runs[n], err = s.runShape(ctx, shape, []string{row}, n); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(runs, func(r search.Results) bool { return r[row][0] == 0 }) {
		return fmt.Errorf("the search has no row %s", row)
	}
	l := rowLine(row, runs)
	l.Condition = uncachedTitle
	l.Metric = uncachedMetric
	return s.record(l)
}
