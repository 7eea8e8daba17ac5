package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// members is the cluster size.
const members = 3

func main() {
	var o options
	flag.DurationVar(&o.duration, "duration", 10*time.Second, "measurement time for each workload")
	flag.StringVar(&o.goroutines, "goroutines", "1000,1",
		"comma-separated numbers of concurrent proposers, one workload each")
	flag.StringVar(&o.dir, "dir", "", "data directory (default: a temporary directory)")
	flag.IntVar(&o.rounds, "rounds", 1, "number of times to measure each system")
	member := flag.Int("member", -1, "internal: run as this member of -system at -addresses")
	system := flag.String("system", "", "internal")
	addresses := flag.String("addresses", "", "internal")
	flag.Parse()
	var err error
	if *member >= 0 {
		err = runMember(o, *system, *member, strings.Split(*addresses, ","))
	} else {
		err = compare(o)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "hashicorp:", err)
		os.Exit(1)
	}
}

type options struct {
	duration   time.Duration
	goroutines string
	dir        string
	rounds     int
}

// result is the outcome of one workload.
type result struct {
	Goroutines int
	PerSecond  float64
	P50, P99   time.Duration
}

func compare(o options) error {
	if o.dir == "" {
		dir, err := os.MkdirTemp("", "counter")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir)
		o.dir = dir
	}
	fmt.Println("system     goroutines   commands/s        p50        p99")
	for round := range o.rounds {
		for _, system := range []string{"hashicorp", "kvorum"} {
			dir := filepath.Join(o.dir, fmt.Sprintf("%s-%d", system, round))
			results, err := measure(o, system, dir)
			if err != nil {
				return fmt.Errorf("%s: %w", system, err)
			}
			for _, r := range results {
				fmt.Printf("%-10s %10d %12.0f %10v %10v\n", system, r.Goroutines, r.PerSecond,
					r.P50.Round(time.Microsecond), r.P99.Round(time.Microsecond))
			}
		}
	}
	return nil
}

// measure starts a cluster, collects the leader's result for each workload, and stops the cluster.
func measure(o options, system, dir string) ([]result, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	loads := strings.Split(o.goroutines, ",")
	limit := time.Minute + time.Duration(len(loads))*2*(o.duration+warmUp)
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	addresses, err := freeAddresses()
	if err != nil {
		return nil, err
	}
	lines := make(chan string)
	for i := range members {
		cmd := exec.CommandContext(ctx, self, "-member", strconv.Itoa(i), "-system", system,
			"-addresses", strings.Join(addresses, ","), "-dir", dir, "-goroutines", o.goroutines,
			"-duration", o.duration.String())
		cmd.Stderr = os.Stderr
		out, err := cmd.StdoutPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			return nil, err
		}
		defer cmd.Wait() //nolint:errcheck // it is killed
		go func() {
			for s := bufio.NewScanner(out); s.Scan(); {
				select {
				case lines <- s.Text():
				case <-ctx.Done():
				}
			}
		}()
	}
	defer cancel() // must run before the deferred Waits
	var results []result
	for len(results) < len(loads) {
		select {
		case line := <-lines:
			var r result
			if err := json.Unmarshal([]byte(line), &r); err != nil {
				return nil, fmt.Errorf("%q: %w", line, err)
			}
			results = append(results, r)
		case <-ctx.Done():
			return nil, errors.New("timed out waiting for the cluster's results")
		}
	}
	return results, nil
}

func freeAddresses() ([]string, error) {
	var out []string
	for range members {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close() // hold each port until all are allocated
		out = append(out, l.Addr().String())
	}
	return out, nil
}
