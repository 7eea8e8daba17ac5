package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// row is one line of the table: a load that every system gets.
type row struct {
	// name is the word for --only.
	name string
	// title is what the table says.
	title string
	// load is the measured load, and warm a shorter one before the first run.
	load, warm load
	// on is the clusters that are driven.
	on setting
	// ceiling tells whether the stub is driven as well.
	ceiling bool
	// at is the member that the first connection goes to; the rest follow in turn.
	at place
	// filled tells that all of the key space has to be there before the first run.
	filled bool
	// mayRefuse tells that a system that refuses requests is left out, instead of ending
	// the bench.
	mayRefuse bool
}

// setting is clusters that rows share. Those of one setting are ended before the next
// ones start.
type setting int

const (
	// threeMembers of each system and of the stub.
	threeMembers setting = iota
	// threeAnew are three empty members of each system, for rows that write more than
	// etcd's quota would hold together with the others.
	threeAnew
	// oneMember of each system, and of others than etcd.
	oneMember
	settings
)

// place is a member's role. It matters to a lone client: a follower has to pass
// its writes on to the leader.
type place int

const (
	atLeader place = iota
	atFollower
	// onlyLeader takes all connections.
	onlyLeader
)

// Sizes of the loads: connections and key space are the same everywhere.
const (
	manyClients = 1000
	manyConns   = 100
	keySize     = 8
	keySpace    = 100_000
	// largeValue is the length of a large value, in bytes.
	largeValue = 64 << 10
	// runMax bounds one run of a load, and requestMax what it may take besides for each
	// request.
	runMax     = 5 * time.Minute
	requestMax = time.Millisecond
)

// rows lists the table's lines. A quick bench does a tenth of the requests.
func rows(quick bool) []row {
	scale := 1
	if quick {
		scale = 10
	}
	many, one := 100_000/scale, 10_000/scale
	// both is the load and its warm-up of a quarter.
	both := func(r row, loadOf func(total int) load, total int) row {
		r.load, r.warm = loadOf(total), loadOf(total/4)
		return r
	}
	put := func(clients, conns int) func(int) load {
		return func(total int) load {
			return puts(clients, conns, total, keySize, keySpace, valueSize)
		}
	}
	get := func(consistency string) func(int) load {
		return func(total int) load { return ranges(manyClients, manyConns, total, consistency) }
	}
	// No row before it has driven this member, and until its memory has its size each put
	// takes new pages, which cost a virtual machine more than the put.
	one1000 := both(row{name: "one1000", title: "puts to one member, 1000 clients", on: oneMember},
		put(manyClients, manyConns), many)
	one1000.warm = put(manyClients, manyConns)(3 * many)
	return []row{
		both(row{name: "puts1", title: "puts, 1 client at the leader"}, put(1, 1), one),
		both(row{name: "puts1f", title: "puts, 1 client at a follower", at: atFollower}, put(1, 1),
			one),
		both(row{name: "puts1000", title: "puts, 1000 clients", ceiling: true},
			put(manyClients, manyConns), many),
		both(row{
			name: "leader1000", title: "puts, 1000 clients, all at the leader", at: onlyLeader,
		}, put(manyClients, manyConns), many),
		both(row{name: "ranges1000", title: "linearizable ranges, 1000 clients", ceiling: true},
			get("l"), 2*many),
		both(row{name: "serial1000", title: "serializable ranges, 1000 clients"}, get("s"), 2*many),
		both(row{name: "txnput", title: "transactions of one put, 1000 clients"}, txnPuts, many),
		both(row{
			name: "txnmixed",
			title: "transactions, half of them a put and half a range of 10 of 100,000 keys, 100 " +
				"clients", filled: true,
		}, txnMixed, 4000/scale),
		both(row{
			name: "pages", title: "pages of 500 through 100,000 keys, with count, 4 clients",
			filled: true,
		}, pages, 40*pagesPerListing/scale),
		both(row{
			name: "events", title: "events to 10,000 watchers of one key on 100 streams",
			at: onlyLeader,
		}, watchEvents, 4_000_000/scale),
		both(row{name: "keepalives", title: "lease keep-alives, 1000 clients"}, keepAlives, many),
		both(row{name: "grants", title: "lease grants, 1000 clients"}, grants, many/2),
		both(row{name: "values64k", title: "puts of 64 KiB, 100 clients", on: threeAnew},
			func(total int) load {
				return puts(manyConns, manyConns, total, keySize, largeValueKeys, largeValue)
			}, 3000/scale),
		one1000,
	}
}

