package main

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/hammer"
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
		"--at follower", "--systems t4", "--runs 0", "--duration 1ms", "extra",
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

func TestMissedRequestsCountAsSlow(t *testing.T) {
	for _, c := range []struct {
		failed, unsent int64
		p50, p99       time.Duration
	}{
		{0, 0, ms, 2 * ms}, {5, 5, ms, 2 * ms}, {20, 0, ms, drainMax}, {0, 20, ms, drainMax},
		{600, 600, drainMax, drainMax},
	} {
		res := &hammer.Result{Unsent: c.unsent, All: hammer.Figures{
			Done: 1000, Refused: c.failed, Latency: hammer.Latency{P50: ms, P99: 2 * ms},
		}}
		if p50, p99 := percentilesOf(res); p50 != c.p50 || p99 != c.p99 {
			t.Errorf("%+v: got %v and %v", c, p50, p99)
		}
	}
}

func TestPutFasterThanTheDelaysIsAnError(t *testing.T) {
	check := func(fastest time.Duration) error {
		c := cell{conditions: conditions{rtt: 2 * ms, sync: 2 * ms}, op: opPut}
		return c.checkFloor(hammer.Figures{Done: 1, Latency: hammer.Latency{Min: fastest}})
	}
	if check(3*ms) == nil || check(4*ms) != nil {
		t.Error("the floor is not a round trip plus a sync")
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
	lineOf := func(part, commit string, kvorum float64) line {
		return line{
			Part: part, Commit: commit, Condition: part, Metric: "MiB", Format: "%.0f", AtMost: 1,
			Values: map[string][]float64{kvorumName: {kvorum}, etcdName: {10}},
		}
	}
	for _, measured := range []results{
		{Lines: []line{lineOf("lists", "abc", 30), lineOf("light", "abc", 40)}},
		{Lines: []line{lineOf("light", "abc", 5)}},
	} {
		stored, err := readResults(repo.dir, headlineFile)
		measured.file = headlineFile
		if err := errors.Join(err, measured.over(stored).publish(repo.dir)); err != nil {
			t.Fatal(err)
		}
	}
	repo.expect(nil, performancePage, "| lists | MiB | 30 |", "| light | MiB | 5 |", "!| 40 | 10 |")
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
