package main

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
)

// growth is a scaling experiment: the cost of one kind of request as one parameter varies.
type growth struct {
	// name is part of the chart's file name.
	name string
	// title describes the workload, and x names the parameter and its unit.
	title, x string
	points   []growthPoint
}

// growthPoint is one value of the parameter.
type growthPoint struct {
	x int
	// members is the cluster size. Consecutive points with the same size share clusters.
	members int
	// keys is the required number of keys, or 0 for any.
	keys int
	load load
}

// Parameters of the scaling experiments.
const (
	growthKeys = 1_000_000
	// etcd is measured only up to growthKeys: with growthKeysMax keys, loading takes it 20 minutes
	// and one page takes several seconds.
	growthKeysMax    = 10_000_000
	growthValueBytes = 64 << 20 // total for a run with large values
	growthEvents     = 400_000
	// growthQuota raises Kvorum's quota for runs with more than growthKeys keys, for which the
	// default of 2 GiB is not enough.
	growthQuota = 16 << 30
)

// growths lists the scaling experiments, up to the given key count. Quick mode sends a quarter of
// the requests.
func growths(quick bool, keys int) []growth {
	scale := 1
	if quick {
		scale = 4
	}
	many := 40_000 / scale
	put := func(clients, total, keys, size int) load {
		return puts(clients, min(clients, manyConns), total, keySize, keys, size)
	}
	g := []growth{
		{name: "keys", title: "puts, 1000 clients", x: "number of keys"},
		{
			name: "pages-of-keys", title: "first page of 500 keys, with count",
			x: "number of keys",
		},
		{name: "members", title: "puts, 1000 clients", x: "members"},
		{name: "clients", title: "puts", x: "clients"},
		{name: "values", title: "puts, 100 clients", x: "value size in bytes"},
		{name: "watchers", title: "watch events for one key", x: "watchers"},
	}
	for _, n := range []int{1000, 10_000, 100_000, 1_000_000, 10_000_000} {
		if n > keys {
			break
		}
		g[0].points = append(g[0].points, growthPoint{
			x: n, members: members, keys: n, load: put(manyClients, many, n, valueSize),
		})
		g[1].points = append(g[1].points, growthPoint{
			x: n, members: members, keys: n, load: firstPages(400 / scale),
		})
	}
	for _, n := range []int{1, 3, 5, 7} {
		g[2].points = append(g[2].points, growthPoint{
			x: n, members: n, load: put(manyClients, many, keySpace, valueSize),
		})
	}
	for _, n := range []int{1, 10, 100, 1000, veryManyClients} {
		g[3].points = append(g[3].points, growthPoint{
			x: n, members: members, load: put(n, min(many, 2000*n/scale), keySpace, valueSize),
		})
	}
	for _, n := range []int{16, 256, 4 << 10, largeValue, 1 << 20} {
		g[4].points = append(g[4].points, growthPoint{
			x: n, members: members,
			load: put(manyConns, min(many, growthValueBytes/scale/n), largeValueKeys, n),
		})
	}
	for _, n := range []int{1, 10, 100, 1000, 10_000, 100_000} {
		streams := min(n, watchStreams)
		g[5].points = append(g[5].points, growthPoint{
			x: n, members: members,
			load: watchEventsOf(max(4*n, min(growthEvents/scale,
				4000*n/scale)), streams, n/streams),
		})
	}
	return g
}

// firstPages is a workload that reads the first page of the keyspace, with the total count.
func firstPages(total int) load {
	return load{
		clients: pageClients, conns: pageClients, total: total,
		args:  []string{"range", "\x01", "\xff", fmt.Sprintf("--limit=%d", pageKeys)},
		drive: generate(firstKeysRequests(pageKeys)),
	}
}

// growthResult holds the samples of each point, in order.
type growthResult struct {
	growth
	samples []map[string][]sample // a system that rejected requests has no samples
}

// measureGrowths measures each point in order, for all experiments and systems. The experiments
// must have the same members and keys at each point.
func measureGrowths(
	ctx context.Context, all []growth, s *session, subjects []subject,
) ([]growthResult, error) {
	results := make([]growthResult, len(all))
	for i, g := range all {
		results[i].growth = g
	}
	var f *fleet
	defer func() {
		if f != nil {
			f.stop()
		}
	}()
	for i, p := range all[0].points {
		if i == 0 || p.members != all[0].points[i-1].members {
			if f != nil {
				f.stop()
			}
			var err error
			dir := filepath.Join(s.partDir(), fmt.Sprint(i))
			if f, err = startFleet(ctx, dir, p.members, subjects, s.progress); err != nil {
				return nil, fmt.Errorf("%s: %w", all[0].name, err)
			}
		}
		if p.keys > growthKeys {
			f.drop(etcdName)
		}
		if p.keys > 0 {
			if err := f.fill(ctx, s.tools, p.keys, s.progress); err != nil {
				return nil, fmt.Errorf("%s: %w", all[0].name, err)
			}
		}
		for n := range results {
			measured, err := results[n].row(i).measure(ctx, f, s.tools, s.runs, s.progress)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", all[n].name, err)
			}
			results[n].samples = append(results[n].samples, measured)
		}
	}
	return results, nil
}

// row returns the benchmark for point i.
func (g growth) row(i int) row {
	p := g.points[i]
	warm := p.load
	warm.total = max(1, warm.total/4)
	r := row{
		name: g.name, title: fmt.Sprintf("%s: %s %d", g.title, g.x, p.x), load: p.load, warm: warm,
		mayRefuse: true,
	}
	if g.name == "watchers" {
		r.at, r.warm = onlyLeader, p.load
	}
	return r
}

// growthPart returns a part that runs and plots the named experiments on shared clusters. Charts go
// next to the stored results, or to the working directory without --write.
func growthPart(help string, names ...string) part {
	measure := func(ctx context.Context, s *session) error {
		chosen := slices.DeleteFunc(growths(s.quick, s.growthKeys), func(g growth) bool {
			return !slices.Contains(names, g.name)
		})
		subjects := slices.Clone(s.subjects)
		for i, sub := range subjects {
			if sub.name == kvorumName && s.growthKeys > growthKeys {
				subjects[i] = withQuota(sub, growthQuota)
			}
		}
		results, err := measureGrowths(ctx, chosen, s, subjects)
		if err != nil {
			return err
		}
		for _, res := range results {
			file := res.chart()
			if s.write {
				file = filepath.Join(s.repo, filepath.Dir(productionFile), file)
			}
			if err := res.draw(file, s.names()...); err != nil {
				return fmt.Errorf("failed to plot %s: %w", res.name, err)
			}
			s.progress.step("wrote %s", file)
			if err := s.record(res.lines()...); err != nil {
				return err
			}
		}
		return nil
	}
	return part{name: "growth-" + names[0], help: help, measure: measure, optional: true}
}

func (g growth) chart() string { return "growth-" + g.name + ".png" }

// microseconds returns the server CPU time per request.
func microseconds(s sample) float64 { return float64(s.CPU.Microseconds()) / cpuUnit }

// lines returns the throughput and the CPU time at each point.
func (g growthResult) lines() (lines []line) {
	for i, samples := range g.samples {
		for _, c := range []column{rateColumn, cpuColumn} {
			l := c.line(g.row(i).title, samples)
			l.Chart = g.chart()
			lines = append(lines, l)
		}
	}
	return lines
}