// bigStoreName is the word for --only that asks for the table of the big store.
const bigStoreName = "bigstore"

// extras are the names for --only of what is not a row.
var extras = []string{
	bigStoreName, watcherMemoryName, watchersName, leasesName, clientsName, compactionName,
	archiveName, libraryName, pathName,
}

// choose returns the rows named in a comma-separated list, and which of the extras are;
// all when it is empty.
func choose(all []row, only string) (chosen []row, more []string, err error) {
	if only == "" {
		return all, extras, nil
	}
	for name := range strings.SplitSeq(only, ",") {
		if slices.Contains(extras, name) {
			more = append(more, name)
			continue
		}
		i := slices.IndexFunc(all, func(r row) bool { return r.name == name })
		if i < 0 {
			return nil, nil, fmt.Errorf("--only: no row %q; there are %s", name, rowNames(all))
		}
		chosen = append(chosen, all[i])
	}
	return chosen, more, nil
}

func rowNames(all []row) string {
	var names []string
	for _, r := range all {
		names = append(names, r.name)
	}
	return strings.Join(append(names, extras...), ", ")
}

// rowResult is a measured row: the samples of each system, in the order of runs.
type rowResult struct {
	Name    string              `json:"name"`
	Title   string              `json:"title"`
	Command string              `json:"load"`
	Samples map[string][]sample `json:"samples"`
	// Unsettled counts the runs that began before the machine was quiet, or lost
	// processors to its host.
	Unsettled int `json:"unsettled_runs"`
}

// measure drives the systems of a fleet in turn, runs times each.
func (r row) measure(
	ctx context.Context, f *fleet, t *tools, runs int, progress *progress,
) (rowResult, error) {
	res := rowResult{Name: r.name, Title: r.title, Samples: map[string][]sample{}}
	res.Command = r.load.String()
	refused := map[string]bool{}
	for n := range runs + 1 { // run 0 is the warm-up
		for _, name := range turns(f.names, n) {
			if name == t.stub.name && !r.ceiling || refused[name] {
				continue
			}
			var s sample
			what := fmt.Sprintf("%-34s %-10s", r.title, name)
			quiet, err := f.quietly(ctx, what, n > 0, func() (err error) {
				s, err = r.once(ctx, f, t, name, n)
				return err
			})
			if !quiet {
				res.Unsettled++
			}
			if r.mayRefuse && errors.Is(err, errFailedRequests) {
				progress.step("%-34s %-10s run %d/%d: left out: %v", r.title, name, n, runs, err)
				refused[name] = true
				delete(res.Samples, name)
				continue
			}
			if err != nil {
				return res, fmt.Errorf("%s, %s, run %d: %w", r.title, name, n, err)
			}
			progress.step("%-34s %-10s run %d/%d: %8.0f/s  p99 %6.2f ms  %5.2f cpu-s per 100,000",
				r.title, name, n, runs, s.Throughput,
				s.P99.Seconds()*1e3, s.CPU.Seconds())
			if n > 0 {
				res.Samples[name] = append(res.Samples[name], s)
			}
		}
	}
	return res, nil
}

func (r row) once(ctx context.Context, f *fleet, t *tools, name string, n int) (sample, error) {
	l := r.load
	if n == 0 {
		l = r.warm
	}
	c := f.clusters[name]
	endpoints := c.Endpoints()
	if name != t.stub.name && len(endpoints) > 1 {
		first, err := findLeader(ctx, endpoints)
		if err != nil {
			return sample{}, err
		}
		endpoints = r.at.of(rotate(endpoints, first))
	}
	return l.run(ctx, t.load, c, endpoints)
}

// of returns where the connections of a load go, in turn, from the members with the
// leader first.
func (p place) of(endpoints []string) []string {
	switch p {
	case atFollower:
		return rotate(endpoints, 1)
	case onlyLeader:
		return endpoints[:1]
	}
	return endpoints
}

// turns is the order of the systems in one round: every second time it is
// reversed, so that none always comes after the same other one.
func turns(names []string, round int) []string {
	out := slices.Clone(names)
	if round%2 == 1 {
		slices.Reverse(out)
	}
	return out
}

// rotate turns a list round until its element at first is its first.
func rotate(list []string, first int) []string {
	first %= len(list)
	return append(slices.Clone(list[first:]), list[:first]...)
}
