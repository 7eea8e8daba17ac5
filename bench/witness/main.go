// Command witness compares two members with and without a healthy witness. It runs "kvorum hammer
// compare" with one client and with many, and fails if ordinary writes changed the witness record.
//
//	go run ./witness -kvorum ../bin/kvorum
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/cli/devcluster/procs"
)

var (
	kvorumFlag   = flag.String("kvorum", "../bin/kvorum", "the kvorum binary")
	runsFlag     = flag.Int("runs", 5, "number of alternating runs of each cluster")
	durationFlag = flag.Duration("duration", 3*time.Second, "duration of each run")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "witness:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	binary, err := filepath.Abs(*kvorumFlag)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "kvorum-bench-witness-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	location := filepath.Join(dir, "witness")
	var endpoints []string
	for i, flags := range [][]string{nil, {"--witness=" + location}} {
		system := procs.Kvorum(binary)
		system.Extra = flags
		cluster, err := procs.Start(ctx, procs.Config{
			System: system, Size: 2, Dir: filepath.Join(dir, fmt.Sprint(i)),
		})
		if err != nil {
			return err
		}
		defer cluster.Kill()
		endpoints = append(endpoints, strings.Join(cluster.Endpoints(), ","))
	}
	kvorum := func(args ...string) error {
		cmd := exec.CommandContext(ctx, binary, args...)
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		return cmd.Run()
	}
	if err := kvorum("witness", "status", "--endpoints="+endpoints[1]); err != nil {
		return fmt.Errorf("the witness is not healthy: %w", err)
	}
	versions := func() []string {
		all, _ := filepath.Glob(filepath.Join(location, "*", "*")) // the pattern is valid
		return all
	}
	before := versions()
	for _, clients := range []string{"1", "100"} {
		fmt.Printf("\n%s client(s); A has no witness, and B has one\n", clients)
		err := kvorum("hammer", "compare", endpoints[0], endpoints[1], "--mix=put", "--warm-up=0s",
			"--clients="+clients, fmt.Sprint("--runs=", *runsFlag),
			"--duration="+durationFlag.String())
		if err != nil {
			return err
		}
	}
	if !slices.Equal(before, versions()) {
		return errors.New("the witness record was written: a member stalled during the benchmark")
	}
	fmt.Println("\nThe witness record was not written.")
	return nil
}
