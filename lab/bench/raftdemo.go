package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/lab/bench/raftdemo"
	"github.com/kvorum/kvorum/lab/harness/programs"
)

const (
	raftdemoCommand  = "raftdemo"
	raftdemoDocument = "examples/raftdemo/README.md"
	// raftdemoLoad is the duration of each workload, for about seven minutes in total.
	// raftdemoLoadQuick replaces it in quick mode.
	raftdemoLoad, raftdemoLoadQuick = 5 * time.Second, time.Second
	// raftdemoPictures is the directory for the charts, next to the document.
	raftdemoPictures = "measured"
)

var raftdemoMarks = marks{"<!-- measured: begin -->", "<!-- measured: end -->"}

// raftdemoOptions holds the flags of the raftdemo command.
type raftdemoOptions struct {
	experiments  []string
	quick, write bool
	dir          string
}

func parseRaftdemo(args []string, stderr io.Writer) (o raftdemoOptions, err error) {
	flags := flag.NewFlagSet(raftdemoCommand, flag.ContinueOnError)
	flags.SetOutput(stderr)
	listFlag(flags, &o.experiments, "only", strings.Join(raftdemo.Names, ","),
		"`experiments` to run", oneOf(raftdemo.Names...))
	flags.BoolVar(&o.quick, "quick", false, "run shorter workloads")
	flags.BoolVar(&o.write, "write", false, "update "+raftdemoDocument)
	flags.StringVar(&o.dir, "dir", "", "directory for the servers' data")
	switch {
	case flags.Parse(args) != nil:
		err = errUsage
	case flags.NArg() > 0:
		err = fmt.Errorf("unexpected argument %q", flags.Arg(0))
	case o.write && (o.quick || !slices.Equal(o.experiments, raftdemo.Names)):
		err = errors.New("--write requires a full run: omit --quick and --only")
	}
	return o, err
}

// runRaftdemo runs the raft-demo experiments. If one fails, the others still run and are printed,
// but the document is not written.
func runRaftdemo(ctx context.Context, args []string, stdout, stderr io.Writer) (err error) {
	o, err := parseRaftdemo(args, stderr)
	if err != nil {
		return err
	}
	progress := &progress{out: stderr, start: time.Now()}
	repo, err := programs.FindRepo()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp(o.dir, "kvorum-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	progress.step("building the programs of examples/raftdemo")
	built, err := raftdemo.Build(ctx, repo)
	if err != nil {
		return err
	}
	others, _, _ := strings.Cut(readFirstLine("/proc/loadavg"), " ")
	b := &raftdemo.Bench{Programs: built, Dir: dir, Load: raftdemoLoad, Logf: progress.step}
	if o.quick {
		b.Load = raftdemoLoadQuick
	}
	var done []*raftdemo.Experiment
	var failed error
	for _, name := range o.experiments {
		e, err := b.Run(ctx, name)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			progress.step("%s failed: %v", name, err)
			failed = errors.Join(failed, fmt.Errorf("%s: %w", name, err))
			continue
		}
		done = append(done, e)
		fmt.Fprintf(stdout, "%s\n", e.Markdown())
	}
	if len(done) > 0 {
		fmt.Fprint(stdout, raftdemo.CompareWithThesis(done))
	}
	if failed != nil || !o.write {
		return failed
	}
	document := filepath.Join(repo, raftdemoDocument)
	return writeRaftdemo(document, fmt.Sprintf("Measured on %s: %s, %d cores, %d MiB, shared by "+
		"all members, the logger and the clients (load average before the run: %s); commit %s.",
		time.Now().UTC().Format(time.DateOnly), cpuModel(), runtime.NumCPU(),
		memoryMiB(), others, commit(ctx, repo)), done)
}

// writeRaftdemo writes the tables and charts to a document.
func writeRaftdemo(document, where string, done []*raftdemo.Experiment) error {
	pictures := filepath.Join(filepath.Dir(document), raftdemoPictures)
	if err := os.MkdirAll(pictures, 0o755); err != nil {
		return err
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s\n\n%s", where, raftdemo.CompareWithThesis(done))
	for _, e := range done {
		if err := e.Draw(filepath.Join(pictures, e.Name+".svg")); err != nil {
			return err
		}
		fmt.Fprintf(&b, "\n![%s](%s/%s.svg)\n\n%s", e.Title, raftdemoPictures, e.Name, e.Markdown())
	}
	return writeSection(document, raftdemoMarks, b.String())
}
