package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
)

const ms = time.Millisecond

func TestProductionOptions(t *testing.T) {
	var stderr strings.Builder
	args := strings.Fields("--only light,latency --rtt 30ms --rates 500,5")
	o, err := parseProduction(args, &stderr)
	if m := o.matrix; err != nil || len(o.parts) != 2 || o.parts[0].name != "light" ||
		!slices.Equal(m.rtts, []time.Duration{30 * ms}) || !slices.Equal(m.rates, []int{5, 500}) ||
		len(m.syncs) != 2 {
		t.Errorf("got %+v, %v", o, err)
	}
	for _, bad := range []string{
		"--only x", "--rtt 2", "--rtt 1s", "--sync -1ms", "--rates 0", "--rates 100001",
		"--ops del",
		"--at follower", "--systems t4", "--runs 0", "--duration 1ms", "--duration 1h", "extra",
		"--recovery-gb 0", "--mix-rates 0", "--pairs keys", "--rows x", "--scale 0",
		"--write", "--write --only interfaces,light", "--write --only interfaces --rows get",
		"--sizes 1000", "--sizes 1500x1", "--sizes 1000x100x", "--sizes 1000x100001", "--rows x*",
		"--write --only interfaces --sizes 1000x100", "--self --only interfaces",
		"--self --only budget", "--write --only interfaces --quick",
		"--write --only interfaces --systems kvorum", "--write --only interfaces --kvorum-flag=-x",
	} {
		stderr.Reset()
		_, err := parseProduction(strings.Fields(bad), &stderr)
		if !errors.Is(err, errUsage) || stderr.Len() == 0 {
			t.Errorf("%s: %v, printed %q", bad, err, stderr.String())
		}
	}
}

func TestSummarize(t *testing.T) {
	// run returns 100 requests in one second, alternating between two members.
	run := func(latency func(i int) time.Duration) latencyRun {
		r := latencyRun{members: 2, elapsed: time.Second, cpu: 500 * ms}
		for i := range 100 {
			r.outcomes = append(r.outcomes,
				outcome{conn: i, due: time.Duration(i) * 10 * ms, latency: latency(i)})
		}
		return r
	}
	steady := run(func(i int) time.Duration { return time.Duration(30+30*(i%2)) * ms })
	growing := run(func(i int) time.Duration { return time.Duration(2*i) * ms })
	standing := run(func(i int) time.Duration { return time.Duration(1+min(i, 1)*900) * ms })
	failed := run(func(int) time.Duration { return ms })
	failed.outcomes[3].err = errors.New("too many requests")

	l := summarize([]latencyRun{steady})
	if l.Overloaded || l.Min != 30*ms || l.P99 != 60*ms || l.Cores != 0.5 ||
		!slices.Equal(l.MemberP50, []time.Duration{30 * ms, 60 * ms}) {
		t.Errorf("steady: %+v", l)
	}
	if l := summarize([]latencyRun{growing, standing}); !l.Overloaded {
		t.Errorf("a backlog in every run: %+v", l)
	}
	if l := summarize([]latencyRun{steady, growing}); l.Overloaded {
		t.Errorf("a backlog in one run: %+v", l)
	}
	if l := summarize([]latencyRun{failed}); !l.Overloaded || l.Failed != 1 || l.P99 != drainMax {
		t.Errorf("a failed request: %+v", l)
	}
}

func TestPutFasterThanTheDelaysIsAnError(t *testing.T) {
	key := cellKey{RTT: 2 * ms, Sync: 2 * ms, Op: opPut}
	if key.checkFloor(3*ms) == nil || key.checkFloor(4*ms) != nil {
		t.Error("the floor is not a round trip plus a sync")
	}
}

