package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"
)

// row is a closed-loop workload, run on every system.
type row struct {
	// name is the --only name.
	name string
	// title is the label in the table.
	title string
	// load is the measured workload, and warm is the warm-up before the first run.
	load, warm load
	// at is the member that gets the first connection, counted from the leader; the rest are
	// assigned round-robin. It matters for a single client, because a follower forwards writes.
	at int
}

// Workload parameters shared by all rows.
const (
	manyClients = 1000
	manyConns   = 100
	keySize     = 8
	keySpace    = 100_000
	// A run times out after runTimeout plus timeoutPerRequest for each request.
	runTimeout        = 5 * time.Minute
	timeoutPerRequest = time.Millisecond
)

// rows lists the workloads. Quick mode sends a tenth of the requests.
func rows(quick bool) []row {
	scale := 1
	if quick {
		scale = 10
	}
	many, one := 100_000/scale, 10_000/scale
	// both sets the workload and a warm-up of a quarter of its size.
	both := func(r row, loadOf func(total int) load, total int) row {
		r.load, r.warm = loadOf(total), loadOf(total/4)
		return r
	}
	put := func(clients, conns int) func(int) load {
		return func(total int) load {
			return puts(clients, conns, total, keySize, keySpace, valueSize)
		}
	}
	return []row{
		both(row{name: "puts1", title: "puts, 1 client at the leader"}, put(1, 1), one),
		both(row{name: "puts1f", title: "puts, 1 client at a follower", at: 1}, put(1, 1), one),
		both(row{name: "puts1000", title: "puts, 1000 clients"},
			put(manyClients, manyConns), many),
		both(row{name: "ranges1000", title: "linearizable ranges, 1000 clients"}, ranges, 2*many),
	}
}

// rowNamed returns a row, which must exist.
func rowNamed(name string, quick bool) row {
	all := rows(quick)
	return all[slices.IndexFunc(all, func(r row) bool { return r.name == name })]
}

// measureRow measures a row on fresh clusters, and returns each system's samples.
func (s *session) measureRow(
	ctx context.Context, r row, subjects []subject,
) (map[string][]sample, error) {
	defer os.RemoveAll(s.partDir())
	f, err := startFleet(ctx, s.partDir(), members, subjects, s.progress)
	if err != nil {
		return nil, err
	}
	defer f.stop()
	for _, name := range f.names {
		if err := putOne(ctx, f.clusters[name].Endpoints()[0]); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return r.measure(ctx, f, s.runs, s.progress)
}

// measure runs the workload on each system of the fleet alternately, runs times each.
func (r row) measure(
	ctx context.Context, f *fleet, runs int, progress *progress,
) (map[string][]sample, error) {
	samples := map[string][]sample{}
	for n := range runs + 1 { // run 0 is the warm-up
		for _, name := range runOrder(f.names, n) {
			var s sample
			what := fmt.Sprintf("%-34s %-10s", r.title, name)
			quiet, err := f.whenQuiet(ctx, what, n > 0, func() (err error) {
				s, err = r.once(ctx, f, name, n)
				return err
			})
			if !quiet {
				progress.step("%s run %d/%d was disturbed by other activity", what, n, runs)
			}
			if err != nil {
				return nil, fmt.Errorf("%s, %s, run %d: %w", r.title, name, n, err)
			}
			progress.step("%-34s %-10s run %d/%d: %8.0f/s  p99 %6.2f ms  %5.2f cpu-s per 100,000",
				r.title, name, n, runs, s.Throughput,
				s.P99.Seconds()*1e3, s.CPU.Seconds())
			if n > 0 {
				samples[name] = append(samples[name], s)
			}
		}
	}
	return samples, nil
}

func (r row) once(ctx context.Context, f *fleet, name string, n int) (sample, error) {
	l := r.load
	if n == 0 {
		l = r.warm
	}
	c := f.clusters[name]
	leader, err := findLeader(ctx, c.Endpoints())
	if err != nil {
		return sample{}, err
	}
	return l.run(ctx, c, rotate(c.Endpoints(), leader+r.at))
}

// runOrder returns the order of the systems in a round. Odd rounds are reversed, so that no system
// always follows the same other one.
func runOrder(names []string, round int) []string {
	out := slices.Clone(names)
	if round%2 == 1 {
		slices.Reverse(out)
	}
	return out
}

// rotate returns list rotated to start at index first.
func rotate(list []string, first int) []string {
	first %= len(list)
	return append(slices.Clone(list[first:]), list[:first]...)
}