func TestPeersAdvertiseProxies(t *testing.T) {
	cluster, err := procs.New(procs.Config{System: procs.Etcd("etcd"), Size: 3, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	routes, err := (&testbed{Cluster: cluster}).configure(conditions{tls: true, rtt: ms})
	if err != nil || len(routes) != 3 {
		t.Fatalf("got %v, %v", routes, err)
	}
	var all string
	for _, m := range cluster.Members {
		all += strings.Join(m.Command, " ") + " "
	}
	for proxy, peer := range routes {
		// A proxy is in each --initial-cluster and in one --initial-advertise-peer-urls.
		if strings.Count(all, "https://"+proxy.String()) != 4 ||
			strings.Count(all, peer.String()) != 1 ||
			!strings.Contains(all, "--listen-peer-urls=https://"+peer.String()) {
			t.Errorf("%v is not behind %v in %s", peer, proxy, all)
		}
	}
}

func TestLineTarget(t *testing.T) {
	both := map[string][]float64{kvorumName: {1, 2, 9}, etcdName: {4}}
	alone := map[string][]float64{kvorumName: {2}}
	for _, c := range []struct {
		line line
		want string
	}{
		{line{Values: both}, ""},
		{line{Values: both, AtMost: 0.5}, "≤ 0.5×: met"},
		{line{Values: both, AtMost: 0.4}, "≤ 0.4×: **missed**"},
		{line{Values: both, AtLeast: 0.5}, "≥ 0.5×: met"},
		{line{Values: both, AtLeast: 3}, "≥ 3×: **missed**"},
		{line{Values: both, AtMost: 1, Overloaded: []string{kvorumName}}, "≤ 1×: **missed**"},
		{line{Values: both, AtMost: 1, Overloaded: []string{etcdName}}, "≤ 1×: met"},
		{line{Values: alone, AtMost: 1}, ""},
		{line{Values: alone, AtMost: 1, Absolute: true}, "≤ 1: **missed**"},
	} {
		if got := c.line.target(); got != c.want {
			t.Errorf("%+v: got %q, want %q", c.line, got, c.want)
		}
	}
}

// TestPublishMergesParts publishes invented results twice, and checks the documents.
func TestPublishMergesParts(t *testing.T) {
	repo := newPagesRepo(t, headlineFile)
	cellOf := func(rate int, kvorum time.Duration) cell {
		of := func(d time.Duration) latency {
			return latency{P50: d, P99: d, MemberP50: []time.Duration{ms, d}}
		}
		return cell{cellKey{wideRTT, 0, opPut, placeEach, rate}, "abc", map[string]latency{
			kvorumName: of(kvorum), etcdName: of(64 * ms),
		}}
	}
	lineOf := func(part, commit string, kvorum float64) line {
		return line{
			Part: part, Commit: commit, Condition: part, Metric: "MiB", Format: "%.0f", AtMost: 1,
			Values: map[string][]float64{kvorumName: {kvorum}, etcdName: {10}},
		}
	}
	for _, measured := range []results{
		{
			Cells: []cell{cellOf(100, 32*ms), cellOf(1000, 81*ms), cellOf(5000, 40*ms)},
			Lines: []line{lineOf("lists", "abc", 30), lineOf("light", "abc", 40)},
		},
		{Cells: []cell{cellOf(1000, 32*ms)}, Lines: []line{lineOf("light", "abc", 5)}},
	} {
		stored, err := readResults(repo.dir, headlineFile)
		measured.file = headlineFile
		if err := errors.Join(err, measured.over(stored).publish(repo.dir)); err != nil {
			t.Fatal(err)
		}
	}
	repo.expect(nil, performancePage, "| lists | MiB | 30 |", "| light | MiB | 5 |", "!| 40 | 10 |",
		"1000 puts/s at all members | p50, ms | 32.0 |",
		"5000 puts/s at all members | p50, ms | 40.0 |")
}

func TestAFailedPartKeepsItsOtherResults(t *testing.T) {
	old := results{Lines: []line{{Part: "mix", Metric: "a"}, {Part: "mix", Metric: "b"}}}
	for failed, want := range map[bool]int{true: 2, false: 1} {
		measured := results{
			Lines:      []line{{Part: "mix", Metric: "a", Commit: "new"}},
			unfinished: map[string]bool{"mix": failed},
		}
		if got := measured.over(old).Lines; len(got) != want || got[0].Commit != "new" {
			t.Errorf("failed=%t: got %+v, want %d lines", failed, got, want)
		}
	}
}

func TestMixCompactsEveryFiveMinutesOfLoad(t *testing.T) {
	var got []string
	m := mix{compactEvery: mixCompactEvery}
	for _, minutes := range []time.Duration{3, 2, 4, 7} {
		got = append(got, fmt.Sprint(m.compactionTimes(minutes*time.Minute)))
		m.loaded += minutes * time.Minute
	}
	if want := "[[] [2m0s] [] [1m0s 6m0s]]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}
